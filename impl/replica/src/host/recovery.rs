//! What a recovery from the loss of a majority does on a host. See [`ringleader_core::recovery`].

use super::{Host, Now};
use crate::action::Event;
use crate::state::{ReplicatedState, StateError};
use ringleader_core::host::{GroupId, Member};
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_core::recovery::{Force, Survivor};
use ringleader_wire::Command;

/// Whether a group may take a write during a recovery.
#[doc(hidden)]
pub type WriteFilter = Box<dyn Fn(GroupId, &Command) -> bool>;

#[doc(hidden)]
impl<S: ReplicatedState> Host<S> {
    /// Begins a recovery, or with `None` ends it.
    pub fn set_recovering(&mut self, filter: Option<WriteFilter>) {
        self.write_filter = filter;
    }

    /// Whether a recovery has begun and not ended.
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        self.write_filter.is_some()
    }

    /// Describes this node's replica of a group.
    #[must_use]
    pub fn survivor(&self, group: GroupId) -> Option<Survivor> {
        let hosted = self.replicas.get(&group)?;
        let (raft, peer) = (hosted.replica.group(), hosted.record.seat);
        Some(Survivor {
            member: Member::new(
                peer.slot,
                self.config.node,
                self.store.as_ref()?.id(),
                peer.serial,
            ),
            is_log: raft.is_log_replica(),
            is_halted: hosted.replica.is_halted(),
            peers: hosted.record.roster.clone(),
            members: raft.members(),
            founders: raft.first_members(),
            term: raft.term(),
            start: raft.log().start().index,
            end: raft.log().end(),
        })
    }

    /// Has a replica append a forced configuration, unless its log has changed.
    pub fn force(&mut self, now: Now, group: GroupId, force: Force) -> Result<(), StateError> {
        let message = self.replica(group).and_then(|it| force.message(it.group()));
        // Raft needs a sender. No voter must get the acknowledgement.
        let from =
            (0..ReplicaSet::IDS).map(ReplicaId).rfind(|&it| !force.members.voters.contains(it));
        let Some((from, message)) = from.zip(message) else { return Ok(()) };
        // A request alone would leave a follower asleep, and so without elections, while its old leader's node lives.
        self.consult(now, group, |sleep, local, out| {
            sleep.on_message(local, force.node, &message, out)
        })?;
        self.request(now, group, Event::Receive { from, message }).map(drop)
    }
}
