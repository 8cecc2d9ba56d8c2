//! The actions that are enabled in a state.

use super::{Message, State, World, replicas};
use crate::world::clock::Clocks;
use crate::world::node::{Fsync, Node};
use crate::world::protocol::Protocol;
use ringleader_core::ids::ReplicaId;
use ringleader_core::machine::Machine;
use ringleader_engine::search::panics::WRONG_SETUP;

/// Something that may happen in a state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// A message arrives.
    Deliver {
        /// The sender.
        from: u8,
        /// The receiver.
        to: u8,
        /// The interned id of the message.
        message: u32,
    },
    /// `to` receives the implicit message of `from`, which does not travel through the network.
    Hear {
        /// The node whose implicit message is received.
        from: u8,
        /// The node that receives it.
        to: u8,
    },
    /// The oldest write of a node becomes durable.
    Persist(u8),
    /// A node crashes and starts again.
    Crash(u8),
    /// The n-th armed timer of a node fires.
    Fire(u8, u8),
    /// A client makes the n-th of the requests that are possible at a node.
    Ask(u8, u8),
    /// Every message in flight is lost. Used only in the search for traps.
    LoseAll,
    /// A node's host takes the n-th of its possible background actions.
    Chore(u8, u8),
    /// Time passes; see `Clocks::ways`.
    Pass(u8),
    /// A node is paused.
    Pause(u8),
    /// The links to a node from the nodes in this bit mask are cut.
    Cut(u8, u8),
    /// A node stops for good.
    Stop(u8),
    /// A node's clock [runs ahead](crate::world::clock): as far as it may if the flag is set, and otherwise by one tick.
    RunAhead(u8, bool),
    /// Time passes, and some clock is neither slowest nor fastest. The number has a digit for each node, to the base of
    /// the fastest rate, which is 1 less than that node's rate.
    Drift(u32),
    /// The failure detector of a node changes its mind about a peer.
    Detect {
        /// The node.
        id: u8,
        /// The peer.
        peer: u8,
        /// Whether it now suspects a peer that runs.
        is_wrong: bool,
    },
    /// The messages that are left on a broken connection are lost.
    Lose {
        /// The sender.
        from: u8,
        /// The receiver.
        to: u8,
    },
}

impl Action {
    /// Returns the action's index in [`ACTION_KINDS`], under which coverage counts it.
    pub(super) fn kind(&self) -> Option<u8> {
        match self {
            Self::Deliver { .. } => Some(0),
            Self::Hear { .. } => Some(1),
            Self::Persist(_) => Some(2),
            Self::Crash(_) => Some(3),
            Self::Fire(..) => Some(4),
            Self::Ask(..) => Some(5),
            Self::Pass(_) | Self::Drift(_) => Some(6),
            Self::Pause(_) => Some(7),
            Self::Cut(..) => Some(8),
            Self::Stop(_) => Some(9),
            Self::RunAhead(..) => Some(10),
            Self::Chore(..) => Some(11),
            Self::Detect { .. } => Some(12),
            Self::Lose { .. } => Some(13),
            Self::LoseAll => None,
        }
    }

    /// Encodes the action as one word that holds its kind, the node at which it happens, the other
    /// node, and its [`detail`].
    #[inline]
    pub(super) fn code(&self) -> u32 {
        let (id, other, more) = match *self {
            Self::Deliver { from, to, message } => (to, from, message),
            Self::Hear { from, to } | Self::Lose { from, to } => (to, from, 0),
            Self::Detect { id, peer, is_wrong } => (id, peer, is_wrong.into()),
            Self::RunAhead(id, is_all) => (id, 0, is_all.into()),
            Self::Drift(rates) => (0, 0, DRIFT | rates),
            Self::Persist(id) | Self::Crash(id) | Self::Pause(id) | Self::Stop(id) => (id, 0, 0),
            Self::Fire(id, which)
            | Self::Ask(id, which)
            | Self::Chore(id, which)
            | Self::Cut(id, which) => (id, 0, which.into()),
            Self::Pass(way) => (0, 0, way.into()),
            Self::LoseAll => (0, 0, 0),
        };
        let kind = self.kind().unwrap_or(NO_KIND);
        u32::from(kind) | u32::from(id) << 4 | u32::from(other) << 7 | detail(more)
    }

    /// Decodes an [`Action::code`]. Returns `None` if the code is not valid.
    pub(super) fn of_code(code: u32) -> Option<Self> {
        let bits = |from: u32, mask: u8| (code >> from).to_le_bytes()[0] & mask;
        let (id, other, which) = (bits(4, 7), bits(7, 7), bits(DETAIL_FROM, u8::MAX));
        Some(match bits(0, 15) {
            0 => Self::Deliver { from: other, to: id, message: code >> DETAIL_FROM },
            1 => Self::Hear { from: other, to: id },
            2 => Self::Persist(id),
            3 => Self::Crash(id),
            4 => Self::Fire(id, which),
            5 => Self::Ask(id, which),
            6 if code >> DETAIL_FROM >= DRIFT => Self::Drift(code >> DETAIL_FROM ^ DRIFT),
            6 => Self::Pass(which),
            7 => Self::Pause(id),
            8 => Self::Cut(id, which),
            9 => Self::Stop(id),
            10 => Self::RunAhead(id, which == 1),
            11 => Self::Chore(id, which),
            12 => Self::Detect { id, peer: other, is_wrong: which == 1 },
            13 => Self::Lose { from: other, to: id },
            _ => return None,
        })
    }

    /// Returns the node at which the action happens, or `None` if it affects the whole world.
    pub(crate) fn subject(&self) -> Option<u8> {
        match *self {
            Self::Deliver { to: id, .. }
            | Self::Hear { to: id, .. }
            | Self::Persist(id)
            | Self::Crash(id)
            | Self::Fire(id, _)
            | Self::Ask(id, _)
            | Self::Chore(id, _)
            | Self::Pause(id)
            | Self::Cut(id, _)
            | Self::Stop(id)
            | Self::Detect { id, .. }
            | Self::RunAhead(id, _) => Some(id),
            Self::LoseAll | Self::Pass(_) | Self::Drift(_) | Self::Lose { .. } => None,
        }
    }
}

/// The names of the kinds of actions, for coverage.
pub const ACTION_KINDS: [&str; 14] = [
    "deliver",
    "hear",
    "persist",
    "crash",
    "timer",
    "request",
    "time",
    "pause",
    "cut",
    "stop",
    "early tick",
    "chore",
    "detect",
    "lose",
];

/// The kind field of a code that stands for no action.
pub(super) const NO_KIND: u8 = 15;
/// The bit of a code at which its detail begins.
const DETAIL_FROM: u32 = 10;
/// The exclusive upper bound on a detail, such as a message id.
pub(super) const DETAILS_MAX: u32 = 1 << (u32::BITS - DETAIL_FROM);

/// The bit of a time step's detail that marks an [`Action::Drift`].
const DRIFT: u32 = DETAILS_MAX / 2;

/// Encodes the detail of a code, which identifies the message, timer or request.
#[inline]
pub(super) fn detail(number: u32) -> u32 {
    number << DETAIL_FROM
}

impl<P: Protocol> World<P> {
    /// Appends the actions that are enabled in a state.
    pub(super) fn actions_at(&self, state: &State, actions: &mut Vec<Action>) {
        let (count, first) = (self.protocol.nodes(), actions.len());
        actions.extend(self.overdue(state).map(Action::Persist));
        if !actions.is_empty() {
            return;
        }
        if self.protocol.clocks().is_prompt() {
            // With prompt clocks, the messages in flight arrive in a fixed order before anything
            // else happens.
            let deliveries = self.deliveries(&state.links);
            let first = deliveries.min_by_key(|&(from, to, it)| (to, from, self.messages.get(it)));
            if let Some((from, to, message)) = first {
                actions.push(Action::Deliver { from, to, message });
                return;
            }
        }
        if self.is_ordered() {
            self.ordered_actions(state, actions);
        } else {
            actions.extend(self.arrivals(state));
        }
        if self.protocol.clocks() != Clocks::Off {
            actions.extend(self.passings(state));
            if self.has_all_rates {
                actions.extend(self.drifts(state));
            }
        }
        let may_stop = self.may_stop(state);
        for id in (0..count).filter(|&id| !self.has_stopped(state, id)) {
            self.own_actions(state, id, actions);
            actions.extend(may_stop.then_some(Action::Stop(id)));
            for from in (0..count).filter(|&from| from != id) {
                self.implicit_between(state, (from, id), actions);
                actions.extend(self.detection(state, id, from));
            }
        }
        if self.sends_eagerly {
            self.prefer_sends(state, actions, first);
        }
    }

    /// Returns the step in which the failure detector of node `id` changes its mind about `peer`, if it may.
    fn detection(&self, state: &State, id: u8, peer: u8) -> Option<Action> {
        let (most, _) = self.extras.detector?;
        let suspects = self.node(state.nodes[usize::from(id)]).suspects(ReplicaId(peer));
        if suspects != self.has_stopped(state, peer) {
            return Some(Action::Detect { id, peer, is_wrong: false });
        }
        let mistakes: u8 = self.numbers(&state.nodes).map(|it| self.node(it).mistakes).sum();
        (!suspects && mistakes < most).then_some(Action::Detect { id, peer, is_wrong: true })
    }

    /// Returns the time steps in which some clock is neither slowest nor fastest. Of the rates that leave a node in the
    /// same state, only the lowest is used.
    pub(crate) fn drifts(&self, state: &State) -> Vec<Action> {
        let base = self.protocol.clocks().lead().0 + 1;
        if base <= 2 {
            return Vec::new();
        }
        let fits =
            base.checked_pow(self.protocol.nodes().into()).is_some_and(|it| it <= DRIFT.into());
        assert!(fits, "{WRONG_SETUP}{base} rates for each clock have too many combinations");
        let base = u32::try_from(base).expect("it fits");
        let mut all = vec![(0, false)];
        for id in 0..self.protocol.nodes() {
            let (node, place) = (self.node(state.nodes[usize::from(id)]), base.pow(id.into()));
            let after = |digit: &u32| {
                self.cause(state, id, &Action::Drift(digit * place)).map(|it| self.outcome(it).node)
            };
            let mut digits: Vec<_> =
                (if self.is_fast(node) { base - 1 } else { 0 }..base).collect();
            digits.dedup_by_key(|it| after(it));
            let is_between = |digit| digit != 0 && digit != base - 1;
            let longer = |&(rates, has_one): &(u32, bool)| {
                digits.iter().map(move |&it| (rates + it * place, has_one || is_between(it)))
            };
            all = all.iter().flat_map(longer).collect();
        }
        all.into_iter().filter(|it| it.1).map(|it| Action::Drift(it.0)).collect()
    }

    /// Returns whether a node has stopped permanently.
    pub(crate) fn has_stopped(&self, state: &State, id: u8) -> bool {
        self.stops > 0 && self.node(state.nodes[usize::from(id)]).has_stopped()
    }

    /// Returns whether the bounds allow one more node to stop permanently.
    pub(crate) fn may_stop(&self, state: &State) -> bool {
        (0..self.protocol.nodes()).filter(|&id| self.has_stopped(state, id)).count()
            < self.stops.into()
    }

    /// Returns the nodes with pending writes that can no longer be lost, because no crash is left.
    /// These writes become durable before anything else happens. Every order is explored, because
    /// the order must not depend on node names.
    fn overdue(&self, state: &State) -> impl Iterator<Item = u8> + use<'_, P> {
        let is_past_last_crash = self.hurries_writes() && state.crashes_left == 0;
        let count = if is_past_last_crash { self.protocol.nodes() } else { 0 };
        let nodes = state.nodes;
        (0..count).filter(move |&id| self.node(nodes[usize::from(id)]).is_writing())
    }

    /// Returns whether writes become durable immediately once the last crash has happened.
    pub(super) fn hurries_writes(&self) -> bool {
        matches!(self.bounds.fsync, Fsync::OwnStepUntilLastCrash { .. })
    }

    /// Appends the actions that involve only node `id`, such as crashes, fsyncs, timers and
    /// requests.
    pub(super) fn own_actions(&self, state: &State, id: u8, actions: &mut Vec<Action>) {
        let node = self.node(state.nodes[usize::from(id)]);
        self.note_offer(state.nodes[usize::from(id)], state.ghost);
        if self.may_crash(state, id) {
            actions.push(Action::Crash(id));
        }
        if !node.pending.is_empty() {
            actions.push(Action::Persist(id));
        }
        let firing = (0..).zip(self.may_fire(node));
        actions.extend(firing.map(|(nth, _)| Action::Fire(id, nth)));
        self.disturbances(node, actions);
        let requests = self.protocol.requests(self.ghosts.get(state.ghost), node);
        // An action stores the index of its request in one byte, so additional requests would never
        // be explored.
        assert!(
            requests.len() < 256,
            "{WRONG_SETUP}a node may offer at most 255 actions or requests at a time"
        );
        let asking = (0..).zip(requests);
        actions.extend(asking.map(|(nth, _)| Action::Ask(id, nth)));
        let chores = (0..).zip(self.protocol.chores(node));
        actions.extend(chores.map(|(nth, _)| Action::Chore(id, nth)));
    }

    fn implicit_between(&self, state: &State, (from, to): (u8, u8), actions: &mut Vec<Action>) {
        let node = |id: u8| self.node(state.nodes[usize::from(id)]);
        if self.heard(node(from), node(to)).is_some() {
            actions.push(Action::Hear { from, to });
        }
    }

    /// Returns the implicit message of `from`, if it has one that would have an effect on `to`.
    pub(super) fn heard(&self, from: &Node<P>, to: &Node<P>) -> Option<Message<P>> {
        self.protocol.hearsay(from).filter(|said| self.protocol.minds_hearsay(to, said))
    }

    pub(super) fn may_fire(
        &self,
        node: &Node<P>,
    ) -> impl Iterator<Item = <P::Machine as Machine>::Timer> {
        node.armed().filter(|&timer| self.protocol.may_fire(&node.machine, timer))
    }

    /// Returns an action for each way in which time may pass.
    fn passings(&self, state: &State) -> impl Iterator<Item = Action> {
        let clocks = self.protocol.clocks();
        let ways = if self.may_pass(state) { clocks.ways(self.protocol.nodes()) } else { 0 };
        let fast = self.numbers(&state.nodes).map(|it| self.node(it)).filter(|it| self.is_fast(it));
        let fast: u8 = fast.map(|node| 1 << node.id.0).sum();
        (0..ways).filter(move |way| way & fast == fast).map(Action::Pass)
    }

    /// Returns whether a node's clock must be fast in the next time step. Always false if all
    /// clocks run at the same rate.
    pub(super) fn is_fast(&self, node: &Node<P>) -> bool {
        self.protocol.clocks().ways(self.protocol.nodes()) > 1
            && (node.is_ahead() || !self.protocol.may_be_slow(node))
    }

    /// Returns whether a clock may run ahead of the others.
    pub(crate) fn has_early_ticks(&self) -> bool {
        self.protocol.clocks().lead().0 > 0 && !self.protocol.ticks_together()
    }

    /// Returns whether time may pass. With prompt clocks, it may pass only if no write is pending
    /// and no timer is due.
    fn may_pass(&self, state: &State) -> bool {
        let is_idle = |node: &&Node<P>| {
            let mut due = node.due();
            let is_due = due.any(|timer| self.protocol.may_fire(&node.machine, timer));
            !node.is_writing() && !is_due
        };
        !self.protocol.clocks().is_prompt() || self.nodes_of(state).iter().all(is_idle)
    }

    /// Appends the timing and link faults that may happen to a node: a pause, its clock running
    /// ahead, or cut links.
    fn disturbances(&self, node: &Node<P>, actions: &mut Vec<Action>) {
        let (id, count) = (node.id.0, self.protocol.nodes());
        if node.may_pause() && self.protocol.may_pause(node) {
            actions.push(Action::Pause(id));
        }
        if self.has_early_ticks() {
            let left = node.lead_left(&self.protocol).0;
            actions.extend((left > 0).then_some(Action::RunAhead(id, true)));
            actions.extend((left > 1).then_some(Action::RunAhead(id, false)));
        }
        if self.protocol.cuts_links() && node.deaf_to().size() == 0 {
            let others = (1_u8..1 << count).filter(|from| from & 1 << id == 0);
            let others = others.filter(|&from| self.protocol.may_cut(node, replicas(from)));
            actions.extend(others.map(|from| Action::Cut(id, from)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_come_back_from_their_codes() {
        let all = [
            Action::Deliver { from: 4, to: 3, message: DETAILS_MAX - 1 },
            Action::Hear { from: 3, to: 4 },
            Action::Persist(1),
            Action::Crash(2),
            Action::Fire(4, 255),
            Action::Ask(0, 7),
            Action::Pass(31),
            Action::Pause(3),
            Action::Cut(1, 29),
            Action::Stop(6),
            Action::RunAhead(5, true),
            Action::Chore(2, 4),
            Action::Detect { id: 1, peer: 6, is_wrong: true },
            Action::Lose { from: 2, to: 0 },
        ];
        for (kind, action) in (0..).zip(all) {
            assert_eq!(action.kind(), Some(kind));
            assert_eq!(Action::of_code(action.code()), Some(action));
        }
        assert_eq!(Action::of_code(Action::Drift(300).code()), Some(Action::Drift(300)));
        assert_eq!(Action::of_code(Action::LoseAll.code()), None);
    }
}
