//! A conformance test for your own driver of the core's Raft machine.
//!
//! To embed the machine in your own runtime, you write code that feeds it inputs and carries out its
//! effects. Implement [`Driver`] for that code and call [`run`]. It runs three replicas under seeded
//! schedules: messages are lost, duplicated and delayed, the network is partitioned, nodes crash, and any
//! prefix of the unsynced writes survives. Time is virtual, so a thousand runs take seconds.
//!
//! | Check | It fails if the driver |
//! |---|---|
//! | `SYNC` | sends a message that depends on a write that is not durable |
//! | `ANSWER` | answers twice, or answers a request that this incarnation never got |
//! | `ORDER` | applies other commands than its peers, or one twice |
//! | `RECENT` | answers a write before it is applied, or a read from a stale state |
//! | `SERVED` | drops a timer, an effect or a host request, so that a healthy group stalls |
//! | `HALT` | gives the machine an impossible input, so that it halts |
//!
//! [`run`] never trims a log or changes the membership. If your driver supports these, also implement
//! [`SnapshotDriver`] and call [`run_with_snapshots`]. Replicas then checkpoint at random times, and two
//! new replicas replace two of the first three, which takes snapshots. In the end every voter must have
//! applied every command.
//!
//! `examples/journal` is such a driver, built on threads, channels and files.

mod random;
mod trial;

pub use random::Random;

use ringleader_core::group::{Answer, Config, Message, Request, Write};
use ringleader_core::ids::{ReplicaId, RequestId, Tick};
use std::fmt::Debug;
use std::hash::Hash;
use std::ops::Range;

/// One replica under your driver. The test controls time, disk and network.
pub trait Driver: Sized {
    /// What the log carries.
    type Command: Clone + Debug + Eq + Ord + Hash;

    /// A command that carries this number, which [`Action::Done`] reports back.
    fn command(number: u64) -> Self::Command;

    /// Starts a replica from the writes that survived, in the order in which they were issued.
    /// There are none at first.
    fn start(config: &Config, disk: &[Write<Self::Command>], now: Tick) -> Self;

    /// Takes one event. `now` never goes back.
    fn handle(&mut self, now: Tick, event: Event<Self::Command>);

    /// Hands over what is to be done, in order.
    fn take(&mut self) -> Vec<Action<Self::Command>>;

    /// When its next timer is due; it is woken then.
    fn wakes(&self) -> Option<Tick>;
}

/// A driver that also stores checkpoints and snapshots, and passes on membership changes.
///
/// The state machine's storage is a second disk. Its writes, *saves*, become durable in order, but
/// independently of the log's. A crash keeps any prefix of those in flight.
pub trait SnapshotDriver: Driver {
    /// One atomic write to the state machine's storage, such as a checkpoint or a staged snapshot.
    type Save;

    /// Replaces [`Driver::start`]. It also gets the saves that survived, in order.
    fn start_with_saves(
        config: &Config,
        disk: &[Write<Self::Command>],
        saves: &[Self::Save],
        now: Tick,
    ) -> Self;

    /// Begins a checkpoint of what is applied, unless there is a reason not to.
    fn checkpoint(&mut self, now: Tick);

    /// Hands over the saves that are to be made durable, in order.
    fn take_saves(&mut self) -> Vec<Self::Save>;

    /// The oldest save in flight is durable.
    fn saved(&mut self, now: Tick);

    /// The numbers of all commands in the state machine, in order.
    fn applied(&self) -> Vec<u64>;
}

/// A driver that is never asked for a checkpoint.
struct WithoutSnapshots<D>(D);

impl<D: Driver> Driver for WithoutSnapshots<D> {
    type Command = D::Command;

    fn command(number: u64) -> D::Command {
        D::command(number)
    }

    fn start(config: &Config, disk: &[Write<D::Command>], now: Tick) -> Self {
        Self(D::start(config, disk, now))
    }

    fn handle(&mut self, now: Tick, event: Event<D::Command>) {
        self.0.handle(now, event);
    }

    fn take(&mut self) -> Vec<Action<D::Command>> {
        self.0.take()
    }

    fn wakes(&self) -> Option<Tick> {
        self.0.wakes()
    }
}

impl<D: Driver> SnapshotDriver for WithoutSnapshots<D> {
    type Save = ();

    fn start_with_saves(config: &Config, disk: &[Write<D::Command>], _: &[()], now: Tick) -> Self {
        Self::start(config, disk, now)
    }

    fn checkpoint(&mut self, _: Tick) {}

    fn take_saves(&mut self) -> Vec<()> {
        Vec::new()
    }

    fn saved(&mut self, _: Tick) {}

    fn applied(&self) -> Vec<u64> {
        Vec::new()
    }
}

/// What happens to a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<C> {
    /// The time that [`Driver::wakes`] named has come.
    Woken,
    /// A peer's message has arrived.
    Received {
        /// Who sent it.
        from: ReplicaId,
        /// What it says.
        message: Message<C>,
    },
    /// A client writes or reads.
    Asked {
        /// Names the request in its one answer.
        id: RequestId,
        /// What is asked: [`Request::Write`] or [`Request::Read`], and of a [`SnapshotDriver`] also
        /// [`Request::Change`].
        request: Request<C>,
    },
    /// This many more of its writes are durable.
    Synced(usize),
}

/// What a driver wants done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action<C> {
    /// Make this durable, after everything before it.
    Write(Write<C>),
    /// Hand this to the network.
    Send {
        /// The receiver.
        to: ReplicaId,
        /// What to say.
        message: Message<C>,
    },
    /// A write or a membership change is applied, or a read is ready.
    Done {
        /// Which request.
        id: RequestId,
        /// The numbers of all commands that are applied now, in order.
        applied: Vec<u64>,
    },
    /// A request has ended without the state machine.
    Ended {
        /// Which request.
        id: RequestId,
        /// How.
        answer: Answer,
    },
    /// The machine has stopped itself.
    Halted(&'static str),
}

/// Counters that show what the runs covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Runs.
    pub runs: u64,
    /// Requests that were done.
    pub done: u64,
    /// Writes whose client does not know how they ended.
    pub unknown: u64,
    /// Times that a node crashed.
    pub crashes: u64,
    /// Messages that arrived.
    pub messages: u64,
}

/// Counters that show what the runs of [`run_with_snapshots`] covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotReport {
    /// The counters that every run has.
    pub basic: Report,
    /// Times that a log was trimmed.
    pub trims: u64,
    /// Snapshots that replaced a log.
    pub installs: u64,
    /// Membership changes that were committed.
    pub changes: u64,
}

/// A violation of the driver contract.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{promise}: {detail} (seed {seed}, after {} us)", at.0)]
pub struct Violation {
    /// Which one; see [the module](self).
    pub promise: &'static str,
    /// How it showed.
    pub detail: String,
    /// The seed. `run(seed..seed + 1)` reproduces the run.
    pub seed: u64,
    /// When in the run.
    pub at: Tick,
}

/// Runs these seeds.
///
/// # Errors
/// The first violation.
pub fn run<D: Driver>(seeds: Range<u64>) -> Result<Report, Violation> {
    run_all::<WithoutSnapshots<D>>(seeds, false).map(|report| report.basic)
}

/// Runs these seeds with checkpoints, log trimming, snapshots and membership changes.
///
/// # Errors
/// The first violation.
pub fn run_with_snapshots<D: SnapshotDriver>(
    seeds: Range<u64>,
) -> Result<SnapshotReport, Violation> {
    run_all::<D>(seeds, true)
}

fn run_all<D: SnapshotDriver>(
    seeds: Range<u64>,
    has_snapshots: bool,
) -> Result<SnapshotReport, Violation> {
    let mut report = SnapshotReport::default();
    for seed in seeds {
        trial::run::<D>(seed, has_snapshots, &mut report)?;
        report.basic.runs += 1;
    }
    Ok(report)
}
