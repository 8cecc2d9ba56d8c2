//! [`Reduction::EagerSends`](crate::Reduction::EagerSends): a partial-order reduction for a network that is a set.
//!
//! A *mere send* is a step that adds messages and changes nothing else, such as a rejection, the answer to a repeated
//! request, or a heartbeat. The state after it can do all that the state before it can, because no message ever has to
//! arrive. So a state that has mere sends takes no other step. The search reaches the same nodes with the same
//! histories, and skips the states that differ from those only in a reply that was not sent yet.
//!
//! All mere sends of a state are taken, because a choice among them would depend on the numbers of messages, which
//! differ between runs. Each makes the network larger, so they form no cycle that could put the other steps off for ever.
//!
//! Only [`Snapshot::silent`] lets a property see the network. The world notes if a verdict depends on it.
//!
//! Source: ample sets (Peled, "All from one, one for all", 1993).

use crate::world::protocol::{Protocol, Snapshot};
use crate::world::{Action, State, World};
use ringleader_engine::search::panics::caught;
use std::sync::atomic::Ordering;

/// Whether a bundle still holds all the messages of an earlier one.
#[inline]
pub(in crate::world) fn keeps_all(before: &[u32], after: &[u32]) -> bool {
    before.iter().all(|it| after.contains(it))
}

impl<P: Protocol> World<P> {
    /// Keeps only the mere sends among the actions from `first` on, if there are any.
    pub(in crate::world) fn prefer_sends(
        &self,
        state: &State,
        actions: &mut Vec<Action>,
        first: usize,
    ) {
        let sends: Vec<_> =
            actions[first..].iter().filter(|it| self.merely_sends(state, it)).cloned().collect();
        if !sends.is_empty() {
            actions.splice(first.., sends);
        }
    }

    fn merely_sends(&self, state: &State, action: &Action) -> bool {
        self.advance(state, action).is_some_and(|(next, _)| {
            let mut links = state.links.iter().zip(next.links);
            (next.nodes, next.ghost, next.crashes_left)
                == (state.nodes, state.ghost, state.crashes_left)
                && links.all(|(&before, after)| {
                    keeps_all(self.bundles.get(before), self.bundles.get(after))
                })
        })
    }

    /// Notes whether `judge` would return other bits than `verdict` if the network were silent, or if it were not.
    pub(in crate::world) fn watch_silence(
        &self,
        seen: Snapshot<'_, P>,
        verdict: u32,
        judge: &dyn Fn(&Snapshot<'_, P>) -> u32,
    ) {
        if self.sends_eagerly && self.protocol.may_observe_silence() {
            let other = Snapshot { silent: !seen.silent, ..seen };
            if caught(|| judge(&other)).ok() != Some(verdict) {
                self.saw_silence.store(true, Ordering::Relaxed);
            }
        }
    }
}
