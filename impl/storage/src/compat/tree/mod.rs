//! The engine of earlier releases: an ordered in-memory delta over a B-tree on disk (redb).
//!
//! ```text
//! get, scan     delta        the latest changes; `apply` touches nothing else
//!   over        frozen       a delta that is being flushed into the tree
//!   over        tree         redb, as the last finished flush left it
//! ```
//!
//! When the delta reaches its size limit, or a checkpoint is requested, it is frozen and flushed into the
//! tree in key order, in transactions of bounded size. Only the last transaction is synced. It stores the
//! applied index, which makes it a checkpoint. redb discards unsynced commits after a crash, so a restart
//! never sees half of a flush (`ENGINE-2`). Reads use the last checkpoint, and return the same results
//! before, during and after a flush.
//!
//! One flush runs at a time. `apply` waits for it only when the delta has grown to twice its limit, which
//! bounds memory when the disk is too slow.
//!
//! Damaged data is never returned, sent or copied to a new page. Three checks ensure this: every
//! page is verified at open (`file`), every block when it is read from the disk (`verified`), and
//! every value when it is read (`checkpoint`). After the first damage is found, every operation
//! fails.

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use redb::StorageBackend;

use self::checkpoint::{Checkpoint, Value};
use self::file::{Place, TreeFile};
use self::flush::{FlushThread, Flushed, Frozen};
use self::merge::{merge, overlay};
use self::stage::Staged;
use crate::disk::Disk;
use crate::engine::delta::Delta;
use crate::engine::{Change, Engine, StageError, is_empty, snapshot};

mod checkpoint;
mod error;
mod file;
mod flush;
mod merge;
mod stage;
mod upgrade;
mod verified;

pub use checkpoint::TreeSnapshot;
pub use error::TreeError;

/// `apply` waits for a flush when the delta has grown to this multiple of its limit.
const DELTAS_MAX: usize = 2;

/// Limits of a [`TreeEngine`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeOptions {
    /// The delta is flushed when its keys and values, with their overhead, reach this many bytes.
    pub delta_bytes_max: usize,
    /// Where flushes run.
    pub folding: Flushing,
    /// The most keys that a flush writes in one transaction.
    pub fold_keys_max: usize,
    /// Bytes of tree pages that are kept in memory.
    pub cache_bytes: usize,
}

/// Where a delta is flushed into the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flushing {
    /// Flushes run inside `apply` and `begin_checkpoint`, which block until they finish. This is
    /// deterministic.
    Inline,
    /// Flushes run on a background thread.
    Background,
}

impl Default for TreeOptions {
    fn default() -> Self {
        Self {
            delta_bytes_max: 32 << 20,
            folding: Flushing::Background,
            fold_keys_max: 20_000,
            cache_bytes: 32 << 20,
        }
    }
}

/// The delta and the tree as one ordered map.
#[derive(Debug)]
pub struct TreeEngine {
    file: Arc<TreeFile>,
    options: TreeOptions,
    /// The location of the tree's file, or `None` on a bare storage backend.
    place: Option<Place>,
    /// The changes since the last flush began.
    delta: Delta,
    /// The delta that is being flushed.
    frozen: Option<Arc<Frozen>>,
    /// The background thread for flushes, or `None` if flushes run inline.
    thread: Option<FlushThread>,
    applied: u64,
    /// The state that a crash would leave. Invariant: its index is at most `applied`.
    checkpoint: Arc<Checkpoint>,
    /// Whether another flush starts as soon as the running one has finished.
    wanted: bool,
    /// A snapshot that is being received.
    staged: Option<Staged>,
    /// The last key that was received.
    staged_upto: Option<Vec<u8>>,
    /// Set by the first failure, and never cleared.
    stopped: bool,
}

impl TreeEngine {
    /// Opens the tree in the file `name`, or creates it if there is no such file. Opening reads and
    /// verifies the whole tree, and upgrades one that has an earlier format version.
    ///
    /// # Errors
    /// When the file is not a tree, is damaged, has a later version, or cannot be read or written.
    pub fn open_on(
        disk: &Arc<dyn Disk>,
        name: &str,
        options: TreeOptions,
    ) -> Result<Self, TreeError> {
        let place = Place { disk: Arc::clone(disk), name: name.to_owned() };
        Self::start(place.open_or_create(&options)?, Some(place), options)
    }

    /// Opens a tree on any storage that redb can use, such as memory or one that injects faults. Such
    /// a tree cannot receive a snapshot.
    ///
    /// # Errors
    /// The same as for [`TreeEngine::open_on`].
    pub fn open_with_backend(
        backend: impl StorageBackend,
        options: TreeOptions,
    ) -> Result<Self, TreeError> {
        Self::start(TreeFile::open(backend, "the tree", &options)?, None, options)
    }

    fn start(
        file: TreeFile,
        place: Option<Place>,
        options: TreeOptions,
    ) -> Result<Self, TreeError> {
        let applied = file.prepare(&options)?;
        let checkpoint = Checkpoint::of(&file, applied)?;
        let thread = match options.folding {
            Flushing::Inline => None,
            Flushing::Background => Some(FlushThread::start(options.fold_keys_max)?),
        };
        Ok(Self {
            file: Arc::new(file),
            options,
            place,
            delta: Delta::default(),
            frozen: None,
            thread,
            applied,
            checkpoint,
            wanted: false,
            staged: None,
            staged_upto: None,
            stopped: false,
        })
    }

    fn usable(&self) -> Result<(), TreeError> {
        self.file.damage.check()?;
        if self.stopped { Err(TreeError::Stopped) } else { Ok(()) }
    }

    /// Freezes the delta and flushes it, either inline or in the background. No other flush may be
    /// running.
    fn flush(&mut self) -> Result<(), TreeError> {
        assert!(self.frozen.is_none(), "one flush at a time");
        self.wanted = false;
        if self.applied == self.checkpoint.index {
            return Ok(());
        }
        let next = self.delta.next();
        let delta = std::mem::replace(&mut self.delta, next);
        let frozen = Frozen { delta, index: self.applied };
        match &self.thread {
            Some(thread) => {
                let frozen = Arc::new(frozen);
                thread.flush(&self.file, &frozen);
                self.frozen = Some(frozen);
            }
            None => {
                self.checkpoint = flush::flush(&self.file, &frozen, self.options.fold_keys_max)?;
            }
        }
        Ok(())
    }

    /// Takes the result of the running flush, if it has finished.
    fn poll(&mut self) -> Result<(), TreeError> {
        let done = self.frozen.as_ref().and(self.thread.as_ref()).and_then(FlushThread::result);
        match done {
            Some(done) => self.flushed(done),
            None => Ok(()),
        }
    }

    /// Waits for the running flush, if there is one.
    fn wait(&mut self) -> Result<(), TreeError> {
        let done = self.frozen.as_ref().and(self.thread.as_ref()).map(FlushThread::wait);
        match done {
            Some(done) => self.flushed(done),
            None => Ok(()),
        }
    }

    fn flushed(&mut self, done: Flushed) -> Result<(), TreeError> {
        self.checkpoint = done?;
        if let (Some(frozen), Some(thread)) = (self.frozen.take(), &self.thread) {
            assert_eq!(frozen.index, self.checkpoint.index, "ENGINE-2: the flush stored its index");
            thread.free(frozen);
        }
        if self.wanted { self.flush() } else { Ok(()) }
    }

    /// Passes `result` through, and stops the engine if it is an error, because the tree may then
    /// hold half of a flush.
    fn stopping<T>(&mut self, result: Result<T, TreeError>) -> Result<T, TreeError> {
        self.stopped |= result.is_err();
        result
    }

    /// Starts a flush at the delta's limit, and waits for the running one at twice the limit.
    fn flush_if_large(&mut self) -> Result<(), TreeError> {
        let limit = self.options.delta_bytes_max;
        if self.delta.bytes() < limit {
            return Ok(());
        }
        self.poll()?;
        if self.delta.bytes() >= limit.saturating_mul(DELTAS_MAX) {
            self.wait()?;
        }
        if self.frozen.is_none() && self.delta.bytes() >= limit { self.flush() } else { Ok(()) }
    }
}

impl Engine for TreeEngine {
    type Error = TreeError;
    type Snapshot = TreeSnapshot;

    fn look<T>(&self, key: &[u8], see: impl FnOnce(Option<&[u8]>) -> T) -> Result<T, TreeError> {
        self.usable()?;
        let frozen = || self.frozen.as_ref().and_then(|frozen| frozen.delta.get(key));
        if let Some((_, value)) = self.delta.get(key).or_else(frozen) {
            return Ok(see(value));
        }
        let stored = self.checkpoint.get(key)?;
        Ok(see(stored.as_ref().map(Value::bytes)))
    }

    fn scan(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), TreeError> {
        self.usable()?;
        if is_empty(range) {
            return Ok(());
        }
        let stored = self.checkpoint.range(range)?;
        let frozen = self.frozen.iter().flat_map(|frozen| frozen.delta.range(range));
        let before = Ordering::Less;
        merge(overlay(self.delta.range(range), frozen, before), stored, before, visit)
    }

    fn scan_back(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), TreeError> {
        self.usable()?;
        if is_empty(range) {
            return Ok(());
        }
        let stored = self.checkpoint.range(range)?.rev();
        let frozen = self.frozen.iter().flat_map(|frozen| frozen.delta.range(range).rev());
        let before = Ordering::Greater;
        merge(overlay(self.delta.range(range).rev(), frozen, before), stored, before, visit)
    }

    fn apply(&mut self, index: u64, changes: &[Change]) -> Result<(), TreeError> {
        self.usable()?;
        if index <= self.applied {
            return Err(TreeError::Order { index, applied: self.applied });
        }
        for change in changes {
            match change {
                Change::Put { key, value } => self.delta.set(key, Some(value)),
                Change::Delete { key } => self.delta.set(key, None),
            }
        }
        self.applied = index;
        let flushed = self.flush_if_large();
        self.stopping(flushed)
    }

    fn applied(&self) -> u64 {
        self.applied
    }

    fn begin_checkpoint(&mut self) -> Result<(), TreeError> {
        self.usable()?;
        self.wanted = true;
        let begun = self.poll().and_then(|()| {
            if self.wanted && self.frozen.is_none() { self.flush() } else { Ok(()) }
        });
        self.stopping(begun)
    }

    fn checkpointed(&mut self) -> Result<u64, TreeError> {
        self.usable()?;
        let polled = self.poll();
        self.stopping(polled)?;
        Ok(self.checkpoint.index)
    }

    fn checkpoint(&mut self) -> Result<u64, TreeError> {
        self.begin_checkpoint()?;
        // Wait for the running flush, and then for the flush of what was applied since it began.
        while self.frozen.is_some() {
            let waited = self.wait();
            self.stopping(waited)?;
        }
        Ok(self.checkpoint.index)
    }

    fn snapshot(&self) -> Result<TreeSnapshot, TreeError> {
        self.usable()?;
        Ok(TreeSnapshot { checkpoint: Arc::clone(&self.checkpoint) })
    }

    fn stage(&mut self, part: u32, bytes: &[u8]) -> Result<(), StageError<TreeError>> {
        self.usable().map_err(StageError::Engine)?;
        if part == 0 {
            let place = self.place.as_ref().ok_or(StageError::Engine(TreeError::NoDirectory))?;
            (self.staged, self.staged_upto) = (None, None);
            let begun = Staged::begin(place, &self.options).map_err(StageError::Engine)?;
            self.staged = Some(begun);
        }
        let nothing = TreeError::NotStaged { index: 0, found: None };
        let staged = self.staged.as_mut().ok_or(StageError::Engine(nothing))?;
        let entries = snapshot::entries(bytes, self.staged_upto.as_deref())?;
        if let Some((last, _)) = entries.last() {
            self.staged_upto = Some(last.to_vec());
        }
        staged.add(&entries).map_err(StageError::Engine)
    }

    fn finish_staging(&mut self, index: u64) -> Result<(), TreeError> {
        self.usable()?;
        let place = self.place.as_ref().ok_or(TreeError::NoDirectory)?;
        let nothing = TreeError::NotStaged { index, found: None };
        self.staged.as_mut().ok_or(nothing)?.finish(&place.disk, index)
    }

    fn install(&mut self, index: u64) -> Result<(), TreeError> {
        self.usable()?;
        let place = self.place.clone().ok_or(TreeError::NoDirectory)?;
        // Wait for any running flush, because it writes into the tree that is about to be replaced.
        self.wanted = false;
        let waited = self.wait();
        self.stopping(waited)?;
        let file = match self.staged.take().and_then(|staged| staged.complete(index)) {
            Some(file) => file,
            None => stage::reopen(&place, &self.options, index)?,
        };
        let swapped = place.adopt(&place.staged()).and_then(|()| Checkpoint::of(&file, index));
        self.checkpoint = self.stopping(swapped)?;
        self.file = Arc::new(file);
        self.delta = Delta::default();
        self.applied = index;
        Ok(())
    }
}
