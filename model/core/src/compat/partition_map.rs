//! The partition map: a router's view of which partition owns which tokens.
//!
//! Each router keeps such a map and learns from refusals. Any part of it may be stale, but it
//! covers every token, so a request always has a destination.
//!
//! * `MAP-1` a map covers every token exactly once.
//! * `MAP-2` what is known of a token never gets older.
//!
//! Source: Elhemali et al., USENIX ATC 2022, sections 4.1 and 6.1 (routers cache the map).
//! Differences from the source: a map learns part by part, from the refusals of owners.

use crate::ids::ReplicaId;
use crate::keyspace::range::{KeyRange, Token};
use alloc::vec::Vec;

pub use crate::keyspace::Epoch;

/// The id of a partition. The children of `n` are `2n` and `2n + 1`, so every replica derives the same
/// ids without coordination. Several tables need roots of which none descends from another: take
/// them from [`PartitionId::root`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PartitionId(pub u64);

impl PartitionId {
    /// The first partition of the table numbered `table`, or `None` from 2^24 on.
    ///
    /// All roots are at the same depth, so the partitions of two tables never share an id. Each can be
    /// split to a depth of 39.
    #[must_use]
    pub fn root(table: u32) -> Option<Self> {
        const TABLES: u32 = 1 << 24;
        (table < TABLES).then(|| Self(u64::from(TABLES + table)))
    }

    /// The ids of the left and the right child. `None` if they would overflow, and for 0, which would be
    /// its own child.
    #[must_use]
    pub fn children(self) -> Option<(Self, Self)> {
        let left = self.0.checked_mul(2).filter(|&left| left > 0)?;
        Some((Self(left), Self(left + 1)))
    }
}

/// Who owns a range, since when, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Assignment {
    /// What is owned.
    pub range: KeyRange,
    /// Since which change.
    pub epoch: Epoch,
    /// By which partition.
    pub partition: PartitionId,
    /// Where its replication group is reached.
    pub home: ReplicaId,
}

/// A map of the whole key space.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionMap {
    /// In the order of their ranges. Invariant: `MAP-1`.
    assignments: Vec<Assignment>,
}

impl PartitionMap {
    /// The map of a keyspace that is one partition.
    #[must_use]
    pub fn of_one(partition: PartitionId, home: ReplicaId) -> Self {
        let (range, epoch) = (KeyRange::EVERYTHING, Epoch(1));
        Self { assignments: Vec::from([Assignment { range, epoch, partition, home }]) }
    }

    /// Who owns `token`, as far as this map knows.
    ///
    /// # Panics
    ///
    /// If `MAP-1` is broken.
    #[must_use]
    pub fn find(&self, token: Token) -> Assignment {
        let position = self.assignments.partition_point(|it| it.range.last() < token);
        self.assignments.get(position).copied().expect("MAP-1: a map covers every token")
    }

    /// All assignments, in the order of their ranges.
    #[must_use]
    pub fn assignments(&self) -> &[Assignment] {
        &self.assignments
    }

    /// Takes note of a later assignment. What it replaces is cut down to the rest of its range.
    /// Returns whether anything was new.
    pub fn learn(&mut self, news: Assignment) -> bool {
        let overlapping = |it: &&Assignment| it.range.overlaps(news.range);
        if self.assignments.iter().filter(overlapping).any(|it| it.epoch >= news.epoch) {
            return false;
        }
        let mut assignments = Vec::with_capacity(self.assignments.len() + 2);
        for known in &self.assignments {
            let (left, right) = known.range.without(news.range);
            let rest = [left, right].into_iter().flatten();
            assignments.extend(rest.map(|range| Assignment { range, ..*known }));
        }
        assignments.push(news);
        assignments.sort_unstable();
        self.assignments = assignments;
        true
    }

    /// `MAP-1`: every token is covered exactly once.
    #[must_use]
    pub fn covers_everything_once(&self) -> bool {
        let whole = KeyRange::EVERYTHING;
        let first = self.assignments.first().is_some_and(|it| it.range.first() == whole.first());
        let last = self.assignments.last().is_some_and(|it| it.range.last() == whole.last());
        let mut pairs = self.assignments.windows(2);
        first && last && pairs.all(|pair| pair[0].range.is_followed_by(pair[1].range))
    }
}
