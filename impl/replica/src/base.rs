//! Base records, which allow the front of the write-ahead log to be deleted.
//!
//! Recovery replays all of a replica's records, so none can be deleted unless something summarizes
//! them. A *base* does: written every few megabytes, it holds the hard state and the shape of the
//! log. The log may begin at a base if every entry that is still needed is in a later record.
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

/// The bases of one replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Bases {
    /// Bytes of records since the last base.
    bytes: usize,
    /// Where the log ended when the last one was written, or when the replica started.
    written_at: Option<Lsn>,
    /// Other groups have written so much since then that a base is due.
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

    /// Records the end of the shared log. It could not be trimmed beyond the last base of an idle
    /// replica, so the other groups' writes make a base due too.
    pub(crate) fn log_ends(&mut self, end: Lsn, most: u64) {
        let written_at = self.written_at.get_or_insert(end).0;
        self.overdue |= end.0.saturating_sub(written_at) > most;
    }

    /// A base is durable.
    pub(crate) fn found(&mut self, position: Lsn) {
        self.positions.push_back(position);
    }

    /// A copy of the log begins at `position`, so no earlier base is of use.
    pub(crate) fn restart(&mut self, position: Lsn) {
        self.positions = VecDeque::from([position]);
    }

    /// The position of the oldest base that is known.
    pub(crate) fn first(&self) -> Option<Lsn> {
        self.positions.front().copied()
    }

    /// Given that the records from `needed` on are needed, returns where the log may begin, if that
    /// has advanced.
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
