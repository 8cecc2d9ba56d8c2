//! The keyspace models: splits, moves and routers with stale maps.

use crate::check::liveness::Goal;
use crate::compat::keyspace::{Asked, Client, KeyspaceProtocol};
use crate::protocols::Entry;
use crate::world::node::Fsync;
use crate::world::{Bounds, State, World};
use ringleader_core::compat::partition_map::PartitionId;
use ringleader_core::compat::routing::Router;
use ringleader_core::compat::split::{Change, Host, Stage};
use ringleader_core::ids::ReplicaId;
use ringleader_core::keyspace::range::Token;

const LOST_WRITE: &str = "a crash lost a write on its way";

/// The actions that these models never take. Nodes learn only through real messages, and safety
/// checks need no timers.
const SENT: [&str; 2] = ["hear", "timer"];
const SENT_WITHOUT_CRASH: [&str; 4] = ["hear", "timer", "crash", LOST_WRITE];

/// Makes each fsync a separate step, with at most two pending per node.
const OWN_STEP: Fsync = Fsync::OwnStep { pending_max: 2 };

const fn bounds(crashes: u8, fsync: Fsync) -> Bounds {
    Bounds { crashes, fsync, collect: true, symmetry: false }
}

const fn split(partition: u64, at: u128) -> Change {
    Change::Split { partition: PartitionId(partition), at: Token(at) }
}

const fn to(partition: u64, host: u8) -> Change {
    Change::Move { partition: PartitionId(partition), to: ReplicaId(host) }
}

const fn promise(partition: u64) -> Change {
    Change::Promise { partition: PartitionId(partition), until: 1 }
}

fn client(router: u8, script: &[Asked]) -> Client {
    Client { router, script: script.to_vec() }
}

/// Returns a keyspace with the keys 1 to 4, so that a split after key 2 leaves two keys on each
/// side.
fn keyspace(hosts: u8, routers: u8, clients: Vec<Client>, changes: &[Change]) -> KeyspaceProtocol {
    let (keys, changes) = (vec![1, 2, 3, 4], changes.to_vec());
    KeyspaceProtocol { hosts, routers, keys, clients, changes, timers: false }
}

fn entry(
    name: &'static str,
    question: &'static str,
    protocol: KeyspaceProtocol,
    bounds: Bounds,
    unreachable: &'static [&'static str],
    pinned: usize,
) -> Entry<KeyspaceProtocol> {
    Entry {
        name,
        question,
        protocol,
        bounds,
        unreachable,
        goal: None,
        purpose: None,
        reductions: &[],
        expected: None,
        pinned,
    }
}

/// The models of the `quick` tier.
#[must_use]
pub fn quick() -> Vec<Entry<KeyspaceProtocol>> {
    use Asked::{Get, Put};
    let two = |a: &[Asked], b: &[Asked]| vec![client(0, a), client(1, b)];
    let traps = KeyspaceProtocol {
        timers: true,
        ..keyspace(2, 1, vec![client(0, &[Put(3), Get(3)])], &[split(1, 2), to(3, 1)])
    };
    vec![
        entry(
            "split",
            "whether anything is lost when a partition splits in place",
            keyspace(1, 2, two(&[Put(2), Get(3)], &[Put(3), Get(2)]), &[split(1, 2)]),
            bounds(1, OWN_STEP),
            &SENT,
            127_830,
        ),
        entry(
            "promises",
            "whether children and successors keep what the parent promised",
            keyspace(2, 1, vec![client(0, &[Put(3)])], &[promise(1), split(1, 2), to(3, 1)]),
            bounds(1, Fsync::Immediate),
            &PROMISES,
            899,
        ),
        entry(
            "move",
            "whether two hosts own one key while it moves, or a write is lost",
            keyspace(2, 1, vec![client(0, &[Put(1), Get(1)])], &[to(1, 1)]),
            bounds(1, OWN_STEP),
            &SENT,
            2_328,
        ),
        entry(
            "move-writers",
            "two writers of one key while it moves",
            keyspace(2, 2, two(&[Put(1), Get(1)], &[Put(1)]), &[to(1, 1)]),
            bounds(0, Fsync::Immediate),
            &SENT_WITHOUT_CRASH,
            7_351,
        ),
        entry(
            "split-move",
            "a child that moves while routers still know the parent",
            keyspace(2, 2, two(&[Put(3), Get(3)], &[Put(2), Get(3)]), &[split(1, 2), to(3, 1)]),
            bounds(0, Fsync::Immediate),
            &SENT_WITHOUT_CRASH,
            267_359,
        ),
        Entry {
            goal: Some(Goal {
                name: "PROGRESS-3",
                reached: everything_is_owned_and_answered,
                judged: |_, _| true,
            }),
            ..entry(
                "orphans",
                "whether every key has an owner again, and every client an answer",
                traps,
                bounds(1, OWN_STEP),
                &["hear"],
                23_023,
            )
        },
    ]
}

const PROMISES: [&str; 3] = ["hear", "timer", LOST_WRITE];

/// The models of the `standard` tier.
#[must_use]
pub fn standard() -> Vec<Entry<KeyspaceProtocol>> {
    use Asked::{Get, Put};
    let two = |a: &[Asked], b: &[Asked]| vec![client(0, a), client(1, b)];
    vec![
        entry(
            "split-move-crash",
            "a split and a move with slow disks and a crash",
            keyspace(2, 2, two(&[Put(3)], &[Get(3)]), &[split(1, 2), to(3, 1)]),
            bounds(1, OWN_STEP),
            &SENT,
            151_546,
        ),
        entry(
            "nested",
            "a child that splits again and moves",
            keyspace(
                2,
                2,
                two(&[Put(4), Get(4)], &[Put(3)]),
                &[split(1, 2), split(3, 3), to(7, 1)],
            ),
            bounds(1, Fsync::Immediate),
            &NESTED,
            1_080_656,
        ),
    ]
}

const NESTED: [&str; 3] = PROMISES;

/// Returns whether every key has exactly one owner and no router has an open request.
fn everything_is_owned_and_answered(world: &World<KeyspaceProtocol>, state: &State) -> bool {
    let nodes = world.nodes_of(state);
    let owners = |key: &u128| {
        let hosts = nodes.iter().filter_map(|node| node.machine.second());
        let owns = hosts
            .flat_map(Host::partitions)
            .filter(|it| it.stage == Stage::Open && it.assignment.range.contains(Token(*key)));
        owns.count()
    };
    let open: usize =
        nodes.iter().filter_map(|node| node.machine.first().map(Router::open_requests)).sum();
    open == 0 && world.protocol().keys.iter().all(|key| owners(key) == 1)
}
