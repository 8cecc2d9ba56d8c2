//! Finds the accesses that are wrong in any order of the transactions.
//!
//! `isolation` rejects such histories too, but classifies them differently and describes them only
//! in words. An [`Anomaly`] must name the key and the version.

use super::anomaly::{Anomaly, AnomalyClass, Dependency, Reason};
use super::{Access, Action, Transactions, UNPLACED};

/// The most anomalies that are listed. Each proves the verdict alone.
const LISTED_MAX: usize = 16;

/// A write whose version is known.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    key: u32,
    version: u64,
    writer: u32,
}

/// Returns the anomalies that need no cycle.
pub(super) fn anomalies(transactions: &Transactions) -> Vec<Anomaly> {
    let mut sorted = Vec::new();
    for (writer, accesses) in (0..).zip(transactions.each()) {
        let known =
            accesses.iter().filter(|it| it.action == Action::Write && it.version != UNPLACED);
        sorted.extend(known.map(|&Access { key, version, .. }| Write { key, version, writer }));
    }
    sorted.sort_unstable();
    let mut found = duplicate_writes(transactions, &sorted);
    if found.is_empty() {
        found = contradictions(transactions, &sorted);
    }
    found.truncate(LISTED_MAX);
    found
}

/// Finds the versions that were installed twice, and the writes that claim to be the initial state.
fn duplicate_writes(transactions: &Transactions, sorted: &[Write]) -> Vec<Anomaly> {
    let mut found = Vec::new();
    for same in sorted.chunk_by(|one, other| (one.key, one.version) == (other.key, other.version)) {
        let Write { key, version, writer } = same[0];
        let reason = Reason::Version { key, version };
        if version == 0 {
            found.push(anomaly(AnomalyClass::Garbage, (writer, writer), reason));
        }
        let first_read = |writer: u32| {
            let mut accesses = transactions.accesses(writer as usize).iter();
            accesses.find(|it| it.key == key && it.action == Action::Read)
        };
        for pair in same.windows(2) {
            let (from, to) = (pair[0].writer, pair[1].writer);
            let is_lost =
                from != to && first_read(from).is_some_and(|it| first_read(to) == Some(it));
            let class =
                if is_lost { AnomalyClass::LostUpdate } else { AnomalyClass::DuplicateWrite };
            found.push(anomaly(class, (from, to), reason));
        }
    }
    found
}

/// Finds the reads of unwritten and of intermediate versions, and the accesses that contradict an
/// earlier access of their own transaction.
fn contradictions(transactions: &Transactions, sorted: &[Write]) -> Vec<Anomaly> {
    let (mut found, mut intermediate) = (Vec::new(), Vec::new());
    // The latest access to each key, as its transaction and its version.
    let mut latest: Vec<Option<(u32, u64)>> = vec![None; transactions.key_count()];
    for (at, accesses) in (0..).zip(transactions.each()) {
        for &Access { key, version, action } in accesses {
            let own = latest[key as usize].replace((at, version)).filter(|(other, _)| *other == at);
            let place = || sorted.binary_search_by_key(&(key, version), |it| (it.key, it.version));
            let is_read = action == Action::Read;
            let mut report =
                |class| found.push(anomaly(class, (at, at), Reason::Version { key, version }));
            match (own, is_read.then(place)) {
                _ if version == UNPLACED => {}
                (_, Some(Err(_))) if version != 0 => report(AnomalyClass::Garbage),
                (Some((_, before)), _) => {
                    let follows = if is_read { before == version } else { before < version };
                    if !follows && before != UNPLACED {
                        report(AnomalyClass::Internal);
                    }
                }
                (None, Some(Ok(place))) => {
                    let writer = sorted[place].writer;
                    if writer == at {
                        report(AnomalyClass::Internal);
                    } else if sorted
                        .get(place + 1)
                        .is_some_and(|it| (it.key, it.writer) == (key, writer))
                    {
                        intermediate.push((sorted[place], at));
                    }
                }
                (None, None | Some(Err(_))) => {}
            }
        }
    }
    intermediate.sort_unstable();
    intermediate.dedup_by_key(|(write, _)| *write);
    for (Write { key, version, writer }, reader) in intermediate {
        found.push(anomaly(
            AnomalyClass::G1b,
            (writer, reader),
            Reason::WriteRead { key, version },
        ));
    }
    found
}

fn anomaly(class: AnomalyClass, (from, to): (u32, u32), reason: Reason) -> Anomaly {
    Anomaly { class, evidence: vec![Dependency { from, to, reason }] }
}
