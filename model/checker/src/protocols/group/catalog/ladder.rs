//! The replication group at growing bounds: replicas, terms, commands, crashes.
//!
//! A model's name says them: `r3-t3-c2-x1` is three replicas, three terms, two commands, one crash.
//! A `noop` in front: a new leader appends an empty entry, as in production. A `cut`: appends may
//! arrive cut anywhere. An `explicit` behind: every fsync is a step of its own to the end; elsewhere
//! only while a crash may follow ([`Fsync::OwnStepUntilLastCrash`]).
//!
//! A row whose number of states is 0 was not counted yet: it runs, and says what it finds.

use crate::protocols::group::GroupProtocol;
use crate::protocols::group::catalog::{
    CALM, CALM_ONE_ENTRY, Entry, OWN_STEP, REPLACED, bounds, group,
};
use crate::world::node::Fsync;
use ringleader_core::group::AtElection;

const UNTIL_LAST_CRASH: Fsync = Fsync::OwnStepUntilLastCrash { pending_max: 2 };

const THE_WHOLE: &str = "elections, conflicts, slow disks and crashes together";
const NO_OP: &str = "replication with a new leader's no-op entry";
const CUT: &str = "replication with appends of every length, down to no entries";

/// One row: replicas, terms, commands and crashes.
fn row(name: &'static str, limits: (u8, u64, u8, u8), pinned: usize) -> Entry {
    let (replicas, terms, commands, crashes) = limits;
    Entry {
        name,
        question: THE_WHOLE,
        protocol: GroupProtocol { replicas, ..group(terms, commands) },
        bounds: bounds(crashes, UNTIL_LAST_CRASH),
        // Two entries at one index need two commands, or empty entries.
        unreachable: if commands < 2 { &[REPLACED] } else { &[] },
        goal: None,
        purpose: None,
        expected: None,
        pinned,
    }
}

/// Without a crash no write takes time.
fn calm(row: Entry) -> Entry {
    let bounds = bounds(0, Fsync::Immediate);
    let unreachable: &[&str] = if row.protocol.commands < 2 { &CALM_ONE_ENTRY } else { &CALM };
    Entry { bounds, unreachable, ..row }
}

fn explicit(row: Entry) -> Entry {
    Entry { bounds: bounds(row.bounds.crashes, OWN_STEP), ..row }
}

fn no_op(row: Entry) -> Entry {
    let protocol = GroupProtocol { at_election: AtElection::AppendNoOp, ..row.protocol };
    Entry { question: NO_OP, protocol, unreachable: &[], ..row }
}

fn cut(row: Entry) -> Entry {
    Entry { question: CUT, protocol: GroupProtocol { cut_anywhere: true, ..row.protocol }, ..row }
}

/// Seconds each.
#[must_use]
pub fn quick() -> Vec<Entry> {
    vec![
        row("r3-t3-c2-x1", (3, 3, 2, 1), 1_907_056),
        row("r4-t2-c1-x1", (4, 2, 1, 1), 142_327),
        calm(row("r5-t2-c1-x0", (5, 2, 1, 0), 239_529)),
        cut(row("cut-r3-t2-c1-x1", (3, 2, 1, 1), 16_868)),
        no_op(row("noop-r3-t2-c1-x1", (3, 2, 1, 1), 433_916)),
    ]
}

/// Minutes each.
#[must_use]
pub fn standard() -> Vec<Entry> {
    vec![
        cut(row("cut-r3-t2-c2-x1", (3, 2, 2, 1), 218_718)),
        explicit(row("r3-t3-c2-x2-explicit", (3, 3, 2, 2), 11_237_770)),
        row("r3-t4-c2-x1", (3, 4, 2, 1), 15_028_023),
        row("r3-t3-c3-x1", (3, 3, 3, 1), 20_174_137),
        row("r4-t2-c2-x1", (4, 2, 2, 1), 3_827_633),
        row("r4-t3-c1-x1", (4, 3, 1, 1), 5_755_126),
        row("r5-t2-c1-x1", (5, 2, 1, 1), 21_198_056),
        no_op(row("noop-r3-t3-c1-x1", (3, 3, 1, 1), 8_822_308)),
    ]
}

/// Up to an hour each.
#[must_use]
pub fn deep() -> Vec<Entry> {
    vec![
        explicit(row("r3-t3-c2-x1-explicit", (3, 3, 2, 1), 2_773_599)),
        explicit(row("r3-t4-c2-x1-explicit", (3, 4, 2, 1), 21_708_740)),
        no_op(row("noop-r3-t3-c2-x1", (3, 3, 2, 1), 147_017_463)),
        row("r3-t4-c3-x1", (3, 4, 3, 1), 153_526_077),
        row("r3-t3-c3-x2", (3, 3, 3, 2), 121_440_461),
        row("r4-t3-c2-x1", (4, 3, 2, 1), 102_346_755),
        row("r5-t2-c2-x1", (5, 2, 2, 1), 0),
    ]
}
