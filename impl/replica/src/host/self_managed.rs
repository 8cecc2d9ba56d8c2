//! What a group needs of its host if it has no control plane, and a state with storage of its own.

use super::{Host, Now};
use crate::state::{ReplicatedState, StateError};
use ringleader_core::host::sleep::Sleep;
use ringleader_core::host::{GroupId, PeerId};

#[doc(hidden)]
impl<S: ReplicatedState> Host<S> {
    /// Names a group's lasting learners. Those that the replica's peer list lacks are ignored, and a leader forgets
    /// them all when it steps down, so the driver repeats the call.
    pub fn set_learners(
        &mut self,
        now: Now,
        group: GroupId,
        learners: &[PeerId],
    ) -> Result<(), StateError> {
        let Some(hosted) = self.replicas.get(&group) else { return Ok(()) };
        let holder = |it: &PeerId| Some(hosted.record.roster.in_slot(it.slot)?.seat());
        let slots =
            learners.iter().filter(|it| holder(it) == Some(**it)).map(|it| it.slot).collect();
        if hosted.replica.group().is_leader() && !learners.is_empty() {
            self.consult(now, group, Sleep::on_request)?;
        }
        self.touch(group).map_or(Ok(()), |it| it.replica.set_learners(now.clock, slots))
    }

    /// Has a replica begin a checkpoint in its next turn.
    pub fn request_checkpoint(&mut self, now: Now, group: GroupId) -> Result<(), StateError> {
        if let Some(hosted) = self.touch(group) {
            hosted.replica.snapshots.interval.request();
        }
        self.consult(now, group, Sleep::on_request).map(drop)
    }

    /// Has a replica repeat what was pending, because its state's own storage has made progress.
    pub fn repeat_pending(&mut self, group: GroupId) {
        if let Some(hosted) = self.touch(group) {
            hosted.replica.resume();
        }
    }
}
