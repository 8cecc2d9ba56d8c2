//! Isolation levels of transactions over lists and registers, as Elle checks them.
//!
//! Sources: Adya, "Weak consistency" (1999), chapters 3 and 4; Kingsbury and Alvaro, "Elle" (VLDB
//! 2020); Cerone and Gotsman, "Analysing snapshot isolation" (PODC 2016).
//!
//! A history satisfies a level if the versions of each key have an order in which none of the
//! level's forbidden anomalies occurs. The check has four steps:
//!
//! 1. `versions` finds the writer of each value that was read, what the history reveals about the
//!    order of versions, and the anomalies that need no cycle. `intermediate` adds those of the levels
//!    between read committed and snapshot isolation.
//! 2. `graph` turns that into dependencies between transactions.
//! 3. `solver` looks for an order of the remaining versions that keeps the graph acyclic. That is
//!    NP-complete in general, so it may give up: the verdict is then *undecided*. At repeatable read
//!    and above, `replay` executes the order that it finds.
//! 4. `cycles` names the cycles, if there are any, and `report` puts them into words.
//!
//! A transaction of unknown outcome counts as committed if and only if one of its writes was read.
//! Any other such transaction can be removed from a valid execution without making it invalid. The
//! results of its own reads are not known.

mod anomaly;
mod causal;
mod cycles;
mod graph;
mod history;
mod intermediate;
mod level;
mod reader;
mod replay;
mod report;
mod solver;
mod versioned;
mod versions;

use std::time::Instant;

pub use history::{Ambiguous, History, Objects};
pub use level::Isolation;

use anomaly::Found;
use level::{Base, Order};
use solver::Outcome;
use versions::Versions;

use crate::limits::ResourceLimits;
use crate::report::Report;
use crate::search::Shortage;

/// The solver's step limit for the requested level when there is no time limit. It corresponds to a
/// few seconds.
const STEPS: u64 = 1 << 28;

/// The solver's step limit for each of the other levels. Both step limits grow by
/// `STEPS_PER_TRANSACTION` for each transaction.
const STEPS_OF_OTHERS: u64 = 1 << 20;
const STEPS_PER_TRANSACTION: u64 = 256;

/// Upper bounds on the memory that the check needs for each transaction, and for each of its reads
/// and writes.
const BYTES_PER_TRANSACTION: usize = 96;
const BYTES_PER_STEP: usize = 128;

/// When the anomalies of a history are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Listing {
    /// Only if the history violates the level.
    IfViolated,
    /// Always, so that a history that satisfies the level shows which stronger ones it violates.
    Always,
}

/// Decides whether a history satisfies an isolation level.
///
/// # Errors
/// Fails if reads do not identify their writers: if the same value is appended to a list twice, or if
/// a version that no write reported fits two writes.
///
/// # Panics
/// Panics if the evidence is invalid. This indicates a bug in this crate, and is never the fault of
/// the history.
pub fn judge(
    history: &History,
    level: Isolation,
    listing: Listing,
    limits: &ResourceLimits,
) -> Result<Report, Ambiguous> {
    let start = Instant::now();
    let bytes =
        history.transactions.len() * BYTES_PER_TRANSACTION + history.steps.len() * BYTES_PER_STEP;
    if let Err(shortage) = limits.look_ahead(bytes as u64) {
        return Ok(Report::new(shortage.into(), history.counts(), start.elapsed()));
    }
    let mut versions = Versions::infer(history)?;
    match intermediate::violations(history, &versions, level, limits) {
        Ok(violations) => versions.anomalies.extend(violations),
        Err(shortage) => {
            return Ok(Report::new(shortage.into(), history.counts(), start.elapsed()));
        }
    }
    let check = Check { history, versions: &versions, limits };
    let is_refuted = versions.anomalies.iter().any(|it| it.rules_out(level));
    let steps = if limits.left().is_some() { u64::MAX } else { check.steps(STEPS) };
    let outcome = (!is_refuted).then(|| check.solve(level, steps));
    let elapsed = start.elapsed();
    let holds = matches!(outcome, Some(Outcome::Ordered(_))) && versions.ambiguous.is_none();
    let found = if holds && listing == Listing::IfViolated {
        Vec::new()
    } else {
        check.anomalies(level, outcome.as_ref())
    };
    Ok(report::of(history, &versions, level, (outcome, &found), elapsed))
}

struct Check<'a> {
    history: &'a History,
    versions: &'a Versions,
    limits: &'a ResourceLimits,
}

impl Check<'_> {
    fn steps(&self, base: u64) -> u64 {
        base + STEPS_PER_TRANSACTION * self.history.transactions.len() as u64
    }

    fn solve(&self, level: Isolation, steps: u64) -> Outcome {
        let Self { history, versions, limits } = *self;
        let solve = |level, steps| solver::solve(history, versions, level, steps, limits);
        // Try the real-time variant of the level first. Real time settles most of the solver's
        // choices, and an order that is valid with it is also valid without it.
        let strict = Isolation { order: Order::RealTime, ..level };
        let is_open = history.objects == Objects::Registers && level.has_anti_dependencies();
        let guess = (is_open && strict != level && strict.is_at_least(level))
            .then(|| solve(strict, self.steps(STEPS_OF_OTHERS)))
            .filter(|outcome| matches!(outcome, Outcome::Ordered(_)));
        // Serializability leaves fewer choices than snapshot isolation, so a serial order is often
        // found sooner.
        let serially = || {
            let outcome = solve(level, STEPS / 16);
            if !matches!(outcome, Outcome::Undecided(Shortage::Steps)) {
                return Some(outcome);
            }
            let serial = solve(Isolation { base: Base::Serializable, ..level }, STEPS / 2);
            matches!(serial, Outcome::Ordered(_)).then_some(serial)
        };
        let may_take_long = level.base == Base::Snapshot && steps >= STEPS;
        let guess = guess.or_else(|| may_take_long.then(serially).flatten());
        let outcome = guess.unwrap_or_else(|| solve(level, steps));
        if let Outcome::Ordered(events) = &outcome
            && level.has_anti_dependencies()
            && versions.ambiguous.is_none()
        {
            let valid = replay::valid_prefix(history, events, level);
            assert_eq!(valid, events.len(), "the order does not replay at {}", level.name());
        }
        outcome
    }

    /// Collects all anomalies. These are the anomalies that the history shows directly, plus one
    /// cycle for each weakest level that only the solver can refute. `outcome` is the solver's
    /// result at the level `asked`.
    fn anomalies(&self, asked: Isolation, outcome: Option<&Outcome>) -> Vec<Found> {
        let Self { history, versions, limits } = *self;
        let mut found = versions.anomalies.clone();
        found.extend(cycles::find(history, versions, &[], &Order::ALL));
        let holds = matches!(outcome, Some(Outcome::Ordered(_)));
        let cursors = (asked.base == Base::CursorStability).then_some(asked);
        for level in cursors.into_iter().chain(Isolation::ALL).filter(|it| it.has_cursors()) {
            let is_settled =
                found.iter().any(|it| it.rules_out(level)) || holds && asked.is_at_least(level);
            if is_settled || versions.open_keys.is_empty() {
                continue;
            }
            let other = (level != asked).then(|| match limits.look() {
                Ok(()) => self.solve(level, self.steps(STEPS_OF_OTHERS)),
                Err(_) => Outcome::Undecided(Shortage::Time),
            });
            if let Some(Outcome::Refuted { inferred, .. }) = other.as_ref().or(outcome) {
                let cycles = cycles::find(history, versions, inferred, &[level.order]);
                let cycle = (cycles.into_iter().filter(|it| it.rules_out(level)))
                    .min_by_key(|it| it.transactions.len());
                let cycle = cycle.expect("the solver refutes a level by a cycle");
                found.push(cycle.inferred_at(level));
            }
        }
        found
    }
}

/// Converts a position to the `u32` that the tables store.
fn number(at: usize) -> u32 {
    u32::try_from(at).expect("2^32 entries do not fit in memory")
}

/// The marker for a missing transaction, version or node.
const NONE: u32 = u32::MAX;

/// One list of items for each value of a dense index, stored compactly in two arrays.
#[derive(Debug, Default)]
struct Lists<T> {
    starts: Vec<u32>,
    items: Vec<T>,
}

impl<T: Copy> Lists<T> {
    /// Groups `pairs` by their index, which is less than `count`, keeping their order.
    fn new(count: usize, pairs: &(impl Iterator<Item = (u32, T)> + Clone)) -> Self {
        let mut starts = vec![0_u32; count + 2];
        pairs.clone().for_each(|(index, _)| starts[index as usize + 2] += 1);
        for at in 2..starts.len() {
            starts[at] += starts[at - 1];
        }
        let total = starts[count + 1] as usize;
        let mut items = pairs.clone().next().map_or(Vec::new(), |(_, any)| vec![any; total]);
        pairs.clone().for_each(|(index, item)| {
            let next = &mut starts[index as usize + 1];
            items[*next as usize] = item;
            *next += 1;
        });
        Self { starts, items }
    }

    fn of(&self, index: u32) -> &[T] {
        let index = index as usize;
        &self.items[self.starts[index] as usize..self.starts[index + 1] as usize]
    }
}
