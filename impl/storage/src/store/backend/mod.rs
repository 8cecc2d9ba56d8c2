//! What a store needs from the ordered map on disk. Only jobs and blocking calls use it.

#[cfg(feature = "btree")]
pub(super) mod btree;
#[cfg(feature = "btree")]
mod checksummed;
pub(super) mod flat;
#[cfg(feature = "lsm")]
pub(super) mod lsm;
#[cfg(feature = "btree")]
mod protection;

use std::fmt::Debug;
use std::sync::Arc;

use super::error::Result;
use super::layer::Row;
use super::layout::Space;
use super::span::{Direction, End, Span, successor};

/// A key's new value, or `None` to delete it.
pub(super) type Write<'w> = (Space, &'w [u8], Option<&'w [u8]>);

/// An ordered map on disk. One `write` and one `compact` may run at the same time.
pub(super) trait Backend: Debug + Send + Sync {
    /// Applies changes, which are in strictly ascending order, atomically and durably. After
    /// [`StoreError::Full`](super::StoreError::Full) it has had no effect, and may be repeated.
    fn write(&self, changes: &mut dyn Iterator<Item = Write<'_>>) -> Result<()>;

    /// The current state.
    fn checkpoint(&self) -> Result<Arc<dyn Checkpoint>>;

    /// Whether [`Backend::compact`] has work beside reclaiming.
    fn compacts(&self) -> bool {
        false
    }

    /// Drops files that lie entirely within abandoned ranges, and does one step of compaction or, if none is
    /// due, of `reclaim`. Returns whether there may be more to do.
    fn compact(
        &self,
        abandoned: &[(Space, Span)],
        is_paced: bool,
        reclaim: Option<Reclaim>,
    ) -> Result<bool>;

    /// Verifies about `bytes_max` more bytes against their checksums. After the last it starts over.
    fn scrub(&self, bytes_max: u64) -> Result<Scrubbed>;

    /// Verifies everything.
    fn verify(&self) -> Result<()>;

    /// Makes a running compaction end soon, because the store is closing.
    fn interrupt(&self) {}
}

/// A request to give back the space of deleted and overwritten entries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reclaim {
    /// Whether this is its first step.
    pub(super) begins: bool,
    /// Whether to look for overwritten entries too.
    pub(super) is_thorough: bool,
    /// Whether small gains are worth much work.
    pub(super) is_urgent: bool,
}

/// What a step of the scrub did.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scrubbed {
    pub(super) bytes: u64,
    /// Whether it ended a pass.
    pub(super) is_complete: bool,
}

/// The files of a backend.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shape {
    pub(super) disk_bytes: u64,
    /// Free space inside the files, or less.
    pub(super) reusable_bytes: u64,
    /// Sorted runs that await their first compaction. A lookup may have to search each.
    pub(super) level_0_runs: usize,
    pub(super) level_0_bytes: u64,
    /// Whether a compaction waits for free space.
    pub(super) is_compaction_postponed: bool,
    /// Totals since the backend was opened.
    pub(super) flush_written_bytes: u64,
    pub(super) compaction_written_bytes: u64,
    pub(super) compactions: u64,
    pub(super) compacted_bytes: u64,
    pub(super) compaction_micros: u64,
    pub(super) compaction_pause_micros: u64,
}

/// A key that a scan passes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Visited<'v> {
    pub(super) key: &'v [u8],
    /// `None` if the key is deleted, but still on disk.
    pub(super) value: Option<&'v [u8]>,
    /// The size of the key's older entries, which the scan had to read too.
    pub(super) hidden_bytes: usize,
}

impl Visited<'_> {
    /// What it cost to read everything but a current value.
    pub(super) fn wasted_bytes(&self) -> usize {
        self.hidden_bytes + self.value.map_or(ROW_OVERHEAD_BYTES + self.key.len(), |_| 0)
    }
}

/// Returns whether the scan goes on.
pub(super) type Visit<'v> = &'v mut dyn FnMut(Visited<'_>) -> bool;

/// A state of a backend. Everything that it returns has been verified against a checksum.
pub(super) trait Checkpoint: Debug + Send + Sync {
    /// The value of a key, in this state or a later one.
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// Visits a non-empty span of exactly this state, until `visit` returns false.
    fn scan(&self, space: Space, span: &Span, direction: Direction, visit: Visit<'_>)
    -> Result<()>;

    /// The files as they were when this checkpoint was taken.
    fn shape(&self) -> Shape;
}

/// What a row costs in memory beside its bytes.
const ROW_OVERHEAD_BYTES: usize = 128;

/// One job reads at most about this many bytes of deleted and overwritten entries for a scan.
pub(super) const WASTED_BYTES_MAX: usize = 2 << 20;

/// The leading rows of a scan. There may be none, even if the scan has more.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) rows: Vec<Row>,
    /// The range that has no other rows.
    pub(super) span: Span,
    pub(super) bytes: usize,
    pub(super) wasted_bytes: usize,
}

impl dyn Checkpoint {
    /// Reads about `bytes_max` bytes of a scan, or less if much of it is deleted.
    pub(super) fn chunk(
        &self,
        (space, span, direction): (Space, &Span, Direction),
        bytes_max: usize,
    ) -> Result<Chunk> {
        let mut chunk = Chunk { rows: Vec::new(), span: span.clone(), bytes: 0, wasted_bytes: 0 };
        self.scan(space, span, direction, &mut |visited @ Visited { key, value, .. }| {
            if let Some(value) = value {
                chunk.rows.push((key.to_vec(), Some(value.to_vec())));
                chunk.bytes += ROW_OVERHEAD_BYTES + key.len() + value.len();
            }
            chunk.wasted_bytes += visited.wasted_bytes();
            match direction {
                _ if chunk.bytes < bytes_max && chunk.wasted_bytes < WASTED_BYTES_MAX => {
                    return true;
                }
                Direction::Ascending => chunk.span.end = End::Before(successor(key)),
                Direction::Descending => chunk.span.start = key.to_vec(),
            }
            false
        })?;
        Ok(chunk)
    }

    /// All rows of a space.
    pub(super) fn rows(&self, space: Space) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        self.scan(
            space,
            &Span::ALL,
            Direction::Ascending,
            &mut |Visited { key, value, .. }| {
                rows.extend(value.map(|value| (key.to_vec(), Some(value.to_vec()))));
                true
            },
        )?;
        Ok(rows)
    }
}

const SPACE_LENGTH: usize = size_of::<Space>();

/// A key as it is on disk.
fn stored_key(space: Space, key: &[u8]) -> Vec<u8> {
    [&space.to_be_bytes(), key].concat()
}

/// A span as it is on disk.
fn stored_range(space: Space, span: &Span) -> std::ops::Range<Vec<u8>> {
    let end = match &span.end {
        End::Before(end) => stored_key(space, end),
        End::Open => stored_key(space + 1, &[]),
    };
    stored_key(space, &span.start)..end
}
