//! A simulated node. It runs the real replica, log and tables on simulated disks, in a process that
//! can be killed.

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

/// The size of a snapshot part. A part holds only one or two items, so that most snapshots have
/// several parts.
const SNAPSHOT_PART_BYTES: usize = 200;

/// The bit in redb's file that selects the later of its two commits. No checksum covers this bit.
/// If it flips, the tree is intact but one checkpoint older. Only the log reveals that, and the
/// node then refuses to start, as it does for other damage.
const LATEST_COMMIT_BIT: u64 = 9 * 8;

/// The same election timeout as in production.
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

/// Returns a disk with an empty tree, as left by a process that is killed right after creating the
/// tree. No fault is injected at that stage, so all nodes copy the same disk.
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
    /// Log records that are queued behind the write in flight.
    pub(crate) queued: Vec<LogRecord>,
    /// Records that are being written.
    pub(crate) flight: Option<Vec<LogRecord>>,
    /// The true time of the next wake-up that is scheduled for the process's timers.
    pub(crate) wakes_at: Option<u64>,
    /// The time until which the process is busy and handles no input.
    pub(crate) busy_until: u64,
    /// Whether an event is scheduled to resume the process at `busy_until`.
    pub(crate) resume_scheduled: bool,
    /// The index up to which the oracle has checked the process's committed log.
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
    /// The number of processes that the node has started.
    pub(crate) incarnation: u32,
    pub(crate) presence: Presence,
    pub(crate) paused_until: u64,
    /// The extra latency of each log write, and the time until which it applies.
    pub(crate) slow: (u64, u64),
    /// Whether a disk fault has been injected.
    disk_fails: bool,
    is_full: bool,
    /// The number of the operation that will fail on the log's disk.
    log_fails_at: Option<u64>,
    /// Whether the tree's disk is about to stop partway through its work, as in a power failure.
    pub(crate) tree_stops: bool,
    /// The part of the node's storage to damage before its next start.
    pub(crate) damage: Damage,
    pub(crate) durable_log: DurableLog,
    /// The WAL batch in flight when the process ended. It may or may not be on the disk.
    left_in_flight: Option<Vec<LogRecord>>,
    pub(crate) random: Random,
}

/// Whether a node is in service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The node has never run, and may join later.
    Spare,
    /// The node is running, or may start again.
    Here,
    /// The node has lost its log or its disks, and can come back only through a repair.
    Lost,
}

/// The part of a node's storage that is damaged while the node is down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Damage {
    #[default]
    Nothing,
    /// A durable record of the node's log.
    Log,
    /// One bit of the node's tree.
    Tree,
}

/// The result of starting a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Started {
    /// The node is running.
    Runs {
        /// Whether the tree was damaged, and is being rebuilt from the log.
        tree_rebuilt: bool,
    },
    /// The node refuses to start. Either its log is damaged, or its tree is damaged and its log has
    /// been trimmed.
    Refused {
        /// The part that is damaged.
        what: Damage,
    },
    /// The node's disk failed during the start.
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

    /// Returns the state that the node has reported as durable.
    pub(crate) fn durable(&self) -> &Durable<Command> {
        &self.durable_log.durable
    }

    pub(crate) fn durable_log(&self) -> &Log<Command> {
        &self.durable_log.durable.log
    }

    /// Returns whether the node is running or may start again.
    pub(crate) fn is_here(&self) -> bool {
        self.presence == Presence::Here
    }

    /// Returns whether the node's log is certain to be complete enough to rebuild its tree.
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

    /// Returns the latency of the next log write, and whether a fault has slowed it.
    pub(crate) fn write_latency(&mut self, now: u64, disk: Latency) -> (u64, bool) {
        let latency = disk.draw(&mut self.random);
        let (extra, until) = self.slow;
        if now < until { (latency + extra, true) } else { (latency, false) }
    }

    /// Starts a process that recovers from the node's disks.
    ///
    /// # Errors
    /// Fails if the disks have lost data that was reported durable.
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
            // Everything in the tree must have been committed, so the oracle checks the whole log
            // again.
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
    /// Fails if the peer cannot read its state. The node then stays lost.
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

    /// Flips a bit in a log record that a later record shows to be durable. Returns false if there
    /// is no such record.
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

    /// Flips a bit of the tree's file, if the file exists, and returns the bit's position.
    fn flip_in_tree(&mut self) -> Option<u64> {
        let disk: &dyn Disk = &self.tree_disk;
        let file = disk.open(TREE).ok()?;
        let length = file.length().unwrap_or(0);
        // Prefer the first pages, because a small tree uses only those.
        let within = if self.random.chance(700_000) { length.min(64 << 10) } else { length };
        let mut bytes = vec![0; usize::try_from(within).expect("a tree in memory")];
        if within == 0 || file.read_at(0, &mut bytes).is_err() {
            return None;
        }
        // Look for a nonzero byte. Most of a page may be unused, and a flip there would have no
        // effect.
        let from = self.random.index(bytes.len());
        let used = (from..bytes.len()).chain(0..from).find(|&at| bytes[at] != 0);
        let bit = 8 * used.unwrap_or(from) as u64 + self.random.below(8);
        self.tree_disk.flip(TREE, bit);
        Some(bit)
    }

    /// Kills the process, and returns whether a write was in flight. Part of that write may reach
    /// the disk.
    pub(crate) fn end(&mut self) -> bool {
        let Some(mut process) = self.process.take() else { return false };
        let flight = process.flight.take();
        let in_flight = flight.is_some();
        if let Some(flight) = &flight {
            // Let anything from none to all of the write's disk operations happen. In the last case
            // the write is complete, but never reported.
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

    /// Returns whether the failed operation was a write or a sync. The two alternate, starting with
    /// a write at operation `first`.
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

    /// Cuts the power to the node's disks. The process must already have ended.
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
    /// Returns how many entries the replica has finished with, and whether those are all its
    /// entries. An entry is finished once it is applied or, on a log replica, known to be
    /// committed.
    pub(crate) fn progress(&self) -> (u64, bool) {
        let status = self.replica.status();
        let done =
            if self.replica.group().is_log_replica() { status.commit } else { status.applied };
        (done.0, done == status.last)
    }

    /// Kills the process by dropping it while a panic unwinds. A normal drop would close the tree,
    /// which is wasted work on a crashed disk, but redb skips the close during unwinding.
    fn dies(self: Box<Self>) {
        let died = catch_unwind(AssertUnwindSafe(move || {
            let _process = self;
            resume_unwind(Box::new(()));
        }));
        assert!(died.is_err(), "it does not survive that");
    }

    /// Returns the reader that fetches from the log the entries that peer `to` lacks.
    pub(crate) fn reader(&mut self, to: ReplicaId) -> &mut StoredReader {
        let wal = &self.wal;
        self.readers.entry(to).or_insert_with(|| StoredReader::new(wal.reader(), STREAM))
    }
}
