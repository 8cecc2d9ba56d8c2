//! A reduction: it forgets a vote or a known leader once that can make no difference.

use super::{GroupProtocol, View};
use crate::world::node::Node;
use ringleader_core::group::{Message, Trim, Write};
use ringleader_core::ids::Term;

type Replica = Node<GroupProtocol>;

/// Whether the name of the leader matters to its followers. It helps clients that ask a follower, and
/// here none does; who trims logs reports to it, and clocks count from when it was heard.
pub(super) fn leader_matters(protocol: &GroupProtocol) -> bool {
    protocol.trim != Trim::Never || protocol.time != super::Timed::OFF || protocol.log_replicas != 0
}

/// The term up to which this replica requests no more votes: it campaigns in later terms only.
pub(super) fn asked_upto((node, view): (&Replica, &View), may_crash: bool) -> Term {
    let still_asks = |message: &Message<_>| matches!(message, Message::RequestVote { .. });
    let waiting = node.sends_waiting().map(|(_, message)| message).filter(|it| still_asks(it));
    let waiting = waiting.map(|message| Term(message.term().0 - 1)).min();
    let lasting = view.lasting_term(&node.machine, may_crash);
    waiting.map_or(lasting, |it| it.min(lasting))
}

/// Whether a vote of this term still waits for the disk: that it is durable by then is to be shown.
fn is_due(node: &Replica, term: Term) -> bool {
    node.sends_waiting().any(|(_, it)| matches!(it, Message::Vote { .. }) && it.term() == term)
}

/// This replica as if it had voted for itself in every term up to this one. Not as if it had not voted:
/// that a vote does not count in a later term is for the machine to show.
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
