//! Cache misses: the queue of keys and ranges to read, and the batches that read them.

use std::collections::VecDeque;
use std::sync::Arc;

use hashbrown::HashSet;

use super::backend::{Checkpoint, Chunk};
use super::error::Result;
use super::layer::{Layers, Row};
use super::layout::Space;
use super::span::{Direction, Span};

/// The most keys and ranges that wait or are being read. A further miss is queued when it is repeated.
const KEYS_MAX: usize = 32_768;
const RANGES_MAX: usize = 256;

/// The limits of one batch.
const BATCH_KEYS_MAX: usize = 256;
const BATCH_RANGES_MAX: usize = 16;
const BATCH_BYTES_MAX: usize = 4 << 20;

/// A scan fetches twice as much as it has read so far, within these limits.
pub(super) const CHUNK_BYTES_MIN: usize = 16 << 10;
pub(super) const CHUNK_BYTES_MAX: usize = 2 << 20;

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

/// What has been asked for and is not in the cache yet.
#[derive(Debug, Default)]
pub(super) struct Misses {
    keys: VecDeque<WantedKey>,
    ranges: VecDeque<WantedRange>,
    /// What is queued or being read, so that it is read only once.
    open_keys: HashSet<(Space, u64)>,
    open_ranges: Vec<WantedRange>,
}

impl Misses {
    /// Returns whether the key was added to the queue.
    pub(super) fn want_key(&mut self, space: Space, hash: u64, key: &[u8]) -> bool {
        let is_new = self.open_keys.len() < KEYS_MAX && self.open_keys.insert((space, hash));
        if is_new {
            self.keys.push_back(WantedKey { space, hash, key: key.to_vec() });
        }
        is_new
    }

    pub(super) fn want_range(&mut self, range: WantedRange) {
        if self.open_ranges.len() < RANGES_MAX && !self.open_ranges.contains(&range) {
            self.open_ranges.push(range.clone());
            self.ranges.push_back(range);
        }
    }

    /// The next batch, to be read from the checkpoint that flush number `flushes` left.
    pub(super) fn take(&mut self, checkpoint: &Arc<dyn Checkpoint>, flushes: u64) -> Option<Batch> {
        if self.keys.is_empty() && self.ranges.is_empty() {
            return None;
        }
        Some(Batch {
            checkpoint: Some(Arc::clone(checkpoint)),
            flushes,
            keys: self.keys.drain(..self.keys.len().min(BATCH_KEYS_MAX)).collect(),
            ranges: self.ranges.drain(..self.ranges.len().min(BATCH_RANGES_MAX)).collect(),
            values: Vec::new(),
            chunks: Vec::new(),
        })
    }

    /// Caches what a batch has read, and queues the rest of it again. Returns false if the batch is
    /// outdated, because a flush has finished since it began; then all of it is queued again.
    pub(super) fn complete(&mut self, mut batch: Batch, flushes: u64, layers: &mut Layers) -> bool {
        let is_current = batch.flushes == flushes;
        if !is_current {
            batch.values.clear();
            batch.chunks.clear();
        }
        for key in batch.keys.drain(batch.values.len()..).rev() {
            self.keys.push_front(key);
        }
        for range in batch.ranges.drain(batch.chunks.len()..).rev() {
            self.ranges.push_front(range);
        }
        for (wanted, value) in batch.keys.into_iter().zip(batch.values) {
            self.open_keys.remove(&(wanted.space, wanted.hash));
            let row: Row = (wanted.key, value);
            layers.fill(wanted.space, &[row], None);
        }
        for (wanted, chunk) in batch.ranges.into_iter().zip(batch.chunks) {
            self.open_ranges.retain(|it| *it != wanted);
            layers.fill(wanted.space, &chunk.rows, Some(chunk.span));
        }
        is_current
    }
}

/// Keys and ranges that one job reads, with the results for a prefix of each.
#[derive(Debug)]
pub(super) struct Batch {
    /// Released by the job, since releasing a checkpoint may delete files.
    checkpoint: Option<Arc<dyn Checkpoint>>,
    flushes: u64,
    keys: Vec<WantedKey>,
    ranges: Vec<WantedRange>,
    values: Vec<Option<Vec<u8>>>,
    chunks: Vec<Chunk>,
}

impl Batch {
    pub(super) fn read(mut self) -> Result<Self> {
        let checkpoint = self.checkpoint.take().expect("a batch is read once");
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
            bytes += chunk.bytes;
            self.chunks.push(chunk);
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        Ok(self)
    }
}
