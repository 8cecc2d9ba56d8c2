//! The rules that make a backup of many partitions consistent.
//!
//! While a table is archived, each of its groups keeps a *journal*: every write, with the old and the new item and
//! a time from the group's [`Clock`]. A coordinator works in *rounds*. It has every group *seal* a time, waits for
//! the transactions that held locks then, and archives the journals. Between rounds it copies the items, which go
//! on changing. The [`Timeline`] says which times can be restored from all this, and [`Choice`] finds the value
//! that one item had at such a time.
//!
//! * `BACKUP-1` a restore holds every transaction whole or not at all;
//! * `BACKUP-2` with each write, a restore holds all earlier writes of that item;
//! * `BACKUP-3` a restore holds exactly the journaled writes up to its time, also those that are applied later.

#[doc(hidden)]
pub mod common_time;
pub mod deletion;
#[doc(hidden)]
pub mod restore;
#[doc(hidden)]
pub mod retention;

/// Dates the writes of one group, in milliseconds since 1970. Both halves of a split inherit it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Clock(pub u64);

impl Clock {
    /// The time of a write that takes one log entry.
    pub fn stamp(&mut self, proposed_ms: u64) -> u64 {
        self.0 = self.0.max(proposed_ms);
        self.0
    }

    /// The earliest time at which a transaction may commit, if it prepares now.
    #[must_use]
    pub fn earliest_commit(self) -> u64 {
        self.0
    }

    /// Finishes a part of a committed transaction, and returns the time of its write.
    pub fn finish(&mut self, commit_ms: u64) -> u64 {
        self.0 = self.0.max(commit_ms);
        commit_ms
    }

    /// From now on, only transactions that have already prepared can write at or before this time.
    pub fn seal(&mut self, until_ms: u64) {
        self.0 = self.0.max(until_ms.saturating_add(1));
    }
}

/// The time of a commit, given the latest of its participants' [earliest times](Clock::earliest_commit).
#[must_use]
pub fn commit_time(proposed_ms: u64, earliest_ms: u64) -> u64 {
    proposed_ms.max(earliest_ms)
}

/// Whether a journal has every write up to a sealed time, given the holders of locks at the seal and now.
pub fn is_settled<T: PartialEq>(at_seal: &[T], now: &[T]) -> bool {
    !now.iter().any(|holder| at_seal.contains(holder))
}

/// A copy of all items. It needs the journals of its first round and of all later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Base {
    /// The round in which the copy began.
    pub first_round: u64,
    /// The earliest time that can be restored from it.
    pub from_ms: u64,
}

/// What the rounds of one unbroken series have achieved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Timeline {
    /// The number of the next round.
    pub round: u64,
    /// The archive has every write up to this time.
    pub sealed_ms: u64,
    /// The latest clock of any group in the last complete round.
    pub clock_ms: u64,
    /// Whether every group keeps a journal.
    pub is_journaled: bool,
    /// The copy from which the times of the last round are restored.
    pub base: Option<Base>,
    /// The copy that will replace it.
    pub next_base: Option<Base>,
    /// Whether all items of that copy have been read.
    is_copied: bool,
}

impl Timeline {
    /// The time that the next round seals.
    #[must_use]
    pub fn target(&self, now_ms: u64) -> u64 {
        now_ms.max(self.clock_ms)
    }

    /// Ends a round in which some group did not settle.
    pub fn end_partial_round(&mut self) {
        self.round += 1;
    }

    /// Ends a round in which every group has sealed `target_ms`, has settled, and has had its journal archived.
    /// Returns whether a new copy begins, which it does if it is wanted or there is none.
    pub fn end_round(&mut self, target_ms: u64, clock_ms: u64, wants_copy: bool) -> bool {
        assert!(target_ms >= self.sealed_ms, "BACKUP-3: the sealed time falls");
        // This round has archived every write that the copy can have seen.
        let is_usable = |it: &mut Base| self.base.is_none() || it.from_ms <= self.sealed_ms;
        if self.is_copied
            && let Some(base) = self.next_base.take_if(is_usable)
        {
            (self.base, self.is_copied) = (Some(base), false);
        }
        (self.round, self.sealed_ms, self.clock_ms) = (self.round + 1, target_ms, clock_ms);
        // A transaction that has a part in no journal has finished by the end of the second round.
        let may_copy = self.is_journaled && self.next_base.is_none();
        let begins = may_copy && (wants_copy || self.base.is_none());
        if begins {
            self.next_base = Some(Base { first_round: self.round, from_ms: clock_ms });
        }
        self.is_journaled = true;
        begins
    }

    /// Notes, between two rounds, that all items of the copy have been read.
    pub fn end_copy(&mut self) {
        self.is_copied = self.next_base.is_some();
    }

    /// Whether the rounds so far reach a time. The first timeline that does names the base for that time.
    #[must_use]
    pub fn reaches(&self, time_ms: u64) -> bool {
        self.base.is_some() && time_ms <= self.sealed_ms
    }
}

/// How well a record tells an item's value at some time. The greatest choice decides, and an item without a record
/// is as the copy has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Choice {
    /// The old item of a later write, which the copy may have seen. The first such write counts.
    Old(core::cmp::Reverse<u64>),
    /// The new item of a write up to that time. The last such write counts.
    New(u64),
}

impl Choice {
    /// What the record with this sequence number and time offers for `wanted_ms`.
    #[must_use]
    pub fn of(sequence: u64, record_ms: u64, wanted_ms: u64) -> Self {
        if record_ms <= wanted_ms {
            Self::New(sequence)
        } else {
            Self::Old(core::cmp::Reverse(sequence))
        }
    }
}
