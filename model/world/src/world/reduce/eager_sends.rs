//! [`Reduction::EagerSends`](crate::Reduction::EagerSends): a partial-order reduction for a network that is a set.
//!
//! A *mere send* is a step that adds messages and changes nothing else, such as a rejection, the
//! answer to a repeated request, or a heartbeat. Everything that is possible before such a step is
//! still possible after it, because no message ever has to arrive. A state that has mere sends
//! therefore takes no other steps. The search reaches the same node states and histories, and skips
//! the states that differ from those only by a reply that has not been sent yet.
//!
//! All mere sends of a state are taken, because choosing one would depend on message ids, which
//! differ between runs. Each mere send grows the network, so they cannot form a cycle that
//! postpones the other steps forever.
//!
//! A property can observe the network only through [`Snapshot::silent`]. The world records whether
//! any property's result depends on that field.
//!
//! Source: ample sets (Peled, "All from one, one for all", 1993).

use crate::world::protocol::{Protocol, Snapshot};
use crate::world::{Action, State, World};
use ringleader_engine::search::panics::caught;
use std::sync::atomic::Ordering;

/// Returns whether the bundle `after` contains every message of `before`.
#[inline]
pub(in crate::world) fn keeps_all(before: &[u32], after: &[u32]) -> bool {
    before.iter().all(|it| after.contains(it))
}

impl<P: Protocol> World<P> {
    /// If any action from index `first` on only adds messages, removes all other actions in that
    /// range.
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

    /// Sets `saw_silence` if inverting `seen.silent` would make `judge` return something other than
    /// `verdict`.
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
