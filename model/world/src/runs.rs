//! Adapts a world for checking properties of runs: liveness under fairness, deadlock, step
//! properties and refinement.
//!
//! The world's own network keeps every message, which is correct for invariants. Under fairness it
//! would be wrong, because each message would be delivered repeatedly, which would hide a protocol
//! that never retries. In this model a delivery removes its message, and duplication and loss are
//! separate steps that are never required to happen.
//!
//! A crash or a stop can happen in the middle of a step: after the node has received a message, or
//! after its write and before some of its sends. On a lossy network, that is equivalent to losing
//! those messages. On a reliable network, such an [`Interruption`] is a separate step.
//!
//! If messages are *eventually timely*, a fair step ends all loss and duplication. From then on, whatever fair step is
//! possible after a time step is *due*, and time waits until none is. Nothing becomes due in between, so time never
//! stands still.

use crate::report::counterexample::{SENDS, name, tell};
use crate::world::node::NodeEvent;
use crate::world::protocol::{Protocol, Snapshot};
use crate::world::{Action, State, World};
use ringleader_core::machine::Machine;
use ringleader_engine::search::{Explore, JournalError};
use ringleader_engine::spec::{Builder, Journal};
use ringleader_engine::{Fairness, Spec};
use ringleader_trace::{COPY, Step};
use stateright::Model;
use std::fmt;
use std::sync::Arc;

pub(crate) type Request<P> = <<P as Protocol>::Machine as Machine>::Request;

/// The name of the step from which on messages are timely.
pub(crate) const TIMELY: &str = "from here on, messages are timely";

/// A state of a run.
#[derive(Clone, Debug, Hash)]
pub(crate) struct RunState {
    pub(crate) world: State,
    /// Once messages are timely, the sorted fairness classes of the steps for which time waits.
    due: Option<Box<[Fairness]>>,
}

/// The assumptions about the environment when properties of runs are checked.
#[derive(Clone)]
pub(crate) struct Assumptions<P: Protocol> {
    pub(crate) is_lossy: bool,
    pub(crate) becomes_timely: bool,
    /// Returns whether a request is eventually made at a node if it stays possible there.
    pub(crate) is_fair: fn(u8, &Request<P>) -> bool,
}

/// A world without symmetry and without properties of its own.
pub(crate) struct Runs<P: Protocol> {
    world: Arc<World<P>>,
    assumptions: Assumptions<P>,
}

/// What happens to the message that an action delivers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// The action is taken as the world defines it.
    Plain,
    Arrives,
    Duplicated,
    Lost,
    /// No action is taken, but messages are timely from here on.
    Timely,
}

pub(crate) struct Move {
    action: Action,
    fate: Fate,
    fairness: Fairness,
    interruption: Option<Box<Interruption>>,
}

/// A crash or a stop in the middle of a step.
struct Interruption {
    /// The crash or stop that follows the step. `None` if the step itself is a stop, which then
    /// interrupts the node's first start.
    fault: Option<Action>,
    /// The deliveries of the messages that the node did not get to send.
    unsent: Vec<Action>,
}

/// The coverage report groups moves by the first word of their `Debug` output.
impl fmt::Debug for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.fate {
            _ if self.interruption.is_some() => f.write_str("Interrupt"),
            Fate::Plain | Fate::Arrives => self.action.fmt(f),
            Fate::Duplicated => f.write_str("Duplicate"),
            Fate::Lost => f.write_str("Lose"),
            Fate::Timely => f.write_str("Timely"),
        }
    }
}

impl Move {
    fn is_reliable(&self) -> bool {
        matches!(self.fate, Fate::Plain | Fate::Arrives)
            && self.interruption.is_none()
            && !matches!(
                self.action,
                Action::Crash(_)
                    | Action::Pause(_)
                    | Action::Cut(..)
                    | Action::Stop(_)
                    | Action::RunAhead(..)
                    | Action::Lose { .. }
                    | Action::Detect { is_wrong: true, .. }
            )
    }
}

impl<P: Protocol> Runs<P> {
    /// Prepares an unexplored world for [`Self::spec`].
    pub(crate) fn world(mut world: World<P>) -> Arc<World<P>> {
        world.set_properties(Vec::new());
        world.has_all_rates = true;
        Arc::new(world)
    }

    /// Builds a [`Spec`] from a prepared world. `add` adds the properties.
    pub(crate) fn spec(
        name: &'static str,
        world: Arc<World<P>>,
        assumptions: Assumptions<P>,
        add: impl FnOnce(Builder<Self>) -> Builder<Self>,
    ) -> Spec {
        let nodes = world.protocol().nodes();
        let builder = Spec::new(name, "", Self { world: Arc::clone(&world), assumptions })
            .exact_hash()
            .nodes(nodes, |_| (0, None))
            .narrate(Self::narrate)
            .fairness(|it| it.fairness)
            .reliable(Move::is_reliable);
        add(builder).build().with_journal(world)
    }

    /// Evaluates a function of the protocol on a snapshot of `state`.
    pub(crate) fn ask<T>(&self, state: &RunState, ask: &dyn Fn(&P, &Snapshot<'_, P>) -> T) -> T {
        self.world.note_states([&state.world]);
        ask(self.world.protocol(), &self.world.snapshot(&state.world))
    }

    /// Returns the protocol, and snapshots of the states before and after a step.
    pub(crate) fn step(&self, states: [&RunState; 2]) -> (&P, [Snapshot<'_, P>; 2]) {
        let states = states.map(|it| &it.world);
        self.world.note_states([states[0]]);
        self.world.note_states(states);
        (self.world.protocol(), states.map(|it| self.world.snapshot(it)))
    }

    fn fairness(&self, state: &State, action: &Action) -> Fairness {
        let weak_if = |is_fair: bool, class| if is_fair { class } else { Fairness::NONE };
        match (action, self.world.node_event(state, action)) {
            (Action::Pass(_) | Action::Drift(_), _) => Fairness::weak("time"),
            (Action::Detect { is_wrong: false, .. }, _) => Fairness::weak(action),
            (Action::Deliver { from, to, .. }, _) if self.world.is_ordered() => {
                Fairness::strong(("link", from, to))
            }
            (&Action::Hear { from, to }, _) => {
                let (nodes, is_running) =
                    (self.world.nodes_of(state), !self.world.has_stopped(state, from));
                let (from, to) = (nodes[usize::from(from)], nodes[usize::from(to)]);
                weak_if(
                    is_running && self.world.protocol().is_told(from, to),
                    Fairness::weak(action),
                )
            }
            // A message that is sent infinitely often eventually arrives.
            (Action::Deliver { .. }, _) => Fairness::strong(action),
            (_, Some((id, NodeEvent::Request { request, .. }))) => weak_if(
                (self.assumptions.is_fair)(id.0, &request),
                Fairness::weak(("request", id, request)),
            ),
            (
                _,
                Some((id, what @ (NodeEvent::Persist | NodeEvent::Fire(_) | NodeEvent::Chore(_)))),
            ) => Fairness::weak((id, what)),
            _ => Fairness::NONE,
        }
    }

    /// Returns the state after an action whose message has the given fate, or `None` if the state
    /// does not change.
    fn after(&self, state: &State, action: &Action, fate: Fate) -> Option<State> {
        if matches!(fate, Fate::Plain | Fate::Duplicated) {
            return self.world.moved(state, action);
        }
        let without = self.world.without_message(state, action);
        let delivered = (fate == Fate::Arrives).then(|| self.world.moved(&without, action));
        Some(delivered.flatten().unwrap_or(without))
    }

    /// Returns the state at the moment of an interruption, before the crash or stop.
    fn interrupted(&self, state: &State, it: &Move, unsent: &[Action]) -> State {
        let next = self.after(state, &it.action, it.fate).unwrap_or_else(|| state.clone());
        unsent.iter().fold(next, |next, it| self.world.without_message(&next, it))
    }

    /// Returns the ways in which a crash or a stop can interrupt a move.
    fn interruptions(&self, state: &State, it: &Move) -> Vec<Move> {
        let world = &*self.world;
        let may_fail = |state: &State| world.crashes_left(state) > 0 || world.may_stop(state);
        let Some(id) =
            it.action.subject().filter(|&id| may_fail(state) && !world.has_stopped(state, id))
        else {
            return Vec::new();
        };
        let with = |fate, fault, unsent| {
            let interruption = Some(Box::new(Interruption { fault, unsent }));
            Move { action: it.action.clone(), fate, fairness: Fairness::NONE, interruption }
        };
        let mut moves = Vec::new();
        if it.fate == Fate::Arrives && world.crashes_left(state) > 0 {
            moves.push(with(Fate::Lost, Some(Action::Crash(id)), Vec::new()));
        }
        let is_own = |it: &Action| matches!(*it, Action::Deliver { from, .. } if from == id);
        let earlier: Vec<_> = world.arrivals(state).filter(is_own).collect();
        if it.action == Action::Stop(id) {
            // A node that is still in its initial state may be stopped partway through its first
            // start. A crash there needs no separate move, because the node would simply start
            // again.
            let (first, at) = (world.started(), usize::from(id));
            let is_starting = world.nodes_of(&first)[at] == world.nodes_of(state)[at];
            let sends = world.arrivals(&first).filter(|it| is_starting && earlier.contains(it));
            moves.extend(self.subsets(state, sends).map(|unsent| with(it.fate, None, unsent)));
        } else if let Some(next) = self.after(state, &it.action, it.fate) {
            let crash = (world.crashes_left(&next) > 0).then_some(Action::Crash(id));
            for fault in crash.into_iter().chain(world.may_stop(&next).then_some(Action::Stop(id)))
            {
                let sends = world.arrivals(&next).filter(|it| is_own(it) && !earlier.contains(it));
                moves.extend(
                    self.subsets(state, sends)
                        .map(|unsent| with(it.fate, Some(fault.clone()), unsent)),
                );
            }
        }
        moves
    }

    /// Returns the nonempty subsets of `deliveries`. Each subset is sorted by description, because
    /// message ids differ between runs of the checker.
    fn subsets(
        &self,
        state: &State,
        deliveries: impl Iterator<Item = Action>,
    ) -> impl Iterator<Item = Vec<Action>> {
        let mut all: Vec<_> = deliveries.collect();
        if all.len() > 1 {
            all.sort_by_cached_key(|it| self.describe_send(state, it));
        }
        let mut subsets = vec![Vec::new()];
        for delivery in &all {
            let larger: Vec<_> = subsets
                .iter()
                .map(|it| [&it[..], std::slice::from_ref(delivery)].concat())
                .collect();
            subsets.extend(larger);
        }
        subsets.into_iter().skip(1)
    }

    /// Describes a message by its receiver and its contents.
    fn describe_send(&self, state: &State, delivery: &Action) -> String {
        let Step { node, what, .. } = name(&self.world, state, delivery);
        format!("{node}: {what}")
    }

    /// Returns the sorted fairness classes of the steps that can change a state, except for time steps. An ordered link
    /// is listed once for each of its messages.
    fn pending(&self, state: &State) -> Vec<Fairness> {
        let (mut actions, mut classes) = (Vec::new(), Vec::new());
        self.world.actions(state, &mut actions);
        for action in actions.iter().filter(|it| it.subject().is_some()) {
            let class = self.fairness(state, action);
            if class != Fairness::NONE
                && self.after(state, action, self.ordinary_fate(action)).is_some()
            {
                let mut count = 1;
                if let Action::Deliver { from, to, .. } = *action
                    && self.world.is_ordered()
                {
                    count = self.world.queue(state, from, to).len();
                }
                classes.extend(std::iter::repeat_n(class, count));
            }
        }
        classes.sort_unstable();
        classes
    }

    /// Returns the fate of an action without a fault. With prompt clocks or ordered links, the world itself delivers each
    /// message once.
    fn ordinary_fate(&self, action: &Action) -> Fate {
        let is_exact = self.world.protocol().clocks().is_prompt() || self.world.is_ordered();
        if matches!(action, Action::Deliver { .. }) && !is_exact {
            Fate::Arrives
        } else {
            Fate::Plain
        }
    }

    /// Returns the steps that are due in `next`, which a move leads to from a state in which `due` were.
    fn still_due(&self, due: &[Fairness], it: &Move, next: &State) -> Box<[Fairness]> {
        if matches!(it.action, Action::Pass(_) | Action::Drift(_)) {
            return self.pending(next).into();
        }
        let mut due = due.to_vec();
        if let Some(at) = due.iter().position(|class| *class == it.fairness) {
            due.remove(at);
        }
        if !due.is_empty() {
            let pending = self.pending(next);
            due.retain(|it| pending.contains(it));
        }
        due.into()
    }

    fn narrate(&self, RunState { world: state, .. }: &RunState, it: &Move) -> Step {
        if it.fate == Fate::Timely {
            return Step { node: 0, from: None, what: TIMELY.to_owned(), notes: Vec::new() };
        }
        let mut step = tell(&self.world, state, &it.action);
        match (it.fate, step.from) {
            (Fate::Duplicated, _) => step.what.push_str(COPY),
            (Fate::Lost, Some(from)) if it.interruption.is_none() => {
                let what = format!("lost: {} from {from}", step.what);
                step = Step { node: step.node, from: None, what, notes: Vec::new() };
            }
            (Fate::Lost, _) => step.notes.clear(),
            _ => {}
        }
        if let Some(interruption) = &it.interruption {
            self.narrate_interruption(state, it, interruption, &mut step);
        }
        step
    }

    /// Rewrites the trace step of a complete move to describe its interruption.
    fn narrate_interruption(
        &self,
        state: &State,
        it: &Move,
        Interruption { fault, unsent }: &Interruption,
        step: &mut Step,
    ) {
        let (world, cut) = (&*self.world, self.interrupted(state, it, unsent));
        let fails = if matches!(fault, Some(Action::Crash(_))) { "crashes" } else { "stops" };
        let unsent: Vec<_> = unsent.iter().map(|it| self.describe_send(state, it)).collect();
        let when = match &unsent[..] {
            [] => format!("{fails} before that has any effect"),
            unsent => format!("{fails} before it {SENDS}{}", unsent.join(", and to ")),
        };
        step.what = format!("{}; {when}", step.what);
        step.notes.retain(|it| !it.starts_with(SENDS));
        let earlier: Vec<_> = world.arrivals(state).collect();
        let sent = world.arrivals(&cut).filter(|it| !earlier.contains(it));
        step.notes.splice(..0, sent.map(|it| format!("{SENDS}{}", self.describe_send(state, &it))));
        step.notes.push(when);
        step.notes.extend(fault.iter().flat_map(|it| tell(world, &cut, it).notes));
    }
}

impl<P: Protocol> Model for Runs<P> {
    type State = RunState;
    type Action = Move;

    fn init_states(&self) -> Vec<RunState> {
        vec![RunState { world: self.world.started(), due: None }]
    }

    fn actions(&self, RunState { world: state, due }: &RunState, moves: &mut Vec<Move>) {
        let (mut actions, is_lossy) = (Vec::new(), self.assumptions.is_lossy && due.is_none());
        self.world.actions(state, &mut actions);
        if due.as_ref().is_some_and(|it| !it.is_empty()) {
            actions.retain(|it| !matches!(it, Action::Pass(_) | Action::Drift(_)));
        }
        let with = |action: &Action, fate, fairness| Move {
            action: action.clone(),
            fate,
            fairness,
            interruption: None,
        };
        for action in &actions {
            let fate = self.ordinary_fate(action);
            moves.push(with(action, fate, self.fairness(state, action)));
            if fate == Fate::Arrives {
                moves.extend(due.is_none().then(|| with(action, Fate::Duplicated, Fairness::NONE)));
                moves.extend(is_lossy.then(|| with(action, Fate::Lost, Fairness::NONE)));
            }
        }
        if !is_lossy && !self.world.protocol().clocks().is_prompt() && !self.world.is_ordered() {
            let interrupted: Vec<_> =
                moves.iter().flat_map(|it| self.interruptions(state, it)).collect();
            moves.extend(interrupted);
        }
        if self.assumptions.becomes_timely && due.is_none() {
            moves.push(with(&Action::LoseAll, Fate::Timely, Fairness::weak(TIMELY)));
        }
    }

    fn next_state(&self, RunState { world: state, due }: &RunState, it: Move) -> Option<RunState> {
        if it.fate == Fate::Timely {
            return Some(RunState { world: state.clone(), due: Some(Box::default()) });
        }
        let world = if let Some(Interruption { fault, unsent }) = it.interruption.as_deref() {
            let cut = self.interrupted(state, &it, unsent);
            fault.as_ref().and_then(|it| self.world.moved(&cut, it)).unwrap_or(cut)
        } else {
            // As in TLC, a node that can act is not deadlocked, even if its action changes nothing. A time step that
            // changes nothing still makes other steps due.
            let is_own =
                matches!(it.action, Action::Ask(..) | Action::Fire(..) | Action::Chore(..));
            let is_tick = due.is_some() && matches!(it.action, Action::Pass(_));
            let counts = || is_own || is_tick && !self.pending(state).is_empty();
            self.after(state, &it.action, it.fate).or_else(|| counts().then(|| state.clone()))?
        };
        Some(RunState { due: due.as_ref().map(|due| self.still_due(due, &it, &world)), world })
    }
}

impl<P: Protocol> Journal for World<P> {
    fn write(&self) -> Vec<u8> {
        self.journal()
    }

    fn repeat(&self, journal: &[u8]) -> Result<(), JournalError> {
        Explore::repeat(self, journal)
    }
}
