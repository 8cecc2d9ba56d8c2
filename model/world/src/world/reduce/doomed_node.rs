//! [`Reduction::DoomedNode`](crate::Reduction::DoomedNode): few nodes have pending writes at one time.
//!
//! A write that no crash loses could have become durable in the step that issued it. That only lets its messages go
//! earlier, and the network may delay them anyway. So only the nodes that are going to crash, the *doomed* ones, need a
//! slow disk. While as many nodes have pending writes as crashes may follow, the writes of all others become durable at
//! once. Any node can be a doomed one, and its writes may still become durable, so each machine meets `Persisted` in
//! every order with its other inputs.
//!
//! The reduction loses the states in which more nodes have pending writes. It therefore misses a violation that needs two
//! machines to be told of their writes late in the same stretch of a run, or a property that compares two slow disks.
//!
//! Source: left movers (Lipton, "Reduction: a method of proving properties of parallel programs", 1975).

use crate::world::node::{Fsync, Node, Stimulus};
use crate::world::protocol::Protocol;
use crate::world::{Action, State, World};

/// How many nodes may have pending writes while so many crashes may follow.
#[inline]
pub(in crate::world) fn writers_max(hurries_writes: bool, crashes_left: u32) -> u32 {
    if hurries_writes { crashes_left } else { crashes_left.max(1) }
}

impl<P: Protocol> World<P> {
    /// How many nodes besides `id` have pending writes.
    fn other_writers(&self, state: &State, id: u8) -> u32 {
        // By position: a worker passes states in which only node `id` bears the name of its place.
        let others = (0..).zip(self.numbers(&state.nodes)).filter(|&(at, _)| at != id);
        others.map(|(_, node)| u32::from(!self.node(node).pending.is_empty())).sum()
    }

    /// Whether the reduction makes the writes of an action durable at once, given how many crashes may follow the action.
    pub(in crate::world) fn is_spared(
        &self,
        state: &State,
        action: &Action,
        crashes_left: u8,
    ) -> bool {
        let most = writers_max(self.hurries_writes(), crashes_left.into());
        self.dooms_nodes && action.subject().is_some_and(|id| self.other_writers(state, id) >= most)
    }

    /// Whether node `id` may crash. It may not if too many others would be left with pending writes: those become
    /// durable first.
    pub(in crate::world) fn may_crash(&self, state: &State, id: u8) -> bool {
        state.crashes_left.checked_sub(1).is_some_and(|left| {
            !self.dooms_nodes
                || self.other_writers(state, id) <= writers_max(self.hurries_writes(), left.into())
        })
    }

    /// How many steps `Persist` must follow an action in the world without this reduction, to lead to the same state.
    pub(crate) fn spared_steps(&self, state: &State, action: &Action) -> usize {
        let crashes_left = state.crashes_left - u8::from(matches!(action, Action::Crash(_)));
        let slow = self.bounds.fsync.with_crashes_left(crashes_left);
        let stimulus =
            self.stimulus(state, action).filter(|_| self.is_spared(state, action, crashes_left));
        let Some((id, what)) = stimulus else { return 0 };
        let before = self.node(state.nodes[usize::from(id.0)]);
        let left = before.after(&self.protocol, &what, Fsync::Immediate).0.pending.len();
        let persist = |node: &Node<P>| {
            (node.pending.len() > left)
                .then(|| node.after(&self.protocol, &Stimulus::Persist, slow).0)
        };
        std::iter::successors(Some(before.after(&self.protocol, &what, slow).0), persist).count()
            - 1
    }
}
