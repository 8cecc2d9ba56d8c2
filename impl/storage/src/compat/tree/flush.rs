//! Flushing a frozen delta into the tree, inline or on a background thread.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::JoinHandle;

use redb::{Durability, ReadableTableMetadata, WriteTransaction};

use super::checkpoint::Checkpoint;
use super::error::{TreeError, at_disk, tree};
use super::file::{APPLIED, FLUSHING, ITEMS, META, TreeFile};
use crate::engine::checksum;
use crate::engine::delta::Delta;
use crate::engine::on_disk::Paced;

/// A delta that does not change anymore, and the index of its last entry.
#[derive(Debug)]
pub(super) struct Frozen {
    pub(super) delta: Delta,
    pub(super) index: u64,
}

/// The checkpoint that a flush made.
pub(super) type Flushed = Result<Arc<Checkpoint>, TreeError>;

/// Writes the whole delta and its index into the tree, in key order, in transactions of at most
/// `keys_max` keys. Only the last transaction is synced, which makes all of them durable. From the
/// first transaction until the last, a marker in the tree records that the flush is unfinished.
pub(super) fn flush(file: &TreeFile, frozen: &Frozen, keys_max: usize) -> Flushed {
    write(file, frozen, keys_max).map_err(|error| file.damage.explain(error))
}

fn write(file: &TreeFile, frozen: &Frozen, keys_max: usize) -> Flushed {
    let _paced = Paced::begin();
    let mut entries = frozen.delta.entries().peekable();
    let mut is_marked = false;
    let mut buffer = Vec::new();
    loop {
        let mut transaction = file.database.begin_write().map_err(tree)?;
        let is_large = {
            let mut items = transaction.open_table(ITEMS).map_err(tree)?;
            for (key, value) in entries.by_ref().take(keys_max.max(1)) {
                match value {
                    Some(value) => items.insert(key, checksum::append(key, value, &mut buffer)),
                    None => items.remove(key),
                }
                .map_err(tree)?;
            }
            is_large(&items)?
        };
        let done = entries.peek().is_none();
        if done {
            let mut meta = transaction.open_table(META).map_err(tree)?;
            meta.insert(APPLIED, frozen.index).map_err(tree)?;
            meta.remove(FLUSHING).map_err(tree)?;
        } else if !is_marked {
            let mut meta = transaction.open_table(META).map_err(tree)?;
            meta.insert(FLUSHING, frozen.index).map_err(tree)?;
            is_marked = true;
        }
        let durability = if done { Durability::Immediate } else { Durability::None };
        transaction.set_durability(durability).map_err(tree)?;
        be_durable(&mut transaction, done, is_large);
        transaction.commit().map_err(tree)?;
        if done {
            return Checkpoint::of(file, frozen.index);
        }
    }
}

/// Makes a durable commit use two phases. With one phase, a commit that is damaged later looks like one
/// that a crash interrupted, and redb silently returns to the commit before it.
pub(super) fn be_durable(transaction: &mut WriteTransaction, durable: bool, is_large: bool) {
    transaction.set_two_phase_commit(durable);
    transaction.set_quick_repair(durable && is_large);
}

/// Returns whether the tree is so large that a durable commit should record which pages are free.
/// Commits are cheaper without that record, but opening after a crash must then walk the whole
/// tree, which is fast only for a small tree.
pub(super) fn is_large(items: &impl ReadableTableMetadata) -> Result<bool, TreeError> {
    Ok(items.len().map_err(tree)? >= 100_000)
}

enum Job {
    Flush(Arc<TreeFile>, Arc<Frozen>),
    /// Frees a flushed delta on this thread, because freeing a large delta takes milliseconds.
    Free(Arc<Frozen>),
}

/// The background thread, which runs one flush at a time.
#[derive(Debug)]
pub(super) struct FlushThread {
    jobs: Option<Sender<Job>>,
    done: Receiver<Flushed>,
    thread: Option<JoinHandle<()>>,
}

impl FlushThread {
    pub(super) fn start(keys_max: usize) -> Result<Self, TreeError> {
        let (jobs, to_do) = channel();
        let (report, done) = channel();
        let work = move || {
            for job in to_do {
                match job {
                    Job::Flush(file, frozen) => {
                        // The flush finishes even if the engine is gone, because a tree that is closed
                        // in the middle of one cannot be opened again.
                        let _ = report.send(flush(&file, &frozen, keys_max));
                    }
                    Job::Free(frozen) => drop(frozen),
                }
            }
        };
        let thread = std::thread::Builder::new().name("flush".to_owned()).spawn(work);
        Ok(Self { jobs: Some(jobs), done, thread: Some(thread.map_err(at_disk)?) })
    }

    pub(super) fn flush(&self, file: &Arc<TreeFile>, frozen: &Arc<Frozen>) {
        self.send(Job::Flush(Arc::clone(file), Arc::clone(frozen)));
    }

    pub(super) fn free(&self, frozen: Arc<Frozen>) {
        self.send(Job::Free(frozen));
    }

    fn send(&self, job: Job) {
        let jobs = self.jobs.as_ref().expect("only `drop` takes the sender");
        // If the thread has ended, `result` and `wait` report it.
        let _ = jobs.send(job);
    }

    /// Returns the result of the running flush, if it has finished.
    pub(super) fn result(&self) -> Option<Flushed> {
        match self.done.try_recv() {
            Ok(done) => Some(done),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err(TreeError::Stopped)),
        }
    }

    /// Waits for the running flush.
    pub(super) fn wait(&self) -> Flushed {
        self.done.recv().unwrap_or(Err(TreeError::Stopped))
    }
}

impl Drop for FlushThread {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, the tree is as a crash would leave it.
            let _ = thread.join();
        }
    }
}
