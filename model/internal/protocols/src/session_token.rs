//! Session tokens, which record what a client has written and read, so that its eventual reads
//! never go back in time.
//!
//! A replica returns its [`Position`] with the answer to a read. The router accepts the answer if
//! the client's token [allows](SessionToken::allows) that position. Otherwise it reads at the
//! leader, which is always up to date. The client gets back a token that includes the position of
//! the answer.
//!
//! The states of one key are ordered by the epoch of its owner, and within an epoch by that owner's
//! log index. The ranges of any two partitions are nested or disjoint, so of several overlapping
//! positions a token needs only the latest.
//!
//! A token has room for only a few positions. When it drops one, it marks that position's table as
//! *untracked*. If the token has no position for a range of an untracked table, that range is read
//! at the leader, whose answer provides a new position.
//!
//! * `TOKEN-1` a read sees the session's writes and whatever the session has read, or something later.
//! * `TOKEN-2` a replica that has caught up serves a tracked table without the leader.
//!
//! Source: Terry et al., "Session Guarantees for Weakly Consistent Replicated Data" (1994).

use crate::history::Era;
use crate::keyspace::{Descriptor, Epoch};
use alloc::vec::Vec;
use ringleader_core::ids::LogIndex;

/// The maximum number of positions in the server's tokens.
pub const POSITIONS_MAX: usize = 24;

/// The state of one replica of a table's partition: which range it owns, and how far it has applied
/// its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Position {
    /// A hash of the table's name.
    pub table: u64,
    /// The number that distinguishes the table from earlier and later tables with the same name.
    /// Incarnations are not ordered.
    pub incarnation: u64,
    /// The range that the replica owns, with its epoch.
    pub owned: Descriptor,
    /// The last entry that the replica has applied.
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

/// A lower bound on the state of every key that a client may be shown. The default value is the
/// token of a new session.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionToken {
    /// The positions, with the least recently confirmed one first.
    positions: Vec<Position>,
    /// A bit set of the untracked tables. Each table is hashed to one bit, so several tables may
    /// share a bit.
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

    /// Returns the positions and the bits of untracked tables, as [`Self::from_parts`] takes them.
    #[must_use]
    pub fn parts(&self) -> (&[Position], u64) {
        (&self.positions, self.untracked)
    }

    /// The token of a client that has seen a table in an unknown state.
    #[must_use]
    pub fn untracking(table: u64) -> Self {
        Self { positions: Vec::new(), untracked: bit(table) }
    }

    /// Converts a token from the form that clients hold to the form that a router of `era` uses, or
    /// back. A position from another era then looks like that of a different table with the same
    /// name, so the read goes to the leader.
    #[must_use]
    pub fn in_era(mut self, era: Era) -> Self {
        for position in &mut self.positions {
            position.incarnation ^= era.0;
        }
        self
    }

    /// Returns whether every read of this table must go to the leader, because the table is
    /// untracked and the token has no position for it.
    #[must_use]
    pub fn needs_leader(&self, table: u64) -> bool {
        self.is_untracked(table) && self.positions.iter().all(|it| it.table != table)
    }

    /// Returns whether a replica at this position is at least as up to date as the token requires,
    /// for the keys that the replica owns.
    #[must_use]
    pub fn allows(&self, position: &Position) -> bool {
        let overlapping = || self.positions.iter().filter(|it| it.overlaps(position));
        let is_known = !self.is_untracked(position.table) || overlapping().next().is_some();
        is_known
            && overlapping().all(|it| it.order() <= position.order())
            && !self.positions.iter().any(|it| it.is_of_namesake(position))
    }

    /// Merges another token into this one, keeping at most `capacity` positions. The two tokens may
    /// be in any order, or concurrent.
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

    /// Adds the positions in `seen`, which were returned to a request that was sent with this
    /// token. Each of them must either be allowed by this token, or have been reported by a leader
    /// during the request.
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
