//! Host methods for a self-managed group: one that has no control plane, and whose state has its
//! own storage.

use super::{Host, Now};
use crate::state::{ReplicatedState, StateError};
use ringleader_protocols::host::sleep::Sleep;
use ringleader_protocols::host::{GroupId, PeerId};

impl<S: ReplicatedState> Host<S> {
    /// Sets a group's permanent learners. Learners that are not in the replica's peer list are
    /// ignored, and a leader forgets all learners when it steps down, so the driver must repeat
    /// this call.
    ///
    /// # Errors
    /// When the store or the state machine's storage fails.
    pub fn set_learners(
        &mut self,
        now: Now,
        group: GroupId,
        learners: &[PeerId],
    ) -> Result<(), StateError> {
        let Some(hosted) = self.replicas.get(&group) else { return Ok(()) };
        let holder = |it: &PeerId| Some(hosted.record.roster.in_slot(it.slot)?.peer_id());
        let slots =
            learners.iter().filter(|it| holder(it) == Some(**it)).map(|it| it.slot).collect();
        if hosted.replica.group().is_leader() && !learners.is_empty() {
            self.consult(now, group, Sleep::on_request)?;
        }
        self.touch(group).map_or(Ok(()), |it| it.replica.set_learners(now.clock, slots))
    }

    /// Makes a replica begin a checkpoint in its next turn.
    ///
    /// # Errors
    /// When the store or the state machine's storage fails.
    pub fn request_checkpoint(&mut self, now: Now, group: GroupId) -> Result<(), StateError> {
        if let Some(hosted) = self.touch(group) {
            hosted.replica.snapshots.interval.request();
        }
        self.consult(now, group, Sleep::on_request).map(drop)
    }

    /// Makes a replica retry its pending calls. Call this when the state's own storage has made
    /// progress.
    pub fn repeat_pending(&mut self, group: GroupId) {
        if let Some(hosted) = self.touch(group) {
            hosted.replica.resume();
        }
    }
}
