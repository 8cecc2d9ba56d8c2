//! Any machine in the simulator: on its network, clocks and event queue, with the real interpreter,
//! encoding and write-ahead log on a simulated disk. `docs/guide/state-machines.md` has an example.
//!
//! A [`Scenario`] says who there is, what clients ask and what must hold. [`run`] makes one run of a
//! seed, [`explain`] makes a failing one short. `schedule` is what will happen, `node` a process with
//! its disk, `world` the run.
//!
//! Not done: disks that fail or are damaged, and a last phase that demands progress.

mod node;
mod schedule;
mod world;

use crate::conditions::{Latency, MS, Network};
use crate::fault::FaultCounts;
use crate::random::Random;
use crate::violation::Violation;
use ringleader_core::ids::{ReplicaId, RequestId, Tick};
use ringleader_core::machine::Machine;
use ringleader_replica::interpreter::Runnable;
use ringleader_trace::Trace;
use std::fmt::Debug;

/// What the simulator has to know about a protocol. Each run works on a clone, which may remember
/// what clients have seen; no crash touches it.
pub trait Scenario: Clone {
    /// The machine of every node.
    type Machine: Runnable
        + Machine<Message: Debug, Request: Debug, Answer: Debug, Timer: Debug, Told: Debug>;

    /// How large a run is, and what goes wrong in it.
    fn settings(&self) -> Settings;

    /// The configuration of a node.
    fn config(&self, node: ReplicaId) -> <Self::Machine as Machine>::Config;

    /// What a client asks of this node now, if anything. `id` is unique in the run.
    fn request(
        &mut self,
        node: ReplicaId,
        id: RequestId,
        random: &mut Random,
    ) -> Option<<Self::Machine as Machine>::Request>;

    /// A request has ended. Those that were open in a crash never do.
    fn answered(&mut self, _id: RequestId, _answer: <Self::Machine as Machine>::Answer) {}

    /// Handles a host request. The response arrives after the disk's latency, in order, unless the
    /// node crashes first.
    fn ask(
        &mut self,
        _node: ReplicaId,
        _ask: <Self::Machine as Machine>::Ask,
    ) -> Option<<Self::Machine as Machine>::Told> {
        None
    }

    /// Looks at all nodes that are up, paused ones too, after every event.
    ///
    /// # Errors
    /// The name of a property that does not hold.
    fn check(&self, nodes: &[Seen<'_, Self::Machine>]) -> Result<(), &'static str>;

    /// What a node believes, for diagrams.
    fn describe(&self, _node: &Seen<'_, Self::Machine>) -> Option<String> {
        None
    }
}

/// A node that is up.
#[derive(Debug)]
pub struct Seen<'a, M> {
    /// Which one.
    pub id: ReplicaId,
    /// Its machine.
    pub machine: &'a M,
    /// What its clock shows. Each start begins at 0; rates are off by up to a tenth, and change.
    pub now: Tick,
}

/// How large a run is, and what goes wrong in it. Times are microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// How many nodes there are: 1 to 8.
    pub nodes: u8,
    /// How long a run is. Requests and faults come at random times within it.
    pub span: u64,
    /// How often [`Scenario::request`] is due, each time at a random node.
    pub requests: u32,
    /// The number of network partitions, some of them one-way.
    pub cuts: u32,
    /// How often a process is paused while its clock runs on.
    pub pauses: u32,
    /// How often a node loses power, and any part of what it has not synced.
    pub crashes: u32,
    /// How long a network partition, a pause or a power loss lasts.
    pub outage: Latency,
    /// What the network does to single messages.
    pub network: Network,
    /// How long a write of the log takes.
    pub disk: Latency,
}

impl Default for Settings {
    /// Three nodes for five seconds, with some of every fault.
    fn default() -> Self {
        let delay = Latency { least: 100, jitter: 10 * MS };
        Self {
            nodes: 3,
            span: 5_000 * MS,
            requests: 150,
            cuts: 3,
            pauses: 8,
            crashes: 4,
            outage: Latency { least: MS, jitter: 1_000 * MS },
            network: Network {
                delay,
                loss: 50_000,
                duplicate: 50_000,
                reorder: 100_000,
                corrupt: 10_000,
            },
            disk: Latency { least: 100, jitter: 20 * MS },
        }
    }
}

/// How a run went.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome<S> {
    /// What ended it early: a property of the scenario, or a machine that halted.
    pub violation: Option<Violation>,
    /// The scenario at the end, with whatever it remembered.
    pub scenario: S,
    /// How often each kind of fault happened.
    pub faults: FaultCounts,
    /// Of all steps and their times: equal for equal runs.
    pub digest: u64,
    /// The last steps, for [`ringleader_trace::diagram`].
    pub trace: Trace,
}

/// Runs a seed, deterministically.
///
/// # Panics
/// When the settings have no nodes, or more than 8.
pub fn run<S: Scenario>(scenario: &S, seed: u64) -> Outcome<S> {
    world::run(scenario, seed, &schedule::draw(seed, &scenario.settings()))
}

/// Shrinks a failing run by removing requests and faults for as long as it violates the same
/// property.
///
/// # Panics
/// As [`run`].
pub fn explain<S: Scenario>(scenario: &S, seed: u64) -> Option<Trace> {
    let mut plan = schedule::draw(seed, &scenario.settings());
    let Outcome { violation, mut trace, .. } = world::run(scenario, seed, &plan);
    let broken = violation?.check;
    let mut count = plan.len().div_ceil(2);
    while count > 0 {
        let length = plan.len();
        for first in (0..length).step_by(count).rev() {
            let mut shorter = plan.clone();
            shorter.drain(first..plan.len().min(first + count));
            let outcome = world::run(scenario, seed, &shorter);
            if outcome.violation.is_some_and(|it| it.check == broken) {
                (plan, trace) = (shorter, outcome.trace);
            }
        }
        if plan.len() == length {
            count /= 2;
        }
    }
    Some(trace)
}
