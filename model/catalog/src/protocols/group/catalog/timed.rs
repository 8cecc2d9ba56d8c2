//! The models with clocks: leases, pre-vote, check-quorum and leadership transfer.

use super::{
    CALM_ONE_ENTRY, CRASH, Entry, LATE_LEADER, LOST_WRITE, PERSIST, REPLACED, bounds, group,
};
use crate::check::liveness::Goal;
use crate::protocols::group::{GroupProtocol, Members, Timed, a_majority_is_led, could_be_led};
use crate::world::Bounds;
use crate::world::clock::Clocks;
use crate::world::node::Fsync;
use ringleader_core::group::{AnnounceCommit, AtElection, Change, Drift, Lease, Timing};
use ringleader_core::ids::{ReplicaId, Tick};

/// A clock may be twice as fast as another, the factor of a drift of 1/3; no node is paused.
#[doc(hidden)]
pub const FREE: Clocks = Clocks::Free { fastest: 2, pauses: 0, longest: 7 };
/// The same, and a leader that may read under its lease may be paused once.
const PAUSED: Clocks = Clocks::Free { fastest: 2, pauses: 1, longest: 7 };
/// Clocks that agree, for what is no question of their rates.
const STEADY: Clocks = Clocks::Free { fastest: 1, pauses: 0, longest: 7 };

/// A lease for clocks that may be off by `1 / of`.
#[doc(hidden)]
pub const fn lease(span: u64, of: u64) -> Timing {
    let drift = Drift { parts: 1, of };
    let lease = Lease { span: Tick(span), drift };
    Timing { evidence: None, quorum_timeout: None, lease: Some(lease), promise: None }
}

/// A lease of 3, a wait of 6, clocks of which one may be twice as fast as another.
const LEASES: Timed = Timed { timing: lease(3, 3), clocks: FREE, rounds: 1, ..Timed::OFF };

/// A heartbeat each tick, evidence for 2, a campaign after 3 to 6, no quorum for 3.
const PROMPT: Timed = Timed {
    timing: Timing {
        evidence: Some(Tick(2)),
        quorum_timeout: Some(Tick(3)),
        lease: None,
        promise: None,
    },
    clocks: Clocks::Prompt,
    election_timeout: Tick(3),
    polls: 2,
    in_turn: true,
    cuts: true,
    ..Timed::OFF
};

/// Two replicas join one, so that the last majority may do without the first.
const TWO_JOIN: Members = Members {
    outside: 2,
    plan: &[Change::Add(ReplicaId(1)), Change::Add(ReplicaId(2))],
    in_order: true,
    requests: 2,
};

/// A log replica joins two that hold a state.
const LOG_JOINS: Members =
    Members { outside: 1, plan: &[Change::AddLog(ReplicaId(2))], in_order: true, requests: 1 };

const fn timed(terms: u64, commands: u8, reads: u8, time: Timed) -> GroupProtocol {
    let announce_commit = AnnounceCommit::WithNextAppend;
    GroupProtocol { reads, announce_commit, time, ..group(terms, commands) }
}

/// Followers learn of each commit at once.
const fn group_at(terms: u64, commands: u8, time: Timed) -> GroupProtocol {
    GroupProtocol { time, ..group(terms, commands) }
}

fn plain(name: &'static str, question: &'static str, protocol: GroupProtocol) -> Entry {
    Entry::new((name, question), protocol, bounds(0, Fsync::Immediate), &CALM_ONE_ENTRY)
}

/// Where replicas campaign in turn, or links are cut, names matter.
const NAMED: Bounds = Bounds { symmetry: false, ..bounds(0, Fsync::Immediate) };
/// Where clocks are prompt, what is said again matters too: it is heard again.
const ON_TIME: Bounds = Bounds { collect: false, ..NAMED };

/// One campaigns in each term, and so none gives way.
pub(super) const GAVE_WAY: &str = "a candidate gave way to a leader of its term";
pub(super) const IN_TURN: [&str; 5] = [CRASH, LOST_WRITE, PERSIST, LATE_LEADER, GAVE_WAY];
pub(super) const IN_TURN_ONE_ENTRY: [&str; 6] =
    [CRASH, LOST_WRITE, PERSIST, LATE_LEADER, GAVE_WAY, REPLACED];
pub(super) const IN_TURN_CRASH: [&str; 5] = [LOST_WRITE, PERSIST, LATE_LEADER, REPLACED, GAVE_WAY];
/// No client sends a request, and the run ends with the second campaign.
const ON_TIME_ONLY: [&str; 10] = [
    CRASH,
    LOST_WRITE,
    PERSIST,
    LATE_LEADER,
    REPLACED,
    GAVE_WAY,
    "hear",
    "request",
    "a follower objected to an append",
    "a leader was deposed with open requests",
];

/// The models of the `quick` tier.
pub(super) fn quick() -> Vec<Entry> {
    [leases(), vec![unlike()], hand_overs(), evidence(), must_fail()]
        .into_iter()
        .flatten()
        .collect()
}

/// Leases at the full bounds, and together with what else there is.
pub(super) fn standard() -> Vec<Entry> {
    let in_turn = Timed { in_turn: true, ..LEASES };
    let paused = Timed { clocks: PAUSED, ..in_turn };
    vec![
        Entry {
            bounds: NAMED,
            unreachable: &IN_TURN,
            ..plain(
                "lease-full",
                "two reads under a lease of 3, by a leader that may be paused",
                timed(2, 2, 2, paused),
            )
        },
        plain(
            "lease-ticks",
            "whether a lease holds when every clock may be slow, or fast and ahead of the others",
            timed(2, 1, 0, Timed { timing: lease(1, 3), every_rate: true, ..LEASES }),
        ),
        Entry {
            goal: Some(super::LED),
            ..plain(
                "lease-trap",
                "liveness: leases expire, so that a new leader can be elected",
                group_at(3, 2, LEASES),
            )
        },
        Entry {
            bounds: NAMED,
            unreachable: &IN_TURN_ONE_ENTRY,
            ..plain(
                "composition",
                "a log replica joins a leader with a lease, and pulls and reads go on",
                GroupProtocol {
                    log_replicas: 0b100,
                    members: LOG_JOINS,
                    ..timed(2, 1, 1, in_turn)
                },
            )
        },
    ]
}

fn leases() -> Vec<Entry> {
    let in_turn = Timed { in_turn: true, ..LEASES };
    // A lease of 3 has 1,380,122 states, too many for this tier.
    let paused = Timed { timing: lease(2, 3), clocks: PAUSED, ..in_turn };
    vec![
        plain(
            "lease",
            "whether anybody leads while a lease holds; clocks differ by a factor of two",
            timed(2, 1, 0, LEASES),
        ),
        Entry {
            bounds: NAMED,
            unreachable: &IN_TURN,
            ..plain(
                "lease-reads",
                "reads under a lease, by a leader that may be paused",
                timed(2, 2, 1, paused),
            )
        },
        Entry {
            bounds: NAMED,
            unreachable: &IN_TURN_ONE_ENTRY,
            ..plain(
                "lease-members",
                "whether a lease outlives the configuration that it rests on",
                GroupProtocol { members: TWO_JOIN, ..timed(2, 1, 0, in_turn) },
            )
        },
        Entry {
            bounds: Bounds { crashes: 1, ..NAMED },
            unreachable: &IN_TURN_CRASH,
            ..plain(
                "lease-crash",
                "a replica restarts while a lease that it granted still holds",
                timed(2, 1, 0, in_turn),
            )
        },
    ]
}

/// Replicas whose configurations differ.
fn unlike() -> Entry {
    let timing = Timing { promise: Some(Tick(6)), ..LEASES.timing };
    let protocol = timed(2, 1, 0, Timed { timing, in_turn: true, ..LEASES });
    Entry {
        bounds: NAMED,
        unreachable: &IN_TURN_ONE_ENTRY,
        ..plain(
            "lease-of-one",
            "a lease granted by replicas that have leases switched off",
            protocol,
        )
    }
}

fn hand_overs() -> Vec<Entry> {
    let transfers = Timed { transfers: 1, in_turn: true, ..LEASES };
    let peeks = Timed { peeks: 1, ..Timed::OFF };
    vec![
        Entry {
            // With its own disk late, a leader could give way before it has answered.
            bounds: Bounds { fsync: Fsync::OwnStep { pending_max: 1 }, ..NAMED },
            ..plain("transfer", "leadership transfer under a lease", timed(2, 1, 0, transfers))
        },
        plain("eventual", "eventual reads of any replica", group_at(2, 1, peeks)),
    ]
}

/// Evidence for a tick, and one poll in each term.
const POLLED: Timed = Timed {
    timing: Timing { evidence: Some(Tick(1)), quorum_timeout: None, lease: None, promise: None },
    clocks: STEADY,
    polls: 1,
    ..Timed::OFF
};

const fn on_time(terms: u64) -> GroupProtocol {
    GroupProtocol {
        heartbeats: true,
        at_election: AtElection::AppendNoOp,
        ..timed(terms, 0, 0, PROMPT)
    }
}

/// Two of five always hear the leader and are heard, so that it leads to the end.
const ONE_LEADER: [&str; 12] = [
    CRASH,
    LOST_WRITE,
    PERSIST,
    LATE_LEADER,
    REPLACED,
    GAVE_WAY,
    "hear",
    "request",
    "a follower objected to an append",
    "a leader was deposed with open requests",
    "a leader in the last term",
    "two leaders at once, in different terms",
];

/// Evidence among five replicas, for the `standard` tier.
pub(super) fn of_five() -> Vec<Entry> {
    let in_turn = Timed { in_turn: true, ..POLLED };
    vec![
        Entry {
            unreachable: &IN_TURN_ONE_ENTRY,
            ..plain(
                "evidence-of-five",
                "five replicas grant pre-votes only after the leader has been silent",
                GroupProtocol { replicas: 5, ..timed(2, 1, 0, in_turn) },
            )
        },
        Entry {
            bounds: ON_TIME,
            unreachable: &ONE_LEADER,
            ..plain(
                "churn-of-five",
                "one-way partitions among three of five replicas depose no reachable leader",
                GroupProtocol { replicas: 5, ..on_time(2) },
            )
        },
    ]
}

fn evidence() -> Vec<Entry> {
    vec![
        plain(
            "evidence",
            "pre-votes are granted only after the leader has been silent",
            group_at(2, 1, POLLED),
        ),
        Entry {
            bounds: ON_TIME,
            unreachable: &ON_TIME_ONLY,
            ..plain("churn", "one-way network partitions depose no reachable leader", on_time(2))
        },
        Entry {
            bounds: ON_TIME,
            goal: Some(Goal {
                name: "PROGRESS-2",
                reached: a_majority_is_led,
                judged: could_be_led,
            }),
            ..plain(
                "cuts",
                "liveness: under one-way partitions a connected majority elects a leader",
                GroupProtocol { announce_commit: AnnounceCommit::AtOnce, ..on_time(3) },
            )
        },
    ]
}

/// What goes wrong beyond the assumptions.
fn must_fail() -> Vec<Entry> {
    let short = Timed { timing: lease(3, 7), in_turn: true, ..LEASES };
    vec![
        Entry {
            bounds: NAMED,
            expected: Some("LEASE-1"),
            ..plain(
                "wait-too-short",
                "a wait of 4 for a lease of 3, though clocks differ by a factor of two",
                timed(2, 1, 0, short),
            )
        },
        Entry {
            bounds: NAMED,
            expected: Some("READ-1"),
            ..plain(
                "drift-beyond-rho",
                "a stale read, because clocks drift more than the group assumes",
                timed(2, 2, 1, short),
            )
        },
    ]
}
