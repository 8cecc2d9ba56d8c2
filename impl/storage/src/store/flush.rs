//! A flush: one atomic write of the frozen delta, the metadata, and some deletions of abandoned keys.

use std::sync::Arc;
#[cfg(not(loom))]
use std::sync::Mutex;

#[cfg(loom)]
use loom::sync::Mutex;

use super::backend::{Backend, Checkpoint, Write};
use super::catalog::{CATALOG_SPACE, Garbage};
use super::error::{Result, StoreError, guarded};
use super::layer::{Layer, Row};
use super::layout::Space;
use super::span::{Direction, Span};

/// How much abandoned data one flush deletes, counting the overhead of each row.
const DELETED_BYTES_MAX: usize = 16 << 20;

/// How many abandoned ranges one flush looks at.
pub(super) const DELETED_RANGES_MAX: usize = 1024;

/// What a flush writes.
#[derive(Debug)]
pub(super) struct Flush {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) metadata: Vec<Row>,
    pub(super) frozen: Arc<Layer>,
    /// Abandoned ranges to delete. They were abandoned before an earlier flush, so `frozen` has no
    /// key in them.
    pub(super) garbage: Vec<(u64, Garbage)>,
}

/// The result of a flush.
#[derive(Debug)]
pub(super) struct Flushed {
    pub(super) checkpoint: Arc<dyn Checkpoint>,
    /// The remainder of each abandoned range that the flush worked on, or `None` if the range is
    /// completely deleted.
    pub(super) garbage: Vec<(u64, Option<Span>)>,
    /// The number of bytes that the flush deleted from abandoned ranges.
    pub(super) deleted_bytes: u64,
}

pub(super) fn metadata_writes(rows: &[Row]) -> impl Iterator<Item = Write<'_>> {
    rows.iter().map(|(key, value)| (CATALOG_SPACE, &key[..], value.as_deref()))
}

impl Flush {
    fn run(&self) -> Result<Flushed> {
        let mut deleted: Vec<(Space, Vec<u8>)> = Vec::new();
        let (mut garbage, mut bytes) = (Vec::new(), 0);
        let before = (!self.garbage.is_empty()).then(|| self.backend.checkpoint()).transpose()?;
        for ((id, Garbage { space, span, .. }), before) in
            self.garbage.iter().zip(before.iter().cycle())
        {
            let chunk =
                before.chunk((*space, span, Direction::Ascending), DELETED_BYTES_MAX - bytes)?;
            deleted.extend(chunk.rows.into_iter().map(|(key, _)| (*space, key)));
            garbage.push((*id, span.clone().after(chunk.span, Direction::Ascending)));
            bytes += chunk.bytes + chunk.wasted_bytes;
            if bytes >= DELETED_BYTES_MAX {
                break;
            }
        }
        deleted.sort_unstable();
        let mut deletions = deleted.iter().map(|(space, key)| (*space, &key[..], None)).peekable();
        let mut changes = metadata_writes(&self.metadata).chain(self.frozen.entries()).peekable();
        let mut merged = std::iter::from_fn(|| match (changes.peek(), deletions.peek()) {
            (Some(change), Some(deletion)) if deletion < change => deletions.next(),
            _ => changes.next().or_else(|| deletions.next()),
        });
        self.backend.write(&mut merged)?;
        Ok(Flushed { checkpoint: self.backend.checkpoint()?, garbage, deleted_bytes: bytes as u64 })
    }
}

/// A flush that is shared between its background job and a blocking caller. Whichever of them gets
/// there first runs it.
#[derive(Debug)]
pub(super) struct SharedFlush(Mutex<(Option<Flush>, Option<Result<Flushed>>)>);

impl SharedFlush {
    pub(super) fn new(flush: Flush) -> Arc<Self> {
        Arc::new(Self(Mutex::new((Some(flush), None))))
    }

    /// Runs the flush, or waits for it if another thread is already running it.
    pub(super) fn run(&self) {
        let mut state = self.0.lock().expect("panics of a flush are caught");
        if let Some(flush) = state.0.take() {
            let result = guarded(|| flush.run());
            state.0 = matches!(result, Err(StoreError::Full)).then_some(flush);
            state.1 = Some(result);
        }
    }

    /// Takes the result of the last run, if it has not been taken yet. After [`StoreError::Full`]
    /// the flush can be run again.
    pub(super) fn take_result(&self) -> Option<Result<Flushed>> {
        self.0.lock().expect("panics of a flush are caught").1.take()
    }
}
