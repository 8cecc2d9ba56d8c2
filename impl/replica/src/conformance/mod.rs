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
//! [`run`] never trims a log or changes the membership. If your driver supports these, also
//! implement [`SnapshotDriver`] and call [`run_with_snapshots`]. Replicas then checkpoint at random
//! times, and two new replicas replace two of the first three, which requires snapshot transfers.
//! In the end every voter must have applied every command.
//!
//! `examples/journal` is an example driver, built on threads, channels and files.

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
    /// The type of the commands in the log.
    type Command: Clone + Debug + Eq + Ord + Hash;

    /// Returns a command that carries `number`. [`Action::Done`] reports applied commands by these
    /// numbers.
    fn command(number: u64) -> Self::Command;

    /// Starts a replica. `disk` holds the writes that survived, in the order in which they were
    /// issued, and is empty at the first start.
    fn start(config: &Config, disk: &[Write<Self::Command>], now: Tick) -> Self;

    /// Handles one event. `now` never decreases.
    fn handle(&mut self, now: Tick, event: Event<Self::Command>);

    /// Takes the actions that the test should carry out, in order.
    fn take(&mut self) -> Vec<Action<Self::Command>>;

    /// Returns when the next timer is due. The test wakes the driver at that time.
    fn wakes(&self) -> Option<Tick>;
}

/// A driver that also stores checkpoints and snapshots, and passes on membership changes.
///
/// The test treats the state machine's storage as a second disk, whose writes are called *saves*.
/// Saves become durable in order, but independently of the log's writes. After a crash, any prefix
/// of the saves in flight may survive.
pub trait SnapshotDriver: Driver {
    /// One atomic write to the state machine's storage, such as a checkpoint or a staged snapshot.
    type Save;

    /// Starts a replica like [`Driver::start`], which the test then does not call. `saves` holds
    /// the saves that survived, in order.
    fn start_with_saves(
        config: &Config,
        disk: &[Write<Self::Command>],
        saves: &[Self::Save],
        now: Tick,
    ) -> Self;

    /// Begins a checkpoint of the applied state. The driver may decline.
    fn checkpoint(&mut self, now: Tick);

    /// Takes the saves that the test should make durable, in order.
    fn take_saves(&mut self) -> Vec<Self::Save>;

    /// Notifies the driver that its oldest save in flight is durable.
    fn saved(&mut self, now: Tick);

    /// Returns the numbers of all commands in the state machine, in order.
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

/// An input that the test gives to a driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<C> {
    /// The time that [`Driver::wakes`] returned has come.
    Woken,
    /// A peer's message has arrived.
    Received {
        /// The sender.
        from: ReplicaId,
        /// The message.
        message: Message<C>,
    },
    /// A client's request has arrived.
    Asked {
        /// The request's id. The driver must answer the request at most once, under this id.
        id: RequestId,
        /// The request: [`Request::Write`] or [`Request::Read`]. A [`SnapshotDriver`] also gets
        /// [`Request::Change`].
        request: Request<C>,
    },
    /// The given number of further writes have become durable.
    Synced(usize),
}

/// An action that a driver asks the test to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action<C> {
    /// Make this write durable, after all earlier writes.
    Write(Write<C>),
    /// Send a message to a peer.
    Send {
        /// The receiver.
        to: ReplicaId,
        /// The message.
        message: Message<C>,
    },
    /// A write or a membership change is applied, or a read is ready.
    Done {
        /// The request's id.
        id: RequestId,
        /// The numbers of all commands that have been applied so far, in order.
        applied: Vec<u64>,
    },
    /// A request has ended without reaching the state machine.
    Ended {
        /// The request's id.
        id: RequestId,
        /// How the request ended.
        answer: Answer,
    },
    /// The Raft machine has halted because the named invariant was violated.
    Halted(&'static str),
}

/// Counters that show what the runs covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The number of runs.
    pub runs: u64,
    /// The number of requests that completed.
    pub done: u64,
    /// The number of writes whose outcome the client did not learn.
    pub unknown: u64,
    /// The number of node crashes.
    pub crashes: u64,
    /// The number of messages that were delivered.
    pub messages: u64,
}

/// Counters that show what the runs of [`run_with_snapshots`] covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotReport {
    /// The counters that every run has.
    pub basic: Report,
    /// The number of times that a log was trimmed.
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
    /// The name of the check that failed. See [the module](self).
    pub promise: &'static str,
    /// A description of what the check observed.
    pub detail: String,
    /// The seed. `run(seed..seed + 1)` reproduces the run.
    pub seed: u64,
    /// The virtual time of the violation.
    pub at: Tick,
}

/// Runs the test once for each seed.
///
/// # Errors
/// The first violation.
pub fn run<D: Driver>(seeds: Range<u64>) -> Result<Report, Violation> {
    run_all::<WithoutSnapshots<D>>(seeds, false).map(|report| report.basic)
}

/// Runs the test once for each seed, with checkpoints, log trimming, snapshots and membership
/// changes.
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
