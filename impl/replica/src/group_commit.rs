//! Group commit: the records that arrived during the last write are written with one sync.

use crate::action::{Event, LogRecord};
use ringleader_core::ids::IoNumber;
use ringleader_storage::wal::{Lsn, Wal, WriteError};
use std::collections::BTreeMap;

/// The stream of a replica that is the only one in its node's log.
pub const STREAM: u64 = 0;

/// Records that are durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// The last I/O that they cover.
    pub io: IoNumber,
    /// Where each of them is, in order.
    pub positions: Vec<Lsn>,
    /// How many bytes they have.
    pub bytes: usize,
}

impl Written {
    /// The event that reports them to the replica.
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

/// Like [`write_group`] for several replicas, each with its own stream and all with one sync.
/// Returns what was written to each stream.
///
/// # Errors
/// As those of [`write_group`].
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

/// Says that something is written once it is.
fn durable<T>(wal: &mut Wal, written: T) -> Result<T, WriteError> {
    wal.commit()?;
    Ok(written)
}
