//! Session tokens: what a client has written and seen, so that its eventual reads never go back in time.
//!
//! A replica answers a read together with its [`Position`]. The router accepts the answer if the client's token
//! [allows](SessionToken::allows) that position, and otherwise reads at the leader, which has everything. The client
//! gets a token that includes the position of the answer.
//!
//! The states of one key are ordered by the epoch of its owner, and within an epoch by that owner's log index. The
//! ranges of any two partitions are nested or disjoint, so a token needs only the latest of overlapping positions.
//!
//! A token has room for few positions. When it drops one, it marks the table as *untracked*. A range of such a table
//! that has no position in the token is then read at the leader, which gives it one again.
//!
//! * `TOKEN-1` a read sees the session's writes and whatever the session has read, or something later.
//! * `TOKEN-2` a replica that has caught up serves a tracked table without the leader.
//!
//! Source: Terry et al., "Session Guarantees for Weakly Consistent Replicated Data" (1994).

use crate::history::Era;
use crate::ids::LogIndex;
use crate::keyspace::{Descriptor, Epoch};
use alloc::vec::Vec;

/// How many positions the server's tokens hold.
pub const POSITIONS_MAX: usize = 24;

/// How far a replica has come with its part of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Position {
    /// A hash of the table's name.
    pub table: u64,
    /// Tells the table from earlier and later ones of its name. Incarnations have no order.
    pub incarnation: u64,
    /// What the replica owns.
    pub owned: Descriptor,
    /// The last entry that it has applied.
    pub applied: LogIndex,
}

impl Position {
    /// The position with these fields.
    #[must_use]
    pub const fn new(table: u64, incarnation: u64, owned: Descriptor, applied: LogIndex) -> Self {
        Self { table, incarnation, owned, applied }
    }

    fn order(&self) -> (Epoch, LogIndex) {
        (self.owned.epoch, self.applied)
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.table == other.table && self.owned.range.overlaps(other.owned.range)
    }

    fn is_of_namesake(&self, other: &Self) -> bool {
        self.table == other.table && self.incarnation != other.incarnation
    }
}

/// A lower bound on the state of every key. The default is that of a new session.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionToken {
    /// The one that was confirmed longest ago comes first.
    positions: Vec<Position>,
    /// Tables share these bits by their hashes.
    untracked: u64,
}

const fn bit(table: u64) -> u64 {
    1 << (table % 64)
}

impl SessionToken {
    /// The token of a client that may have seen anything.
    pub const UNTRACKED: Self = Self { positions: Vec::new(), untracked: u64::MAX };

    /// The token with these positions and bits of untracked tables.
    #[must_use]
    pub fn from_parts(positions: Vec<Position>, untracked: u64) -> Self {
        Self { positions, untracked }
    }

    /// The arguments of [`Self::from_parts`].
    #[must_use]
    pub fn parts(&self) -> (&[Position], u64) {
        (&self.positions, self.untracked)
    }

    /// The token of a client that has seen a table in an unknown state.
    #[must_use]
    pub fn untracking(table: u64) -> Self {
        Self { positions: Vec::new(), untracked: bit(table) }
    }

    /// Converts between the form in which a router of this era uses the token, and the form that clients hold.
    /// A position from another era then looks like that of an earlier table of its name, so the leader answers.
    #[must_use]
    pub fn in_era(mut self, era: Era) -> Self {
        for position in &mut self.positions {
            position.incarnation ^= era.0;
        }
        self
    }

    /// Whether no position of this table is allowed.
    #[must_use]
    pub fn needs_leader(&self, table: u64) -> bool {
        self.is_untracked(table) && self.positions.iter().all(|it| it.table != table)
    }

    /// Whether a replica at this position has all that the token stands for, as far as it owns the keys.
    #[must_use]
    pub fn allows(&self, position: &Position) -> bool {
        let overlapping = || self.positions.iter().filter(|it| it.overlaps(position));
        let is_known = !self.is_untracked(position.table) || overlapping().next().is_some();
        is_known
            && overlapping().all(|it| it.order() <= position.order())
            && !self.positions.iter().any(|it| it.is_of_namesake(position))
    }

    /// Adds all that another token stands for, in at most `capacity` positions. Neither token need be the later one.
    pub fn join(&mut self, other: &Self, capacity: usize) {
        let is_disputed = |it: &&Position| self.positions.iter().any(|own| own.is_of_namesake(it));
        let disputed =
            other.positions.iter().filter(is_disputed).fold(0, |all, it| all | bit(it.table));
        let added: Vec<_> = other.positions.iter().filter(|it| self.allows(it)).copied().collect();
        self.positions.retain(|it| other.allows(it) && !added.contains(it));
        self.positions.extend(added);
        self.untracked |= other.untracked | disputed;
        self.shrink(capacity);
    }

    /// Adds what a request has seen that was sent with this token. This token must allow each of those positions, or
    /// a leader must have reported it during the request.
    pub fn advance(&mut self, seen: &Self, capacity: usize) {
        let is_outdated = |old: &Position| {
            let replaces = |new: &Position| new.overlaps(old) || new.is_of_namesake(old);
            seen.is_untracked(old.table) || seen.positions.iter().any(replaces)
        };
        self.positions.retain(|it| !is_outdated(it));
        self.positions.extend(&seen.positions);
        self.untracked |= seen.untracked;
        self.shrink(capacity);
    }

    fn is_untracked(&self, table: u64) -> bool {
        self.untracked & bit(table) != 0
    }

    fn shrink(&mut self, capacity: usize) {
        let excess = self.positions.len().saturating_sub(capacity);
        for dropped in self.positions.drain(..excess) {
            self.untracked |= bit(dropped.table);
        }
    }
}

impl From<Position> for SessionToken {
    fn from(position: Position) -> Self {
        Self { positions: Vec::from([position]), untracked: 0 }
    }
}
