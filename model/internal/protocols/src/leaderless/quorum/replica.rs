//! The replica side of the quorum register: storing a copy and answering coordinators.

use super::{Ask, COUNTER_MAX, ForeignEpoch, Message, Quorum, RingEpoch, Version, Write};
use core::fmt::Debug;
use core::hash::Hash;
use ringleader_core::ids::{IoNumber, ReplicaId};
use ringleader_core::machine::{Effect, Effects};

impl<V: Clone + Debug + Eq + Ord + Hash> Quorum<V> {
    /// Stores a version unless a later one is already stored, and acknowledges it once the stored
    /// copy is durable.
    pub(super) fn on_store(
        &mut self,
        from: ReplicaId,
        epoch: RingEpoch,
        version: Version<V>,
        keep_for: Option<ReplicaId>,
        effects: &mut Effects<Self>,
    ) {
        if self.refuses(from, epoch, effects) || version.stamp.counter > COUNTER_MAX {
            return;
        }
        let stamp = version.stamp;
        let known = match keep_for {
            None => self.copy.as_ref(),
            Some(owner) => self.hints.get(&owner),
        };
        if known.is_some_and(|it| it.stamp == stamp && it.value != version.value) {
            self.halt("STAMP-1: a stamp names two values", effects);
            return;
        }
        let is_newer = known.is_none_or(|it| it.stamp < stamp);
        if is_newer {
            self.used.stamp = self.used.stamp.max(stamp.counter);
            match keep_for {
                None => {
                    self.copy = Some(version.clone());
                    self.write(Write::Copy(version), effects);
                }
                Some(owner) => {
                    self.hints.insert(owner, version.clone());
                    self.write(Write::Hint { owner, version }, effects);
                }
            }
        }
        let durable = self.everything();
        self.say(from, Message::Stored { epoch, stamp }, durable, effects);
    }

    /// Answers a question with the local copy. The answer waits until the copy is durable, because
    /// the reader may rely on it.
    pub(super) fn on_question(
        &mut self,
        from: ReplicaId,
        epoch: RingEpoch,
        number: u64,
        instead_of: Option<ReplicaId>,
        effects: &mut Effects<Self>,
    ) {
        if self.refuses(from, epoch, effects) {
            return;
        }
        let version = match instead_of {
            None => self.copy.clone(),
            Some(owner) => self.hints.get(&owner).cloned(),
        };
        let shown = self.everything();
        self.say(from, Message::Copy { epoch, number, version }, shown, effects);
    }

    /// Refuses a request from a different ring, and returns whether it did (`EPOCH-1`). Quorums
    /// intersect only within one ring, so such a request must not get an answer that counts. If the
    /// request's ring is newer, this node asks its host for it.
    fn refuses(&mut self, from: ReplicaId, epoch: RingEpoch, effects: &mut Effects<Self>) -> bool {
        let own = self.ring.epoch;
        if epoch == own || self.config.foreign_epoch == ForeignEpoch::Accept {
            return false;
        }
        if epoch > own {
            effects.push(Effect::Ask(Ask::Ring { at_least: epoch }));
        }
        effects.send(from, Message::OtherRing { epoch: own }, IoNumber::NONE);
        true
    }
}
