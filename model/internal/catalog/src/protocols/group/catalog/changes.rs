//! The models in which a membership change overlaps with another.

use super::timed::IN_TURN as ONE_CANDIDATE;
use super::{CALM, Entry, bounds, group};
use crate::protocols::entry::Purpose;
use crate::protocols::group::membership::CHANGES_COMPETE;
use crate::protocols::group::{GroupProtocol, Members, Timed};
use ringleader_core::group::{AnnounceCommit, Change};
use ringleader_core::ids::ReplicaId;
use ringleader_world::node::Fsync;

/// Two of four replicas leave, in either order.
const TWO_OF_FOUR: Members = Members {
    outside: 0,
    plan: &[Change::Remove(ReplicaId(3)), Change::Remove(ReplicaId(2))],
    in_order: false,
    requests: 2,
};
/// Two of three replicas leave, in either order.
const TWO_OF_THREE: Members =
    Members { plan: &[Change::Remove(ReplicaId(2)), Change::Remove(ReplicaId(1))], ..TWO_OF_FOUR };

const IN_TURN: Timed = Timed { in_turn: true, ..Timed::OFF };

/// Returns a group with these membership changes. Its followers learn of a commit with the next
/// append, as in the server.
const fn changing(members: Members, terms: u64, commands: u8) -> GroupProtocol {
    let announce_commit = AnnounceCommit::WithNextAppend;
    GroupProtocol { announce_commit, members, ..group(terms, commands) }
}

/// Returns a model without crashes, in which disk writes take no time.
fn calm(
    title: (&'static str, &'static str),
    protocol: GroupProtocol,
    purpose: Purpose<GroupProtocol>,
) -> Entry {
    let unreachable: &[&str] = if protocol.time.in_turn { &ONE_CANDIDATE } else { &CALM };
    Entry {
        purpose: Some(purpose),
        ..Entry::new(title, protocol, bounds(0, Fsync::Immediate), unreachable)
    }
}

/// The models of the `quick` tier.
pub(super) fn quick() -> Vec<Entry> {
    vec![
        // These bounds are large enough for the bug in Raft's single-server membership changes that
        // was found in 2015. Each of the first two leaders needs to commit a command before its
        // change.
        calm(
            ("leave", "two leaders of four replicas remove different replicas"),
            GroupProtocol { replicas: 4, time: IN_TURN, ..changing(TWO_OF_FOUR, 3, 2) },
            CHANGES_COMPETE,
        ),
    ]
}

/// The models of the `standard` tier.
pub(super) fn standard() -> Vec<Entry> {
    vec![calm(
        ("leave-of-three", "any leaders of three replicas remove different replicas"),
        changing(TWO_OF_THREE, 3, 2),
        CHANGES_COMPETE,
    )]
}
