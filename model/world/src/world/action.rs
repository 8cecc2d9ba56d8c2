//! The actions that are enabled in a state.

use super::{Message, State, World, replicas};
use crate::world::clock::Clocks;
use crate::world::node::{Fsync, Node};
use crate::world::protocol::Protocol;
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
        /// The number of what it says.
        message: u32,
    },
    /// `to` learns from `from` what needs no message.
    Hear {
        /// The node whose implicit message is heard.
        from: u8,
        /// The node that hears it.
        to: u8,
    },
    /// The oldest write of a node becomes durable.
    Persist(u8),
    /// A node crashes and starts again.
    Crash(u8),
    /// The n-th armed timer of a node fires.
    Fire(u8, u8),
    /// The n-th request that a client may make of a node.
    Ask(u8, u8),
    /// Every message on its way is lost. Only in worlds that look for traps.
    LoseAll,
    /// The n-th thing that a node's host may do in its own time.
    Chore(u8, u8),
    /// Time passes; see [`crate::world::clock::Clocks::ways`].
    Pass(u8),
    /// A node is paused.
    Pause(u8),
    /// The links to a node from the nodes in this bit mask are cut. If the mask holds the node itself, the node stops
    /// for good. If the mask is empty, the node's clock [runs ahead](crate::world::clock).
    Cut(u8, u8),
}

impl Action {
    /// The action by which a node stops for good. This enum is released, so it cannot get a further variant.
    pub(crate) fn stop(id: u8) -> Self {
        Self::Cut(id, 1 << id)
    }

    /// Whether a node stops for good.
    pub(crate) fn is_stop(&self) -> bool {
        matches!(*self, Self::Cut(id, _) if *self == Self::stop(id))
    }

    /// The action by which the clock of a node runs ahead.
    pub(crate) fn run_ahead(id: u8) -> Self {
        Self::Cut(id, 0)
    }

    /// Whether the clock of a node runs ahead.
    pub(crate) fn is_run_ahead(&self) -> bool {
        matches!(self, Self::Cut(_, 0))
    }

    /// Where it is counted, among [`ACTION_KINDS`].
    pub(super) fn kind(&self) -> Option<u8> {
        match self {
            Self::Deliver { .. } => Some(0),
            Self::Hear { .. } => Some(1),
            Self::Persist(_) => Some(2),
            Self::Crash(_) => Some(3),
            Self::Fire(..) => Some(4),
            Self::Ask(..) => Some(5),
            Self::Pass(_) => Some(6),
            Self::Pause(_) => Some(7),
            Self::Cut(..) => Some(8),
            Self::Chore(..) => Some(9),
            Self::LoseAll => None,
        }
    }

    /// As one word: its kind, the node that it happens to, the other node, and [`detail`].
    #[inline]
    pub(super) fn code(&self) -> u32 {
        let (id, other, more) = match *self {
            Self::Deliver { from, to, message } => (to, from, message),
            Self::Hear { from, to } => (to, from, 0),
            Self::Persist(id) | Self::Crash(id) | Self::Pause(id) => (id, 0, 0),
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

    /// The action with this [`Action::code`]; nothing if there is none.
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
            6 => Self::Pass(which),
            7 => Self::Pause(id),
            8 => Self::Cut(id, which),
            9 => Self::Chore(id, which),
            _ => return None,
        })
    }

    /// The node that it happens to, if it is one.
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
            | Self::Cut(id, _) => Some(id),
            Self::LoseAll | Self::Pass(_) => None,
        }
    }
}

/// The names of the kinds of actions, for coverage.
pub const ACTION_KINDS: [&str; 10] =
    ["deliver", "hear", "persist", "crash", "timer", "request", "time", "pause", "cut", "chore"];

/// In a code: no kind of action.
pub(super) const NO_KIND: u8 = 15;
/// The bit of a code at which its detail begins.
const DETAIL_FROM: u32 = 10;
/// A detail, such as the number of a message, is below this.
pub(super) const DETAILS_MAX: u32 = 1 << (u32::BITS - DETAIL_FROM);

/// The part of a code that says which message, timer or request is meant.
#[inline]
pub(super) fn detail(number: u32) -> u32 {
    number << DETAIL_FROM
}

impl<P: Protocol> World<P> {
    /// What may happen in a state.
    pub(super) fn actions_at(&self, state: &State, actions: &mut Vec<Action>) {
        let (count, first) = (self.protocol.nodes(), actions.len());
        actions.extend(self.overdue(state).map(Action::Persist));
        if !actions.is_empty() {
            return;
        }
        if self.protocol.clocks().is_prompt() {
            // What was said arrives, in one order, before anything else happens.
            let deliveries = self.deliveries(&state.links);
            let first = deliveries.min_by_key(|&(from, to, it)| (to, from, self.messages.get(it)));
            if let Some((from, to, message)) = first {
                actions.push(Action::Deliver { from, to, message });
                return;
            }
        }
        actions.extend(self.arrivals(state));
        if self.protocol.clocks() != Clocks::Off {
            actions.extend(self.passings(state));
        }
        let may_stop = self.may_stop(state);
        for id in (0..count).filter(|&id| !self.has_stopped(state, id)) {
            self.own_actions(state, id, actions);
            actions.extend(may_stop.then(|| Action::stop(id)));
            for from in (0..count).filter(|&from| from != id) {
                self.implicit_between(state, (from, id), actions);
            }
        }
        if self.sends_eagerly {
            self.prefer_sends(state, actions, first);
        }
    }

    /// Whether a node has stopped for good.
    pub(crate) fn has_stopped(&self, state: &State, id: u8) -> bool {
        self.stops > 0 && self.node(state.nodes[usize::from(id)]).has_stopped()
    }

    /// Whether the bounds let one more node stop for good.
    pub(crate) fn may_stop(&self, state: &State) -> bool {
        (0..self.protocol.nodes()).filter(|&id| self.has_stopped(state, id)).count()
            < self.stops.into()
    }

    /// Who has writes on their way that no crash can take back any more: they become durable before
    /// anything else happens. In any order, for who comes first must not depend on names.
    fn overdue(&self, state: &State) -> impl Iterator<Item = u8> + use<'_, P> {
        let is_past_last_crash = self.hurries_writes() && state.crashes_left == 0;
        let count = if is_past_last_crash { self.protocol.nodes() } else { 0 };
        let nodes = state.nodes;
        (0..count).filter(move |&id| self.node(nodes[usize::from(id)]).is_writing())
    }

    /// Whether writes cease to be steps of their own after the last crash.
    pub(super) fn hurries_writes(&self) -> bool {
        matches!(self.bounds.fsync, Fsync::OwnStepUntilLastCrash { .. })
    }

    /// What a node may do or suffer by itself.
    pub(super) fn own_actions(&self, state: &State, id: u8, actions: &mut Vec<Action>) {
        let node = self.node(state.nodes[usize::from(id)]);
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
        // An action numbers its request in one byte, so any further one would never be explored.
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

    /// What a node learns from another without a message in the network.
    pub(super) fn heard(&self, from: &Node<P>, to: &Node<P>) -> Option<Message<P>> {
        self.protocol.hearsay(from).filter(|said| self.protocol.minds_hearsay(to, said))
    }

    pub(super) fn may_fire(
        &self,
        node: &Node<P>,
    ) -> impl Iterator<Item = <P::Machine as Machine>::Timer> {
        node.armed().filter(|&timer| self.protocol.may_fire(&node.machine, timer))
    }

    /// The ways in which time may pass.
    fn passings(&self, state: &State) -> impl Iterator<Item = Action> {
        let clocks = self.protocol.clocks();
        let ways = if self.may_pass(state) { clocks.ways(self.protocol.nodes()) } else { 0 };
        let fast = self.numbers(&state.nodes).map(|it| self.node(it)).filter(|it| self.is_fast(it));
        let fast: u8 = fast.map(|node| 1 << node.id.0).sum();
        (0..ways).filter(move |way| way & fast == fast).map(Action::Pass)
    }

    /// Whether a node's clock is fast in the next step of time, where clocks may differ.
    pub(super) fn is_fast(&self, node: &Node<P>) -> bool {
        self.protocol.clocks().ways(self.protocol.nodes()) > 1
            && (node.is_ahead() || !self.protocol.may_be_slow(node))
    }

    /// Whether a clock may run ahead of the others.
    pub(crate) fn has_early_ticks(&self) -> bool {
        self.protocol.clocks().lead().0 > 0 && !self.protocol.ticks_together()
    }

    /// Whether time may pass: where it is prompt, nothing else may be due.
    fn may_pass(&self, state: &State) -> bool {
        let is_idle = |node: &&Node<P>| {
            let mut due = node.due();
            let is_due = due.any(|timer| self.protocol.may_fire(&node.machine, timer));
            !node.is_writing() && !is_due
        };
        !self.protocol.clocks().is_prompt() || self.nodes_of(state).iter().all(is_idle)
    }

    /// What a node may do or suffer because of time and cuts, by itself.
    fn disturbances(&self, node: &Node<P>, actions: &mut Vec<Action>) {
        let (id, count) = (node.id.0, self.protocol.nodes());
        if node.may_pause() && self.protocol.may_pause(node) {
            actions.push(Action::Pause(id));
        }
        if self.has_early_ticks() && !node.is_ahead() {
            actions.push(Action::run_ahead(id));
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
            Action::Chore(2, 4),
        ];
        for (kind, action) in (0..).zip(all) {
            assert_eq!(action.kind(), Some(kind));
            assert_eq!(Action::of_code(action.code()), Some(action));
        }
        assert_eq!(Action::of_code(Action::LoseAll.code()), None);
    }
}
