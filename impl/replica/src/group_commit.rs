//! Group commit: all records that arrived during the previous write are written together, with one
//! sync.

use crate::action::{Event, LogRecord};
use ringleader_core::ids::IoNumber;
use ringleader_storage::wal::{Lsn, Wal, WriteError};
use std::collections::BTreeMap;

/// The log stream to use when a node's log holds only one replica.
pub const STREAM: u64 = 0;

/// A group of records that have become durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// The last I/O number that the records cover.
    pub io: IoNumber,
    /// The log position of each record, in order.
    pub positions: Vec<Lsn>,
    /// The total size of the records, in bytes.
    pub bytes: usize,
}

impl Written {
    /// Returns the event that reports these records to the replica.
    #[must_use]
    pub fn into_event(self) -> Event {
        Event::Durable { io: self.io, positions: self.positions }
    }

    fn append(&mut self, wal: &mut Wal, stream: u64, record: &LogRecord) {
        self.io = record.io;
        self.positions.push(wal.append(stream, &record.bytes));
        self.bytes += record.bytes.len();
    }
}

/// Appends the records to a stream of the log and makes them durable, with one sync.
///
/// # Errors
/// When the log cannot be written. None of the records may be considered durable, and the process
/// must end.
pub fn write_group(wal: &mut Wal, stream: u64, group: &[LogRecord]) -> Result<Written, WriteError> {
    let mut written = Written { positions: Vec::with_capacity(group.len()), ..Written::default() };
    for record in group {
        written.append(wal, stream, record);
    }
    durable(wal, written)
}

/// Writes the records of several replicas like [`write_group`], each to its own stream and all with
/// one sync. Returns what was written to each stream.
///
/// # Errors
/// The same as for [`write_group`].
pub fn write_groups<'r>(
    wal: &mut Wal,
    records: impl IntoIterator<Item = (u64, &'r LogRecord)>,
) -> Result<BTreeMap<u64, Written>, WriteError> {
    let mut all: BTreeMap<u64, Written> = BTreeMap::new();
    for (stream, record) in records {
        all.entry(stream).or_default().append(wal, stream, record);
    }
    durable(wal, all)
}

/// Commits the log, and returns `written` only once the commit has succeeded.
fn durable<T>(wal: &mut Wal, written: T) -> Result<T, WriteError> {
    wal.commit()?;
    Ok(written)
}
