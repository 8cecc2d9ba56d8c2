//! Base records, which allow the front of the write-ahead log to be deleted.
//!
//! Recovery replays all of a replica's records, so a record can be deleted only if a later record
//! summarizes it. A *base record* is such a summary. It is written every few megabytes, and holds
//! the hard state and the shape of the Raft log. The write-ahead log may be trimmed up to a base
//! record if every entry that is still needed is in a later record.
//!
//! ```text
//! records    ... | base | 41..90 | base | 91..140 | trim 95 | base | ...
//! needed                                  ^ entry 96
//! goes       ....................^ up to the last base before that
//! ```
//!
//! Invariant: `BASE-1` recovery from a base yields the same state as recovery from the first
//! record, except for the payloads of trimmed entries.

use ringleader_storage::wal::Lsn;
use std::collections::VecDeque;

/// Tracks the base records in one replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Bases {
    /// The bytes of records written since the last base record.
    bytes: usize,
    /// The end of the shared log when the last base record was written, or when the replica
    /// started.
    written_at: Option<Lsn>,
    /// Whether a base record is due because other groups have written a lot since `written_at`.
    overdue: bool,
    /// The positions of the durable bases, oldest first.
    positions: VecDeque<Lsn>,
    /// The last position that `begin` returned.
    said: Lsn,
}

impl Bases {
    /// Counts a record, and returns whether a base must follow it.
    pub(crate) fn is_due_after(&mut self, bytes: usize, interval_bytes: usize) -> bool {
        self.bytes += bytes;
        let due = self.bytes >= interval_bytes || self.overdue;
        if due {
            (self.bytes, self.overdue, self.written_at) = (0, false, None);
        }
        due
    }

    /// Notes the current end of the shared log, and makes a base record due once the log has grown
    /// by more than `most` bytes since the last one. The shared log cannot be trimmed past any
    /// replica's last base record, so a nearly idle replica would otherwise hold up trimming.
    pub(crate) fn log_ends(&mut self, end: Lsn, most: u64) {
        let written_at = self.written_at.get_or_insert(end).0;
        self.overdue |= end.0.saturating_sub(written_at) > most;
    }

    /// Notes that the base record at `position` is durable.
    pub(crate) fn found(&mut self, position: Lsn) {
        self.positions.push_back(position);
    }

    /// Forgets all earlier base records, because a relocated copy of the replica's log begins at
    /// `position`.
    pub(crate) fn restart(&mut self, position: Lsn) {
        self.positions = VecDeque::from([position]);
    }

    /// Returns the position of the oldest known base record.
    pub(crate) fn first(&self) -> Option<Lsn> {
        self.positions.front().copied()
    }

    /// Returns the position up to which the log may be trimmed, given that the records from
    /// `needed` on must be kept. Returns `None` if that position has not advanced since the last
    /// call.
    pub(crate) fn begin(&mut self, needed: Lsn) -> Option<Lsn> {
        while self.positions.get(1).is_some_and(|&next| next <= needed) {
            self.positions.pop_front();
        }
        let first = *self.positions.front().filter(|&&first| first <= needed)?;
        (first > self.said).then(|| {
            self.said = first;
            first
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_begins_at_the_last_base_before_what_is_needed() {
        let mut bases = Bases::default();
        assert_eq!(bases.begin(Lsn(100)), None, "without a base nothing goes");
        for position in [10, 20, 30] {
            bases.found(Lsn(position));
        }
        assert_eq!(bases.begin(Lsn(9)), None);
        assert_eq!(bases.begin(Lsn(20)), Some(Lsn(20)));
        assert_eq!(bases.begin(Lsn(29)), None, "that was said");
        assert_eq!(bases.begin(Lsn(1000)), Some(Lsn(30)));
    }

    #[test]
    fn a_base_is_due_once_others_have_written_much() {
        let mut bases = Bases::default();
        bases.log_ends(Lsn(1_000), 500);
        assert!(!bases.is_due_after(1, 100));
        bases.log_ends(Lsn(1_501), 500);
        assert!(bases.is_due_after(1, 100));
        bases.log_ends(Lsn(1_600), 500);
        assert!(!bases.is_due_after(1, 100), "it counts from there");
    }

    #[test]
    fn a_base_is_due_by_bytes() {
        let mut bases = Bases::default();
        let due: Vec<bool> = (0..6).map(|_| bases.is_due_after(40, 100)).collect();
        assert_eq!(due, [false, false, true, false, false, true]);
    }
}
