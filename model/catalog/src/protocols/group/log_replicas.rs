//! Log replicas in the Raft models: their properties, and which pull messages are obsolete.

use super::relevance::Command;
use super::{GroupProtocol, always, unbroken};
use crate::world::history::Value;
use crate::world::node::Node;
use crate::world::protocol::{Concern, Property};
use ringleader_core::group::{Group, Message, Request};
use ringleader_core::ids::{LogIndex, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine};
use ringleader_core::quorum::ReplicaSet;

impl GroupProtocol {
    /// The replicas that hold a log and no state.
    #[must_use]
    pub fn log_only(&self) -> ReplicaSet {
        masked(self.log_replicas, self.replicas)
    }
}

/// Those of so many replicas that a bit mask names.
pub fn masked(mask: u8, replicas: u8) -> ReplicaSet {
    (0..replicas).filter(|id| mask & 1 << id != 0).map(ReplicaId).collect()
}

/// Whether a replica is a candidate in the term of a message.
pub(super) fn campaigns<C: Command>(machine: &Group<C>, message: &Message<C>) -> bool {
    machine.is_candidate() && machine.term() == message.term()
}

/// Whether a voter may come to refuse a request for its vote that it has answered before. Its log can grow under a rival
/// who has won the term, and the refusal then makes the loser pull. That takes more than three replicas.
pub(super) fn may_refuse_later(
    protocol: &GroupProtocol,
    message: &Message<Value>,
    to: &Group<Value>,
) -> bool {
    let has_rivals = protocol.log_replicas != 0 && protocol.replicas > 3 && !protocol.time.in_turn;
    has_rivals && matches!(message, Message::RequestVote { .. }) && message.term() == to.term()
}

/// What a message about pulling still means: it has an effect only within one candidacy. A candidate
/// of a term never becomes one of it again. (Whether the log is a later one is for the candidate to
/// judge: to forget what it ought to ignore would hide that it does not.)
pub(super) fn concerns<C: Command>(message: &Message<C>, to: &Group<C>) -> Concern {
    match message {
        // Who has polled may campaign for it, now or when it polls again.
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

/// Whether a log replica that is asked to read refuses.
fn shows_nothing(node: &Node<GroupProtocol>) -> bool {
    let asks = |request| {
        let (mut machine, mut effects) = (node.machine.clone(), Effects::new());
        machine.step(Tick(0), Input::Request { id: RequestId(0), request }, &mut effects);
        matches!(effects.as_slice(), [Effect::Answer { .. }] | [])
    };
    !node.machine.is_log_replica() || asks(Request::Read) && asks(Request::ReadEventual)
}

/// What must hold where a replica holds a log only.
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
