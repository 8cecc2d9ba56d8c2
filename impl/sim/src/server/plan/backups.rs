//! What a seed with backups adds to its plan. It draws from a generator of its own.

use super::{CLIENTS, Change, FIRST_OPERATION_MS, Fault, Kind, Plan};
use super::{PlannedFault, PlannedOperation, Preset};
use crate::random::Random;
use ringleader_node::system::Limit;

/// The clients that make backups, restores, exports and imports.
pub(super) const BACKUP_CLIENTS: usize = 2;

/// No run fills a journal of this size.
pub(in crate::server) const AMPLE_BACKLOG_BYTES: u64 = 1 << 30;

/// What such a client does in one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Job {
    /// Makes a backup, restores it, and may delete it.
    OnDemand,
    Restore,
    /// Exports two times, and may export the changes between them.
    Export,
    /// Exports a time, and imports that.
    Import,
}

impl Plan {
    /// Gives about a third of all seeds an archive, jobs, and faults that strike those.
    pub(super) fn add_backups(&mut self, preset: Preset, end_ms: u64) {
        use Job::{Export, Import, OnDemand, Restore};
        let (random, setup) = (&mut Random::fork(self.setup.seed, 9), &mut self.setup);
        let is_chosen = random.below(5) < 2 && !setup.is_crowded && setup.tables > 0;
        if !(preset == Preset::Backups || preset == Preset::All && is_chosen) {
            return;
        }
        setup.backlog_bytes = Some(if random.below(5) == 0 { 6_000 } else { AMPLE_BACKLOG_BYTES });
        setup.limits.insert(Limit::ArchiveFile, random.pick(&[128, 700, 700, 4_000]));
        // With equal clocks, a restore must meet its time almost exactly.
        setup.skew_ms = random.pick(&[1, setup.skew_ms, setup.skew_ms]);

        let jobs = [OnDemand, Restore, Restore, Import, Export, Export, Export, Export, Export];
        for _ in 0..if preset == Preset::Backups { 14 } else { 5 } {
            let (client, kind) = if random.below(12) == 0 {
                let table = random.index(setup.tables);
                (CLIENTS + table, Kind::Schema(Change::ToggleRecovery, table))
            } else {
                (setup.clients() - 1 - random.index(BACKUP_CLIENTS), Kind::Job(random.pick(&jobs)))
            };
            let at_ms = random.between(FIRST_OPERATION_MS, end_ms);
            self.operations.push(PlannedOperation { at_ms, client, kind, seed: random.draw() });
        }
        // The coordinator sleeps through the end of a job that it has begun.
        let loading = self
            .operations
            .iter()
            .filter(|it| matches!(it.kind, Kind::Job(OnDemand | Restore | Import)));
        if let Some(at_ms) = loading.map(|it| it.at_ms).min().filter(|_| random.below(3) == 0) {
            let (trigger, fault, seed) = (Some("entry: load"), Fault::Pause, random.draw());
            self.faults.push(PlannedFault { at_ms, trigger, fault, duration_ms: 2_500, seed });
        }
        for _ in 0..random.pick(&[0, 2, 4]) {
            let (fault, trigger) = if random.below(3) == 0 {
                let fault = random.pick(&[Fault::Crash, Fault::Pause, Fault::Partition]);
                (fault, random.pick(&["entry: load", "entry: load", "entry: seal", "bucket: put"]))
            } else {
                (random.pick(&Fault::OF_BUCKETS).0, "bucket: put")
            };
            self.faults.push(PlannedFault {
                at_ms: random.between(FIRST_OPERATION_MS, end_ms),
                trigger: Some(trigger),
                fault,
                duration_ms: random.pick(&[300, 900, 3_000]),
                seed: random.draw(),
            });
        }
    }
}
