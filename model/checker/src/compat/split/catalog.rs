//! The models of a split across replicas.

use crate::compat::keyspace::Asked::{self, Get, Put};
use crate::compat::split::{Options, StoreProtocol};
use crate::protocols::Entry;
use crate::protocols::group::catalog::OWN_STEP;
use crate::protocols::group::catalog::timed::{FREE, lease};
use crate::world::Bounds;
use crate::world::node::Fsync;
use ringleader_core::group::Change;
use ringleader_core::ids::ReplicaId;

const LOST_WRITE: &str = "a crash lost a write on its way";
/// The actions and marks that are unreachable when writes are durable at once and no node crashes.
const CALM: [&str; 3] = ["persist", "crash", LOST_WRITE];
/// The actions and marks of `CALM`, and also `hear`: with a single term, there is no newer leader
/// for a replica to learn of.
const ONE_TERM: [&str; 4] = ["hear", "persist", "crash", LOST_WRITE];

/// The candidates, as bit masks: one replica campaigns for the parent, and a different one for the
/// child.
const APART: [u8; 2] = [0b001, 0b010];

/// Returns a model in which a single client runs `script` in order. Keys 1 and 2 belong to the left
/// child.
fn split(candidates: [u8; 2], terms: [u64; 2], script: &[Asked]) -> StoreProtocol {
    let [parent, child] = [0, 1].map(|at| (candidates[at], terms[at]));
    StoreProtocol {
        replicas: 3,
        parent,
        child,
        clients: vec![script.to_vec()],
        split_at: 2,
        options: Options::PLAIN,
    }
}

fn entry(
    name: &'static str,
    question: &'static str,
    protocol: StoreProtocol,
    (crashes, fsync): (u8, Fsync),
    unreachable: &'static [&'static str],
    pinned: usize,
) -> Entry<StoreProtocol> {
    let bounds = Bounds { crashes, fsync, collect: true, symmetry: true };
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
pub fn quick() -> Vec<Entry<StoreProtocol>> {
    vec![
        entry(
            "split-crash",
            "whether a child forgets a promise when its node starts again",
            split([0b001, 0b011], [1, 1], &[Put(1)]),
            (1, Fsync::Immediate),
            &["hear", "persist", LOST_WRITE],
            470_476,
        ),
        entry(
            "split-members",
            "a membership change during a split",
            StoreProtocol {
                options: Options { change: Some(Change::Remove(ReplicaId(2))), ..Options::PLAIN },
                ..split(APART, [1, 1], &[Put(1)])
            },
            (0, Fsync::Immediate),
            &ONE_TERM,
            19_160,
        ),
    ]
}

/// The models of the `standard` tier.
#[must_use]
pub fn standard() -> Vec<Entry<StoreProtocol>> {
    vec![
        entry(
            "split-group",
            "whether a split loses a write, or lets the parent answer for its child",
            split(APART, [1, 1], &[Put(1), Put(2), Get(1)]),
            (0, Fsync::Immediate),
            &ONE_TERM,
            2_767_556,
        ),
        entry(
            "split-writes",
            "two writes, a split and a crash",
            split(APART, [1, 1], &[Put(1), Put(2)]),
            (1, Fsync::Immediate),
            &["hear", "persist", LOST_WRITE],
            3_933_565,
        ),
        entry(
            "split-writes-any",
            "two writes, a split and a crash, without a fixed order of leaders",
            split([0b111, 0b111], [1, 1], &[Put(1), Put(2)]),
            (1, Fsync::Immediate),
            &["hear", "persist", LOST_WRITE],
            14_927_622,
        ),
        entry(
            "split-disk",
            "a split while every fsync is a step of its own",
            split(APART, [1, 1], &[Put(1)]),
            (1, OWN_STEP),
            &["hear"],
            4_178_417,
        ),
        entry(
            "split-deposed",
            "whether a parent that was deposed and its child can both answer",
            split([0b101, 0b010], [2, 1], &[Put(1), Put(2), Get(1)]),
            (0, Fsync::Immediate),
            &CALM,
            29_191_513,
        ),
        entry(
            "composition-split",
            "a lease, a log replica joins, a split: is the parent read after a child wrote",
            StoreProtocol {
                options: Options {
                    log_replicas: 0b100,
                    outside: 1,
                    change: Some(Change::AddLog(ReplicaId(2))),
                    timing: lease(1, 3),
                    clocks: FREE,
                    in_turn: true,
                },
                ..split([0b011, 0b010], [2, 1], &[Put(1), Get(1)])
            },
            (0, Fsync::Immediate),
            &CALM,
            12_057_942,
        ),
    ]
}
