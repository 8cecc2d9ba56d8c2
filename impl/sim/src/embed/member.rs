//! A simulated member. It has a disk, and a process that runs the real host, store and log and that
//! can be killed.

use super::oracle::SharedOracle;
use super::subject::{Subject, Surroundings};
use crate::conditions::MS;
use crate::random::Random;
use crate::violation::Violation;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::NodeId;
use ringleader_replica::embed::{EmbeddedState, GROUP, Job, Limits, Workers, group_config};
use ringleader_replica::group_commit::write_groups;
use ringleader_replica::host::{Host, HostConfig, Now, Task};
use ringleader_replica::{LogRecord, Replica, Tuning};
use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::store::{Store, StoreOptions};
use ringleader_storage::wal::{Options, Wal};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

pub(super) const FOUNDERS: u8 = 3;
/// The total number of members, including those that are added after the founders.
pub(super) const MEMBERS: u8 = 6;

pub(super) struct Process<S: EmbeddedState> {
    pub(super) host: Host<S>,
    pub(super) wal: Wal,
    /// Log records that are queued behind the write in flight.
    pub(super) queued: Vec<(u64, LogRecord)>,
    pub(super) in_flight: Vec<(u64, LogRecord)>,
    pub(super) tasks: BTreeMap<u64, Task>,
    /// The state's background jobs that have not been scheduled yet. Scheduled jobs are in `jobs`.
    pub(super) new_jobs: Rc<RefCell<Vec<Job>>>,
    pub(super) jobs: BTreeMap<u64, Job>,
    pub(super) wakes_at: Option<u64>,
    /// The simulated time at which the process started. Its clocks count from there.
    pub(super) started: u64,
}

impl<S: EmbeddedState> Process<S> {
    pub(super) fn clocks(&self, now: u64) -> Now {
        Now { clock: Tick(now - self.started), timers: Tick(now - self.started) }
    }
}

pub(super) struct Member<S: EmbeddedState> {
    disk: SimulatedDisk,
    pub(super) process: Option<Box<Process<S>>>,
    /// The number of commands that the member's state has applied.
    pub(super) position: Arc<AtomicUsize>,
    /// The number of processes that the member has started.
    pub(super) incarnation: u64,
    /// The member's side of a network partition.
    pub(super) side: bool,
    /// Whether the member runs the old release.
    pub(super) is_old: bool,
}

/// Reports an error as a `FAILURE` of the state machine. No fault in this simulation makes the
/// storage fail, so the error must come from the state machine.
pub(super) fn failure(error: impl Display) -> Violation {
    Violation::new("FAILURE", error.to_string())
}

impl<S: EmbeddedState> Member<S> {
    pub(super) fn new(is_old: bool) -> Self {
        Self {
            disk: SimulatedDisk::new(),
            process: None,
            position: Arc::default(),
            incarnation: 0,
            side: false,
            is_old,
        }
    }

    pub(super) fn replica(&self) -> Option<&Replica<S>> {
        self.process.as_ref()?.host.replica(GROUP)
    }

    pub(super) fn start<U: Subject<State = S>>(
        &mut self,
        (id, now): (u8, u64),
        (subject, oracle): (&U, &SharedOracle<U::Machine>),
        (tuning, limits): (Tuning, Limits),
        random: &mut Random,
    ) -> Result<(), Violation> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let options = Options { segment_length: 128 << 10, ..Options::new(id.into()) };
        let (wal, log) = Wal::open_or_create(&disk, options).map_err(failure)?;
        let store =
            Store::open_on(&disk, StoreOptions::new(64 << 20, id.into())).map_err(failure)?;
        let mut group = group_config(ReplicaId(id), ReplicaSet::first(FOUNDERS), Tick(300 * MS));
        group.append_entries_max = random.pick(&[2, group.append_entries_max]);
        let config = HostConfig::new(NodeId(id.into()), group, tuning, random.draw());
        let new_jobs = Rc::<RefCell<Vec<Job>>>::default();
        let queue = Rc::clone(&new_jobs);
        let workers = Workers::new(move |job| queue.borrow_mut().push(job));
        let (position, seed) = (Arc::clone(&self.position), config.seed);
        let states = subject.states(
            Surroundings {
                member: id,
                store,
                disk,
                limits,
                workers,
                position,
                seed,
                is_old: self.is_old,
            },
            oracle,
        )?;
        let (mut host, _) = Host::recover(config, states, &log, Now::default()).map_err(failure)?;
        host.replica(GROUP)
            .map_or(Ok(()), |it| it.state().check_start(it.group()))
            .map_err(failure)?;
        host.set_peers((0..MEMBERS.into()).map(NodeId));
        let (queued, in_flight, tasks, jobs, wakes_at) = Default::default();
        let process =
            Process { host, wal, queued, in_flight, tasks, new_jobs, jobs, wakes_at, started: now };
        (self.process, self.incarnation) = (Some(Box::new(process)), self.incarnation + 1);
        Ok(())
    }

    /// Kills the process in the middle of its disk work, and loses a random part of the unsynced
    /// writes.
    pub(super) fn crash(
        &mut self,
        id: u8,
        subject: &impl Subject,
        random: &mut Random,
    ) -> Result<(), Violation> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        self.disk.crash_after(random.below(12));
        let records = process.in_flight.iter().map(|(stream, record)| (*stream, record));
        // Ignore the results, because the process dies before it could see them.
        let _ = write_groups(&mut process.wal, records);
        let (log, tasks) = (process.wal.reader(), std::mem::take(&mut process.tasks));
        let done: Vec<_> = tasks.into_values().map(|task| task.run(&log)).collect();
        while let Some(job) = process.jobs.first_entry().filter(|_| random.chance(500_000)) {
            job.remove()();
        }
        self.disk.crash_after(0);
        subject.crash(id, random, || {
            // Drop the process while unwinding, because a store that is dropped during a panic does
            // not try to close its file.
            let died = catch_unwind(AssertUnwindSafe(move || {
                let _dropped = (process, done);
                resume_unwind(Box::new(()));
            }));
            assert!(died.is_err(), "the closure unwinds");
        })?;
        self.disk.restart();
        let loses_all = random.chance(300_000);
        self.disk.lose_power(&mut |options| if loses_all { 0 } else { random.index(options) });
        Ok(())
    }
}
