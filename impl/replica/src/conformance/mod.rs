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
//! Logs are never trimmed here, so no snapshot is requested.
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
        /// What is asked: [`Request::Write`] or [`Request::Read`].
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
    /// A write is applied, or a read is ready.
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
    let mut report = Report::default();
    for seed in seeds {
        trial::run::<D>(seed, &mut report)?;
        report.runs += 1;
    }
    Ok(report)
}
