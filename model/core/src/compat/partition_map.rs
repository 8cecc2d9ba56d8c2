//! The partition map: a router's view of which partition owns which tokens.
//!
//! Each router keeps such a map, and updates it when a partition refuses a request. Any part of the
//! map may be stale, but it covers every token, so a request always has a destination.
//!
//! * `MAP-1` a map covers every token exactly once.
//! * `MAP-2` a token's assignment is never replaced by an older one.
//!
//! Source: Elhemali et al., USENIX ATC 2022, sections 4.1 and 6.1 (routers cache the map).
//! Differences from the source: the map is updated one range at a time, from the refusals of
//! partitions.

use crate::ids::ReplicaId;
use crate::keyspace::range::{KeyRange, Token};
use alloc::vec::Vec;

pub use crate::keyspace::Epoch;

/// The id of a partition. The children of `n` are `2n` and `2n + 1`, so every replica derives the
/// same ids without coordination. With several tables, no table's root id may descend from
/// another's, so take the roots from [`PartitionId::root`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PartitionId(pub u64);

impl PartitionId {
    /// Returns the id of the first partition of table number `table`, or `None` if `table` is 2^24
    /// or more.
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

/// The assignment of a key range to a partition, with its epoch and location.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Assignment {
    /// The key range.
    pub range: KeyRange,
    /// The epoch in which the assignment was made.
    pub epoch: Epoch,
    /// The partition that owns the range.
    pub partition: PartitionId,
    /// The replica at which the partition's replication group is reached.
    pub home: ReplicaId,
}

/// A map of the whole key space.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionMap {
    /// The assignments, in the order of their ranges. Invariant: `MAP-1`.
    assignments: Vec<Assignment>,
}

impl PartitionMap {
    /// The map of a keyspace that is one partition.
    #[must_use]
    pub fn of_one(partition: PartitionId, home: ReplicaId) -> Self {
        let (range, epoch) = (KeyRange::EVERYTHING, Epoch(1));
        Self { assignments: Vec::from([Assignment { range, epoch, partition, home }]) }
    }

    /// Returns the assignment that covers `token` in this map, which may be stale.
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

    /// Adds an assignment if it is newer than all those that it overlaps, and shrinks those to the
    /// rest of their ranges. Returns whether the map changed.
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
