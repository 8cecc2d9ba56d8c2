//! Adds backups to the plan of a seed. These choices come from a separate random generator.

use super::{CLIENTS, Change, FIRST_OPERATION_MS, Fault, Kind, Plan, Profile};
use super::{PlannedFault, PlannedOperation, Preset};
use crate::random::Random;
use ringleader_node::system::Limit;

/// The number of clients that make backups, restores, exports and imports.
pub(super) const BACKUP_CLIENTS: usize = 2;

/// A journal size that no run can fill.
pub(in crate::server) const AMPLE_BACKLOG_BYTES: u64 = 1 << 30;

/// The time within which a drill has usually taken its copy of the archive. `DRILL_TRANSACTIONS`
/// extra transactions are planned during that time.
const DRILL_MS: u64 = 5_500;
const DRILL_TRANSACTIONS: usize = 16;

/// One operation of a backup client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Job {
    /// Makes a backup, restores it, and may delete it.
    OnDemand,
    Restore,
    /// Exports a table at two points in time, and may export the changes between them.
    Export,
    /// Exports a table at one point in time, and imports that export.
    Import,
    /// Backs up a new table of Dynamo mode, and restores it.
    Kv,
    /// Restores both tables as if the cluster had just been lost.
    Drill,
}

impl Plan {
    /// Gives about a third of all seeds an archive, backup jobs, and faults that are aimed at both.
    pub(super) fn add_backups(&mut self, preset: Preset, end_ms: u64) {
        use Job::{Export, Import, OnDemand, Restore};
        let (random, setup) = (&mut Random::fork(self.setup.seed, 9), &mut self.setup);
        let fifths = match setup.profile {
            // Much of the time-dependent logic is in the archive.
            Profile::Around(Fault::ClockSteps | Fault::DaysPass) => 4,
            _ if setup.second_profile.is_some() => 3,
            Profile::Errors => 3,
            Profile::Large | Profile::Wide => 1,
            Profile::Plain | Profile::Regions | Profile::Around(_) => 2,
        };
        let is_chosen = random.below(5) < fifths && !setup.is_crowded && setup.tables > 0;
        if !(preset == Preset::Backups || preset == Preset::All && is_chosen) {
            return;
        }
        setup.backlog_bytes = Some(if random.below(4) == 0 { 6_000 } else { AMPLE_BACKLOG_BYTES });
        setup.limits.insert(Limit::ArchiveFile, random.pick(&[128, 700, 700, 4_000]));
        if matches!(setup.profile, Profile::Large | Profile::Wide) {
            setup.limits.insert(Limit::ArchiveFile, 1 << 20);
        }
        // If the clocks have almost no skew, a restore must match its requested time almost
        // exactly.
        setup.skew_ms = random.pick(&[1, setup.skew_ms, setup.skew_ms]);

        let jobs = [OnDemand, Restore, Restore, Import, Export, Export, Export, Export, Export];
        let (jobs, count) = match (preset, setup.profile) {
            (Preset::Backups, _) => (&jobs[..], 14),
            (_, Profile::Errors) => (&jobs[..6], 8),
            _ => (&jobs[..], 5),
        };
        for _ in 0..count {
            let (client, kind) = if random.below(12) == 0 {
                let table = random.index(setup.tables);
                (CLIENTS + table, Kind::Schema(Change::ToggleRecovery, table))
            } else {
                (setup.clients() - 1 - random.index(BACKUP_CLIENTS), Kind::Job(random.pick(jobs)))
            };
            let at_ms = random.between(FIRST_OPERATION_MS, end_ms);
            self.operations.push(PlannedOperation::new(at_ms, client, kind, random));
        }
        if setup.kv_tables > 0 && matches!(setup.profile, Profile::Plain | Profile::Errors) {
            let (client, kind) = (setup.clients() - 1, Kind::Job(Job::Kv));
            let at_ms = random.between(FIRST_OPERATION_MS, end_ms.midpoint(FIRST_OPERATION_MS));
            self.operations.push(PlannedOperation::new(at_ms, client, kind, random));
        }
        // The coordinator's own replicas lag while it reads the source of a backup.
        for _ in 0..random.pick(&[0, 2]) {
            let at_ms = random.between(FIRST_OPERATION_MS / 2, end_ms);
            self.faults
                .push(PlannedFault::new(at_ms, Fault::Lag, 3_000, random).after("bucket: put"));
        }
        // Pause the coordinator, so that it misses the end of a job that it has begun.
        let loads =
            |it: &&PlannedOperation| matches!(it.kind, Kind::Job(OnDemand | Restore | Import));
        let loading = self.operations.iter().filter(loads);
        if let Some(at_ms) = loading.map(|it| it.at_ms).min().filter(|_| random.below(3) == 0) {
            self.faults
                .push(PlannedFault::new(at_ms, Fault::Pause, 2_500, random).after("entry: load"));
        }
        for _ in 0..random.pick(&[0, 2, 4]) {
            let (fault, trigger) = if random.below(3) == 0 {
                let fault = random.pick(&[Fault::Crash, Fault::Pause, Fault::Partition]);
                (fault, random.pick(&["entry: load", "entry: load", "entry: seal", "bucket: put"]))
            } else {
                (any_of_buckets(random, setup.profile), "bucket: put")
            };
            let at_ms = random.between(FIRST_OPERATION_MS, end_ms);
            let duration_ms = random.pick(&[300, 900, 3_000]);
            self.faults.push(PlannedFault::new(at_ms, fault, duration_ms, random).after(trigger));
        }
        // Delete a table, often after a last backup, and make the object store fail at that moment.
        if random.below(2) == 0 {
            let (table, at_ms) =
                (random.index(setup.tables), random.between(FIRST_OPERATION_MS, end_ms));
            let (client, kind) = (CLIENTS + table, Kind::Schema(Change::Recreate, table));
            self.operations.push(PlannedOperation::new(at_ms, client, kind, random));
            let is_outage = random.below(2) == 0;
            let fault =
                if is_outage { Fault::BucketOutage } else { any_of_buckets(random, setup.profile) };
            let planned =
                PlannedFault::new(at_ms, fault, random.pick(&[900, 5_000, 5_000]), random);
            self.faults.push(planned.after("request: CreateBackup"));
        }
        self.add_drill(end_ms);
    }

    /// Adds a drill to most runs that have two tables. The drill restores both tables as after a
    /// disaster, while transactions write to both.
    fn add_drill(&mut self, end_ms: u64) {
        let random = &mut Random::fork(self.setup.seed, 87);
        let is_small = self.setup.backlog_bytes != Some(AMPLE_BACKLOG_BYTES);
        if self.setup.tables < 2 || !is_small && random.below(2) == 0 {
            return;
        }
        self.setup.has_drill = true;
        let (client, at_ms) = (self.setup.clients() - 2, FIRST_OPERATION_MS + random.below(1_000));
        let until_ms = (at_ms + DRILL_MS).min(end_ms.max(at_ms));
        // Postpone conflicting operations. Both tables must keep their histories until the drill is
        // over, and the drill's client must be free.
        for it in &mut self.operations {
            let ends_history =
                matches!(it.kind, Kind::Schema(Change::Recreate | Change::ToggleRecovery, _));
            if ends_history || it.client == client {
                it.at_ms = it.at_ms.max(until_ms);
            }
        }
        let kind = Kind::Job(Job::Drill);
        self.operations.push(PlannedOperation::new(at_ms, client, kind, random));
        for _ in 0..DRILL_TRANSACTIONS {
            let (at_ms, client) = (random.between(at_ms, until_ms), random.index(CLIENTS));
            self.operations.push(PlannedOperation::new(at_ms, client, Kind::TransactWrite, random));
        }
        // A slow object store makes a small backlog overflow, and makes the next copy take a long
        // time.
        let slow = PlannedFault::new(at_ms + 500, Fault::SlowBucket, DRILL_MS, random);
        self.faults.extend(is_small.then_some(slow));
    }
}

/// Chooses a fault of the object store. Wrong answers are chosen less often than missing answers.
fn any_of_buckets(random: &mut Random, profile: Profile) -> Fault {
    let mut all = Fault::OF_BUCKETS.map(|it| it.0).to_vec();
    if random.below(3) > 0 || profile == Profile::Errors {
        all.retain(|it| !matches!(it, Fault::EmptyReplies | Fault::ShortListings));
    }
    random.pick(&all)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two choices that draw from the same generator can exclude each other in every seed.
    #[test]
    fn backups_meet_the_faults_that_are_chosen_apart_from_them() {
        let plans: Vec<_> = (0..2_000).map(|seed| Plan::of_seed(seed, 20, Preset::All)).collect();
        for fault in [Fault::Freeze, Fault::CopiesAfterKill] {
            let meets = |plan: &Plan| {
                plan.setup.profile == Profile::Plain
                    && plan.setup.second_profile.is_none()
                    && plan.setup.backlog_bytes == Some(AMPLE_BACKLOG_BYTES)
                    && plan.setup.has_drill
                    && plan.faults.iter().any(|it| it.fault == fault)
            };
            assert!(plans.iter().any(meets), "no drill meets {fault:?}");
        }
    }
}
