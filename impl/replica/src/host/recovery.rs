//! The host's part in recovering a group that has lost its majority. See
//! [`ringleader_protocols::recovery`].

use super::{Host, Now};
use crate::action::Event;
use crate::state::{ReplicatedState, StateError};
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::{GroupId, Member};
use ringleader_protocols::recovery::{Force, Survivor};
use ringleader_wire::Command;

/// A predicate that decides whether a group may accept a write during a recovery.
pub type WriteFilter = Box<dyn Fn(GroupId, &Command) -> bool>;

impl<S: ReplicatedState> Host<S> {
    /// Begins a recovery with the given write filter, or ends the recovery if `filter` is `None`.
    pub fn set_recovering(&mut self, filter: Option<WriteFilter>) {
        self.write_filter = filter;
    }

    /// Makes all replicas ignore their peers, or ends that. Their groups treat this like a cut link.
    pub fn set_isolated(&mut self, is_isolated: bool) {
        self.is_isolated = is_isolated;
    }

    /// Returns whether a recovery is in progress.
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

    /// Makes a replica append a forced configuration, unless its log has changed since the recovery
    /// was planned.
    ///
    /// # Errors
    /// When the store or the state machine's storage fails.
    pub fn force(&mut self, now: Now, group: GroupId, force: Force) -> Result<(), StateError> {
        let message = self.replica(group).and_then(|it| force.message(it.group()));
        // The message needs a sender. Choose a slot that is not a voter, because no voter may
        // receive the acknowledgment.
        let from =
            (0..ReplicaSet::IDS).map(ReplicaId).rfind(|&it| !force.members.voters.contains(it));
        let Some((from, message)) = from.zip(message) else { return Ok(()) };
        // Show the message to the sleep rules too. A request alone would not wake a follower, which
        // would then hold no election for as long as its old leader's node is alive.
        self.consult(now, group, |sleep, local, out| {
            sleep.on_message(local, force.node, &message, out)
        })?;
        self.request(now, group, Event::Receive { from, message }).map(drop)
    }
}
