//! Explains, for traces, why a Raft replica has ignored a message.

use ringleader_core::group::{Group, Message};
use ringleader_core::ids::{ReplicaId, Tick};
use std::fmt::Debug;
use std::hash::Hash;

/// Returns the likely reason why a message has had no effect on a replica. The replica itself gives no reasons, so that
/// neither the server nor a search pays for them.
#[must_use]
pub fn why_ignored<C: Clone + Debug + Eq + Ord + Hash>(
    replica: &Group<C>,
    now: Tick,
    from: ReplicaId,
    message: &Message<C>,
) -> Option<String> {
    let (theirs, ours) = (message.term().0, replica.term().0);
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "only candidates are refused for their logs"
    )]
    let (is_vote, candidate_end) = match *message {
        Message::RequestVote { log_end, .. } => (true, Some(log_end)),
        Message::RequestPreVote { log_end, .. } => (false, Some(log_end)),
        _ => (false, None),
    };
    let asks = candidate_end.is_some();
    let reasons = [
        (replica.is_halted(), "the receiver has halted".to_owned()),
        (theirs < ours, format!("its term {theirs} is older than the receiver's term {ours}")),
        (asks && replica.is_bound(now), "a lease may still hold".to_owned()),
        (
            !replica.voters().contains(from) && replica.progress(from).is_none(),
            "the receiver does not know the sender as a member".to_owned(),
        ),
        (
            theirs > ours,
            format!("the receiver stays in term {ours}, although term {theirs} is newer"),
        ),
        (
            asks && !is_vote && replica.hears_leader(now),
            "the receiver still hears a leader".to_owned(),
        ),
        (
            is_vote && replica.vote().is_some_and(|it| it != from),
            "the receiver has voted for another".to_owned(),
        ),
        (
            candidate_end.is_some_and(|it| it < replica.log().end()),
            "the receiver's log is ahead".to_owned(),
        ),
    ];
    reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

#[cfg(test)]
mod tests {
    use crate::cluster::{Raft, config};
    use ringleader_core::group::{Durable, Message};
    use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term, Tick};

    #[test]
    fn the_reason_names_the_rule_that_applies() {
        let disk = Durable { term: Term(2), vote: Some(ReplicaId(2)), ..Durable::default() };
        let replica = Raft::<u8>::recover(&config(0), disk, LogIndex::ZERO).group;
        let why = |from, message| super::why_ignored(&replica, Tick(0), ReplicaId(from), &message);
        let (term, log_end) = (Term(2), LogEnd::default());
        let request = Message::RequestVote { term, log_end, by_transfer: false };
        assert_eq!(why(1, request).unwrap(), "the receiver has voted for another");
        assert!(
            why(1, Message::Vote { term: Term(1) }).unwrap().starts_with("its term 1 is older")
        );
        assert!(why(5, Message::Vote { term }).unwrap().ends_with("as a member"));
        assert_eq!(why(1, Message::Vote { term }), None);
    }
}
