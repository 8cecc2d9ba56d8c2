//! The anomalies of the levels between read committed and snapshot isolation.
//!
//! Read atomic and monotonic atomic view are checked as in Biswas and Enea, "On the complexity of
//! checking transactional consistency" (OOPSLA 2019). If a transaction has seen a write of T, and
//! reads a key that T also wrote, it must read T's version of that key or a later one. This fixes
//! the order of the two versions. The level holds if and only if these orders create no cycle. For
//! monotonic atomic view, only a transaction's earlier reads count as seen. For read atomic, all of
//! its reads do.

use rustc_hash::FxHashMap;

use super::anomaly::{Class, EXAMPLES_MAX, Found};
use super::history::Objects;
use super::level::{Base, Isolation, Order};
use super::versions::{Basis, Precedence, Versions};
use super::{History, NONE, cycles};

/// The violations of `level` that [`Versions::infer`] does not look for.
pub(super) fn violations(history: &History, versions: &Versions, level: Isolation) -> Vec<Found> {
    match level.base {
        Base::CursorStability => overwritten_cursors(history, versions),
        Base::MonotonicAtomicView | Base::ReadAtomic => fractured_reads(history, versions, level),
        Base::ReadUncommitted
        | Base::ReadCommitted
        | Base::Snapshot
        | Base::RepeatableRead
        | Base::Serializable => Vec::new(),
    }
}

fn name(history: &History, transaction: u32) -> String {
    format!("T{}", history.transactions[transaction as usize].line)
}

/// Finds transactions that read a key and then wrote it, where another transaction's write is known
/// to lie in between.
fn overwritten_cursors(history: &History, versions: &Versions) -> Vec<Found> {
    if history.objects == Objects::Registers && !history.is_numbered {
        return Vec::new();
    }
    // Maps each version to its direct successor, or to `None` if it has several, whose order is
    // then unknown.
    let mut successors: FxHashMap<u32, Option<u32>> = FxHashMap::default();
    for it in versions.order.iter().filter(|it| it.basis == Basis::Observed) {
        successors.entry(it.before).and_modify(|next| *next = None).or_insert(Some(it.after));
    }
    let violation = |(at, read): (u32, &super::versions::Version)| {
        let updater = versions.list.get(read.update as usize)?.writer;
        let other = versions.list[(*successors.get(&at)?)? as usize].writer;
        (other != updater).then(|| {
            let (key, [one, two]) =
                (history.key_words(read.key), [updater, other].map(|it| name(history, it)));
            Found {
                class: Class::GCursor,
                transactions: vec![other, updater],
                cycle: Vec::new(),
                sentence: format!(
                    "{one} read {key} and then wrote it, but {two} wrote {key} in between."
                ),
                inferred_at: None,
            }
        })
    };
    (0..).zip(&versions.list).filter_map(violation).take(EXAMPLES_MAX).collect()
}

/// Evidence of a possible fractured read. `reader` saw the version `seen`, and also read the
/// version `read` of a key to which the writer of `seen` wrote a different version.
#[derive(Clone, Copy)]
struct Witness {
    reader: u32,
    read: u32,
    seen: u32,
}

impl Witness {
    fn anomaly(self, history: &History, versions: &Versions, level: Isolation) -> Found {
        let [read, seen] = [self.read, self.seen].map(|it| versions.list[it as usize]);
        let (reader, writer) = (name(history, self.reader), name(history, seen.writer));
        let (key, seen_key) = (history.key_words(read.key), history.key_words(seen.key));
        Found {
            class: Class::FracturedRead,
            transactions: vec![seen.writer, self.reader],
            cycle: Vec::new(),
            sentence: format!(
                "{reader} saw the write of {writer} to {seen_key}, but read a version of {key} from \
                 before the write of {writer} to {key}."
            ),
            inferred_at: Some(level),
        }
    }
}

fn fractured_reads(history: &History, versions: &Versions, level: Isolation) -> Vec<Found> {
    let finals = (0..).zip(&versions.list).filter(|(_, it)| it.writer != NONE && it.is_final);
    let written: FxHashMap<(u32, u32), u32> =
        finals.map(|(at, it)| ((it.writer, it.key), at)).collect();
    let mut found = Vec::new();
    let mut witnesses: FxHashMap<(u32, u32), Witness> = FxHashMap::default();
    for reads in versions.reads.chunk_by(|one, other| one.1 == other.1) {
        for (place, &(read, reader)) in reads.iter().enumerate() {
            let version = versions.list[read as usize];
            let visible = if level.base == Base::ReadAtomic { reads } else { &reads[..place] };
            for &(seen, _) in visible {
                let writer = versions.list[seen as usize].writer;
                let other = written.get(&(writer, version.key)).filter(|it| **it != read);
                let (Some(other), witness) = (other, Witness { reader, read, seen }) else {
                    continue;
                };
                if version.writer != NONE {
                    witnesses.entry((*other, read)).or_insert(witness);
                } else if found.len() < EXAMPLES_MAX {
                    found.push(witness.anomaly(history, versions, level));
                }
            }
        }
    }
    let order =
        |&(before, after): &(u32, u32)| Precedence { before, after, basis: Basis::Inferred };
    let inferred: Vec<Precedence> = witnesses.keys().map(order).collect();
    let cycles = cycles::find(history, versions, &inferred, &[Order::None]);
    for cycle in cycles.into_iter().filter(|it| matches!(it.class, Class::G0 | Class::G1c)) {
        // A cycle without an inferred edge already violates read committed, and is reported
        // elsewhere.
        let mut edges = cycle.cycle.iter().filter(|edge| edge.basis == Basis::Inferred);
        let Some(witness) = edges.find_map(|edge| witnesses.get(&edge.versions)) else { continue };
        let mut anomaly = witness.anomaly(history, versions, level);
        anomaly.transactions = cycle.transactions;
        anomaly.transactions.retain(|it| *it != witness.reader);
        anomaly.transactions.push(witness.reader);
        found.push(Found { cycle: cycle.cycle, ..anomaly });
    }
    found
}
