//! Cache misses: the queue of keys and ranges to read, and the batches that read them.

use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::sync::Arc;

use hashbrown::HashSet;

use super::backend::{Checkpoint, Chunk};
use super::error::Result;
use super::layer::{Layers, Row, USUAL_KEY_LENGTH_MAX};
use super::layout::Space;
use super::span::{Direction, Span};

/// The maximum numbers of keys and of ranges that may be queued or being read. A miss beyond these
/// limits is dropped, and is queued when its read is retried.
const KEYS_MAX: usize = 32_768;
const RANGES_MAX: usize = 256;

/// The maximum number of batches in progress. Misses that arrive while all are busy accumulate into
/// larger batches.
const BATCHES_MAX: usize = 4;

/// The maximum number of batches that read ranges. Keys are read in separate batches, so they never
/// wait for a scan.
const RANGE_BATCHES_MAX: usize = 2;

/// The limits of one batch.
const BATCH_KEYS_MAX: usize = 256;
const BATCH_RANGES_MAX: usize = 16;
const BATCH_BYTES_MAX: usize = 4 << 20;

/// A scan fetches twice as much as it has read so far, within these limits.
pub(super) const CHUNK_BYTES_MIN: usize = 16 << 10;
pub(super) const CHUNK_BYTES_MAX: usize = 2 << 20;

/// The least that a job fetches for a scan, which starts over after each fetch. A blocking scan
/// goes on instead, and reads less ahead, so that it gets close to a damaged block before it fails.
pub(super) const JOB_CHUNK_BYTES_MIN: usize = 64 << 10;

#[derive(Debug)]
struct WantedKey {
    space: Space,
    hash: u64,
    key: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct WantedRange {
    pub(super) space: Space,
    pub(super) span: Span,
    pub(super) direction: Direction,
    pub(super) bytes: usize,
}

/// Reads of one kind that wait for a batch.
#[derive(Debug)]
struct Queue<T> {
    waiting: VecDeque<T>,
    /// The number of reads at the front of `waiting` that are being repeated, because a flush made
    /// their first result stale.
    repeated: usize,
    /// The number of batches in progress. `repeating` counts those that hold repeated reads.
    batches: usize,
    repeating: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), repeated: 0, batches: 0, repeating: 0 }
    }
}

impl<T> Queue<T> {
    /// Takes the reads for a new batch, and returns them with whether they are repeated reads.
    fn take(&mut self, count_max: usize) -> (Vec<T>, bool) {
        let is_repeated = self.repeated > 0;
        let count = if is_repeated { self.repeated } else { self.waiting.len() }.min(count_max);
        self.repeated = self.repeated.saturating_sub(count);
        self.batches += 1;
        self.repeating += usize::from(is_repeated);
        (self.waiting.drain(..count).collect(), is_repeated)
    }

    /// Ends a batch, and queues what it has not read.
    fn finish(&mut self, unread: Vec<T>, was_repeated: bool, is_outdated: bool) {
        self.batches -= 1;
        self.repeating -= usize::from(was_repeated);
        let front = if was_repeated || is_outdated { 0 } else { self.repeated };
        self.repeated += if was_repeated || is_outdated { unread.len() } else { 0 };
        unread.into_iter().rev().for_each(|read| self.waiting.insert(front, read));
    }

    fn is_repeating(&self) -> bool {
        self.repeated + self.repeating > 0
    }
}

/// The keys and ranges that have been requested and are not in the cache yet.
#[derive(Debug, Default)]
pub(super) struct Misses {
    keys: Queue<WantedKey>,
    ranges: Queue<WantedRange>,
    /// The keys that are queued or being read, so that each is read only once. `open_ranges` does
    /// the same for ranges.
    open_keys: HashSet<(Space, u64)>,
    open_ranges: Vec<WantedRange>,
    /// For each view whose next log entry has missed the cache, the last key that the entry is
    /// waiting for.
    awaited: BTreeMap<u64, (Space, u64)>,
}

impl Misses {
    /// Requests a key that is not in `layers`. Returns whether the key was added to the queue.
    pub(super) fn want(&mut self, layers: &Layers, space: Space, hash: u64, key: &[u8]) -> bool {
        // For a very long key, fetch the range of its prefix instead. That also proves the key
        // absent, and takes less room in the cache.
        if key.len() > USUAL_KEY_LENGTH_MAX {
            let (span, direction) =
                (Span::under(&key[..USUAL_KEY_LENGTH_MAX]), Direction::Ascending);
            if layers.leading(space, &span, direction).is_none() {
                self.want_range(WantedRange { space, span, direction, bytes: CHUNK_BYTES_MIN });
                return false;
            }
        }
        self.want_key(space, hash, key)
    }

    fn want_key(&mut self, space: Space, hash: u64, key: &[u8]) -> bool {
        let is_new = self.open_keys.len() < KEYS_MAX && self.open_keys.insert((space, hash));
        if is_new {
            self.keys.waiting.push_back(WantedKey { space, hash, key: key.to_vec() });
        }
        is_new
    }

    /// Notes that the next entry of a view needs a key.
    pub(super) fn await_key(&mut self, view: u64, key: (Space, u64)) {
        // If the queue was full and did not accept the key, wait for the last queued key instead,
        // that is, until the queue has drained.
        let last = self.keys.waiting.back().filter(|_| !self.open_keys.contains(&key));
        self.awaited.insert(view, last.map_or(key, |it| (it.space, it.hash)));
    }

    /// Returns whether the key that a view's next entry needs is still being read.
    pub(super) fn is_awaited_by(&self, view: u64) -> bool {
        self.awaited.get(&view).is_some_and(|key| self.open_keys.contains(key))
    }

    /// Requests a range. Returns whether it was added to the queue.
    pub(super) fn want_range(&mut self, range: WantedRange) -> bool {
        let is_new = self.open_ranges.len() < RANGES_MAX && !self.open_ranges.contains(&range);
        if is_new {
            self.open_ranges.push(range.clone());
            self.ranges.waiting.push_back(range);
        }
        is_new
    }

    /// Takes the next batch, which will read from `checkpoint`. `flushes` is the number of the
    /// flush that produced that checkpoint.
    pub(super) fn take(&mut self, checkpoint: &Arc<dyn Checkpoint>, flushes: u64) -> Option<Batch> {
        if self.keys.batches + self.ranges.batches >= BATCHES_MAX {
            return None;
        }
        // Allow one range batch even while keys are waiting, so that keys cannot starve ranges.
        let ranges_max = if self.keys.waiting.is_empty() { RANGE_BATCHES_MAX } else { 1 };
        let (mut keys, mut ranges) = (Vec::new(), Vec::new());
        let is_repeated;
        if !self.ranges.waiting.is_empty() && self.ranges.batches < ranges_max {
            (ranges, is_repeated) = self.ranges.take(BATCH_RANGES_MAX);
        } else if self.keys.waiting.is_empty() {
            return None;
        } else {
            (keys, is_repeated) = self.keys.take(BATCH_KEYS_MAX);
        }
        let (checkpoint, values, chunks) = (Arc::clone(checkpoint), Vec::new(), Vec::new());
        Some(Batch { checkpoint, flushes, is_repeated, keys, ranges, values, chunks })
    }

    /// Returns whether any read is being repeated because a flush made its result stale. The next
    /// flush waits for such reads, so that frequent flushes cannot starve them.
    pub(super) fn is_repeating(&self) -> bool {
        self.keys.is_repeating() || self.ranges.is_repeating()
    }

    /// Caches the results of a batch, and requeues the reads that it did not get to. If a flush has
    /// finished since the batch began, the results may be stale, so the whole batch is requeued.
    pub(super) fn complete(&mut self, mut batch: Batch, flushes: u64, layers: &mut Layers) {
        let is_current = batch.flushes == flushes;
        if !is_current {
            batch.values.clear();
            batch.chunks.clear();
        }
        if batch.ranges.is_empty() {
            let unread = batch.keys.split_off(batch.values.len());
            self.keys.finish(unread, batch.is_repeated, !is_current);
        } else {
            let unread = batch.ranges.split_off(batch.chunks.len());
            self.ranges.finish(unread, batch.is_repeated, !is_current);
        }
        for (wanted, value) in batch.keys.into_iter().zip(batch.values) {
            self.open_keys.remove(&(wanted.space, wanted.hash));
            let row: Row = (wanted.key, value);
            layers.fill(wanted.space, &[row], None);
        }
        self.awaited.retain(|_, key| self.open_keys.contains(key));
        for (wanted, chunk) in batch.ranges.into_iter().zip(batch.chunks) {
            self.open_ranges.retain(|it| *it != wanted);
            layers.fill(wanted.space, &chunk.rows, Some(chunk.span));
        }
    }
}

/// The keys or ranges that one job reads, and the results for those that it has read so far.
#[derive(Debug)]
pub(super) struct Batch {
    /// The checkpoint to read from. The fetch job must not drop it: dropping the last reference
    /// deletes the files that a compaction has replaced, which takes tens of milliseconds, and
    /// requests are waiting for this batch.
    pub(super) checkpoint: Arc<dyn Checkpoint>,
    flushes: u64,
    is_repeated: bool,
    keys: Vec<WantedKey>,
    ranges: Vec<WantedRange>,
    values: Vec<Option<Vec<u8>>>,
    chunks: Vec<Chunk>,
}

impl Batch {
    pub(super) fn read(mut self) -> Result<Self> {
        let checkpoint = &self.checkpoint;
        let mut bytes = 0;
        for wanted in &self.keys {
            let value = checkpoint.get(wanted.space, &wanted.key)?;
            bytes += value.as_ref().map_or(0, Vec::len);
            self.values.push(value);
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        for wanted in &self.ranges {
            let scan = (wanted.space, &wanted.span, wanted.direction);
            let chunk = checkpoint.chunk(scan, wanted.bytes)?;
            bytes += chunk.bytes + chunk.wasted_bytes;
            self.chunks.push(chunk);
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        Ok(self)
    }
}
