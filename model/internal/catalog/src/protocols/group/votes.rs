//! A reduction that erases a replica's vote or known leader once it can no longer affect the
//! execution.

use super::{GroupProtocol, View};
use ringleader_core::group::{Message, Trim, Write};
use ringleader_core::ids::Term;
use ringleader_world::node::Node;

type Replica = Node<GroupProtocol>;

/// Returns whether the model's behavior depends on followers knowing their leader's id. The id
/// serves to redirect clients, but no modeled client needs that. It does matter when logs are
/// trimmed, because followers report their checkpoints to the leader, and with clocks, which count
/// from when the leader was last heard. It is also kept in models with log replicas.
pub(super) fn leader_matters(protocol: &GroupProtocol) -> bool {
    protocol.trim != Trim::Never || protocol.time != super::Timed::OFF || protocol.log_replicas != 0
}

/// Returns the term up to which this replica will send no more vote requests, because it can
/// campaign only in later terms.
pub(super) fn asked_upto((node, view): (&Replica, &View), may_crash: bool) -> Term {
    let still_asks = |message: &Message<_>| matches!(message, Message::RequestVote { .. });
    let waiting = node.sends_waiting().map(|(_, message)| message).filter(|it| still_asks(it));
    let waiting = waiting.map(|message| Term(message.term().0 - 1)).min();
    let lasting = view.lasting_term(&node.machine, may_crash);
    waiting.map_or(lasting, |it| it.min(lasting))
}

/// Returns whether a vote message of this term is still waiting for the disk. Such a vote must not
/// be erased, because the check that it is durable happens when it is sent.
fn is_due(node: &Replica, term: Term) -> bool {
    node.sends_waiting().any(|(_, it)| matches!(it, Message::Vote { .. }) && it.term() == term)
}

/// Returns the replica as if it had voted for itself in every term up to `upto`. The vote is
/// overwritten rather than cleared, because clearing it would hide a bug that carries a vote over
/// into a later term.
pub(super) fn forget_votes(node: &Replica, upto: Term) -> Replica {
    // No replica votes in term 0.
    let is_over = |term: Term| term > Term(0) && term <= upto && !is_due(node, term);
    let mut after = node.clone();
    if is_over(node.machine.term()) {
        after.machine.use_up_vote();
    }
    if is_over(node.disk.term) {
        after.disk.vote = Some(node.id);
    }
    for write in &mut after.pending {
        if let Write::Ballot { term, vote } = write
            && is_over(*term)
        {
            *vote = Some(node.id);
        }
    }
    after
}
