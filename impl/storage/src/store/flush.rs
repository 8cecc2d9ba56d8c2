//! A flush: one atomic write of the frozen delta, the metadata, and some deletions of abandoned keys.

use std::sync::{Arc, Mutex};

use super::backend::{Backend, Checkpoint, Write};
use super::catalog::{CATALOG_SPACE, Garbage};
use super::error::{Result, guarded};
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
    /// The state before it.
    pub(super) checkpoint: Arc<dyn Checkpoint>,
    pub(super) metadata: Vec<Row>,
    pub(super) frozen: Arc<Layer>,
    /// Ranges that an earlier flush abandoned, so that `frozen` has no key in them.
    pub(super) garbage: Vec<(u64, Garbage)>,
}

/// What a flush did.
#[derive(Debug)]
pub(super) struct Flushed {
    pub(super) checkpoint: Arc<dyn Checkpoint>,
    /// What is left of each abandoned range that it worked on.
    pub(super) garbage: Vec<(u64, Option<Span>)>,
}

pub(super) fn metadata_writes(rows: &[Row]) -> impl Iterator<Item = Write<'_>> {
    rows.iter().map(|(key, value)| (CATALOG_SPACE, &key[..], value.as_deref()))
}

impl Flush {
    fn run(self) -> Result<Flushed> {
        let mut deleted: Vec<(Space, Vec<u8>)> = Vec::new();
        let (mut garbage, mut bytes) = (Vec::new(), 0);
        for (id, Garbage { space, span, .. }) in self.garbage {
            let scan = (space, &span, Direction::Ascending);
            let chunk = self.checkpoint.chunk(scan, DELETED_BYTES_MAX - bytes)?;
            deleted.extend(chunk.rows.into_iter().map(|(key, _)| (space, key)));
            garbage.push((id, span.after(chunk.span, Direction::Ascending)));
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
        Ok(Flushed { checkpoint: self.backend.checkpoint()?, garbage })
    }
}

/// A flush that its job and a blocking caller share. Whichever comes first runs it.
#[derive(Debug)]
pub(super) struct SharedFlush(Mutex<(Option<Flush>, Option<Result<Flushed>>)>);

impl SharedFlush {
    pub(super) fn new(flush: Flush) -> Arc<Self> {
        Arc::new(Self(Mutex::new((Some(flush), None))))
    }

    /// Returns when the flush has been run, by this thread or another.
    pub(super) fn run(&self) {
        let mut state = self.0.lock().expect("panics of a flush are caught");
        if let Some(flush) = state.0.take() {
            state.1 = Some(guarded(|| flush.run()));
        }
    }

    pub(super) fn take_result(&self) -> Result<Flushed> {
        let result = self.0.lock().expect("panics of a flush are caught").1.take();
        result.expect("the result is taken once, after `run`")
    }
}
