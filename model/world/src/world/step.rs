//! The transition function: the state that results from an action.

use super::journal::Origin;
use super::network::{EMPTY, End, LINKS_MAX, bundled, link, pairs};
use super::{Action, NOBODY, NODES_MAX, State, World, replicas};
use crate::world::node::{Fsync, Node, NodeEvent, Outbox};
use crate::world::protocol::Protocol;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_engine::search::panics::{WRONG_SETUP, caught};
use ringleader_engine::spec::kind_of;

/// All the inputs that determine one step of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Cause {
    /// The id of the node's state.
    pub(super) node: u32,
    /// The [`Action::code`] of the action. An implicit message is encoded as a delivery.
    pub(super) action: u32,
    /// The id of the history if the action is a client request, and otherwise 0.
    pub(super) ghost: u32,
    /// Whether writes become durable within the step.
    pub(super) at_once: bool,
}

impl Cause {
    /// Returns the cause of a node's first start, which has no previous state.
    pub(super) fn start(id: u8) -> Self {
        Self { node: NOBODY, action: id.into(), ghost: 0, at_once: false }
    }
}

/// The interned result of one step of one node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub(super) node: u32,
    /// The bundle sent to each node, indexed by receiver.
    pub(super) sends: [u32; NODES_MAX],
    /// The interned id of the step's events and their node, or `UNEVENTFUL`.
    pub(super) events: u32,
    pub(super) marks: u32,
    /// See [`Outbox::kind`].
    pub(super) kind: &'static str,
}

/// The value of `Outcome::events` for a step without events.
pub(super) const UNEVENTFUL: u32 = u32::MAX;

impl Outcome {
    /// Returns whether the step leaves the node in state `before`, sends nothing and has no events.
    pub(super) fn changes_nothing(&self, before: u32) -> bool {
        self.node == before && self.sends == [EMPTY; NODES_MAX] && self.events == UNEVENTFUL
    }
}

impl<P: Protocol> World<P> {
    /// Returns the state in which every node has just started, including the messages and events of
    /// those starts.
    pub(crate) fn first_state(&self) -> State {
        self.judged(self.started())
    }

    /// Like [`Self::first_state`], but does not evaluate the properties.
    pub(crate) fn started(&self) -> State {
        if let Some((state, _)) = &self.beginning {
            return state.clone();
        }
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

    /// Returns the coverage marks that the nodes hit when they first start.
    pub(crate) fn marks_at_start(&self) -> u32 {
        (0..self.protocol.nodes()).fold(0, |marks, id| marks | self.outcome(Cause::start(id)).marks)
    }

    /// Returns the state after an action and the coverage marks that were hit, or `None` if the
    /// state does not change. Does not rename nodes for symmetry or evaluate the properties.
    pub(super) fn advance(&self, state: &State, action: &Action) -> Option<(State, u32)> {
        let mut next = state.clone();
        let mut marks = 0;
        if let Some(id) = action.subject() {
            let mut outcome = self.outcome(self.cause(state, id, action)?);
            if self.is_ordered() {
                outcome = self.before_sends(&mut next, (id, action), outcome)?;
            }
            // With prompt clocks, each message arrives only once.
            if let Action::Deliver { from, message, .. } = *action
                && self.protocol.clocks().is_prompt()
            {
                let on_link = &mut next.links[link(from, id)];
                *on_link = self.taken_from(*on_link, bundled(message, from, id));
            }
            self.apply(&mut next, id, matches!(action, Action::Crash(_)), &outcome);
            marks = outcome.marks;
        } else if let Action::Lose { from, to } = *action {
            self.lose(&mut next, from, to);
        } else {
            for id in 0..self.protocol.nodes() {
                next.nodes[usize::from(id)] = self.outcome(self.cause(state, id, action)?).node;
            }
        }
        (next != *state).then_some((State { verdict: 0, ..next }, marks))
    }

    /// Applies the `outcome` of a step of node `id` to a state, and then forgets obsolete messages
    /// and promises.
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
            // After the last crash, messages on any link may have become obsolete.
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

    /// Returns the inputs of node `id`'s step for an action. Returns `None` if the action is an
    /// implicit message that has no effect.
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

    /// Returns the memoized, interned result of a node's step.
    pub(super) fn outcome(&self, cause: Cause) -> Outcome {
        self.known.steps.get_or_compute(cause, || {
            let work = || self.work_out(cause).expect("actions are those of their state");
            let (after, out) = if self.skips_panics && cause.node != NOBODY {
                caught(work).unwrap_or_else(|_| (self.node(cause.node).clone(), Outbox::default()))
            } else {
                work()
            };
            let Outbox { sends, events, marks, kind, .. } = out;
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
            // Many steps leave the node unchanged, and comparing it is cheaper than hashing it.
            let is_same = self.nodes.try_get(cause.node).is_some_and(|before| after == **before);
            let node =
                if is_same { self.audit.compare(&after, self.node(cause.node)); cause.node } else { self.number_node(after, Origin::Step { cause }) };
            Outcome { node, sends, events, marks, kind }
        })
    }

    /// Executes a node's step. Returns `None` if the step is not possible.
    pub(super) fn work_out(&self, cause: Cause) -> Option<(Node<P>, Outbox<P>)> {
        if cause.node == NOBODY {
            let id = u8::try_from(cause.action).ok().filter(|&id| id < self.protocol.nodes())?;
            let mut out = Outbox::default();
            return Some((Node::first_start(&self.protocol, ReplicaId(id), &mut out), out));
        }
        let fsync = if cause.at_once { Fsync::Immediate } else { self.bounds.fsync };
        let what = self.node_event_of(cause)?;
        let (mut after, mut out) = self.node(cause.node).after(&self.protocol, &what, fsync);
        let kind = match &what {
            NodeEvent::Deliver { message, .. } => kind_of(message),
            NodeEvent::Request { request, .. } => kind_of(request),
            NodeEvent::Fire(timer) => kind_of(timer),
            NodeEvent::Persist
            | NodeEvent::Crash
            | NodeEvent::Pass(_)
            | NodeEvent::Pause
            | NodeEvent::Cut(_)
            | NodeEvent::Stop
            | NodeEvent::RunAhead(_)
            | NodeEvent::Detect { .. }
            | NodeEvent::Chore(_) => "",
        };
        if !self.received.contains(kind) {
            self.received.insert(kind);
        }
        out.kind = kind;
        if self.tidies() {
            let whole = self.audit.tests_forgetting.then(|| after.clone());
            self.protocol.tidy(&mut after);
            self.audit.note_forgetting(whole.is_some_and(|it| it != after));
        }
        if self.forgets_waiting {
            after.wait_once();
        }
        Some((after, out))
    }

    /// Decodes the event that a cause applies to its node. Returns `None` if the event is not
    /// possible, because a journal that was read from a file may contain anything.
    pub(super) fn node_event_of(&self, cause: Cause) -> Option<NodeEvent<P>> {
        let node = self.nodes.try_get(cause.node)?;
        Some(match Action::of_code(cause.action)? {
            Action::Deliver { from, message, .. } if from < self.protocol.nodes() => {
                let message = self.messages.try_get(message)?.clone();
                NodeEvent::Deliver { from: ReplicaId(from), message }
            }
            Action::Persist(_) if !node.pending.is_empty() => NodeEvent::Persist,
            Action::Crash(_) => NodeEvent::Crash,
            Action::Fire(_, nth) => NodeEvent::Fire(self.may_fire(node).nth(nth.into())?),
            Action::Ask(_, nth) => {
                let requests = self.protocol.requests(self.ghosts.try_get(cause.ghost)?, node);
                let (id, request) = requests.into_iter().nth(nth.into())?;
                NodeEvent::Request { id, request }
            }
            Action::Chore(_, nth) => {
                NodeEvent::Chore(self.protocol.chores(node).into_iter().nth(nth.into())?)
            }
            // A clock that has run ahead has one tick of this step left.
            Action::Pass(_) | Action::Drift(_) if node.is_ahead() => NodeEvent::Pass(Tick(1)),
            Action::Pass(way) => NodeEvent::Pass(self.protocol.clocks().advance(way, node.id.0)),
            Action::Pause(_) if node.may_pause() => NodeEvent::Pause,
            Action::Cut(_, from) => NodeEvent::Cut(replicas(from)),
            Action::Stop(_) => NodeEvent::Stop,
            Action::Drift(rates) => NodeEvent::Pass(Tick(self.digit(rates, node.id.0) + 1)),
            Action::RunAhead(_, true) => NodeEvent::RunAhead(node.lead_left(&self.protocol)),
            Action::RunAhead(_, false) => NodeEvent::RunAhead(Tick(1)),
            Action::Detect { peer, is_wrong, .. } if self.extras.detector.is_some() => {
                let peer = ReplicaId(peer);
                NodeEvent::Detect { peer, is_suspected: !node.suspects(peer), is_wrong }
            }
            Action::Deliver { .. }
            | Action::Hear { .. }
            | Action::Persist(_)
            | Action::Pause(_)
            | Action::Detect { .. }
            | Action::Lose { .. }
            | Action::LoseAll => return None,
        })
    }

    /// Returns the digit of node `id` in an [`Action::Drift`].
    pub(super) fn digit(&self, rates: u32, id: u8) -> u64 {
        let base = self.protocol.clocks().lead().0 + 1;
        u64::from(rates) / base.saturating_pow(id.into()) % base
    }

    /// Returns the node at which an action happens, and the event that it applies to that node.
    pub fn node_event(&self, state: &State, action: &Action) -> Option<(ReplicaId, NodeEvent<P>)> {
        self.node_event_at(state, action.subject()?, action)
    }

    /// Returns the events that an action applies: one event at one node, or one at every node if
    /// time passes.
    pub fn node_events(&self, state: &State, action: &Action) -> Vec<(ReplicaId, NodeEvent<P>)> {
        let ids = action.subject().map_or(0..self.protocol.nodes(), |id| id..id + 1);
        ids.filter_map(|id| self.node_event_at(state, id, action)).collect()
    }

    fn node_event_at(
        &self,
        state: &State,
        id: u8,
        action: &Action,
    ) -> Option<(ReplicaId, NodeEvent<P>)> {
        Some((ReplicaId(id), self.node_event_of(self.cause(state, id, action)?)?))
    }

    /// Returns the fsync mode that applies to the step that `action` takes.
    #[must_use]
    pub fn fsync_of(&self, state: &State, action: &Action) -> Fsync {
        let crashes_left = state.crashes_left - u8::from(matches!(action, Action::Crash(_)));
        if self.is_spared(state, action, crashes_left) {
            Fsync::Immediate
        } else {
            self.bounds.fsync.with_crashes_left(crashes_left)
        }
    }

    /// Returns the id of the history after the given events.
    pub(super) fn history(&self, ghost: u32, events: u32) -> u32 {
        self.known.histories.get_or_compute([ghost, events], || {
            let mut history = self.ghosts.get(ghost).clone();
            let (id, told) = self.events.get(events);
            for event in told {
                self.protocol.remember(&mut history, *id, event);
            }
            self.test_history(self.ghosts.get(ghost), self.events.get(events), &history);
            self.number_ghost(history, Origin::History { ghost, events })
        })
    }
}
