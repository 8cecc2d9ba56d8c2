//! [`Reduction::DoomedNode`](crate::Reduction::DoomedNode): few nodes have pending writes at one time.
//!
//! A write that is not lost in a crash could just as well have become durable in the step that
//! issued it. That only releases its messages earlier, and the network may delay them anyway. So
//! only the nodes that are going to crash, the *doomed* ones, need a slow disk.
//!
//! The rule is that once the number of nodes with pending writes equals the number of crashes left,
//! the writes of all other nodes become durable immediately. Any node can be a doomed one, and its
//! writes may still become durable, so each machine receives `Persisted` in every order relative to
//! its other inputs.
//!
//! The reduction omits the states in which more nodes have pending writes. It therefore misses a
//! violation that requires late write completions on two machines at the same time, or a violation
//! of a property that compares two slow disks.
//!
//! Source: left movers (Lipton, "Reduction: a method of proving properties of parallel programs", 1975).

use crate::world::node::{Fsync, Node, NodeEvent};
use crate::world::protocol::Protocol;
use crate::world::{Action, State, World};

/// Returns how many nodes may have pending writes while `crashes_left` crashes may follow.
#[inline]
pub(in crate::world) fn writers_max(hurries_writes: bool, crashes_left: u32) -> u32 {
    if hurries_writes { crashes_left } else { crashes_left.max(1) }
}

impl<P: Protocol> World<P> {
    /// Returns how many nodes other than `id` have pending writes.
    fn other_writers(&self, state: &State, id: u8) -> u32 {
        // Compare positions rather than `Node::id`. A worker passes partly renamed states, in which
        // only the node at position `id` has a matching id.
        let others = (0..).zip(self.numbers(&state.nodes)).filter(|&(at, _)| at != id);
        others.map(|(_, node)| u32::from(!self.node(node).pending.is_empty())).sum()
    }

    /// Returns whether the reduction makes an action's writes durable immediately, given how many
    /// crashes may follow the action.
    pub(in crate::world) fn is_spared(
        &self,
        state: &State,
        action: &Action,
        crashes_left: u8,
    ) -> bool {
        let most = writers_max(self.hurries_writes(), crashes_left.into());
        self.dooms_nodes && action.subject().is_some_and(|id| self.other_writers(state, id) >= most)
    }

    /// Returns whether node `id` may crash. With this reduction, it may not crash if too many other
    /// nodes would be left with pending writes. Those writes must become durable first.
    pub(in crate::world) fn may_crash(&self, state: &State, id: u8) -> bool {
        state.crashes_left.checked_sub(1).is_some_and(|left| {
            !self.dooms_nodes
                || self.other_writers(state, id) <= writers_max(self.hurries_writes(), left.into())
        })
    }

    /// Returns how many `Persist` steps must follow an action in the unreduced world to reach the
    /// same state.
    pub(crate) fn spared_steps(&self, state: &State, action: &Action) -> usize {
        let crashes_left = state.crashes_left - u8::from(matches!(action, Action::Crash(_)));
        let slow = self.bounds.fsync.with_crashes_left(crashes_left);
        let node_event =
            self.node_event(state, action).filter(|_| self.is_spared(state, action, crashes_left));
        let Some((id, what)) = node_event else { return 0 };
        let before = self.node(state.nodes[usize::from(id.0)]);
        let left = before.after(&self.protocol, &what, Fsync::Immediate).0.pending.len();
        let persist = |node: &Node<P>| {
            (node.pending.len() > left)
                .then(|| node.after(&self.protocol, &NodeEvent::Persist, slow).0)
        };
        std::iter::successors(Some(before.after(&self.protocol, &what, slow).0), persist).count()
            - 1
    }
}
