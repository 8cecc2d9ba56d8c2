//! The family of partition models. Each has one split of a partition on three nodes, and some
//! features.

use super::CHILD;
use super::client::Operation::{Get, Put};
use super::control::Step::{self, Change, List, Split, Unlist};
use super::node::Options;
use super::world::{Fault, Partitions, ROOT};
use crate::cluster::Bound;
use ringleader_core::group::Change::{Add, AddLog, Remove};
use ringleader_core::ids::ReplicaId;
use ringleader_engine::check::{Combination, Feature};
use ringleader_engine::{Family, Tier};
use ringleader_protocols::host::{GroupId, Member};

const FEATURES: &[Feature] = &[
    // One client writes a key that moves, and another reads it. Both know only the parent.
    ("clients", 3),
    // The server's options, which add leases and check-quorum.
    ("leases", 1),
    ("log-replica", 1),
    // Node 2 is cut off at first. Leaders may trim their logs past it, and send it snapshots.
    ("absent", 3),
    ("restart", 3),
    ("wipe", 2),
    ("isolate", 3),
    ("depose", 1),
    ("transfer", 2),
    // The child splits too.
    ("second-split", 1),
    // The replica of the parent's leader moves to a fourth node.
    ("move", 1),
    ("move-child", 1),
    // A voter leaves the parent, gets its slot back, and leaves again.
    ("move-back", 2),
    // A log replica replaces a voter of the parent.
    ("heal", 1),
    // A voter leaves the parent at any moment of the split.
    ("removal", 2),
    // One packet is late or lost, one event happens in mid-flight, or another replica campaigns.
    ("late", 5),
];

/// The highest cost of a model in the standard tier that has more than three features.
const STANDARD_COST_MAX: u32 = 6;

const GRANDCHILD: GroupId = GroupId(CHILD.0 + 1);

fn addition(group: GroupId, node: u8) -> [Step; 2] {
    [List(group, node, ReplicaId(node)), Change(group, Add(ReplicaId(node)))]
}

fn removal(group: GroupId, node: u8) -> [Step; 2] {
    [Change(group, Remove(ReplicaId(node))), Unlist(group, ReplicaId(node))]
}

/// Returns the control plane's two plans. The removal races with the splits and moves, which follow
/// each other.
fn plans(on: &Combination) -> Vec<Vec<Step>> {
    let log_slot = ReplicaId(Member::FIRST_LOG_SLOT.0 + 1);
    let healing =
        [List(ROOT, if on.has("move") { 0 } else { 3 }, log_slot), Change(ROOT, AddLog(log_slot))];
    let steps = |parts: &[(&str, &[[Step; 2]])]| -> Vec<Step> {
        parts.iter().filter(|it| on.has(it.0)).flat_map(|it| it.1.concat()).collect()
    };
    let mut main = vec![Split(ROOT, 10, CHILD)];
    main.extend(on.has("second-split").then_some(Split(CHILD, 12, GRANDCHILD)));
    main.extend(steps(&[
        ("move-child", &[addition(CHILD, 3), removal(CHILD, 2)]),
        ("move", &[addition(ROOT, 3), removal(ROOT, 0)]),
        ("move-back", &[removal(ROOT, 2), addition(ROOT, 2), removal(ROOT, 2)]),
        ("heal", &[healing, removal(ROOT, 2)]),
    ]));
    vec![main, steps(&[("removal", &[removal(ROOT, 2)])])]
}

fn model(on: &Combination) -> Partitions {
    let faults = [
        ("restart", Fault::Restart),
        ("wipe", Fault::Wipe),
        ("isolate", Fault::Isolate),
        ("depose", Fault::Depose),
        ("transfer", Fault::Transfer),
    ];
    Partitions {
        nodes: if ["move", "move-child", "heal"].iter().any(|it| on.has(it)) { 4 } else { 3 },
        options: if on.has("leases") { Options::Server } else { Options::Small },
        has_log_replica: on.has("log-replica"),
        has_absent_node: on.has("absent"),
        faults: faults.into_iter().filter(|it| on.has(it.0)).map(|it| it.1).collect(),
        plans: plans(on),
        clients: if on.has("clients") { &[&[Put(20, 1)], &[Get(20)]] } else { &[] },
        ..Partitions::PLAIN
    }
}

fn bound(on: &Combination) -> Bound {
    Bound::InOrder(on.has("late").into())
}

pub(crate) fn family() -> Family {
    Family::new("split", FEATURES, |on, parameters| {
        super::spec(on.name(), model(on), bound(on).chosen(parameters)).build()
    })
}

/// Returns the models in which every two features meet, those in which every three do, and two in
/// which the background work has any order.
pub(super) fn models() -> Vec<(&'static str, Partitions, Bound, Tier)> {
    let family = family();
    let clients = family.parse("split+clients").and_then(Result::ok).expect("a feature");
    let mut models = vec![
        ("split", model(&clients), Bound::Deviations(0), Tier::Quick),
        ("split-1", model(&clients), Bound::Deviations(1), Tier::Standard),
    ];
    for (strength, cost_max, tier) in [(2, 0, Tier::Quick), (3, STANDARD_COST_MAX, Tier::Standard)]
    {
        let combinations = family.combinations(strength, cost_max);
        models.extend(combinations.iter().map(|on| (on.name(), model(on), bound(on), tier)));
    }
    models
}
