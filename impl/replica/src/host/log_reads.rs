//! Reads old entries from the log for peers that lag. The appends for one peer are read in order, by one
//! reader, which keeps its position between them.

use super::action::{HostAction, Task, Work};
use super::flow::Sender;
use super::{Host, Now};
use crate::limits::{LOG_READER_IDLE, LOG_READERS_MAX, LOG_READS_MAX};
use crate::state::{ReplicatedState, StateError};
use crate::stored::{StoredError, StoredRange, StoredReader};
use ringleader_core::group::Message;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_storage::wal::WalReader;
use ringleader_wire::Command;
use ringleader_wire::limits::ENTRIES_LENGTH_MAX;
use std::collections::{BTreeMap, VecDeque};

/// A log stream, and the peer for which it is read.
type Key = (u64, ReplicaId);

/// The task that reads one append.
pub(super) struct LogRead {
    key: Key,
    range: StoredRange,
    reader: Option<StoredReader>,
}

pub(super) struct LogReadDone {
    key: Key,
    reader: StoredReader,
    messages: Result<Vec<Message<Command>>, StoredError>,
}

impl LogRead {
    pub(super) fn run(self, log: &WalReader) -> LogReadDone {
        let Self { key, range, reader } = self;
        let mut reader = reader.unwrap_or_else(|| StoredReader::new(log.clone(), key.0));
        LogReadDone { key, messages: reader.read_up_to(&range, ENTRIES_LENGTH_MAX), reader }
    }
}

fn task(key: Key, range: StoredRange, reader: Option<StoredReader>) -> HostAction {
    HostAction::Run(Task(Work::Read(Box::new(LogRead { key, range, reader }))))
}

/// The host's readers of old log entries.
///
/// The host's readers of old log entries.
///
/// The host's readers of old log entries.
///
/// The host's readers of old log entries.
///
/// Invariant: `busy` and `idle` together have at most [`LOG_READERS_MAX`] keys.
#[derive(Default)]
pub(super) struct LogReads {
    /// The keys that have a running task, each with the reads that are queued behind that task.
    busy: BTreeMap<Key, VecDeque<StoredRange>>,
    /// The idle readers, each with the time at which it will be dropped.
    idle: BTreeMap<Key, (StoredReader, Tick)>,
}

impl LogReads {
    /// Starts or queues a read. If the queue is full or no reader is free, drops the read, which
    /// has the same effect as a lost message.
    pub(super) fn ask(&mut self, stream: u64, range: StoredRange) -> Option<HostAction> {
        let key = (stream, range.to);
        if let Some(queue) = self.busy.get_mut(&key) {
            if queue.len() < LOG_READS_MAX {
                queue.push_back(range);
            }
            return None;
        }
        let reader = self.idle.remove(&key).map(|(reader, _)| reader);
        if self.busy.len() + self.idle.len() >= LOG_READERS_MAX {
            self.idle.pop_first()?;
        }
        self.busy.insert(key, VecDeque::new());
        Some(task(key, range, reader))
    }

    pub(super) fn is_busy(&self, stream: u64, to: ReplicaId) -> bool {
        self.busy.contains_key(&(stream, to))
    }

    pub(super) fn drop_idle(&mut self, now: Now) {
        self.idle.retain(|_, (_, until)| *until > now.timers);
    }

    pub(super) fn next_deadline(&self) -> Option<Tick> {
        self.idle.values().map(|&(_, until)| until).min()
    }
}

impl<S: ReplicatedState> Host<S> {
    pub(super) fn on_log_read(&mut self, now: Now, done: LogReadDone) -> Result<(), StateError> {
        let LogReadDone { key: key @ (stream, to), reader, messages } = done;
        let messages = messages.map_err(StateError::new)?;
        let mut paced_group = None;
        if let Some(&group) = self.streams.get(&stream)
            && let Some(hosted) = self.replicas.get_mut(&group)
            // If the read found nothing, do not retry it at once. The next heartbeat retries it.
            && !messages.is_empty()
        {
            let mut sender = Sender::new(group, hosted, &mut self.flow);
            self.actions.extend(messages.into_iter().filter_map(|it| sender.send_stored(to, it)));
            paced_group = hosted.windows.is_paced(to).then_some(group);
        }
        let reads = &mut self.flow.log_reads;
        // The next read for a paced follower begins at its cursor, so the queued reads are of no use.
        let queue = reads.busy.get_mut(&key).filter(|_| paced_group.is_none());
        if let Some(range) = queue.and_then(VecDeque::pop_front) {
            self.actions.push(task(key, range, Some(reader)));
        } else {
            reads.busy.remove(&key);
            reads.idle.insert(key, (reader, Tick(now.timers.0 + LOG_READER_IDLE.0)));
        }
        paced_group.map_or(Ok(()), |group| self.collect_from(now, group))
    }
}
