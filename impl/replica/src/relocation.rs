//! Relocation copies a replica's whole log to the end of the shared write-ahead log, so that its
//! old records do not keep the shared log from being trimmed. Relocation involves no peer, so it
//! also works for a group that is idle, halted or without a leader. The records of a copy have this
//! format:
//!
//! ```text
//! offset  0   1                         2 ..
//! bytes   3   flags: 1 first, 2 last    an ordinary record
//!
//! first   a base of the log without its entries
//! ...     appends with all entries
//! last    a base of the whole log
//! ```
//!
//! Invariant: `RELOCATE-1` recovery uses a copy only if the copy's last record is present, and no
//! earlier record is trimmed until that last record is durable.
//!
//! Source: the rewriting of idle logs in `TiKV`'s raft-engine.

use crate::action::{Action, LogRecord};
use crate::layout::Part;
use crate::limits::BASE_ENTRIES_MAX;
use crate::log_batch::{Extent, LogBatch};
use crate::replica::Replica;
use crate::state::ReplicatedState;
use crate::stored::{Append, StoredError};
use ringleader_core::group::{Durable, Entry, Log, SnapshotMark, Write};
use ringleader_core::ids::LogIndex;
use ringleader_storage::wal::{ReadError, WalReader};
use ringleader_wire::{Command, record};
use std::collections::{BTreeMap, VecDeque};

/// The first byte of a record that is part of a copy.
const COPIED: u8 = 3;
const FIRST: u8 = 1;
const LAST: u8 = 2;

/// A record that is part of a copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Copied<'r> {
    pub(crate) is_first: bool,
    pub(crate) is_last: bool,
    pub(crate) record: &'r [u8],
}

impl<'r> Copied<'r> {
    pub(crate) fn of(payload: &'r [u8]) -> Option<Self> {
        let [COPIED, flags, record @ ..] = payload else { return None };
        Some(Self { is_first: flags & FIRST != 0, is_last: flags & LAST != 0, record })
    }
}

/// The size of a replica's last relocated copy. The log is at least that large until it is next
/// trimmed.
#[derive(Debug, Default)]
pub(crate) struct LastCopy {
    start: LogIndex,
    bytes: u64,
}

/// A replica's *released* entries, which the Raft machine has dropped from memory. A relocation
/// collects them here.
#[derive(Debug, Default)]
pub(crate) struct Released {
    /// The index just before the first of `entries`.
    after: LogIndex,
    entries: Vec<Entry<Command>>,
    /// The locations of the entries that have not been read yet.
    parts: VecDeque<Part>,
}

impl Released {
    pub(crate) fn is_complete(&self) -> bool {
        self.parts.is_empty()
    }

    fn last(&self) -> LogIndex {
        LogIndex(self.after.0 + self.entries.len() as u64)
    }
}

/// Reads the missing entries of many streams, in one pass over the log.
pub(crate) fn gather(
    log: &WalReader,
    streams: &mut BTreeMap<u64, Released>,
) -> Result<(), StoredError> {
    let firsts = streams.values().filter_map(|it| it.parts.front());
    let Some(from) = firsts.clone().map(|part| part.position).min() else { return Ok(()) };
    let mut missing = firsts.count();
    for found in log.records(from) {
        let found = match found {
            // The log was trimmed during the read, because a replica has advanced. The streams that
            // are still incomplete are relocated next time.
            Err(ReadError::Trimmed { .. }) => break,
            found => found?,
        };
        let wanted = streams.get_mut(&found.stream).filter(|it| !it.is_complete());
        let Some(released) = wanted else { continue };
        let Some(append) = Append::of(&found)? else { continue };
        for (index, entry) in (append.after.0 + 1..).map(LogIndex).zip(append.entries) {
            // Skip a record that lies before the part's position, because its entries have since
            // been replaced.
            let part = released.parts.front().filter(|part| part.position <= found.lsn);
            let Some(&Part { last, .. }) = part else { break };
            if index == released.last().next() {
                released.entries.push(entry);
                released.parts.pop_front_if(|_| index == last);
            }
        }
        missing -= usize::from(released.is_complete());
        if missing == 0 {
            break;
        }
    }
    Ok(())
}

impl<S: ReplicatedState> Replica<S> {
    /// Returns the released entries that a relocation needs if they are still in memory, and
    /// otherwise where to read them.
    pub(crate) fn released(&self) -> Released {
        let log = self.group.log();
        let (after, last) = (log.start().index, log.released());
        if after == last {
            return Released { after, ..Released::default() };
        }
        if let Some(entries) = self.stored.in_memory(after, last) {
            return Released { after, entries, parts: VecDeque::new() };
        }
        let parts = self.layout.positions.parts(after, last).into();
        Released { after, entries: Vec::new(), parts }
    }

    /// Estimates how many bytes a relocation would write. The average entry size reflects only this
    /// process's latest appends, so the size of the last copy serves as a lower bound.
    pub(crate) fn log_bytes(&self) -> u64 {
        let log = self.group.log();
        let copied =
            if self.last_copy.start == log.start().index { self.last_copy.bytes } else { 0 };
        copied.max((log.last().0 - log.start().index.0) * self.applying.entry_bytes as u64)
    }

    /// Adds a copy of the log to `actions`, which must already hold all earlier actions of this
    /// replica. Does nothing if the log has changed so that `released` and the entries in memory do
    /// not cover it anymore.
    pub(crate) fn relocate(&mut self, released: Released, actions: &mut Vec<Action>) {
        let (term, vote, log) = (self.group.term(), self.group.vote(), self.group.log());
        let (start, read) = (log.start(), released.last().max(log.start().index));
        if log.last().0 - log.released().0 > BASE_ENTRIES_MAX {
            return;
        }
        let newer = if read < log.released() {
            self.stored.in_memory(read, log.released())
        } else {
            Some(Vec::new())
        };
        let Some(newer) = newer else { return };
        let trimmed = usize::try_from(start.index.0 - released.after.0).unwrap_or(usize::MAX);
        let older = released.entries.into_iter().skip(trimmed);
        let entries = older.chain(newer).chain(log.entries_after(log.released(), u64::MAX));

        let mut empty = Log::default();
        if start.index > LogIndex::ZERO {
            let initial = (LogIndex::ZERO, self.group.first_members());
            let (members_index, members) = log.members_at(start.index).unwrap_or(initial);
            empty.install(SnapshotMark { end: start, members_index, members });
        }
        let (io, mut appends, mut after) = (self.last_record, LogBatch::default(), start.index);
        for entry in entries {
            appends.push(io, Write::Append { after, entries: vec![entry] });
            after = after.next();
        }
        assert_eq!(after, log.last(), "RELOCATE-1: a copy holds every entry");
        let base = |log| record::encode_base(Durable { term, vote, log });
        let first = (FIRST, base(empty), Extent::CopyBegins(start.index));
        let last = (LAST, base(log.clone()), Extent::CopyEnds);
        let appends = appends.drain().map(|(record, extent)| (0, record.bytes, extent));
        self.last_copy = LastCopy { start: start.index, bytes: 0 };
        for (flags, record, extent) in [first].into_iter().chain(appends).chain([last]) {
            self.records.push_back((io, extent));
            let bytes = [&[COPIED, flags][..], &record].concat();
            self.last_copy.bytes += bytes.len() as u64;
            actions.push(Action::Log(LogRecord { io, bytes }));
        }
    }
}
