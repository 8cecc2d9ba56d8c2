//! Reads back entries that a lagging peer needs but that the core has already released from memory.
//!
//! The most recent applied entries stay in a window in memory. Older ones are read from the
//! write-ahead log, at the positions that `layout` records.

use crate::layout::{Part, Positions};
use crate::limits::{
    SKIPPED_BYTES_MAX, WINDOW_BYTES_MAX, WINDOW_ENTRIES_IDLE, WINDOW_ENTRIES_MAX,
    WINDOW_ENTRIES_MIN,
};
use crate::outbox::Outbox;
use crate::relocation::Copied;
use ringleader_core::group::{Entry, Message, Write};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};
use ringleader_storage::wal::{Lsn, ReadError, Record, Records, WalReader};
use ringleader_wire::limits::ENTRIES_LENGTH_MAX;
use ringleader_wire::record::{self, Logged, entry_length, length_of};
use ringleader_wire::{Command, DecodeError};
use std::collections::VecDeque;

/// An append to be built from the write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRange {
    /// The receiver.
    pub to: ReplicaId,
    /// The leader's term.
    pub term: Term,
    /// The entry before the first to send.
    pub prev: LogEnd,
    /// The last entry to send.
    pub last: LogEnd,
    /// The leader's commit index.
    pub commit: LogIndex,
    /// The end of this replica's log if the entries are for a candidate that pulls them, or `None`
    /// for an ordinary append.
    pub(crate) pulled_from: Option<LogEnd>,
    /// Where to find the entries.
    parts: Vec<Part>,
}

/// Why stored entries could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoredError {
    /// The log cannot be read.
    #[error("{0}")]
    Read(#[from] ReadError),
    /// A record cannot be decoded.
    #[error("record at position {position} of the log: {source}")]
    Record {
        /// The record's position in the log.
        position: Lsn,
        /// The decoding error.
        source: DecodeError,
    },
}

impl StoredRange {
    /// Describes how to read the entries after `prev` up to `last` from the log.
    pub(crate) fn new(
        positions: &Positions,
        (to, term): (ReplicaId, Term),
        (prev, last): (LogEnd, LogEnd),
        commit: LogIndex,
    ) -> Self {
        let parts = positions.parts(prev.index, last.index);
        Self { to, term, prev, last, commit, pulled_from: None, parts }
    }

    /// Builds the messages that carry the entries that were read. Returns no append if entries of
    /// the range are missing, unless the read stopped because it reached its size limit.
    fn messages(&self, Taken { entries, room, .. }: Taken) -> Vec<Message<Command>> {
        let wanted = self.last.index.0 - self.prev.index.0;
        let complete = entries.len() as u64 == wanted
            && entries.last().is_some_and(|last| last.term == self.last.term);
        let is_a_beginning = (self.pulled_from.is_some() || room.is_none()) && !entries.is_empty();
        if !complete && !is_a_beginning {
            return Vec::new();
        }
        let (term, prev, commit) = (self.term, self.prev, self.commit);
        let mut outbox = Outbox::default();
        let message = match self.pulled_from {
            None => Message::Append { term, prev, entries, commit },
            Some(log_end) => Message::Pulled { term, prev, entries, log_end, commit },
        };
        outbox.push(self.to, message);
        outbox.drain().map(|(_, message)| message).collect()
    }
}

/// Reads ranges from the log. Use one per peer: a peer that catches up needs consecutive ranges, so
/// the reader keeps its position.
#[derive(Debug)]
pub struct StoredReader {
    log: WalReader,
    stream: u64,
    cursor: Option<Cursor>,
}

/// A place in the log.
#[derive(Debug)]
struct Cursor {
    records: Records,
    /// The append record that was read last. It is kept because the next range may start inside it.
    held: Option<Append>,
}

/// A decoded append record.
#[derive(Debug)]
pub(crate) struct Append {
    position: Lsn,
    pub(crate) after: LogIndex,
    pub(crate) entries: Vec<Entry<Command>>,
}

impl Cursor {
    /// Returns whether continuing from this cursor soon reaches the entries of `part` from `next`
    /// on, so that no seek is needed.
    ///
    /// From a part's position on, the append records continue each other without a gap up to the
    /// part's last entry. No later record holds an entry of the part, because such a record would
    /// have ended the part. So if the cursor is at or after the part's position, and its record
    /// starts before `next`, the cursor is within the part. Records before the part's position may
    /// hold entries that have since been replaced, so the reader skips them.
    fn leads_to(&self, part: &Part, next: LogIndex) -> bool {
        let Some(held) = &self.held else { return false };
        match part.position.0.checked_sub(held.position.0) {
            None | Some(0) => held.after < next,
            Some(distance) => distance <= SKIPPED_BYTES_MAX,
        }
    }
}

impl StoredReader {
    /// Creates a reader for the records of one stream.
    #[must_use]
    pub fn new(log: WalReader, stream: u64) -> Self {
        Self { log, stream, cursor: None }
    }

    /// Reads the entries of a range and builds the messages that carry them. Returns no messages if
    /// the log does not hold exactly those entries. The leader will then request the read again.
    ///
    /// # Errors
    /// When the log cannot be read, which means that the node has lost data that it had made
    /// durable.
    pub fn read(&mut self, range: &StoredRange) -> Result<Vec<Message<Command>>, StoredError> {
        // A candidate gets one message, and asks for the rest.
        let room = if range.pulled_from.is_some() { ENTRIES_LENGTH_MAX } else { usize::MAX };
        self.read_up_to(range, room)
    }

    /// Reads entries from the start of a range, as many as fit in `room` bytes but at least one.
    pub(crate) fn read_up_to(
        &mut self,
        range: &StoredRange,
        room: usize,
    ) -> Result<Vec<Message<Command>>, StoredError> {
        let mut taken =
            Taken { next: range.prev.index.next(), entries: Vec::new(), room: Some(room) };
        for part in &range.parts {
            if taken.room.is_none() {
                break;
            }
            match self.read_part(part, &mut taken) {
                // The log has been trimmed since the read was requested.
                Err(StoredError::Read(ReadError::Trimmed { .. })) => return Ok(Vec::new()),
                done => done?,
            }
        }
        Ok(range.messages(taken))
    }

    fn read_part(&mut self, part: &Part, taken: &mut Taken) -> Result<(), StoredError> {
        let cursor = self.cursor.take().filter(|cursor| cursor.leads_to(part, taken.next));
        let mut is_fresh = cursor.is_none();
        let mut cursor = cursor.unwrap_or_else(|| self.seek(part));
        loop {
            if let Some(held) = &cursor.held
                && held.position >= part.position
            {
                taken.take_from(held, part.last);
            }
            if taken.next > part.last || taken.room.is_none() {
                break;
            }
            match cursor.records.next() {
                Some(found) => {
                    if let Some(held) = self.append_in(&found?)? {
                        cursor.held = Some(held);
                    }
                }
                // An old cursor does not see the records that were appended after it was created,
                // so seek again.
                None if !is_fresh => (cursor, is_fresh) = (self.seek(part), true),
                None => break,
            }
        }
        self.cursor = Some(cursor);
        Ok(())
    }

    fn seek(&self, part: &Part) -> Cursor {
        Cursor { records: self.log.records(part.position), held: None }
    }

    fn append_in(&self, found: &Record) -> Result<Option<Append>, StoredError> {
        if found.stream == self.stream { Append::of(found) } else { Ok(None) }
    }
}

impl Append {
    /// Decodes an append record or a relocated copy of one. Returns `None` for any other record.
    pub(crate) fn of(found: &Record) -> Result<Option<Self>, StoredError> {
        let position = found.lsn;
        let payload = Copied::of(&found.payload).map_or(&found.payload[..], |copied| copied.record);
        match record::decode_any(payload) {
            Ok(Logged::Write(Write::Append { after, entries })) => {
                Ok(Some(Self { position, after, entries }))
            }
            Ok(
                Logged::Write(Write::Ballot { .. } | Write::Trim { .. } | Write::Install { .. })
                | Logged::Base(_),
            ) => Ok(None),
            Err(source) => Err(StoredError::Record { position, source }),
        }
    }
}

/// The entries of a range that were found so far.
struct Taken {
    next: LogIndex,
    entries: Vec<Entry<Command>>,
    /// The bytes left, or `None` once an entry did not fit. The first entry is always taken.
    room: Option<usize>,
}

impl Taken {
    /// Takes from a record the entries from `next` up to `last`.
    fn take_from(&mut self, found: &Append, last: LogIndex) {
        for (index, entry) in (found.after.0 + 1..).map(LogIndex).zip(&found.entries) {
            if index == self.next && index <= last {
                self.room = self.room.and_then(|room| room.checked_sub(entry_length(entry)));
                if self.room.is_some() || self.entries.is_empty() {
                    self.entries.push(entry.clone());
                    self.next = index.next();
                }
            }
        }
    }
}

/// Applied entries that are still in memory.
#[derive(Debug, Default)]
pub(crate) struct Stored {
    window: VecDeque<Entry<Command>>,
    /// Index of the last entry of the window.
    end: LogIndex,
    bytes: usize,
}

impl Stored {
    /// Creates an empty window that ends at `applied`. The entries up to there exist only in the
    /// log.
    pub(crate) fn recovered(applied: LogIndex) -> Self {
        Self { end: applied, ..Self::default() }
    }

    /// Adds the next applied entry to the window, and drops the oldest entries if the window is too
    /// large.
    pub(crate) fn keep(&mut self, index: LogIndex, entry: Entry<Command>) {
        assert_eq!(index, self.end.next(), "entries are applied in order");
        self.end = index;
        self.bytes += length_of(std::slice::from_ref(&entry));
        self.window.push_back(entry);
        self.shrink_to(WINDOW_ENTRIES_MAX);
    }

    /// Shrinks the window, given that no peer is known to lack an entry up to `upto`.
    pub(crate) fn held_by_all(&mut self, upto: LogIndex) {
        let lacking = usize::try_from(self.end.0.saturating_sub(upto.0)).unwrap_or(usize::MAX);
        self.shrink_to(lacking.max(WINDOW_ENTRIES_MIN));
    }

    /// Drops all but the last few entries. Keeping those saves an idle replica a disk read when its
    /// log is relocated.
    pub(crate) fn shrink(&mut self) {
        self.shrink_to(WINDOW_ENTRIES_IDLE);
        self.window.shrink_to_fit();
    }

    fn shrink_to(&mut self, entries: usize) {
        while self.window.len() > entries || self.bytes > WINDOW_BYTES_MAX {
            let Some(oldest) = self.window.pop_front() else { return };
            self.bytes -= length_of(std::slice::from_ref(&oldest));
        }
    }

    /// Empties the window after a snapshot up to `start` has been installed.
    pub(crate) fn begin_after(&mut self, start: LogIndex) {
        self.window.clear();
        (self.end, self.bytes) = (start, 0);
    }

    /// Returns an entry if it is in memory.
    pub(crate) fn entry(&self, index: LogIndex) -> Option<Entry<Command>> {
        let later = usize::try_from(self.end.0.checked_sub(index.0)?).ok()?;
        self.window.iter().nth_back(later).cloned()
    }

    /// Returns the entries after `prev` up to `last`, if all of them are in memory.
    pub(crate) fn in_memory(&self, prev: LogIndex, last: LogIndex) -> Option<Vec<Entry<Command>>> {
        let before = self.end.0 - self.window.len() as u64;
        let skip = usize::try_from(prev.0.checked_sub(before)?).ok()?;
        let count = usize::try_from(last.0.checked_sub(prev.0)?).ok()?;
        let entries = self.window.range(skip.min(self.window.len())..).take(count);
        let entries: Vec<_> = entries.cloned().collect();
        (entries.len() == count).then_some(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_holds_what_a_peer_lacks_and_a_little_more() {
        let mut stored = Stored::default();
        for index in 1..=3_000 {
            let payload = ringleader_core::group::Payload::NoOp;
            stored.keep(LogIndex(index), Entry { term: Term(1), payload });
        }
        for (held, kept_after) in [(500, 500), (3_000, 3_000 - WINDOW_ENTRIES_MIN as u64)] {
            stored.held_by_all(LogIndex(held));
            let has = |prev| stored.in_memory(LogIndex(prev), LogIndex(3_000)).is_some();
            assert!(has(kept_after) && !has(kept_after - 1));
        }
    }
}
