//! One node: the real replica, log and tables on simulated disks, in a process that can be killed.

use super::durable_log::{DurableLog, Kept};
use super::plan::{Latency, MS, Plan};
use super::turn::describe;
use crate::clock::{Clock, DRIFT};
use crate::fault::FaultKind;
use crate::random::Random;
use crate::violation::Violation;
use ringleader_core::group::{
    AnnounceCommit, AtElection, Config, Durable, Group, Lease, Log, SnapshotMark, Timing, Trim,
};
use ringleader_core::ids::{LogIndex, ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::group_commit::{STREAM, Written, write_group};
use ringleader_replica::{
    Action, Event, FoundLog, LogRecord, RecoverError, Replica, ReplicatedState, Staging,
    StateError, StateSnapshot, StoredReader, Timers, Tuning, repair,
};
use ringleader_state::TableState;
use ringleader_storage::disk::{Disk, Fault as DiskFault, Loss, SimulatedDisk};
use ringleader_storage::engine::{Flushing, TreeEngine, TreeError, TreeOptions};
use ringleader_storage::wal::{Lsn, OpenError, Options, Wal};
use ringleader_table::Tables;
use ringleader_wire::Command;
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, OnceLock};

const TREE: &str = "tree";

/// A snapshot part holds one or two items, so that most snapshots have several.
const SNAPSHOT_PART_BYTES: usize = 200;

/// The bit of redb's file that says which of two commits is the latest. No checksum covers it: flipped, the
/// tree is whole and a checkpoint older. Only the log shows that, and the node refuses to start as for other damage.
const LATEST_COMMIT_BIT: u64 = 9 * 8;

/// As in production.
pub(crate) const ELECTION_TIMEOUT: u64 = 300 * MS;
const HEARTBEAT_INTERVAL: u64 = 50 * MS;

fn config(plan: &Plan, id: ReplicaId) -> Config {
    let election = ELECTION_TIMEOUT;
    Config {
        id,
        voters: ReplicaSet::first(plan.nodes),
        election_timeout: Tick(election),
        heartbeat_interval: Tick(HEARTBEAT_INTERVAL),
        append_entries_max: plan.limits.append_entries_max,
        inflight_entries_max: plan.limits.inflight_entries_max,
        at_election: AtElection::AppendNoOp,
        announce_commit: AnnounceCommit::WithNextAppend,
        timing: Timing {
            evidence: Some(Tick(election / 2)),
            quorum_timeout: Some(Tick(election * 2)),
            lease: Some(Lease { span: Tick(election * 2 / 3), drift: DRIFT }),
            promise: None,
        },
        trim: Trim::BelowEveryCheckpoint,
        log_replicas: plan.log_replicas,
    }
}

/// A disk with an empty tree, as left by a process that is killed right after creating it. No fault
/// is injected at that stage, so all nodes copy the same one.
fn empty_tree() -> &'static SimulatedDisk {
    static MADE: OnceLock<SimulatedDisk> = OnceLock::new();
    MADE.get_or_init(|| {
        let made = SimulatedDisk::new();
        let disk: Arc<dyn Disk> = Arc::new(made.clone());
        let options = TreeOptions { folding: Flushing::Inline, ..TreeOptions::default() };
        let _tree = TreeEngine::open_on(&disk, TREE, options).expect("a new disk works");
        made.copied()
    })
}

/// A running process.
pub(crate) struct Process {
    pub(crate) replica: Replica<TableState>,
    pub(crate) wal: Wal,
    pub(crate) timers: Timers,
    readers: BTreeMap<ReplicaId, StoredReader>,
    /// Events that have not been handled yet.
    pub(crate) inbox: VecDeque<Event>,
    /// Finished writes that have not been handled yet.
    pub(crate) completed: Vec<Written>,
    /// Records that wait for the write in flight.
    pub(crate) queued: Vec<LogRecord>,
    /// Records that are being written.
    pub(crate) flight: Option<Vec<LogRecord>>,
    /// When the event queue wakes it for a timer, in true time.
    pub(crate) wakes_at: Option<u64>,
    /// It handles nothing before this time.
    pub(crate) busy_until: u64,
    /// Whether the event queue has it go on at that time.
    pub(crate) resume_scheduled: bool,
    /// How much of its committed log the oracle has checked.
    pub(crate) seen: LogIndex,
    pub(crate) actions: Vec<Action>,
}

/// One node.
pub(crate) struct Node {
    pub(crate) id: ReplicaId,
    config: Config,
    tuning: Tuning,
    pub(crate) log_disk: SimulatedDisk,
    pub(crate) tree_disk: SimulatedDisk,
    log_options: Options,
    tree_options: TreeOptions,
    pub(crate) clock: Clock,
    rate: u64,
    pub(crate) process: Option<Box<Process>>,
    /// Counts its processes.
    pub(crate) incarnation: u32,
    pub(crate) presence: Presence,
    pub(crate) paused_until: u64,
    /// Writes of the log take so much longer, until then.
    pub(crate) slow: (u64, u64),
    /// A disk fault was injected.
    disk_fails: bool,
    is_full: bool,
    /// The operation of the log's disk that fails.
    log_fails_at: Option<u64>,
    /// Its tree's disk is about to stop in the middle of something, as if power failed.
    pub(crate) tree_stops: bool,
    /// What is to be damaged before the next start.
    pub(crate) damage: Damage,
    pub(crate) durable_log: DurableLog,
    /// The WAL batch in flight when the process ended. It may or may not be on the disk.
    left_in_flight: Option<Vec<LogRecord>>,
    pub(crate) random: Random,
}

/// Whether there is a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// Not yet: it may join later.
    Spare,
    /// It runs, or may start again.
    Here,
    /// Its log or its disks are gone: it comes back only by a repair.
    Lost,
}

/// What is damaged while a node is down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Damage {
    #[default]
    Nothing,
    /// A durable record of its log.
    Log,
    /// A bit of its tree.
    Tree,
}

/// How a start went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Started {
    /// It runs.
    Runs {
        /// The tree was damaged, and is built again from the log.
        tree_rebuilt: bool,
    },
    /// It refuses to start: its log is damaged, or its tree is damaged and its log trimmed.
    Refused {
        /// What is damaged.
        what: Damage,
    },
    /// Its disk failed.
    Failed,
}

impl Node {
    pub(crate) fn new(plan: &Plan, number: u8) -> Self {
        let id = ReplicaId(number);
        let limits = &plan.limits;
        let segment_length = limits.segment_length;
        Self {
            id,
            config: config(plan, id),
            tuning: limits.tuning,
            log_disk: SimulatedDisk::new(),
            tree_disk: empty_tree().copied(),
            log_options: Options { segment_length, ..Options::new(u64::from(number)) },
            tree_options: TreeOptions {
                delta_bytes_max: limits.delta_bytes_max,
                folding: Flushing::Inline,
                fold_keys_max: limits.fold_keys_max,
                cache_bytes: 1 << 20,
            },
            clock: Clock::start(0, 1_000_000),
            rate: 1_000_000,
            process: None,
            incarnation: 0,
            presence: Presence::Spare,
            paused_until: 0,
            slow: (0, 0),
            disk_fails: false,
            is_full: false,
            log_fails_at: None,
            tree_stops: false,
            damage: Damage::Nothing,
            durable_log: DurableLog::default(),
            left_in_flight: None,
            random: Random::fork(plan.seed, 100 + u64::from(number)),
        }
    }

    pub(crate) fn group(&self) -> Option<&Group<Command>> {
        self.process.as_ref().map(|process| process.replica.group())
    }

    /// What its disk holds, as far as it was reported.
    pub(crate) fn durable(&self) -> &Durable<Command> {
        &self.durable_log.durable
    }

    pub(crate) fn durable_log(&self) -> &Log<Command> {
        &self.durable_log.durable.log
    }

    /// It runs, or may start again.
    pub(crate) fn is_here(&self) -> bool {
        self.presence == Presence::Here
    }

    /// Whether its log is certainly complete enough to rebuild its tree.
    pub(crate) fn can_build_its_tree(&self) -> bool {
        self.durable().log.start().index == LogIndex::ZERO && self.left_in_flight.is_none()
    }

    pub(crate) fn is_paused(&self, now: u64) -> bool {
        now < self.paused_until
    }

    pub(crate) fn set_rate(&mut self, now: u64, rate: u64) {
        self.rate = rate;
        self.clock.set_rate(now, rate);
    }

    /// How long the next write of the log takes, and whether it is slowed.
    pub(crate) fn write_latency(&mut self, now: u64, disk: Latency) -> (u64, bool) {
        let latency = disk.draw(&mut self.random);
        let (extra, until) = self.slow;
        if now < until { (latency + extra, true) } else { (latency, false) }
    }

    /// Starts a process on what the disks hold.
    ///
    /// # Errors
    /// When they have lost data that was reported durable.
    pub(crate) fn start(&mut self, now: u64) -> Result<Started, Violation> {
        assert!(self.process.is_none(), "a node runs one process");
        self.incarnation += 1;
        self.clock = Clock::start(now, self.rate);
        let damage = std::mem::take(&mut self.damage);
        let flipped = damage == Damage::Log && self.flip_in_log();
        let disk: Arc<dyn Disk> = Arc::new(self.log_disk.clone());
        // A node that never ran has no log yet, and its disk works.
        let is_new = self.presence == Presence::Spare;
        if is_new {
            self.presence = Presence::Here;
        }
        let open = if is_new { Wal::open_or_create } else { Wal::open };
        let (wal, recovered) = match open(&disk, self.log_options) {
            Ok(opened) => opened,
            Err(error) if is_new => {
                return Err(Violation::new("STORAGE", format!("no log could be made: {error}")));
            }
            Err(OpenError::Damaged(_)) if flipped => {
                self.presence = Presence::Lost;
                return Ok(Started::Refused { what: Damage::Log });
            }
            Err(OpenError::Io { .. }) => return Ok(Started::Failed),
            Err(error) => {
                let detail = format!("node {} does not start: {error}", self.id.0);
                return Err(Violation::new("WAL-1", detail));
            }
        };
        let mut records = Vec::new();
        for record in recovered.records() {
            match record {
                Ok(record) => records.push(record),
                Err(error) => return Err(Violation::new("WAL-1", error.to_string())),
            }
        }
        let found: Vec<Kept> =
            records.iter().map(|record| Kept::new(record.lsn, &record.payload)).collect();
        let flight = self.left_in_flight.take().unwrap_or_default();
        self.durable_log.check(&found, &flight).map_err(|violation| {
            let detail = format!("node {}: {}", self.id.0, violation.detail);
            Violation { detail, ..violation }
        })?;
        let flipped = if damage == Damage::Tree { self.flip_in_tree() } else { None };
        let log = FoundLog {
            records: records.into_iter().map(Ok),
            stream: STREAM,
            trimmed: recovered.trimmed,
        };
        let is_whole = flipped.is_none() || matches!(log.clone().is_whole(), Ok(true));
        let (state, tree_rebuilt) = match self.open_tree(!is_whole)? {
            Ok(opened) => opened,
            Err(started) => return Ok(started),
        };
        let local = self.clock.read(now);
        let replica = Replica::recover(&self.config, self.tuning, state, log, local);
        if flipped == Some(LATEST_COMMIT_BIT) && matches!(replica, Err(RecoverError::Trims { .. }))
        {
            self.presence = Presence::Lost;
            return Ok(Started::Refused { what: Damage::Tree });
        }
        let replica = replica.map_err(|error| Violation::new("ENGINE-3", error.to_string()))?;
        let seed = self.random.draw();
        self.process = Some(Box::new(Process {
            // What its tree holds must have been committed: the oracle looks at all of it again.
            seen: LogIndex::ZERO,
            replica,
            wal,
            timers: Timers::new(seed),
            readers: BTreeMap::new(),
            inbox: VecDeque::new(),
            completed: Vec::new(),
            queued: Vec::new(),
            flight: None,
            wakes_at: None,
            busy_until: now,
            resume_scheduled: false,
            actions: Vec::new(),
        }));
        Ok(Started::Runs { tree_rebuilt })
    }

    /// Gives a lost node new disks, with a copy of a peer's state on them.
    ///
    /// # Errors
    /// When the peer cannot read its state. The node stays lost.
    pub(crate) fn restore(
        &mut self,
        mark: SnapshotMark,
        mut copy: impl StateSnapshot,
    ) -> Result<(), StateError> {
        const NEW: &str = "a new disk works";
        (self.log_disk, self.tree_disk) = (SimulatedDisk::new(), empty_tree().copied());
        self.lift_disk_faults();
        let (mut state, _) = self.open_tree(false).expect(NEW).expect(NEW);
        let records = if self.config.log_replicas.contains(self.id) {
            repair::restore_log(mark)
        } else {
            for part in 0..u32::MAX {
                let (content, last) = copy.next_part()?;
                assert_eq!(state.stage(part, &content).expect(NEW), Staging::Done);
                if last {
                    break;
                }
            }
            repair::restore(&mut state, mark).expect(NEW)
        };
        let disk: Arc<dyn Disk> = Arc::new(self.log_disk.clone());
        let (mut wal, _) = Wal::open_or_create(&disk, self.log_options).expect(NEW);
        let written = write_group(&mut wal, STREAM, &records).expect(NEW);
        let installed = std::mem::take(&mut self.durable_log).installed;
        self.durable_log.keep(&records, written.positions.into_iter(), None);
        self.durable_log.installed = installed;
        (self.left_in_flight, self.presence) = (None, Presence::Here);
        Ok(())
    }

    /// Opens the tree. A damaged tree is rebuilt from a complete log, as the server advises. With a
    /// trimmed log the node is lost, which is acceptable only if the damage was injected.
    fn open_tree(
        &mut self,
        may_be_lost: bool,
    ) -> Result<Result<(TableState, bool), Started>, Violation> {
        let disk: Arc<dyn Disk> = Arc::new(self.tree_disk.clone());
        let open = || TreeEngine::open_on(&disk, TREE, self.tree_options);
        let (engine, rebuilt) = match open() {
            Ok(engine) => (engine, false),
            Err(TreeError::Damaged { .. }) if may_be_lost => {
                self.presence = Presence::Lost;
                return Ok(Err(Started::Refused { what: Damage::Tree }));
            }
            Err(TreeError::Damaged { .. }) => {
                if disk.remove(TREE).and_then(|()| disk.sync_directory()).is_err() {
                    return Ok(Err(Started::Failed));
                }
                match open() {
                    Ok(engine) => (engine, true),
                    Err(_) => return Ok(Err(Started::Failed)),
                }
            }
            Err(TreeError::Tree(_)) => return Ok(Err(Started::Failed)),
            Err(error) => return Err(Violation::new("ENGINE-2", error.to_string())),
        };
        let tables = Tables::open(engine);
        let tables = tables.map_err(|error| Violation::new("ENGINE-2", error.to_string()))?;
        Ok(Ok((TableState::new(tables, SNAPSHOT_PART_BYTES), rebuilt)))
    }

    /// Flips a bit of a record that a later one knows to be durable. False if there is none.
    fn flip_in_log(&mut self) -> bool {
        let random = &mut self.random;
        let Some(record) = self.durable_log.any_record(|count| random.index(count)) else {
            return false;
        };
        let Lsn(position) = record.position;
        let segment = position / self.log_options.segment_length;
        let offset = position % self.log_options.segment_length;
        let bit = offset * 8 + random.below(record.length as u64 * 8);
        self.log_disk.flip(&format!("{segment:012}.wal"), bit);
        true
    }

    /// Flips a bit of the tree, if there is one, and says which.
    fn flip_in_tree(&mut self) -> Option<u64> {
        let disk: &dyn Disk = &self.tree_disk;
        let file = disk.open(TREE).ok()?;
        let length = file.length().unwrap_or(0);
        // The first pages of a small tree are those in use.
        let within = if self.random.chance(700_000) { length.min(64 << 10) } else { length };
        let mut bytes = vec![0; usize::try_from(within).expect("a tree in memory")];
        if within == 0 || file.read_at(0, &mut bytes).is_err() {
            return None;
        }
        // Most of a page may be unused, and a flip there would have no effect.
        let from = self.random.index(bytes.len());
        let used = (from..bytes.len()).chain(0..from).find(|&at| bytes[at] != 0);
        let bit = 8 * used.unwrap_or(from) as u64 + self.random.below(8);
        self.tree_disk.flip(TREE, bit);
        Some(bit)
    }

    /// Ends the process. Of a write in flight some may have been done; returns whether one was.
    pub(crate) fn end(&mut self) -> bool {
        let Some(mut process) = self.process.take() else { return false };
        let flight = process.flight.take();
        let in_flight = flight.is_some();
        if let Some(flight) = &flight {
            // Zero to all of its operations; the last choice is that it is written, unreported.
            let operations = self.random.below(4);
            self.log_disk.crash_after(operations);
            // The result is not reported.
            let _ = write_group(&mut process.wal, STREAM, flight);
        }
        self.left_in_flight = flight.or_else(|| self.left_in_flight.take());
        self.log_disk.crash_after(0);
        self.tree_disk.crash_after(0);
        process.dies();
        self.log_disk.restart();
        self.tree_disk.restart();
        self.tree_stops = false;
        in_flight
    }

    /// Makes the log's disk fail after this many more operations.
    pub(crate) fn fail_log(&mut self, operation: u64) {
        let at = self.log_disk.operations() + operation;
        self.log_disk.fail_at(DiskFault::Operation(at));
        self.log_fails_at = Some(at);
        self.disk_fails = true;
    }

    /// Whether the operation that failed was a write or a sync: they take turns.
    pub(crate) fn failed_operation_since(&self, first: u64) -> FaultKind {
        match self.log_fails_at {
            Some(at) if at >= first && (at - first) % 2 == 1 => FaultKind::SyncError,
            _ => FaultKind::WriteError,
        }
    }

    /// Makes the tree's disk fail after this many more operations.
    pub(crate) fn fail_tree(&mut self, operation: u64) {
        let at = self.tree_disk.operations() + operation;
        self.tree_disk.fail_at(DiskFault::Operation(at));
        self.disk_fails = true;
    }

    /// Fills the disks, or frees them again.
    pub(crate) fn fill(&mut self, full: bool) {
        let capacity = full.then_some(0);
        self.log_disk.set_capacity(capacity);
        self.tree_disk.set_capacity(capacity);
        self.is_full = full;
        self.disk_fails |= full;
    }

    /// Whether an injected disk fault may stop the process.
    pub(crate) fn expects_disk_failure(&self) -> bool {
        self.disk_fails
    }

    /// Records that the injected fault has taken effect.
    pub(crate) fn note_disk_failure(&mut self) {
        self.disk_fails = self.is_full;
    }

    pub(crate) fn lift_disk_faults(&mut self) {
        self.fill(false);
        self.disk_fails = false;
        self.tree_stops = false;
        self.log_disk.restart();
        self.tree_disk.restart();
    }

    pub(crate) fn describe(&self) -> String {
        describe(self.id, self.process.as_deref())
    }

    /// Records a WAL batch whose write failed and may or may not be on the disk.
    pub(crate) fn leave_in_doubt(&mut self, group: Vec<LogRecord>) {
        self.left_in_flight = Some(group);
    }

    /// Power fails, and the process has ended.
    pub(crate) fn lose_power(&mut self) -> Loss {
        assert!(self.process.is_none(), "the process ends first");
        let mode = self.random.below(4);
        let random = &mut self.random;
        let mut choose = |options: usize| match mode {
            0 => 0,
            1 => options - 1,
            _ => random.index(options),
        };
        let log = self.log_disk.lose_power(&mut choose);
        let tree = self.tree_disk.lose_power(&mut choose);
        Loss { lost: log.lost + tree.lost, kept: log.kept + tree.kept }
    }
}

impl Process {
    /// How many entries it is done with, and whether those are all that it holds. It has applied them, or
    /// knows as a log replica that they are committed.
    pub(crate) fn progress(&self) -> (u64, bool) {
        let status = self.replica.status();
        let done =
            if self.replica.group().is_log_replica() { status.commit } else { status.applied };
        (done.0, done == status.last)
    }

    /// Kills the process. Dropping a tree closes it, which is wasted work on a crashed disk; redb
    /// skips that while a panic unwinds.
    fn dies(self: Box<Self>) {
        let died = catch_unwind(AssertUnwindSafe(move || {
            let _process = self;
            resume_unwind(Box::new(()));
        }));
        assert!(died.is_err(), "it does not survive that");
    }

    /// The reader of the entries that a peer lacks.
    pub(crate) fn reader(&mut self, to: ReplicaId) -> &mut StoredReader {
        let wal = &self.wal;
        self.readers.entry(to).or_insert_with(|| StoredReader::new(wal.reader(), STREAM))
    }
}
