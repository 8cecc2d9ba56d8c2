//! Reading committed records by position, from any thread.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
#[cfg(not(loom))]
use std::sync::{Mutex, MutexGuard};

#[cfg(loom)]
use loom::sync::{Mutex, MutexGuard};

use super::encrypted::Decoder;
use super::error::{Damage, ReadError};
use super::record::{self, Kind, View};
use super::traffic::TrafficCounters;
use super::trimmer::Spares;
use super::{BLOCK_LENGTH, Lsn, Options, files};
use crate::disk::{Disk, DiskFile};

/// The maximum number of segments that are kept open for readers. Each holds one descriptor, or two
/// if it has been written to.
const OPEN_SEGMENTS_MAX: usize = 4;

/// The number of bytes that an iterator reads at a time, so that a reader that wants one record
/// does not have to read a whole segment.
const READ_AHEAD_BYTES: u64 = 1 << 20;

/// The most recently used segments with their numbers, most recent first.
#[derive(Debug, Default)]
struct OpenSegments(VecDeque<(u64, Arc<dyn DiskFile>)>);

impl OpenSegments {
    fn take(&mut self, number: u64) -> Option<Arc<dyn DiskFile>> {
        let at = self.0.iter().position(|(its, _)| *its == number)?;
        self.0.remove(at).map(|(_, file)| file)
    }

    fn put(&mut self, number: u64, file: Arc<dyn DiskFile>) {
        self.take(number);
        self.0.truncate(OPEN_SEGMENTS_MAX - 1);
        self.0.push_front((number, file));
    }
}

/// A committed record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The record's position in the log.
    pub lsn: Lsn,
    /// The stream that the record belongs to.
    pub stream: u64,
    /// The bytes that were appended.
    pub payload: Vec<u8>,
}

/// The state that the log's writer, trimmer and readers share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) options: Options,
    /// The start and end of the log. The lock is held only to copy or store the value, which is
    /// negligible next to the accompanying read or sync.
    extent: Mutex<Extent>,
    /// The cache of open segments. The lock is held only for the lookup, not during reads.
    segments: Mutex<OpenSegments>,
    /// The trimmed segments that can be reused. The lock is held for the whole of a trim.
    pub(super) spares: Mutex<Spares>,
    pub(super) traffic: Arc<TrafficCounters>,
}

/// Where the log begins and ends.
#[derive(Debug)]
struct Extent {
    /// The number of the first segment. The trimmer updates it before any byte of an earlier
    /// segment changes.
    first: u64,
    /// The position below which everything is durable. The writer updates it after each sync.
    end: Lsn,
}

impl Shared {
    pub(super) fn new(disk: Arc<dyn Disk>, options: Options, first: u64, end: Lsn) -> Self {
        Self {
            disk,
            options,
            extent: Mutex::new(Extent { first, end }),
            segments: Mutex::default(),
            spares: Mutex::default(),
            traffic: Arc::default(),
        }
    }

    fn extent(&self) -> MutexGuard<'_, Extent> {
        self.extent.lock().expect("nothing panics under this lock")
    }

    /// Returns the number of the first segment.
    pub(super) fn first(&self) -> u64 {
        self.extent().first
    }

    /// Makes `first` the log's first segment for all readers.
    pub(super) fn publish_first(&self, first: u64) {
        // A reader that has read from a recycled segment checks `first` afterward, and so learns
        // that the segment was trimmed.
        let (before, end) = (self.first(), self.end());
        assert!(first >= before, "WAL-7: a trimmed segment never comes back");
        assert!(
            files::segment_start(&self.options, first) <= end,
            "WAL-7: the end is never trimmed"
        );
        self.extent().first = first;
        let mut segments = self.segments.lock().expect("nothing panics under this lock");
        segments.0.retain(|&(number, _)| number >= first);
    }

    /// Returns `error`, or a `Trimmed` error instead if the position has been trimmed in the
    /// meantime.
    fn unless_trimmed(&self, lsn: Lsn, error: ReadError) -> ReadError {
        let start = files::segment_first(&self.options, self.first());
        if lsn < start { ReadError::Trimmed { lsn, start } } else { error }
    }

    pub(super) fn end(&self) -> Lsn {
        self.extent().end
    }

    pub(super) fn publish_end(&self, end: Lsn) {
        assert!(end >= self.end(), "WAL-1: the durable end never moves back");
        assert!(end.0.is_multiple_of(BLOCK_LENGTH), "no acknowledged block is written again");
        self.extent().end = end;
    }

    pub(super) fn segment(&self, number: u64) -> io::Result<Arc<dyn DiskFile>> {
        let mut segments = self.segments.lock().expect("nothing panics under this lock");
        let file = match segments.take(number) {
            Some(file) => file,
            None => self.disk.open(&files::segment_name(number))?,
        };
        segments.put(number, Arc::clone(&file));
        Ok(file)
    }

    pub(super) fn keep_segment(&self, number: u64, file: Arc<dyn DiskFile>) {
        self.segments.lock().expect("nothing panics under this lock").put(number, file);
    }
}

/// Reads committed records. A reader is cheap to clone, and can be used while a commit is running.
#[derive(Clone, Debug)]
pub struct WalReader {
    pub(super) shared: Arc<Shared>,
}

impl WalReader {
    /// Returns the position below which everything is durable.
    #[must_use]
    pub fn end(&self) -> Lsn {
        self.shared.end()
    }

    /// Reads the record that starts at `lsn`.
    ///
    /// # Errors
    /// When the position is not committed or has been trimmed, the bytes are damaged, or the disk
    /// fails.
    pub fn read(&self, lsn: Lsn) -> Result<Record, ReadError> {
        let end = self.end();
        if lsn >= end {
            return Err(ReadError::NotCommitted { lsn, end });
        }
        self.committed(lsn).map_err(|error| self.shared.unless_trimmed(lsn, error))
    }

    fn committed(&self, lsn: Lsn) -> Result<Record, ReadError> {
        let options = &self.shared.options;
        let (number, offset) = files::locate(options, lsn);
        let room = options.segment_length - offset;
        let io = |source| ReadError::Io { file: files::segment_name(number), source };
        let file = self.shared.segment(number).map_err(io)?;
        // One block is enough for most records. The rest of a longer record is read once its length
        // is known.
        let mut bytes = vec![0; in_memory(room.min(BLOCK_LENGTH))];
        file.read_at(offset, &mut bytes).map_err(io)?;
        if let Some(header) = bytes.first_chunk() {
            let needed = record::span(record::claimed_length(header)).min(room);
            let have = bytes.len();
            if needed > have as u64 {
                bytes.resize(in_memory(needed), 0);
                file.read_at(offset + have as u64, &mut bytes[have..]).map_err(io)?;
            }
        }
        match Decoder::new(self.shared.disk.key()).decode(lsn, &bytes) {
            Ok(View { kind: Kind::Payload, stream, payload, .. }) => {
                Ok(Record { lsn, stream, payload: payload.to_vec() })
            }
            Ok(View { kind: Kind::Seal, .. }) => Err(self.damaged(lsn, "the end of a segment")),
            Err(bad) => Err(self.damaged(lsn, &bad.to_string())),
        }
    }

    /// Returns an iterator over the committed records from `from` up to the log's current end.
    /// `from` must be the position of a record, or the start or end of the log. If the iterator
    /// reaches trimmed records, it ends with [`ReadError::Trimmed`].
    #[must_use]
    pub fn records(&self, from: Lsn) -> Records {
        let (end, loaded) = (self.end(), None);
        let decoder = Decoder::new(self.shared.disk.key());
        Records { reader: self.clone(), decoder, next: from, end, loaded, failed: false }
    }

    fn damaged(&self, lsn: Lsn, found: &str) -> ReadError {
        let (number, offset) = files::locate(&self.shared.options, lsn);
        let (file, found) = (files::segment_name(number), found.to_owned());
        let expected = format!("the committed record of position {lsn}");
        ReadError::Damaged(Damage { file, offset, expected, found })
    }
}

/// An iterator over committed records, which reads ahead.
#[derive(Debug)]
pub struct Records {
    reader: WalReader,
    decoder: Decoder,
    next: Lsn,
    end: Lsn,
    loaded: Option<Loaded>,
    failed: bool,
}

/// The read-ahead buffer: committed bytes of the next record's segment, starting at that record or
/// at an earlier one.
#[derive(Debug)]
struct Loaded {
    number: u64,
    from: u64,
    bytes: Vec<u8>,
}

impl Records {
    /// Returns the committed bytes of a segment from `offset` on. The result has at least `length`
    /// bytes, if that many are committed.
    fn load(&mut self, number: u64, offset: u64, length: u64) -> Result<&[u8], ReadError> {
        let shared = &self.reader.shared;
        let committed = self.end.0 - files::segment_start(&shared.options, number).0;
        let room = committed.min(shared.options.segment_length) - offset;
        self.loaded.take_if(|it| it.number != number || it.from + (it.bytes.len() as u64) < offset);
        let Loaded { from, bytes, .. } =
            self.loaded.get_or_insert(Loaded { number, from: offset, bytes: Vec::new() });
        let held = *from + bytes.len() as u64 - offset;
        if held < length.min(room) {
            bytes.drain(..in_memory(offset - std::mem::replace(from, offset)));
            bytes.resize(in_memory(length.max(READ_AHEAD_BYTES).min(room)), 0);
            let missing = &mut bytes[in_memory(held)..];
            let io = |source| ReadError::Io { file: files::segment_name(number), source };
            shared.segment(number).and_then(|it| it.read_at(offset + held, missing)).map_err(io)?;
        }
        Ok(&bytes[in_memory(offset - *from)..])
    }

    fn advance(&mut self) -> Result<Option<Record>, ReadError> {
        while self.next < self.end {
            let options = self.reader.shared.options;
            let (number, offset) = files::locate(&options, self.next);
            if offset < files::SEGMENT_HEADER_LENGTH {
                self.next = files::segment_first(&options, number);
                continue;
            }
            let header = self.load(number, offset, record::span(0))?.first_chunk();
            let length = record::span(header.map_or(0, record::claimed_length));
            self.load(number, offset, length)?;
            let Loaded { from, bytes, .. } = self.loaded.as_ref().expect("loaded above");
            match self.decoder.decode(self.next, &bytes[in_memory(offset - from)..]) {
                Ok(view) => {
                    let after = self.next.0 + view.span();
                    self.next = match (view.kind, view.last) {
                        (Kind::Seal, _) => files::segment_first(&options, number + 1),
                        (Kind::Payload, true) => Lsn(after.next_multiple_of(BLOCK_LENGTH)),
                        (Kind::Payload, false) => Lsn(after),
                    };
                    if view.kind == Kind::Payload {
                        let View { lsn, stream, payload, .. } = view;
                        return Ok(Some(Record { lsn, stream, payload: payload.to_vec() }));
                    }
                }
                Err(bad) => return Err(self.reader.damaged(self.next, &bad.to_string())),
            }
        }
        Ok(None)
    }
}

impl Iterator for Records {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let next = self.advance().transpose().map(|found| {
            found.map_err(|error| self.reader.shared.unless_trimmed(self.next, error))
        });
        self.failed = matches!(next, Some(Err(_)));
        next
    }
}

/// Converts a length within a segment to `usize`. This cannot fail, because opening a log checks
/// that segments are at most 1 GiB long.
pub(super) fn in_memory(length: u64) -> usize {
    usize::try_from(length).expect("segment lengths are at most 1 GiB")
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::disk::SimulatedDisk;
    use crate::wal::Wal;

    #[test]
    fn records_cross_the_end_of_a_bounded_read() {
        let ahead = in_memory(READ_AHEAD_BYTES);
        // In these four cases the first read ends in the second record's payload, in its header,
        // just before it, and in the first record.
        for first in [200, 56, 40, 0].map(|less| ahead - less) {
            let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
            let mut wal =
                Wal::create(&disk, Options { owner: 1, segment_length: 8 << 20 }).unwrap();
            let payloads = [vec![1; first], vec![2; 500], vec![3; 3 * ahead], vec![4; 1]];
            let positions = payloads.each_ref().map(|it| wal.append(9, it));
            wal.commit().unwrap();
            let mut records = wal.reader().records(positions[0]);
            for payload in payloads {
                assert!(records.next().unwrap().unwrap().payload == payload);
                let needed = in_memory(record::span(payload.len()));
                assert!(records.loaded.as_ref().unwrap().bytes.len() <= needed.max(ahead));
            }
            assert!(records.next().is_none());
        }
    }
}
