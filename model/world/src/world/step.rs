//! The transition function: the state that results from an action.

use super::journal::Origin;
use super::network::{EMPTY, End, LINKS_MAX, bundled, link, pairs};
use super::{Action, NOBODY, NODES_MAX, State, World, replicas};
use crate::world::node::{Fsync, Node, Outbox, Stimulus};
use crate::world::protocol::Protocol;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_engine::search::panics::{WRONG_SETUP, caught};

/// All that the step of one node depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Cause {
    /// The number of its state.
    pub(super) node: u32,
    /// The [`Action::code`] of what happens to it. What it hears is a delivery here.
    pub(super) action: u32,
    /// The history if a client asks; otherwise the first one.
    pub(super) ghost: u32,
    /// Whether writes become durable within the step.
    pub(super) at_once: bool,
}

impl Cause {
    /// The first start of a node, which has no state before it.
    fn start(id: u8) -> Self {
        Self { node: NOBODY, action: id.into(), ghost: 0, at_once: false }
    }
}

/// The interned result of one step of one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub(super) node: u32,
    /// By receiver: the bundle for it.
    pub(super) sends: [u32; NODES_MAX],
    /// The number of what is to be remembered, and of where it happened.
    pub(super) events: u32,
    pub(super) marks: u32,
}

/// In an outcome: there is nothing to remember.
pub(super) const UNEVENTFUL: u32 = u32::MAX;

impl Outcome {
    /// Whether a node in this state is as it was, has nothing to say, and nothing to remember.
    pub(super) fn changes_nothing(&self, before: u32) -> bool {
        self.node == before && self.sends == [EMPTY; NODES_MAX] && self.events == UNEVENTFUL
    }
}

impl<P: Protocol> World<P> {
    /// The state in which every node has just started, with the messages and events of those starts.
    pub(crate) fn first_state(&self) -> State {
        self.judged(self.started())
    }

    /// Like [`Self::first_state`], but does not evaluate the properties.
    pub(crate) fn started(&self) -> State {
        let starts: Vec<_> =
            (0..self.protocol.nodes()).map(|id| self.outcome(Cause::start(id))).collect();
        let nodes = std::array::from_fn(|id| starts.get(id).map_or(NOBODY, |it| it.node));
        let (ghost, crashes_left) = (self.first_ghost(), self.bounds.crashes);
        let mut state = State { nodes, links: [EMPTY; LINKS_MAX], ghost, crashes_left, verdict: 0 };
        for (id, start) in (0..).zip(starts).filter(|(_, it)| !it.changes_nothing(it.node)) {
            let node = state.nodes[usize::from(id)];
            self.apply(&mut state, id, false, &Outcome { node, ..start });
        }
        state
    }

    /// The marks that the first starts of the nodes hit.
    pub(crate) fn marks_at_start(&self) -> u32 {
        (0..self.protocol.nodes()).fold(0, |marks, id| marks | self.outcome(Cause::start(id)).marks)
    }

    /// The state after an action, under the names of the state before and with its verdict open,
    /// and the marks that were hit; nothing if it is the same state.
    pub(super) fn advance(&self, state: &State, action: &Action) -> Option<(State, u32)> {
        let mut next = state.clone();
        let mut marks = 0;
        if let Some(id) = action.subject() {
            let outcome = self.outcome(self.cause(state, id, action)?);
            // In prompt worlds nothing arrives twice.
            if let Action::Deliver { from, message, .. } = *action
                && self.protocol.clocks().is_prompt()
            {
                let on_link = &mut next.links[link(from, id)];
                *on_link = self.taken_from(*on_link, bundled(message, from, id));
            }
            self.apply(&mut next, id, matches!(action, Action::Crash(_)), &outcome);
            marks = outcome.marks;
        } else {
            for id in 0..self.protocol.nodes() {
                next.nodes[usize::from(id)] = self.outcome(self.cause(state, id, action)?).node;
            }
        }
        (next != *state).then_some((State { verdict: 0, ..next }, marks))
    }

    /// Changes a state by `outcome` on node `id`, and forgets what makes no difference any more.
    fn apply(&self, next: &mut State, id: u8, is_crash: bool, outcome: &Outcome) {
        let before = std::mem::replace(&mut next.nodes[usize::from(id)], outcome.node);
        next.crashes_left -= u8::from(is_crash);
        if outcome.events != UNEVENTFUL {
            next.ghost = self.history(next.ghost, outcome.events);
        }
        let (stepped, may_crash) = (next.nodes, next.crashes_left > 0);
        for (low, high) in pairs(self.protocol.nodes()) {
            let is_own = low == id || high == id;
            let sent = if is_own { outcome.sends[usize::from(low ^ high ^ id)] } else { EMPTY };
            // After the last crash every message is in question.
            if !(is_crash && !may_crash || is_own && outcome.node != before || sent != EMPTY) {
                continue;
            }
            let ends = [low, high].map(|id| End { id, node: stepped[usize::from(id)] });
            let on_link = &mut next.links[link(low, high)];
            let settled = self.settle([*on_link, sent], ends, may_crash);
            *on_link = settled.bundle;
            for ((from, to), needless) in
                [(low, high), (high, low)].into_iter().zip(settled.needless)
            {
                let node = &mut next.nodes[usize::from(from)];
                *node = self.silenced(*node, to, needless);
            }
        }
        if self.keeps_promises {
            self.forget_promises(next);
        }
    }

    /// What an action is to node `id`; nothing if there is nothing to hear.
    pub(super) fn cause(&self, state: &State, id: u8, action: &Action) -> Option<Cause> {
        let node = state.nodes[usize::from(id)];
        let code = if let Action::Hear { from, to } = *action {
            let teller = state.nodes[usize::from(from)];
            let said = self.heard(self.node(teller), self.node(node))?;
            let message = self.number_message(said, Origin::Implicit { node: teller });
            Action::Deliver { from, to, message }.code()
        } else {
            action.code()
        };
        let ghost = if matches!(action, Action::Ask(..)) { state.ghost } else { 0 };
        let at_once = self.fsync_of(state, action) == Fsync::Immediate;
        Some(Cause { node, action: code, ghost, at_once })
    }

    /// The step of a node, in numbers.
    pub(super) fn outcome(&self, cause: Cause) -> Outcome {
        self.known.steps.get_or_compute(cause, || {
            let work = || self.work_out(cause).expect("actions are those of their state");
            let (after, out) = if self.skips_panics && cause.node != NOBODY {
                caught(work).unwrap_or_else(|_| (self.node(cause.node).clone(), Outbox::default()))
            } else {
                work()
            };
            let Outbox { sends, events, marks, .. } = out;
            assert!(
                sends.iter().all(|it| it.0 != after.id),
                "{WRONG_SETUP}a node sends a message to itself, which a world has no link for: handle it within the step"
            );
            let bundle = |message, to| bundled(message, after.id.0, to);
            let sends = self.bundles_of(bundle, sends, |nth| Origin::Sent { cause, nth });
            let events = if events.is_empty() {
                UNEVENTFUL
            } else {
                self.number_events((after.id, events), cause)
            };
            // Many steps change nothing, and to compare costs less than to hash.
            let is_same = self.nodes.try_get(cause.node).is_some_and(|before| after == **before);
            let node =
                if is_same { cause.node } else { self.number_node(after, Origin::Step { cause }) };
            Outcome { node, sends, events, marks }
        })
    }

    /// Takes the step of a node; nothing if this cannot happen to it.
    pub(super) fn work_out(&self, cause: Cause) -> Option<(Node<P>, Outbox<P>)> {
        if cause.node == NOBODY {
            let id = u8::try_from(cause.action).ok().filter(|&id| id < self.protocol.nodes())?;
            let mut out = Outbox::default();
            return Some((Node::first_start(&self.protocol, ReplicaId(id), &mut out), out));
        }
        let fsync = if cause.at_once { Fsync::Immediate } else { self.bounds.fsync };
        let what = self.stimulus_of(cause)?;
        let (mut after, out) = self.node(cause.node).after(&self.protocol, &what, fsync);
        if self.bounds.collect {
            self.protocol.tidy(&mut after);
            if self.protocol.forgets_waiting() {
                after.wait_once();
            }
        }
        Some((after, out))
    }

    /// What happens to a node; nothing if this cannot. A journal from a file may name anything.
    fn stimulus_of(&self, cause: Cause) -> Option<Stimulus<P>> {
        let node = self.nodes.try_get(cause.node)?;
        Some(match Action::of_code(cause.action)? {
            Action::Deliver { from, message, .. } if from < self.protocol.nodes() => {
                let message = self.messages.try_get(message)?.clone();
                Stimulus::Deliver { from: ReplicaId(from), message }
            }
            Action::Persist(_) if !node.pending.is_empty() => Stimulus::Persist,
            Action::Crash(_) => Stimulus::Crash,
            Action::Fire(_, nth) => Stimulus::Fire(self.may_fire(node).nth(nth.into())?),
            Action::Ask(_, nth) => {
                let requests = self.protocol.requests(self.ghosts.try_get(cause.ghost)?, node);
                let (id, request) = requests.into_iter().nth(nth.into())?;
                Stimulus::Request { id, request }
            }
            Action::Chore(_, nth) => {
                Stimulus::Chore(self.protocol.chores(node).into_iter().nth(nth.into())?)
            }
            // A clock that has run ahead has one tick of this step left.
            Action::Pass(_) if node.is_ahead() => Stimulus::Pass(Tick(1)),
            Action::Pass(way) => Stimulus::Pass(self.protocol.clocks().advance(way, node.id.0)),
            Action::Pause(_) if node.may_pause() => Stimulus::Pause,
            Action::Cut(_, from) => Stimulus::Cut(replicas(from)),
            Action::Deliver { .. }
            | Action::Hear { .. }
            | Action::Persist(_)
            | Action::Pause(_)
            | Action::LoseAll => return None,
        })
    }

    /// Which node an action happens to, and what happens to it.
    pub fn stimulus(&self, state: &State, action: &Action) -> Option<(ReplicaId, Stimulus<P>)> {
        self.stimulus_at(state, action.subject()?, action)
    }

    /// What an action does to the nodes: to one, or, if time passes, to each.
    pub fn stimuli(&self, state: &State, action: &Action) -> Vec<(ReplicaId, Stimulus<P>)> {
        let ids = action.subject().map_or(0..self.protocol.nodes(), |id| id..id + 1);
        ids.filter_map(|id| self.stimulus_at(state, id, action)).collect()
    }

    fn stimulus_at(
        &self,
        state: &State,
        id: u8,
        action: &Action,
    ) -> Option<(ReplicaId, Stimulus<P>)> {
        Some((ReplicaId(id), self.stimulus_of(self.cause(state, id, action)?)?))
    }

    /// When writes become durable in the step that an action takes.
    #[must_use]
    pub fn fsync_of(&self, state: &State, action: &Action) -> Fsync {
        let crashes_left = state.crashes_left - u8::from(matches!(action, Action::Crash(_)));
        if self.is_spared(state, action, crashes_left) {
            Fsync::Immediate
        } else {
            self.bounds.fsync.with_crashes_left(crashes_left)
        }
    }

    /// The history after some events.
    pub(super) fn history(&self, ghost: u32, events: u32) -> u32 {
        self.known.histories.get_or_compute([ghost, events], || {
            let mut history = self.ghosts.get(ghost).clone();
            let (id, told) = self.events.get(events);
            for event in told {
                self.protocol.remember(&mut history, *id, event);
            }
            self.number_ghost(history, Origin::History { ghost, events })
        })
    }
}
