//! The thread that writes the log, using group commit. All records that arrive while one write is
//! in flight go into the next commit, so one sync serves all of the node's replicas and journals.

use crate::error::NodeError;
use crate::limits::{FULL_INTERVAL, LOG_BACKLOG_BYTES_MAX, LOG_BACKLOG_RECORDS_MAX, LOG_IDLE};
use crate::system::{self, System, Work};
use ringleader_mailbox::{BatchQueue, Mailbox, Poster, mailbox};
use ringleader_replica::LogRecord;
use ringleader_replica::group_commit::{self, Written};
use ringleader_storage::wal::{Wal, WriteError};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The records that one commit has made durable, by stream. After an error, nothing more is
/// written.
type Completion = Result<BTreeMap<u64, Written>, WriteError>;

/// Records that must go into the same commit, each with its stream.
type Records = Vec<(u64, LogRecord)>;

/// Owns the log thread. Dropping the writer waits for the write in flight, so that nothing is
/// written after the process has reported that it has stopped.
#[derive(Debug)]
pub(crate) struct LogWriter {
    queue: LogQueue,
    thread: Option<JoinHandle<()>>,
    /// The async task that replaces the thread in a simulation.
    _task: JoinSet<()>,
    /// The completed commits, each with its duration.
    completions: Mailbox<(Completion, Duration)>,
    woken: Arc<Notify>,
    /// While this flag is set, a full disk delays a commit instead of failing it. The flag is
    /// cleared when the node stops.
    waits_for_room: Arc<AtomicBool>,
}

/// Queues records of any stream for the log thread. Clones feed the same thread.
///
/// The queue itself never refuses a record, because a replica cannot withdraw one. Its producers
/// keep it bounded: while it [`is_long`](LogQueue::is_long), journals refuse appends and the driver
/// takes no input.
#[derive(Clone, Debug)]
pub(crate) struct LogQueue {
    records: BatchQueue<Records>,
    /// The number of records, and of their bytes, that are not yet known to be durable.
    backlog: Rc<Cell<(usize, usize)>>,
    record_bytes_max: usize,
    /// Wakes the task that replaces the log thread in a simulation.
    pushed: Option<Rc<Notify>>,
}

impl LogWriter {
    pub(crate) fn start(mut wal: Wal) -> io::Result<Self> {
        let simulated = system::simulated();
        let waits_for_room = Arc::new(AtomicBool::new(simulated.is_none()));
        wal.wait_for_room(Arc::clone(&waits_for_room));
        let queue = LogQueue {
            records: BatchQueue::new(usize::MAX),
            backlog: Rc::default(),
            record_bytes_max: wal.payload_length_max(),
            pushed: simulated.as_ref().map(|_| Rc::default()),
        };
        let woken = Arc::new(Notify::new());
        let (work, wake) = (queue.records.clone(), Arc::clone(&woken));
        let (poster, completions) = mailbox(move || wake.notify_one());
        let (mut thread, mut task) = (None, JoinSet::new());
        if let Some((system, pushed)) = simulated.zip(queue.pushed.clone()) {
            task.spawn_local(write_simulated(system, wal, (work, pushed), poster));
        } else {
            let builder = std::thread::Builder::new().name("log".to_owned());
            thread = Some(builder.spawn(move || write_all(wal, &work, &poster))?);
        }
        Ok(Self { queue, thread, _task: task, completions, woken, waits_for_room })
    }

    pub(crate) fn queue(&self) -> &LogQueue {
        &self.queue
    }

    /// Waits until there may be completions.
    pub(crate) async fn completed(&self) {
        self.woken.notified().await;
    }

    /// Takes the records that have become durable, as whole commits, oldest first.
    pub(crate) fn take_durable(&self) -> Result<Vec<(u64, Written)>, NodeError> {
        self.take_timed(drop)
    }

    /// Like `take_durable`, but also calls `note` with the duration of each commit.
    pub(crate) fn take_timed(
        &self,
        mut note: impl FnMut(Duration),
    ) -> Result<Vec<(u64, Written)>, NodeError> {
        let (mut completions, mut durable) = (Vec::new(), Vec::new());
        let is_alive = self.completions.drain(&mut completions);
        for (completion, took) in completions {
            note(took);
            durable.extend(completion?);
        }
        for (_, written) in &durable {
            let (records, bytes) = self.queue.backlog.get();
            self.queue.backlog.set((records - written.positions.len(), bytes - written.bytes));
        }
        if is_alive { Ok(durable) } else { Err(NodeError::LogThreadGone) }
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.queue.records.close();
        self.waits_for_room.store(false, Ordering::Relaxed);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the log thread panicked");
        }
    }
}

impl LogQueue {
    pub(crate) fn push(&self, stream: u64, record: LogRecord) {
        self.push_all(vec![(stream, record)]);
    }

    /// Queues several records for the same commit. If they were pushed one by one, the first would
    /// wake the thread, and the others would have to wait for its sync.
    pub(crate) fn push_all(&self, all: Records) {
        if all.is_empty() {
            return;
        }
        let ((records, bytes), added) = (self.backlog.get(), all.iter().map(|it| it.1.bytes.len()));
        self.backlog.set((records + all.len(), bytes + added.sum::<usize>()));
        // A closed queue means that the thread has ended, which the completion mailbox reports.
        let _ = self.records.push(all);
        if let Some(pushed) = &self.pushed {
            pushed.notify_one();
        }
    }

    /// Returns whether every record is known to be durable.
    pub(crate) fn is_empty(&self) -> bool {
        self.backlog.get().0 == 0
    }

    /// Returns whether too much data is waiting for the disk.
    pub(crate) fn is_long(&self) -> bool {
        let (records, bytes) = self.backlog.get();
        records >= LOG_BACKLOG_RECORDS_MAX || bytes >= LOG_BACKLOG_BYTES_MAX
    }

    pub(crate) fn record_bytes_max(&self) -> usize {
        self.record_bytes_max
    }
}

fn write_all(mut wal: Wal, work: &BatchQueue<Records>, poster: &Poster<(Completion, Duration)>) {
    // Prepare the next segment in advance. Otherwise, the commit that fills a segment would first
    // have to write the whole next segment, and this would happen on all nodes at about the same
    // time.
    wal.prepare_ahead();
    let mut batch = Vec::new();
    while work.take(&mut batch) {
        let begun = Instant::now();
        if !post(poster, commit(&mut wal, &mut batch), begun) {
            return;
        }
        if work.stays_empty(LOG_IDLE) && !settle(&mut wal, poster) {
            return;
        }
    }
}

/// The simulated counterpart of [`write_all`], which waits in virtual time instead of blocking.
async fn write_simulated(
    system: Rc<dyn System>,
    mut wal: Wal,
    (work, pushed): (BatchQueue<Records>, Rc<Notify>),
    poster: Poster<(Completion, Duration)>,
) {
    let mut batch = Vec::new();
    loop {
        if tokio::time::timeout(LOG_IDLE, pushed.notified()).await.is_err() {
            if !settle(&mut wal, &poster) {
                return;
            }
            pushed.notified().await;
        }
        work.try_take(&mut batch);
        if batch.is_empty() {
            continue;
        }
        let begun = Instant::now();
        while !wal.prepare_for(batch.iter().flatten().map(|(_, record)| record.bytes.len())) {
            tokio::time::sleep(FULL_INTERVAL).await;
        }
        let committing = system::delayed(&*system, Work::Commit, || commit(&mut wal, &mut batch));
        if !post(&poster, committing.await, begun) {
            return;
        }
    }
}

/// Writes a batch and empties it.
fn commit(wal: &mut Wal, batch: &mut Vec<Records>) -> Completion {
    let records = batch.iter().flatten().map(|(stream, record)| (*stream, record));
    let completion = group_commit::write_groups(wal, records);
    batch.clear();
    completion
}

/// Settles an idle log, and reports a failure to do so. Returns whether the log may be written again.
fn settle(wal: &mut Wal, poster: &Poster<(Completion, Duration)>) -> bool {
    wal.settle().map_err(|error| poster.post((Err(error), Duration::ZERO))).is_ok()
}

/// Reports a commit that began at `begun`. Returns whether the log may be written again.
fn post(poster: &Poster<(Completion, Duration)>, completion: Completion, begun: Instant) -> bool {
    let has_succeeded = completion.is_ok();
    poster.post((completion, begun.elapsed()));
    has_succeeded
}
