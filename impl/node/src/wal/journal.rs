//! Journals: streams of the write-ahead log that belong to no replica. They share its group commit, and
//! hold back its trimming until their owners release their records.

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
    /// Too much waits for the disk. The record was not written.
    #[error("too much waits for the disk of this node")]
    Busy,
    /// The record does not fit in a segment of the log. It was not written.
    #[error("the record is longer than the limit of {0} bytes")]
    TooLong(usize),
    /// The node has stopped. The record may have been written.
    #[error("this node has stopped")]
    Stopped,
}

/// One journal. Clones are the same journal; they stay on the node's thread.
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

    /// Takes the records that the log held at start-up, oldest first. A second call returns none. Records
    /// that were released may be among them.
    #[must_use]
    pub fn recovered(&self) -> Vec<Record> {
        self.with(|stream| std::mem::take(&mut stream.recovered))
    }

    /// Queues a record now, after all earlier ones. The future yields its position once it is durable;
    /// dropping the future does not cancel the write.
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

    /// Says that the durable records below this position are no longer needed. Until then they keep the
    /// whole log from being trimmed. A position above the last durable record releases all of them.
    pub fn release(&self, below: Lsn) {
        self.with(|stream| {
            stream.needed = stream.needed.filter(|_| below <= stream.last).map(|it| it.max(below));
        });
        self.journals.publish();
    }

    /// How many bytes of the log, of any stream, this journal keeps from being trimmed.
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
    /// The replicas need no record below this.
    replicas_need: Cell<Lsn>,
    /// The last durable record of any stream.
    end: Cell<Lsn>,
    trim_below: watch::Sender<Lsn>,
    is_closed: Cell<bool>,
}

#[derive(Debug, Default)]
struct Stream {
    recovered: Vec<Record>,
    /// One for each record that is not durable yet, oldest first.
    waiting: VecDeque<oneshot::Sender<Lsn>>,
    /// Durable records from here on are needed. `None` if all are released.
    needed: Option<Lsn>,
    /// The last durable record.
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

    /// Reports the position below which the log may be trimmed, whenever it rises.
    pub(crate) fn trim_below(&self) -> watch::Receiver<Lsn> {
        self.trim_below.subscribe()
    }

    /// Records are durable: those of the journal with this stream, or else those of a replica.
    pub(crate) fn durable(&self, journal: Option<u64>, positions: &[Lsn]) {
        self.end.set(self.end.get().max(positions.last().copied().unwrap_or_default()));
        let Some(stream) = journal else { return };
        let mut streams = self.streams.borrow_mut();
        let stream = streams.entry(stream).or_default();
        for &lsn in positions {
            stream.hold(lsn);
            // The task that appended it may be gone.
            let _ = stream.waiting.pop_front().expect("one for each record").send(lsn);
        }
    }

    /// The replicas need no record below this position. Every journal record below it was reported by
    /// [`Journals::durable`] before.
    pub(crate) fn replicas_release(&self, below: Lsn) {
        self.replicas_need.set(below);
        self.publish();
    }

    /// The node has stopped: no record becomes durable any more.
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
