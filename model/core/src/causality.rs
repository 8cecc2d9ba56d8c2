//! Causal histories: sets of dots, stored as runs of consecutive counters.
//!
//! A *dot* identifies one write, by the actor that issued it and a counter. A history without gaps
//! has one run per actor, and is a version vector. Gaps let a context include one write of an actor
//! without claiming to have seen that actor's earlier, concurrent writes.
//!
//! Source: Preguiça et al., "Dotted Version Vectors", 2010; Malkhi & Terry, "Concise Version
//! Vectors in `WinFS`", 2005.

use alloc::vec::Vec;

/// The issuer of dots for one key. A node becomes a new actor for a key whenever it has no record
/// of the counters that it issued before, so no dot is issued twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Actor {
    /// The id of the node's store, which changes when its data is lost.
    pub store: u64,
    /// A number that is taken from a durable counter of that store.
    pub number: u64,
}

/// The unique name of one write to a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Dot {
    /// The actor that issued the dot.
    pub actor: Actor,
    /// The number of the write among that actor's writes, counted from 1.
    pub counter: u64,
}

impl Dot {
    /// Creates the dot with this `counter` for actor `number` of `store`.
    #[must_use]
    pub fn new(store: u64, number: u64, counter: u64) -> Self {
        Self { actor: Actor { store, number }, counter }
    }
}

/// The dots of `actor` from `first` to `last`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Run {
    /// The actor that issued the dots.
    pub actor: Actor,
    /// The counter of the first dot.
    pub first: u64,
    /// The counter of the last dot.
    pub last: u64,
}

/// A set of dots.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Clock {
    /// The runs, sorted. Two runs of one actor never overlap or touch, so equal sets have equal
    /// representations.
    runs: Vec<Run>,
}

impl Clock {
    /// Whether the set holds `dot`.
    #[must_use]
    pub fn contains(&self, dot: Dot) -> bool {
        let holds = |run: &Run| (run.first..=run.last).contains(&dot.counter);
        self.runs.iter().any(|run| run.actor == dot.actor && holds(run))
    }

    /// Returns whether this set holds every dot of `other`, which means that `other` happened
    /// before it or is equal to it.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let mut both = self.clone();
        both.join(other);
        both == *self
    }

    /// Adds one dot.
    pub fn insert(&mut self, dot: Dot) {
        self.runs.push(Run { actor: dot.actor, first: dot.counter, last: dot.counter });
        self.normalize();
    }

    /// Adds every dot of `other`.
    pub fn join(&mut self, other: &Self) {
        if self != other {
            self.runs.extend(&other.runs);
            self.normalize();
        }
    }

    /// Removes one dot.
    pub fn remove(&mut self, dot: Dot) {
        let holds = |run: &Run| (run.first..=run.last).contains(&dot.counter);
        let Some(at) = self.runs.iter().position(|run| run.actor == dot.actor && holds(run)) else {
            return;
        };
        let run = self.runs[at];
        let before = (run.first < dot.counter).then(|| Run { last: dot.counter - 1, ..run });
        let after = (dot.counter < run.last).then(|| Run { first: dot.counter + 1, ..run });
        self.runs.splice(at..=at, before.into_iter().chain(after));
    }

    /// The highest counter of an actor, or 0.
    #[must_use]
    pub fn last(&self, actor: Actor) -> u64 {
        self.runs.iter().rfind(|run| run.actor == actor).map_or(0, |run| run.last)
    }

    /// The runs of consecutive dots, sorted.
    #[must_use]
    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Whether the runs are sorted and apart. Only a decoded set can break that rule.
    #[must_use]
    pub fn is_normal(&self) -> bool {
        let apart = |a: &Run, b: &Run| (a.actor, a.last.saturating_add(1)) < (b.actor, b.first);
        self.runs.iter().all(|run| run.first <= run.last) && self.runs.is_sorted_by(apart)
    }

    fn normalize(&mut self) {
        self.runs.sort_unstable();
        self.runs.dedup_by(|next, run| {
            let touches = next.actor == run.actor && next.first <= run.last.saturating_add(1);
            if touches {
                run.last = run.last.max(next.last);
            }
            touches
        });
        debug_assert!(self.is_normal());
    }
}
