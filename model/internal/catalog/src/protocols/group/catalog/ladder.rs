//! A series of Raft models with increasing bounds on replicas, terms, commands and crashes.
//!
//! A model's name gives its bounds. For example, `r3-t3-c2-x1` has three replicas, three terms, two
//! commands and one crash. The name may also have a prefix or a suffix:
//!
//! - Prefix `noop`: a new leader appends an empty entry, as in production.
//! - Prefix `cut`: any prefix of an append's entries may arrive in its place.
//! - Suffix `explicit`: every fsync is a separate step. In the other models that is so only while a
//!   crash may still follow ([`Fsync::OwnStepUntilLastCrash`]). The explicit models are the
//!   reference for the others, so they use no [`Reduction`](ringleader_world::Reduction).
//!
//! A model without a pinned state count still runs, and reports the count that it finds.

use crate::protocols::group::GroupProtocol;
use crate::protocols::group::catalog::{
    CALM, CALM_ONE_ENTRY, Entry, LATE_LEADER, OWN_STEP, REPLACED, bounds, group,
};
use ringleader_core::group::AtElection;
use ringleader_world::node::Fsync;

const UNTIL_LAST_CRASH: Fsync = Fsync::OwnStepUntilLastCrash { pending_max: 2 };

const THE_WHOLE: &str = "elections, conflicts, slow disks and crashes together";
const NO_OP: &str = "replication with a new leader's no-op entry";
const CUT: &str = "replication with appends of every length, down to no entries";

/// Returns a model with these bounds on replicas, terms, commands and crashes.
fn row(name: &'static str, limits: (u8, u64, u8, u8)) -> Entry {
    let (replicas, terms, commands, crashes) = limits;
    let protocol = GroupProtocol { replicas, ..group(terms, commands) };
    // Entries can conflict only if there are two commands, or if leaders append empty entries.
    let unreachable: &[&str] = if commands < 2 { &[REPLACED] } else { &[] };
    Entry::new((name, THE_WHOLE), protocol, bounds(crashes, UNTIL_LAST_CRASH), unreachable)
        .reduced()
}

/// Returns the model without crashes. Disk writes can then be instantaneous.
fn calm(row: Entry) -> Entry {
    let bounds = bounds(0, Fsync::Immediate);
    let unreachable: &[&str] = if row.protocol.commands < 2 { &CALM_ONE_ENTRY } else { &CALM };
    Entry { bounds, unreachable, reductions: &[], ..row }
}

/// Returns the model with instantaneous disk writes, so that a crash loses only volatile state.
fn with_fast_disks(row: Entry) -> Entry {
    let bounds = bounds(row.bounds.crashes, Fsync::Immediate);
    let question = "elections, conflicts and crashes together";
    Entry { question, bounds, unreachable: &[LATE_LEADER], ..row }.reduced()
}

fn explicit(row: Entry) -> Entry {
    Entry { bounds: bounds(row.bounds.crashes, OWN_STEP), reductions: &[], ..row }
}

fn no_op(row: Entry) -> Entry {
    let protocol = GroupProtocol { at_election: AtElection::AppendNoOp, ..row.protocol };
    Entry { question: NO_OP, protocol, unreachable: &[], ..row }
}

fn cut(row: Entry) -> Entry {
    Entry { question: CUT, protocol: GroupProtocol { cut_anywhere: true, ..row.protocol }, ..row }
}

/// Returns the models of the `quick` tier, each of which takes seconds.
#[must_use]
pub fn quick() -> Vec<Entry> {
    vec![
        row("r3-t3-c2-x1", (3, 3, 2, 1)),
        row("r4-t2-c1-x1", (4, 2, 1, 1)),
        calm(row("r5-t2-c1-x0", (5, 2, 1, 0))),
        // This model is small enough to run without reductions, so that the refinement check and
        // the disk mutants see every interleaving.
        Entry { reductions: &[], ..cut(row("cut-r3-t2-c1-x1", (3, 2, 1, 1))) },
        no_op(row("noop-r3-t2-c1-x1", (3, 2, 1, 1))),
    ]
}

/// Returns the models of the `standard` tier, each of which takes up to a minute.
#[must_use]
pub fn standard() -> Vec<Entry> {
    vec![
        cut(row("cut-r3-t2-c2-x1", (3, 2, 2, 1))),
        explicit(row("r3-t3-c2-x2-explicit", (3, 3, 2, 2))),
        row("r3-t4-c2-x1", (3, 4, 2, 1)),
        row("r3-t3-c3-x1", (3, 3, 3, 1)),
        row("r4-t2-c2-x1", (4, 2, 2, 1)),
        row("r4-t3-c1-x1", (4, 3, 1, 1)),
        row("r5-t2-c1-x1", (5, 2, 1, 1)),
        no_op(row("noop-r3-t3-c1-x1", (3, 3, 1, 1))),
    ]
}

/// Returns the models of the `deep` tier, each of which takes up to a few minutes.
#[must_use]
pub fn deep() -> Vec<Entry> {
    vec![
        explicit(row("r3-t3-c2-x1-explicit", (3, 3, 2, 1))),
        explicit(row("r3-t4-c2-x1-explicit", (3, 4, 2, 1))),
        no_op(row("noop-r3-t3-c2-x1", (3, 3, 2, 1))),
        row("r3-t4-c3-x1", (3, 4, 3, 1)),
        row("r3-t3-c3-x2", (3, 3, 3, 2)),
        row("r4-t3-c2-x1", (4, 3, 2, 1)),
        with_fast_disks(row("r5-t2-c2-x1", (5, 2, 2, 1))),
    ]
}
