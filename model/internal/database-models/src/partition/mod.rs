//! The models of partitions: splits, moves and absent members, over real Raft groups and the core's
//! registry, descriptors and router cache.

mod client;
mod content;
mod control;
mod journal;
mod node;
mod observed;
pub mod parts;
mod properties;
mod triggers;
mod walk;
mod world;

pub use client::Operation;
pub use content::{Applied, Command, Content, Value};
pub use journal::{Fact, Holder, Kept};
pub use node::{Store, View};
pub use observed::{Edge, Observed, Run};
pub use walk::{Move, Walk};

use crate::cluster::Bound::{self, Deviations, Faults};
use crate::cluster::Bounded;
use client::Operation::{Get, Put};
use control::Step::{self, List, Split, Unlist};
use node::Options;
use properties::{SKIPS_THE_SPLIT, TRIMS_PAST_THE_ABSENT};
use ringleader_core::group::Change::{Add, AddLog, Remove};
use ringleader_core::ids::ReplicaId;
use ringleader_engine::Spec;
use ringleader_engine::Tier::{self, Quick, Standard};
use ringleader_engine::spec::Builder;
use ringleader_protocols::host::{GroupId, Member};
use world::Fault::{Depose, Isolate, Restart, Wipe};
use world::{CONTROL, Partitions, ROOT};

const CHILD: GroupId = GroupId(ROOT.0 + 1);
const GRANDCHILD: GroupId = GroupId(ROOT.0 + 2);
const SPLIT: Step = Split(ROOT, 10, CHILD);
const SLOT: [ReplicaId; 4] = [ReplicaId(0), ReplicaId(1), ReplicaId(2), ReplicaId(3)];
const SPLIT_AND_REMOVAL: &[&[Step]] =
    &[&[SPLIT], &[Step::Change(ROOT, Remove(SLOT[2])), Unlist(ROOT, SLOT[2])]];

/// The base scenario: one split on three nodes, with no clients or faults.
const PLAIN: Partitions = Partitions {
    nodes: 3,
    options: Options::Small,
    has_log_replica: false,
    has_absent_node: false,
    begins_split: false,
    faults: &[],
    plans: &[&[SPLIT]],
    clients: &[],
    witnesses: &[],
};

/// A scenario, with the name, bound and tier of each model that checks it.
struct Family {
    names: &'static [(&'static str, Bound, Tier)],
    question: &'static str,
    model: Partitions,
}

const FAMILIES: &[Family] = &[
    Family {
        names: &[("split", Deviations(0), Quick), ("split-1", Deviations(1), Standard)],
        question: "whether a split that races with a write and a stale reader loses or hides it",
        model: Partitions { clients: &[&[Put(20, 1)], &[Get(20)]], ..PLAIN },
    },
    Family {
        names: &[("split-crash", Deviations(1), Quick)],
        question: "whether a split survives a restart or a lost disk at any point",
        model: Partitions { faults: &[Restart, Wipe], ..PLAIN },
    },
    Family {
        names: &[("split-crash-client", Deviations(1), Standard)],
        question: "whether a write and a read survive a restart or a lost disk at any point of a split",
        model: Partitions { faults: &[Restart, Wipe], clients: &[&[Put(20, 1), Get(20)]], ..PLAIN },
    },
    Family {
        names: &[("split-deposed", Faults(1), Standard)],
        question: "whether a deposed parent answers for keys that its child has changed",
        model: Partitions { faults: &[Depose], clients: &[&[Put(20, 1)], &[Get(20)]], ..PLAIN },
    },
    Family {
        names: &[("split-lease", Deviations(0), Quick)],
        question: "whether a read under a lease sees a write that races with a split",
        model: Partitions {
            options: Options::Server,
            clients: &[&[Put(20, 1)], &[Get(20)]],
            ..PLAIN
        },
    },
    Family {
        names: &[("split-log-replica", Deviations(1), Quick)],
        question: "whether the child of a group with a log replica survives the loss of a node",
        model: Partitions { has_log_replica: true, faults: &[Isolate], ..PLAIN },
    },
    Family {
        names: &[
            ("split-skipped", Deviations(0), Quick),
            ("split-skipped-1", Deviations(1), Standard),
        ],
        question: "whether a replica that skips the split by snapshot joins the child",
        model: Partitions { has_absent_node: true, witnesses: &[SKIPS_THE_SPLIT], ..PLAIN },
    },
    Family {
        names: &[("split-twice", Deviations(0), Quick)],
        question: "whether a stale router finds a key after the child has split again",
        model: Partitions {
            plans: &[&[SPLIT, Split(CHILD, 20, GRANDCHILD)]],
            begins_split: true,
            clients: &[&[Put(30, 1)], &[Get(30)]],
            ..PLAIN
        },
    },
    Family {
        names: &[("split-twice-skipped", Deviations(0), Standard)],
        question: "whether a node that has missed two splits joins each group once",
        model: Partitions {
            has_absent_node: true,
            plans: &[&[SPLIT, Split(CHILD, 20, GRANDCHILD)]],
            ..PLAIN
        },
    },
    Family {
        names: &[
            ("split-members", Deviations(0), Quick),
            ("split-members-1", Deviations(1), Standard),
        ],
        question: "whether a split that races with a removal gives the child the right members",
        model: Partitions { plans: SPLIT_AND_REMOVAL, ..PLAIN },
    },
    Family {
        names: &[("split-two-empty", Faults(1), Quick)],
        question: "whether a log replica and a replica that was created empty elect a leader",
        model: Partitions { has_log_replica: true, plans: SPLIT_AND_REMOVAL, ..PLAIN },
    },
    Family {
        names: &[("move", Faults(1), Quick), ("move-1", Deviations(1), Standard)],
        question: "whether moving the leader's replica to a new node loses a write",
        model: Partitions {
            nodes: 4,
            faults: &[Restart],
            plans: &[&[
                List(ROOT, 3, SLOT[3]),
                Step::Change(ROOT, Add(SLOT[3])),
                Step::Change(ROOT, Remove(SLOT[0])),
                Unlist(ROOT, SLOT[0]),
            ]],
            clients: &[&[Put(20, 1), Get(20)]],
            ..PLAIN
        },
    },
    Family {
        names: &[("move-back", Deviations(1), Quick), ("move-back-2", Deviations(2), Standard)],
        question: "whether late packets confuse two holders of one slot, or revive a removed replica",
        model: Partitions {
            plans: &[&[
                Step::Change(ROOT, Remove(SLOT[2])),
                Unlist(ROOT, SLOT[2]),
                List(ROOT, 2, SLOT[2]),
                Step::Change(ROOT, Add(SLOT[2])),
                Step::Change(ROOT, Remove(SLOT[2])),
                Unlist(ROOT, SLOT[2]),
            ]],
            ..PLAIN
        },
    },
    Family {
        names: &[("split-move", Deviations(0), Quick), ("split-move-1", Faults(1), Standard)],
        question: "whether a stale router finds a key after its partition has split and moved",
        model: Partitions {
            nodes: 4,
            faults: &[Restart],
            begins_split: true,
            plans: &[&[
                SPLIT,
                List(CHILD, 3, SLOT[3]),
                Step::Change(CHILD, Add(SLOT[3])),
                Step::Change(CHILD, Remove(SLOT[1])),
                Unlist(CHILD, SLOT[1]),
            ]],
            clients: &[&[Put(20, 1)], &[Get(20)]],
            ..PLAIN
        },
    },
    Family {
        names: &[("heal", Deviations(0), Quick), ("heal-1", Deviations(1), Standard)],
        question: "whether a log replica replaces an absent voter while the logs are trimmed",
        model: Partitions {
            nodes: 4,
            has_absent_node: true,
            plans: &[&[
                List(ROOT, 3, Member::FIRST_LOG_SLOT),
                Step::Change(ROOT, AddLog(Member::FIRST_LOG_SLOT)),
                Step::Change(ROOT, Remove(SLOT[2])),
                Unlist(ROOT, SLOT[2]),
            ]],
            ..PLAIN
        },
    },
    Family {
        names: &[("absent", Deviations(1), Quick)],
        question: "whether a voter that the leader has trimmed past returns by snapshot",
        model: Partitions {
            has_absent_node: true,
            faults: &[Restart, Isolate],
            plans: &[],
            clients: &[&[Put(20, 1)]],
            witnesses: &[TRIMS_PAST_THE_ABSENT],
            ..PLAIN
        },
    },
    Family {
        names: &[("absent-log-replica", Deviations(1), Quick)],
        question: "whether a leader keeps the log that an absent voter and a log replica would need",
        model: Partitions {
            has_log_replica: true,
            has_absent_node: true,
            faults: &[Isolate],
            plans: &[],
            clients: &[&[Put(20, 1)]],
            ..PLAIN
        },
    },
];

fn describe(model: &Partitions) -> String {
    let steps: usize = model.plans.iter().map(|plan| plan.len()).sum();
    let operations: usize = model.clients.iter().map(|script| script.len()).sum();
    let parts = [
        Some(format!("{} nodes", model.nodes)),
        (model.options == Options::Server)
            .then(|| "the server's options, no idle heartbeats".to_owned()),
        model.has_log_replica.then(|| "1 with a log replica".to_owned()),
        model.has_absent_node.then(|| "1 absent at first".to_owned()),
        Some(format!("control steps: {steps}, client operations: {operations}")),
        (!model.faults.is_empty()).then(|| format!("faults: {:?}", model.faults)),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn spec(family: &'static Family, name: &'static str, bound: Bound) -> Builder<Bounded<Partitions>> {
    let (title, bounds) = ((name, family.question), describe(&family.model));
    let builder = Bounded::spec(title, (CONTROL + 1, &bounds), family.model, bound);
    triggers::add(builder, &family.model)
        .subject(if family.model.plans.is_empty() { "replication" } else { "split" })
        .goal("PROGRESS-3", |_, state| properties::is_served(state))
        .judged(|_, state| properties::has_terms_left(state))
        .remade_by(move |parameters| spec(family, name, bound.chosen(parameters)).build())
}

pub(crate) fn specs() -> Vec<Spec> {
    let of_family = |family: &'static Family| {
        family
            .names
            .iter()
            .map(move |&(name, bound, tier)| spec(family, name, bound).tier(tier).build())
    };
    FAMILIES.iter().flat_map(of_family).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_small_models_hold() {
        let small = super::specs()
            .into_iter()
            .map(crate::pins::pinned)
            .filter(|spec| (1..1_000).contains(&spec.states));
        assert!(small.inspect(ringleader_engine::Spec::assert).count() >= 2);
    }
}
