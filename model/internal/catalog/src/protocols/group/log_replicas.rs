//! Log replicas in the Raft models: their properties, and which pull messages are obsolete.

use super::relevance::Command;
use super::{GroupProtocol, always, unbroken};
use crate::protocols::history::Value;
use ringleader_core::group::{Group, Message, Request};
use ringleader_core::ids::{LogIndex, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine};
use ringleader_core::quorum::ReplicaSet;
use ringleader_world::node::Node;
use ringleader_world::protocol::{Concern, Property};

impl GroupProtocol {
    /// Returns the log replicas, which hold a log but no state.
    #[must_use]
    pub(crate) fn log_only(&self) -> ReplicaSet {
        masked(self.log_replicas, self.replicas)
    }
}

/// Returns the replicas in a bit mask, among the first `replicas` ids.
pub(crate) fn masked(mask: u8, replicas: u8) -> ReplicaSet {
    (0..replicas).filter(|id| mask & 1 << id != 0).map(ReplicaId).collect()
}

/// Returns whether a replica is a candidate in the message's term.
pub(super) fn campaigns<C: Command>(machine: &Group<C>, message: &Message<C>) -> bool {
    machine.is_candidate() && machine.term() == message.term()
}

/// Returns whether a voter may later refuse a vote request that it has already answered. A rival
/// that has won the term can extend the voter's log, and the refusal then makes the losing
/// candidate pull entries. This needs more than three replicas.
pub(super) fn may_refuse_later(
    protocol: &GroupProtocol,
    message: &Message<Value>,
    to: &Group<Value>,
) -> bool {
    let has_rivals = protocol.log_replicas != 0 && protocol.replicas > 3 && !protocol.time.in_turn;
    has_rivals && matches!(message, Message::RequestVote { .. }) && message.term() == to.term()
}

/// Classifies a message about pulling entries. Such a message has an effect only during one
/// candidacy, and a replica is never a candidate twice in the same term.
///
/// A message is kept even if the sender's log is not more recent than the candidate's. The
/// candidate must make that comparison itself, and dropping the message would hide a bug in it.
pub(super) fn concerns<C: Command>(message: &Message<C>, to: &Group<C>) -> Concern {
    match message {
        // A refusal can turn a pre-vote into a campaign, so it may act on the replica's current
        // pre-vote or on a later one.
        Message::Refused { .. } if to.polls() > 0 => Concern::Acts,
        Message::Refused { .. } | Message::Pulled { .. } => {
            Concern::acts_or_spent(campaigns(to, message))
        }
        Message::Pull { .. } => Concern::Answers,
        Message::RequestVote { .. }
        | Message::Vote { .. }
        | Message::Append { .. }
        | Message::Appended { .. }
        | Message::Rejected { .. }
        | Message::Confirm { .. }
        | Message::Confirmed { .. }
        | Message::RequestPreVote { .. }
        | Message::PreVote { .. }
        | Message::TakeOver { .. }
        | Message::Checkpointed { .. }
        | Message::Trim { .. }
        | Message::SnapshotPart { .. }
        | Message::Staged { .. }
        | Message::NewerTerm { .. } => Concern::Acts,
    }
}

/// Returns whether a node refuses both kinds of read if it is a log replica. Always true for a
/// storage replica.
fn shows_nothing(node: &Node<GroupProtocol>) -> bool {
    let asks = |request| {
        let (mut machine, mut effects) = (node.machine.clone(), Effects::new());
        machine.step(Tick(0), Input::Request { id: RequestId(0), request }, &mut effects);
        matches!(effects.as_slice(), [Effect::Answer { .. }] | [])
    };
    !node.machine.is_log_replica() || asks(Request::Read) && asks(Request::ReadEventual)
}

/// Returns the properties of models with log replicas.
pub(super) fn properties() -> Vec<Property<GroupProtocol>> {
    vec![
        always("PULL-1", |_, it| unbroken(it, |name| name.starts_with("PULL-1"))),
        always("PULL-2", |_, it| {
            let idle = |node: &Node<GroupProtocol>| {
                !node.machine.is_log_replica() || node.host.applied == LogIndex::ZERO
            };
            it.nodes.iter().all(|node| idle(node) && shows_nothing(node))
        }),
    ]
}
