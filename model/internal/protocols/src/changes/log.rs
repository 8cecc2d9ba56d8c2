//! Sequence numbers and times of change records, and which records global indexes still need.

use crate::keyspace::range::Token;
use core::ops::Range;

/// The position and the time of a change record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Stamp {
    /// The sequence number. It increases with every change of an item, even across splits.
    pub sequence: u64,
    /// The time in milliseconds since 1970. It never decreases, even if the next leader's clock is
    /// behind.
    pub unix_ms: u64,
}

/// The records from before a split that are still undelivered. The right half of the split waits
/// for their delivery before it delivers its own records to global indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Handover {
    /// The first token of the parent, whose owner holds the records from before the split.
    pub parent: Token,
    /// The sequence number below which the records are from before the split.
    pub end: u64,
}

/// The counters of the change records of one partition of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ChangeLog {
    next: u64,
    unix_ms: u64,
    /// The first sequence number that global indexes may still need. Invariant: at most `needed`.
    delivered: u64,
    /// The sequence number after the last record that global indexes need. Invariant: at most
    /// `next`.
    needed: u64,
    handover: Option<Handover>,
}

impl ChangeLog {
    /// The sequence number of the next record.
    #[must_use]
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The time of the last record.
    #[must_use]
    pub fn unix_ms(&self) -> u64 {
        self.unix_ms
    }

    /// Stamps a record that is written at `now_unix_ms` by the proposer's clock.
    pub fn append(&mut self, now_unix_ms: u64, is_for_indexes: bool) -> Stamp {
        self.unix_ms = self.unix_ms.max(now_unix_ms);
        let sequence = self.next;
        self.next += 1;
        if is_for_indexes {
            if self.delivered == self.needed {
                self.delivered = sequence;
            }
            self.needed = self.next;
        }
        debug_assert!(
            self.delivered <= self.needed && self.needed <= self.next,
            "the undelivered records are not within the log"
        );
        Stamp { sequence, unix_ms: self.unix_ms }
    }

    /// Skips the sequence numbers below `first`, because indexes and readers may have seen them in
    /// records that were lost.
    pub fn skip_to(&mut self, first: u64) {
        self.next = self.next.max(first);
    }

    /// Moves the log's time back to `now_unix_ms`. Call this after a wrong clock has put the time
    /// ahead and the records have been re-timestamped.
    pub fn reset_time(&mut self, now_unix_ms: u64) {
        self.unix_ms = self.unix_ms.min(now_unix_ms);
    }

    /// Reserves a stamp for the start of a shard. No record has its sequence number, and its time
    /// is later than that of all earlier stamps.
    pub(super) fn reserve(&mut self, now_unix_ms: u64) -> Stamp {
        self.append(now_unix_ms.max(self.unix_ms.saturating_add(1)), false)
    }

    /// The records that global indexes may still need.
    #[must_use]
    pub fn undelivered(&self) -> Range<u64> {
        self.delivered..self.needed
    }

    /// Returns the sequence numbers that may be sent to global indexes now. The range is empty
    /// while this log waits for a handover.
    #[must_use]
    pub fn deliverable(&self) -> Range<u64> {
        if self.handover.is_some() { 0..0 } else { self.undelivered() }
    }

    /// Records that every index partition has applied the records below `end`.
    pub fn acknowledge(&mut self, end: u64) {
        self.delivered = end.clamp(self.delivered, self.needed);
    }

    /// Returns whether global indexes reflect all changes of this key range with sequence numbers
    /// below `end`, including changes from before its splits. Once true, the result stays true.
    #[must_use]
    pub fn has_delivered(&self, end: u64) -> bool {
        self.handover.is_none() && self.delivered >= end.min(self.needed)
    }

    /// Returns the log for the right half of a split. This log, whose range begins at `first`,
    /// continues as the log of the left half.
    #[must_use]
    pub fn split(&self, first: Token) -> Self {
        let handover = Handover { parent: first, end: self.next };
        Self {
            next: self.next,
            unix_ms: self.unix_ms,
            delivered: self.next,
            needed: self.next,
            handover: (!self.has_delivered(self.next)).then_some(handover),
        }
    }

    /// Returns the handover that this log waits for, if any.
    #[must_use]
    pub fn handover(&self) -> Option<Handover> {
        self.handover
    }

    /// Ends the wait for a handover if `parent` has delivered all records from before the split.
    /// `parent` must be a committed state of the log that [`Handover::parent`] names.
    pub fn take_over(&mut self, parent: &Self) {
        self.handover.take_if(|handover| parent.has_delivered(handover.end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_never_falls() {
        let mut log = ChangeLog::default();
        assert_eq!([7, 3, 9].map(|now| log.append(now, false).unix_ms), [7, 7, 9]);
        assert_eq!(log.split(Token(0)).append(1, false), Stamp { sequence: 3, unix_ms: 9 });
    }

    #[test]
    fn records_that_no_index_needs_are_skipped() {
        let mut log = ChangeLog::default();
        for is_for_indexes in [false, true, false, true, false] {
            log.append(0, is_for_indexes);
        }
        assert_eq!(log.deliverable(), 1..4);
        log.acknowledge(9);
        log.acknowledge(2);
        assert!(log.deliverable().is_empty() && log.has_delivered(5));
    }

    #[test]
    fn a_right_half_waits_for_all_its_ancestors() {
        let mut left = ChangeLog::default();
        left.append(0, true);
        let mut middle = left.split(Token(0));
        let mut right = middle.split(Token(5));
        right.append(0, true);
        middle.take_over(&left);
        right.take_over(&middle);
        assert!(right.deliverable().is_empty());
        left.acknowledge(1);
        middle.take_over(&left);
        right.take_over(&middle);
        assert_eq!(right.deliverable(), 1..2);
    }
}
