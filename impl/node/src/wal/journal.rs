//! Journals: streams of the write-ahead log that belong to no replica. They share the log's group
//! commit, and keep the log from being trimmed until their owners release their records.

use super::writer::LogQueue;
use crate::limits::JOURNAL_STREAMS;
use ringleader_core::ids::IoNumber;
use ringleader_replica::LogRecord;
use ringleader_storage::wal::{Lsn, Record};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use tokio::sync::{oneshot, watch};

/// Why a record was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JournalError {
    /// Too much data is waiting for the disk. The record was not written.
    #[error("too much waits for the disk of this node")]
    Busy,
    /// The record does not fit in a segment of the log. It was not written.
    #[error("the record is longer than the limit of {0} bytes")]
    TooLong(usize),
    /// The node has stopped. The record may have been written.
    #[error("this node has stopped")]
    Stopped,
}

/// A handle to one journal. Clones refer to the same journal, and must stay on the node's thread.
#[derive(Clone, Debug)]
pub struct Journal {
    journals: Rc<Journals>,
    stream: u64,
}

impl Journal {
    pub(crate) fn new(journals: Rc<Journals>, stream: u64) -> Self {
        assert!(JOURNAL_STREAMS.contains(&stream), "stream {stream} belongs to a replica");
        Self { journals, stream }
    }

    /// Takes the journal's records that the log held at startup, oldest first. They may include
    /// records that had already been released. A second call returns nothing.
    #[must_use]
    pub fn recovered(&self) -> Vec<Record> {
        self.with(|stream| std::mem::take(&mut stream.recovered))
    }

    /// Queues a record immediately, after all earlier records. The future yields the record's
    /// position once it is durable. Dropping the future does not cancel the write.
    ///
    /// # Errors
    /// When the record is refused, or the node stops before it is durable.
    pub fn append(
        &self,
        bytes: Vec<u8>,
    ) -> impl Future<Output = Result<Lsn, JournalError>> + use<> {
        let queued = self.queue(bytes);
        async { queued?.await.map_err(|_| JournalError::Stopped) }
    }

    /// Releases the durable records below this position. Until they are released, records keep the
    /// whole log from being trimmed past them. A position above the last durable record releases
    /// all records.
    pub fn release(&self, below: Lsn) {
        self.with(|stream| {
            stream.needed = stream.needed.filter(|_| below <= stream.last).map(|it| it.max(below));
        });
        self.journals.publish();
    }

    /// Returns how many bytes of the log this journal keeps from being trimmed, including the bytes
    /// of other streams.
    #[must_use]
    pub fn bytes_held(&self) -> u64 {
        let end = self.journals.end.get();
        self.with(|stream| stream.needed).map_or(0, |needed| end.0.saturating_sub(needed.0))
    }

    fn queue(&self, bytes: Vec<u8>) -> Result<oneshot::Receiver<Lsn>, JournalError> {
        let Journals { queue, is_closed, .. } = &*self.journals;
        if is_closed.get() {
            return Err(JournalError::Stopped);
        }
        if bytes.len() > queue.record_bytes_max() {
            return Err(JournalError::TooLong(queue.record_bytes_max()));
        }
        if queue.is_long() {
            return Err(JournalError::Busy);
        }
        let (durable, answer) = oneshot::channel();
        self.with(|stream| stream.waiting.push_back(durable));
        queue.push(self.stream, LogRecord { io: IoNumber::NONE, bytes });
        Ok(answer)
    }

    fn with<T>(&self, work: impl FnOnce(&mut Stream) -> T) -> T {
        work(self.journals.streams.borrow_mut().entry(self.stream).or_default())
    }
}

/// All journals of a node, and the position below which no stream needs the log.
#[derive(Debug)]
pub(crate) struct Journals {
    queue: LogQueue,
    streams: RefCell<BTreeMap<u64, Stream>>,
    /// The position below which the replicas need no records.
    replicas_need: Cell<Lsn>,
    /// The position of the last durable record of any stream.
    end: Cell<Lsn>,
    trim_below: watch::Sender<Lsn>,
    is_closed: Cell<bool>,
}

#[derive(Debug, Default)]
struct Stream {
    recovered: Vec<Record>,
    /// A reply channel for each record that is not durable yet, oldest first.
    waiting: VecDeque<oneshot::Sender<Lsn>>,
    /// The position of the first durable record that is still needed, or `None` if all have been
    /// released.
    needed: Option<Lsn>,
    /// The position of the last durable record.
    last: Lsn,
}

impl Stream {
    fn hold(&mut self, lsn: Lsn) {
        debug_assert!(lsn >= self.last, "records become durable in order");
        self.needed.get_or_insert(lsn);
        self.last = lsn;
    }
}

impl Journals {
    pub(crate) fn new(queue: LogQueue, recovered: Vec<Record>, end: Lsn) -> Self {
        let mut streams = BTreeMap::<u64, Stream>::new();
        for record in recovered {
            let stream = streams.entry(record.stream).or_default();
            stream.hold(record.lsn);
            stream.recovered.push(record);
        }
        Self {
            queue,
            streams: RefCell::new(streams),
            replicas_need: Cell::default(),
            end: Cell::new(end),
            trim_below: watch::Sender::default(),
            is_closed: Cell::new(false),
        }
    }

    /// Returns a receiver for the position below which the log may be trimmed. It is notified
    /// whenever that position rises.
    pub(crate) fn trim_below(&self) -> watch::Receiver<Lsn> {
        self.trim_below.subscribe()
    }

    /// Notes that the records at `positions` are durable. `journal` is their journal's stream, or
    /// `None` if they belong to a replica.
    pub(crate) fn durable(&self, journal: Option<u64>, positions: &[Lsn]) {
        self.end.set(self.end.get().max(positions.last().copied().unwrap_or_default()));
        let Some(stream) = journal else { return };
        let mut streams = self.streams.borrow_mut();
        let stream = streams.entry(stream).or_default();
        for &lsn in positions {
            stream.hold(lsn);
            // The task that appended the record may have stopped waiting.
            let _ = stream.waiting.pop_front().expect("one for each record").send(lsn);
        }
    }

    /// Notes that the replicas need no record below this position. Every journal record below it
    /// must already have been reported to [`Journals::durable`].
    pub(crate) fn replicas_release(&self, below: Lsn) {
        self.replicas_need.set(below);
        self.publish();
    }

    /// Fails all pending and future appends, because the node has stopped.
    pub(crate) fn close(&self) {
        self.is_closed.set(true);
        self.streams.borrow_mut().values_mut().for_each(|stream| stream.waiting.clear());
    }

    fn publish(&self) {
        let streams = self.streams.borrow();
        let needed = streams.values().filter_map(|stream| stream.needed);
        let below = needed.fold(self.replicas_need.get(), Lsn::min);
        self.trim_below.send_if_modified(|known| {
            let rises = below > *known;
            *known = below.max(*known);
            rises
        });
    }
}
