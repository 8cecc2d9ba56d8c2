//! [`Process`]: a simple way to write a protocol, and its adapter to [`Machine`].

use crate::ghost::Recorded;
use crate::linearizable::Call;
use crate::world::protocol::Explored;
use ringleader_core::ids::{IoNumber, ReplicaId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_engine::search::panics::WRONG_SETUP;
use std::collections::VecDeque;
use std::fmt;

/// The maximum number of messages that a node may send to itself in one step.
const OWN_MESSAGES_MAX: usize = 1_000;

/// The state of one node, and its rules. Derive `Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash` for it and for
/// each associated type, and use `()` for a type that the protocol does not need.
pub trait Process: Explored + Ord {
    /// The configuration that all nodes share, such as limits and options.
    type Config: Explored + Ord;
    /// The messages that nodes send to each other.
    type Message: Explored + Ord;
    /// A step that a node may take without receiving a message, such as a timeout or a client
    /// request.
    type Action: Explored;
    /// The state that survives a crash.
    type Durable: Explored + Default;

    /// Starts or restarts a node with what it last [saved](Context::save).
    fn start(disk: Self::Durable, node: &mut Context<Self>) -> Self;
    /// Returns the actions that are possible now. Bound the model here, for example by counting
    /// requests. A node may have at most 255 actions at a time.
    fn actions(&self, node: &Context<Self>) -> Vec<Self::Action>;
    /// Takes one of [`Self::actions`].
    fn act(&mut self, action: Self::Action, node: &mut Context<Self>);
    /// Handles a message, which may be late or a duplicate unless links are [ordered](crate::Cluster::ordered_links).
    fn receive(&mut self, from: u8, message: Self::Message, node: &mut Context<Self>);
    /// Learns that the [failure detector](crate::Cluster::failure_detector) suspects `peer` of having stopped.
    fn suspect(&mut self, _peer: u8, _node: &mut Context<Self>) {}
    /// Learns that the failure detector no longer suspects `peer`, because it was wrong.
    fn unsuspect(&mut self, _peer: u8, _node: &mut Context<Self>) {}
    /// Subtracts `elapsed` from every stored reading of [the clock](Context::now), saturating at 0.
    /// The checker moves the origin of time to the present after each step, so that the number of
    /// states stays finite.
    ///
    /// After rebasing, a time in the past is indistinguishable from the present. Store deadlines,
    /// and test them with `now() >= deadline`. The checker would never see `now() > deadline` or
    /// `now() - heard >= 3` become true.
    fn rebase(&mut self, _elapsed: u64) {}
    /// Returns this state with `name` applied to every node id that it mentions, for
    /// [symmetry](crate::Cluster::interchangeable).
    #[must_use]
    fn renamed(&self, _name: &dyn Fn(u8) -> u8) -> Self {
        self.clone()
    }
}

/// The [`Machine::Config`] of a [`Hosted`] process.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Setup<C> {
    pub(crate) id: u8,
    nodes: u8,
    pub(crate) has_clock: bool,
    /// Whether the checker runs the process, rather than a real program. Its writes are then durable within their step.
    pub(crate) is_checked: bool,
    pub(crate) is_ordered: bool,
    config: C,
}

/// What a failure detector tells a [`Hosted`] process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Suspicion {
    /// The node that it is about.
    pub peer: u8,
    /// Whether that node is suspected from now on.
    pub is_suspected: bool,
}

impl<C> Setup<C> {
    /// Creates the setup of node `id` in a cluster of `nodes` nodes.
    pub fn new(id: u8, nodes: u8, config: C) -> Self {
        Self { id, nodes, has_clock: true, is_checked: false, is_ordered: false, config }
    }
}

/// The interface through which a [`Process`] reads its node's id, configuration and clock, sends
/// messages and saves state.
pub struct Context<'n, T: Process> {
    setup: &'n Setup<T::Config>,
    now: Tick,
    sends: Vec<(u8, T::Message)>,
    to_itself: VecDeque<T::Message>,
    saved: Option<T::Durable>,
    recorded: Vec<Recorded>,
    halted: Option<&'static str>,
}

impl<'n, T: Process> Context<'n, T> {
    fn new(setup: &'n Setup<T::Config>, now: Tick) -> Self {
        Self {
            setup,
            now,
            sends: Vec::new(),
            to_itself: VecDeque::new(),
            saved: None,
            recorded: Vec::new(),
            halted: None,
        }
    }

    /// Returns the id of this node, counted from 0.
    #[must_use]
    pub fn id(&self) -> u8 {
        self.setup.id
    }

    /// Returns the number of nodes.
    #[must_use]
    pub fn nodes(&self) -> u8 {
        self.setup.nodes
    }

    /// Returns the configuration.
    #[must_use]
    pub fn config(&self) -> &'n T::Config {
        &self.setup.config
    }

    /// Returns the time on this node's clock.
    ///
    /// # Panics
    ///
    /// In a cluster without [clocks](crate::Cluster::clocks), where no deadline would ever pass.
    #[must_use]
    #[track_caller]
    pub fn now(&self) -> u64 {
        assert!(
            self.setup.has_clock,
            "{WRONG_SETUP}a process reads its clock, so its cluster needs `clocks`"
        );
        self.now.0
    }

    /// Sends a message. A message to this node itself is handled at the end of the current step,
    /// and is never lost.
    pub fn send(&mut self, to: u8, message: T::Message) {
        if to == self.id() {
            self.to_itself.push_back(message);
        } else {
            self.sends.push((to, message));
        }
    }

    /// Sends a message to every other node.
    pub fn broadcast(&mut self, message: &T::Message) {
        let id = self.id();
        self.sends.extend((0..self.nodes()).filter(|&to| to != id).map(|to| (to, message.clone())));
    }

    /// Replaces the contents of the disk. No message from this step or a later one is sent before
    /// the write is durable. That includes messages that the step sent before this call, so a check
    /// cannot detect that a send precedes its save.
    pub fn save(&mut self, durable: T::Durable) {
        self.saved = Some(durable);
    }

    /// Adds an event to the cluster's [ghost state](crate::Cluster::ghost), whose type of events it must have. Does
    /// nothing in a cluster without one, and in a real program.
    pub fn record(&mut self, event: impl Explored) {
        self.recorded.extend(self.setup.is_checked.then(|| Recorded::new(event)));
    }

    /// Records that a client begins an operation, for a [linearizable](crate::Cluster::linearizable) cluster. `id` names
    /// it among the open operations. If one with this id is still open, its outcome stays unknown.
    pub fn invoke(&mut self, id: u8, operation: impl Explored) {
        self.record(Call { id, is_end: false, value: Recorded::new(operation) });
    }

    /// Records that the open operation `id` returns `output` to its client. Any node may do that, but only once.
    pub fn complete(&mut self, id: u8, output: impl Explored) {
        self.record(Call { id, is_end: true, value: Recorded::new(output) });
    }

    /// Reports that something impossible has happened. The check then fails with [`NO_HALT`](crate::NO_HALT).
    pub fn halt(&mut self, invariant: &'static str) {
        self.halted.get_or_insert(invariant);
    }

    /// Ends a step, and converts its sends, save or halt into effects. `written` is the number of
    /// the node's latest write, for which the messages wait unless it `is_instant`.
    fn finish(
        mut self,
        process: &mut T,
        (written, is_instant): (&mut IoNumber, bool),
        effects: &mut Effects<Hosted<T>>,
    ) {
        for _ in 0..OWN_MESSAGES_MAX {
            let Some(message) = self.to_itself.pop_front() else { break };
            process.receive(self.id(), message, &mut self);
        }
        if !self.to_itself.is_empty() {
            self.halt("a node sends messages to itself without end");
        }
        self.recorded.into_iter().for_each(|it| effects.push(Effect::Ask(it)));
        if let Some(invariant) = self.halted {
            return effects.push(Effect::Halt { invariant });
        }
        if let Some(write) = self.saved {
            written.0 += 1;
            effects.push(Effect::Write { io: *written, write });
        }
        for (to, message) in self.sends {
            effects.send(
                ReplicaId(to),
                message,
                if is_instant { IoNumber::NONE } else { *written },
            );
        }
    }
}

/// A [`Process`] as a [`Machine`], whose requests are the process's actions. Any driver of machines can run it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hosted<T: Process> {
    pub(crate) process: T,
    pub(crate) setup: Setup<T::Config>,
    written: IoNumber,
}

impl<T: Process> Hosted<T> {
    /// Returns the process.
    pub fn process(&self) -> &T {
        &self.process
    }

    /// Returns the actions that are possible at time `now`. A request for any other action is
    /// ignored.
    pub fn actions(&self, now: Tick) -> Vec<T::Action> {
        self.process.actions(&Context::new(&self.setup, now))
    }
}

/// Traces show only the process.
impl<T: Process> fmt::Debug for Hosted<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.process.fmt(f)
    }
}

impl<T: Process> Machine for Hosted<T> {
    type Config = Setup<T::Config>;
    type Message = T::Message;
    type Request = T::Action;
    type Answer = ();
    type Timer = ();
    type Write = T::Durable;
    type Durable = T::Durable;
    type Ask = Recorded;
    type Told = Suspicion;

    fn fold(durable: &mut T::Durable, write: &T::Durable) {
        durable.clone_from(write);
    }

    fn recover(
        setup: &Self::Config,
        disk: Recovered<T::Durable>,
        now: Tick,
        effects: &mut Effects<Self>,
    ) -> Self {
        let (mut node, mut written) = (Context::new(setup, now), IoNumber::NONE);
        let mut process = T::start(disk.durable, &mut node);
        node.finish(&mut process, (&mut written, setup.is_ordered), effects);
        Self { process, setup: setup.clone(), written }
    }

    fn step(&mut self, now: Tick, input: Input<Self>, effects: &mut Effects<Self>) {
        let mut node = Context::new(&self.setup, now);
        match input {
            Input::Receive { from, message } => self.process.receive(from.0, message, &mut node),
            Input::Request { request, .. } if self.actions(now).contains(&request) => {
                self.process.act(request, &mut node);
            }
            Input::Told(Suspicion { peer, is_suspected: true }) => {
                self.process.suspect(peer, &mut node);
            }
            Input::Told(Suspicion { peer, .. }) => self.process.unsuspect(peer, &mut node),
            Input::Request { .. } | Input::Timer(()) | Input::Persisted(_) => {}
        }
        node.finish(&mut self.process, (&mut self.written, self.setup.is_checked), effects);
    }

    fn rebase(&mut self, now: Tick, io: IoNumber) {
        self.process.rebase(now.0);
        self.written.0 = self.written.0.saturating_sub(io.0);
    }
}
