//! The models in which a membership change overlaps with another change, a crash, a read or a
//! leadership transfer.

use super::timed::{GAVE_WAY, IN_TURN as ONE_CANDIDATE};
use super::{CALM, CALM_ONE_ENTRY, Entry, OWN_STEP, REPLACED, bounds, group};
use crate::protocols::entry::Purpose;
use crate::protocols::group::membership::{
    CHANGE_IS_LOST, CHANGE_MEETS_A_TRANSFER, CHANGES_COMPETE, PROMOTION_MEETS_A_TRANSFER,
    READ_SPANS_A_CHANGE, TRANSFER_SPANS_A_CHANGE,
};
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
/// The first leader of three replicas leaves.
const FIRST_LEAVES: Members =
    Members { outside: 0, plan: &[Change::Remove(ReplicaId(0))], in_order: true, requests: 1 };
/// The second leader of three replicas leaves.
const SECOND_LEAVES: Members = Members { plan: &[Change::Remove(ReplicaId(1))], ..FIRST_LEAVES };
/// A third replica joins a group of two.
const THIRD_JOINS: Members =
    Members { outside: 1, plan: &[Change::Add(ReplicaId(2))], ..FIRST_LEAVES };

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
    let transferring = |members| GroupProtocol {
        time: Timed { transfers: 1, ..IN_TURN },
        ..changing(members, 2, 1)
    };
    vec![
        // These bounds are large enough for the bug in Raft's single-server membership changes that
        // was found in 2015. Each of the first two leaders needs to commit a command before its
        // change.
        calm(
            ("leave", "two leaders of four replicas remove different replicas"),
            GroupProtocol { replicas: 4, time: IN_TURN, ..changing(TWO_OF_FOUR, 3, 2) },
            CHANGES_COMPETE,
        ),
        Entry {
            bounds: bounds(1, OWN_STEP),
            unreachable: &[REPLACED, GAVE_WAY],
            ..calm(
                ("change-crash", "a crash loses a configuration that is not durable"),
                GroupProtocol { time: IN_TURN, ..changing(FIRST_LEAVES, 2, 1) },
                CHANGE_IS_LOST,
            )
        },
        calm(
            ("change-read", "a read across an election and a change"),
            GroupProtocol { reads: 1, time: IN_TURN, ..changing(SECOND_LEAVES, 2, 2) },
            READ_SPANS_A_CHANGE,
        ),
        Entry {
            unreachable: &CALM_ONE_ENTRY,
            ..calm(
                ("change-transfer", "a leadership transfer begins during a change"),
                transferring(FIRST_LEAVES),
                TRANSFER_SPANS_A_CHANGE,
            )
        },
        Entry {
            unreachable: &CALM_ONE_ENTRY,
            ..calm(
                ("transfer-change", "a change is requested during a leadership transfer"),
                GroupProtocol { commands: 2, ..transferring(SECOND_LEAVES) },
                CHANGE_MEETS_A_TRANSFER,
            )
        },
        Entry {
            unreachable: &CALM_ONE_ENTRY,
            ..calm(
                ("transfer-add", "a learner catches up during a leadership transfer"),
                transferring(THIRD_JOINS),
                PROMOTION_MEETS_A_TRANSFER,
            )
        },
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
