//! Merges the writes of one batch into as few log records as possible.

use crate::action::LogRecord;
use ringleader_core::group::Write;
use ringleader_core::ids::{IoNumber, LogIndex};
use ringleader_wire::Command;
use ringleader_wire::record::{self, length_of};

/// Appends are merged up to this length. A longer record would save little, and might not fit in a small segment.
const MERGED_LENGTH_MAX: usize = 128 << 10;

/// What an encoded record does to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The record holds the hard state, and does not change the log.
    None,
    /// The record trims the log up to this entry.
    Trim(LogIndex),
    /// The record restarts the log after the snapshot that ends at this entry.
    Install(LogIndex),
    /// The record is a base record, which summarizes all earlier records.
    Base,
    /// The record begins a relocated copy of the log. The copy starts after this entry.
    CopyBegins(LogIndex),
    /// The record ends a relocated copy of the log. The copy replaces all earlier records.
    CopyEnds,
    /// The record truncates the log after the entry `after`, and appends `count` entries.
    Entries {
        /// The last entry that is kept.
        after: LogIndex,
        /// The number of appended entries.
        count: u64,
    },
}

/// Collects writes until the batch ends.
#[derive(Debug, Default)]
pub(crate) struct LogBatch {
    /// The latest write, into which the next write may still be merged, and the encoded length of
    /// its entries.
    open: Option<(IoNumber, Write<Command>, usize)>,
    records: Vec<(LogRecord, Extent)>,
}

impl LogBatch {
    /// Adds a write.
    pub(crate) fn push(&mut self, io: IoNumber, write: Write<Command>) {
        let added = match &write {
            Write::Ballot { .. } | Write::Trim { .. } | Write::Install { .. } => 0,
            Write::Append { entries, .. } => length_of(entries),
        };
        let write = match (&mut self.open, write) {
            (
                Some((open_io, Write::Append { after: open_after, entries: open }, length)),
                Write::Append { after, mut entries },
            ) if open_after.0 + open.len() as u64 == after.0
                && *length + added <= MERGED_LENGTH_MAX =>
            {
                open.append(&mut entries);
                *length += added;
                *open_io = io;
                return;
            }
            (_, write) => write,
        };
        self.close();
        self.open = Some((io, write, added));
    }

    fn close(&mut self) {
        if let Some((io, write, _)) = self.open.take() {
            let extent = match &write {
                Write::Ballot { .. } => Extent::None,
                Write::Trim { upto } => Extent::Trim(*upto),
                Write::Install { mark } => Extent::Install(mark.end.index),
                Write::Append { after, entries } => {
                    Extent::Entries { after: *after, count: entries.len() as u64 }
                }
            };
            self.records.push((LogRecord { io, bytes: record::encode(&write) }, extent));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_none() && self.records.is_empty()
    }

    /// Takes all collected writes as encoded records.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = (LogRecord, Extent)> {
        self.close();
        self.records.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_core::group::{Entry, Payload};
    use ringleader_core::ids::Term;

    fn append(after: u64, count: usize) -> Write<Command> {
        let entry = Entry { term: Term(1), payload: Payload::NoOp };
        Write::Append { after: LogIndex(after), entries: vec![entry; count] }
    }

    fn hard_state() -> Write<Command> {
        Write::Ballot { term: Term(2), vote: None }
    }

    fn records(writes: impl IntoIterator<Item = Write<Command>>) -> Vec<(u64, Write<Command>)> {
        let mut batch = LogBatch::default();
        for (io, write) in (1..).map(IoNumber).zip(writes) {
            batch.push(io, write);
        }
        let decoded = |bytes: &[u8]| record::decode(bytes).unwrap();
        batch.drain().map(|(record, _)| (record.io.0, decoded(&record.bytes))).collect()
    }

    #[test]
    fn appends_that_continue_each_other_are_one_record() {
        assert_eq!(records([append(3, 1), append(4, 2)]), [(2, append(3, 3))]);
    }

    #[test]
    fn a_long_run_of_appends_fits_in_small_segments() {
        let entry = Entry { term: Term(1), payload: Payload::Command(vec![7; 1_000].into()) };
        let write = |after| Write::Append { after: LogIndex(after), entries: vec![entry.clone()] };
        let lengths =
            records((0..600).map(write)).into_iter().map(|it| record::encode(&it.1).len());
        assert!((100_000..150_000).contains(&lengths.max().unwrap()));
    }

    #[test]
    fn what_replaces_a_suffix_is_a_record_of_its_own() {
        let writes = [append(3, 2), append(4, 1)];
        assert_eq!(records(writes.clone()), [(1, writes[0].clone()), (2, writes[1].clone())]);
    }

    #[test]
    fn a_hard_state_keeps_its_place() {
        let writes = [append(3, 1), hard_state(), append(4, 1)];
        assert_eq!(records(writes), [(1, append(3, 1)), (2, hard_state()), (3, append(4, 1))]);
    }
}
