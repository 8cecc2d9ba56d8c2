//! The disk work of a store, which any thread can run.

use std::fmt::{self, Debug};
use std::sync::Arc;

use super::backend::{Backend, Checkpoint, Reclaim, Scrubbed};
use super::error::{Result, guarded};
use super::fetch::Batch;
use super::flush::SharedFlush;
use super::layout::Space;
use super::snapshot::{PartRead, PartStep};
use super::span::Span;

/// The kind of work that a [`Job`] does. A store has at most one flush and one compaction in
/// progress. Give each kind its own threads, so that a long job does not delay a short one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobKind {
    /// A short job that reads data that a caller is waiting for, or frees memory.
    Fetch,
    /// Writes the changes in memory to the disk.
    Flush,
    /// Merges or verifies files. The job pauses at intervals, to leave most of the disk's bandwidth
    /// to other work.
    Compact,
    /// Runs a computation from [`Engine::offload`](crate::engine::Engine::offload).
    Compute,
}

pub(super) struct Computation(pub(super) Box<dyn FnOnce() + Send>);

impl Debug for Computation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Computation")
    }
}

/// Memory or files whose release takes too long for the store's own thread.
pub(super) type Retired = Box<dyn Debug + Send>;

#[derive(Debug)]
pub(super) struct Compaction {
    pub(super) backend: Arc<dyn Backend>,
    /// The abandoned ranges to prune. `ids` holds their ids.
    pub(super) abandoned: Vec<(Space, Span)>,
    pub(super) ids: Vec<u64>,
    /// The number of finished flushes when the compaction began.
    pub(super) flushes: u64,
    pub(super) is_paced: bool,
    pub(super) reclaim: Option<Reclaim>,
}

#[derive(Debug)]
pub(super) struct Compacted {
    pub(super) checkpoint: Arc<dyn Checkpoint>,
    pub(super) has_more: bool,
    pub(super) ends_reclaiming: bool,
    pub(super) ids: Vec<u64>,
    pub(super) flushes: u64,
}

impl Compaction {
    fn run(self) -> Result<Compacted> {
        let Self { backend, abandoned, ids, flushes, is_paced, reclaim } = self;
        let has_more = backend.compact(&abandoned, is_paced, reclaim)?;
        let ends_reclaiming = reclaim.is_some() && !has_more;
        Ok(Compacted { checkpoint: backend.checkpoint()?, has_more, ends_reclaiming, ids, flushes })
    }
}

#[derive(Debug)]
pub(super) enum Work {
    Fetch(Batch),
    Part(u64, PartRead),
    Release(Vec<Retired>),
    Compute(Computation),
    Flush(Arc<SharedFlush>),
    Compact(Compaction),
    /// Verifies about this many bytes.
    Scrub(Arc<dyn Backend>, u64),
}

#[derive(Debug)]
pub(super) enum Outcome {
    Fetched(Batch),
    Part(u64, PartStep),
    /// The job has left nothing for the store.
    Done,
    Flushed(Arc<SharedFlush>),
    Compacted(Compacted),
    Scrubbed(Scrubbed),
}

/// Disk work from [`Store::take_job`](super::Store::take_job).
#[derive(Debug)]
#[must_use = "the store waits for this job"]
pub struct Job(pub(super) Work);

/// The result of a [`Job`], for [`Store::complete`](super::Store::complete).
#[derive(Debug)]
#[must_use = "the store waits for this result"]
pub struct JobDone(pub(super) Result<Outcome>);

impl Job {
    /// Returns the kind of work that the job does.
    #[must_use]
    pub fn kind(&self) -> JobKind {
        match self.0 {
            Work::Fetch(_) | Work::Part(..) | Work::Release(_) => JobKind::Fetch,
            Work::Compute(_) => JobKind::Compute,
            Work::Flush(_) => JobKind::Flush,
            Work::Compact(_) | Work::Scrub(..) => JobKind::Compact,
        }
    }

    /// Does the work, blocking on the disk.
    pub fn run(self) -> JobDone {
        JobDone(guarded(|| match self.0 {
            Work::Fetch(batch) => batch.read().map(Outcome::Fetched),
            Work::Part(id, read) => read.run().map(|part| Outcome::Part(id, part)),
            Work::Release(retired) => {
                drop(retired);
                Ok(Outcome::Done)
            }
            Work::Compute(Computation(work)) => {
                work();
                Ok(Outcome::Done)
            }
            Work::Flush(flush) => {
                flush.run();
                Ok(Outcome::Flushed(flush))
            }
            Work::Compact(compaction) => compaction.run().map(Outcome::Compacted),
            Work::Scrub(backend, bytes) => backend.scrub(bytes).map(Outcome::Scrubbed),
        }))
    }
}
