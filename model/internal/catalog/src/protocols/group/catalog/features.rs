//! Raft's features as options, and the three families of models that combine them.
//!
//! | Family | Bounds | Checks |
//! |---|---|---|
//! | `raft` | Two terms, with a fixed order of leaders | Every invariant, in every state |
//! | `raft-traps` | Smaller still | `PROGRESS-7` too, in every state |
//! | `raft-large` | Five replicas, with any leaders and long logs | Both, on random walks |

use super::timed::{STEADY, lease};
use super::{Entry, bounds, group};
use crate::protocols::entry::Chosen;
use crate::protocols::group::{AfterLoss, GroupProtocol, Hosts, Members, Timed, calm, snapshots};
use ringleader_core::group::{
    AnnounceCommit, AtElection, Change, Drift, Lease, Request, Timer, Timing, Trim,
};
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_database_models::pins;
use ringleader_engine::check::{Combination, Feature, Listed};
use ringleader_engine::{Family, Parameters};
use ringleader_world::check::swarm::Swarm;
use ringleader_world::clock::Clocks;
use ringleader_world::node::{Fsync, Node, NodeEvent};
use ringleader_world::protocol::Protocol;
use ringleader_world::{ACTION_KINDS, Bounds, WorldSpec};

/// To add a feature, list it here and read it in [`with_features`].
const FEATURES: &[Feature] = &[
    ("pipelining", 6),
    ("batches", 4),
    ("no-op", 4),
    ("announcements", 2),
    ("heartbeats", 3),
    ("pre-votes", 2),
    ("check-quorum", 2),
    ("transfers", 3),
    ("leases", 5),
    ("reads", 3),
    ("snapshots", 5),
    ("additions", 4),
    ("removals", 2),
    ("learners", 4),
    ("log-replicas", 1),
    ("slow-disks", 2),
    ("crashes", 2),
    ("repairs", 4),
];

/// The highest cost up to which a model of the quick tier takes on a third feature.
const COST_MAX: u32 = 7;

/// The walks with which each model tests its reductions. The models are many, and share those reductions.
const AUDIT_WALKS: usize = 10;

/// Returns the family whose models are searched for violations of the invariants.
#[must_use]
pub fn invariants() -> Family {
    Family::new("raft", FEATURES, |on, chosen| {
        let question = "whether every invariant holds where these features meet";
        spec((on, question), small(on, on.cost()), chosen)
    })
}

/// Returns the quick models of [`invariants`] that the proved protocol covers. It has no permanent learners and no lost
/// disks.
#[must_use]
pub fn proved() -> Vec<Entry> {
    let pairs = invariants().combinations(2, COST_MAX).into_iter();
    let entry = |on: Combination| {
        let (protocol, bounds) = small(&on, on.cost());
        Entry::new((on.name(), ""), protocol, bounds, &[])
    };
    pairs.filter(|on| !on.has("learners") && !on.has("repairs")).map(entry).collect()
}

/// Returns the models in which every two features meet.
#[must_use]
pub fn pairs() -> Vec<Box<dyn Listed>> {
    [invariants(), traps()].iter().flat_map(|it| it.covering(2, COST_MAX)).collect()
}

/// Returns the further models in which every three features meet.
#[must_use]
pub fn triples() -> Vec<Box<dyn Listed>> {
    let of = |family: Family| {
        let (pairs, mut triples) =
            (family.combinations(2, COST_MAX), family.covering(3, COST_MAX + 3));
        triples.retain(|model| pairs.iter().all(|it| it.name() != model.name()));
        triples
    };
    [invariants(), traps()].into_iter().flat_map(of).collect()
}

/// Returns the family whose models are searched for traps.
#[must_use]
pub fn traps() -> Family {
    Family::new("raft-traps", FEATURES, |on, chosen| {
        let question =
            "liveness: whether the group recovers from every state where these features meet";
        // Judging a state costs as much as visiting a hundred.
        let (protocol, bounds) = small(on, on.cost() + 7);
        spec((on, question), (GroupProtocol { finds_traps: true, ..protocol }, bounds), chosen)
    })
}

/// Returns the family for random walks.
#[must_use]
pub fn large() -> Family {
    Family::new("raft-large", FEATURES, |on, chosen| {
        let question = "whether every invariant holds, and the group recovers, after long runs";
        let swarm = Swarm {
            length: 900,
            chance,
            leads: |it| it.machine.is_leader(),
            costly: &["READ-1", "MEMBER-3", "SNAPSHOT-5", "SNAPSHOT-7", calm::NAME],
        };
        spec((on, question), wide(on), chosen).swarm(swarm)
    })
}

fn spec(
    (on, question): (&Combination, &'static str),
    (protocol, bounds): (GroupProtocol, Bounds),
    chosen: &mut Parameters,
) -> WorldSpec<GroupProtocol> {
    let mut protocol = protocol.chosen(false, chosen);
    protocol.time.in_turn = chosen.get("in-turn", u8::from(protocol.time.in_turn), 0..=1) == 1;
    // Nobody knows in advance which situations a combination allows. The report says which occur in no model.
    let marks = protocol.marks();
    crate::protocols::entry::trusting(WorldSpec::new(on.name(), question, protocol, bounds))
        .unreachable(&ACTION_KINDS)
        .unreachable(marks)
        .audit_walks(AUDIT_WALKS)
        .states(pins::of(on.name()))
}

/// Returns a group with the features that need no choice of bounds.
fn with_features(on: &Combination) -> GroupProtocol {
    let exact = Lease { span: Tick(1), drift: Drift { parts: 0, of: 1 } };
    let timing = Timing {
        evidence: on.has("pre-votes").then_some(Tick(1)),
        quorum_timeout: on.has("check-quorum").then_some(Tick(3)),
        lease: on.has("leases").then_some(exact),
        promise: None,
    };
    let clocks = if on.has("leases") || on.has("pre-votes") { STEADY } else { Clocks::Off };
    GroupProtocol {
        inflight_entries_max: if on.has("pipelining") { 3 } else { 1 },
        commands_together: if on.has("batches") { 2 } else { 1 },
        append_entries_max: if on.has("batches") { 1 } else { 64 },
        at_election: if on.has("no-op") { AtElection::AppendNoOp } else { AtElection::Wait },
        announce_commit: if on.has("announcements") {
            AnnounceCommit::AtOnce
        } else {
            AnnounceCommit::WithNextAppend
        },
        heartbeats: on.has("heartbeats"),
        trim: if on.has("snapshots") { Trim::BelowEveryCheckpoint } else { Trim::Never },
        after_loss: if on.has("repairs") { AfterLoss::Repaired } else { AfterLoss::Gone },
        hosts: Hosts { gives_up: on.has("snapshots"), ..Hosts::PLAIN },
        time: Timed { timing, clocks, election_timeout: Tick(3), ..Timed::OFF },
        is_generated: true,
        ..group(2, 1)
    }
}

/// Returns the planned changes. A plan lives as long as the program.
fn plan(on: &Combination, additions: &[Change], removals: &[u8]) -> &'static [Change] {
    let additions = additions.iter().copied().filter(|_| on.has("additions"));
    let removals =
        removals.iter().filter(|_| on.has("removals")).map(|&id| Change::Remove(ReplicaId(id)));
    additions.chain(removals).collect::<Vec<_>>().leak()
}

/// Returns the largest group that a model of this cost can afford: it gives up first the third voter, and then the second
/// term. Its last replica is the one that joins, learns or holds only a log, and its first leader is the one that leaves or
/// loses its disk.
fn small(on: &Combination, cost: u32) -> (GroupProtocol, Bounds) {
    let group = with_features(on);
    let (is_log, is_outside) = (on.has("log-replicas"), on.has("additions") || on.has("learners"));
    let adds_log = is_log && on.has("additions") && !on.has("learners");
    let voters = if cost <= 7 { 3 } else { 2 };
    let has_second_term = cost <= if is_outside { 8 } else { 11 } || on.has("transfers");
    let replicas = voters + u8::from(is_outside);
    let last = ReplicaId(replicas - 1);
    let add = if adds_log { Change::AddLog(last) } else { Change::Add(last) };
    // A group must keep a storage replica.
    let plan = plan(on, &[add], &[u8::from(is_log && voters == 2 && !adds_log)]);
    let requests = u8::try_from(plan.len()).unwrap_or(u8::MAX);
    let protocol = GroupProtocol {
        replicas,
        terms: 1 + u64::from(has_second_term),
        commands: 1 + u8::from(on.has("pipelining") || on.has("batches")),
        reads: on.has("reads").into(),
        members: Members { outside: is_outside.into(), plan, in_order: true, requests },
        log_replicas: u8::from(is_log) << if adds_log { last.0 } else { voters - 1 },
        mortal: on.has("repairs").into(),
        hosts: Hosts { learners: u8::from(on.has("learners")) << last.0, ..group.hosts },
        time: Timed {
            rounds: on.has("leases").into(),
            polls: if on.has("pre-votes") { 1 } else { u64::MAX },
            transfers: on.has("transfers").into(),
            in_turn: true,
            ..group.time
        },
        ..group
    };
    let fsync =
        if on.has("slow-disks") { Fsync::OwnStep { pending_max: 1 } } else { Fsync::Immediate };
    (protocol, Bounds { symmetry: false, ..bounds(on.has("crashes").into(), fsync) })
}

/// Returns a group of three or four voters and up to two more replicas, with bounds that a walk seldom reaches.
fn wide(on: &Combination) -> (GroupProtocol, Bounds) {
    let group = with_features(on);
    let (is_log, outside) =
        (on.has("log-replicas"), if on.has("additions") { 2 } else { on.has("learners").into() });
    let replicas = 3 + outside.max(on.has("removals").into());
    let third = if is_log { Change::AddLog(ReplicaId(3)) } else { Change::Add(ReplicaId(3)) };
    let plan = plan(on, &[third, Change::Add(ReplicaId(4))], &[0, 1, 2, 3, 4][..replicas.into()]);
    let many = |feature| if on.has(feature) { 20 } else { 0 };
    let mut timing = group.time.timing;
    timing.lease = timing.lease.and(lease(2, 3).lease);
    let protocol = GroupProtocol {
        replicas,
        terms: 20,
        commands: 20,
        commands_together: if on.has("batches") { 3 } else { 1 },
        append_entries_max: if on.has("batches") { 1 + u64::from(on.has("no-op")) } else { 64 },
        reads: many("reads"),
        members: Members {
            outside,
            plan,
            in_order: false,
            requests: if plan.is_empty() { 0 } else { 40 },
        },
        log_replicas: if is_log { 0b100 | u8::from(on.has("additions")) << 3 } else { 0 },
        mortal: u8::from(on.has("repairs")) << if is_log && on.has("crashes") { 2 } else { 0 },
        hosts: Hosts {
            learners: u8::from(on.has("learners")) << (replicas - 1),
            is_careless: true,
            ..group.hosts
        },
        time: Timed {
            timing,
            clocks: if on.has("leases") {
                Clocks::Free { fastest: 2, pauses: 2, longest: 7 }
            } else {
                group.time.clocks
            },
            rounds: u64::MAX,
            transfers: many("transfers"),
            peeks: many("reads"),
            ..group.time
        },
        finds_traps: true,
        hearsay: false,
        ..group
    };
    let fsync =
        if on.has("slow-disks") { Fsync::OwnStep { pending_max: 4 } } else { Fsync::Immediate };
    (protocol, Bounds { crashes: many("crashes"), fsync, collect: false, symmetry: false })
}

/// Returns how readily a walk takes an event, in percent. Whatever ends a leadership is rare, so that logs grow.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other event is always taken")]
fn chance(
    _: &GroupProtocol,
    node: &Node<GroupProtocol>,
    event: &NodeEvent<GroupProtocol>,
) -> usize {
    let machine = &node.machine;
    match event {
        NodeEvent::Fire(Timer::Election) if machine.leader().is_some() => 8,
        NodeEvent::Fire(Timer::Election) => 20,
        NodeEvent::Fire(Timer::Quorum) => 4,
        NodeEvent::Fire(Timer::Transfer) => 50,
        NodeEvent::Request { .. } if !machine.is_leader() => 2,
        NodeEvent::Request {
            request: Request::Transfer { .. } | Request::ReadEventual, ..
        } => 15,
        // A group of two can replace no leader.
        NodeEvent::Request { request: Request::Change(Change::Remove(_)), .. }
            if machine.voters().size() <= 3 =>
        {
            20
        }
        NodeEvent::Chore(chore) => snapshots::chance(*chore),
        _ => 100,
    }
}
