//! The most work that one log entry or one read has cost a replica. The work is counted and not timed, so a test can
//! bound it on any machine.

use ringleader_storage::engine::Effort;
use std::sync::atomic::{AtomicU64, Ordering};

/// The highest costs since a replica was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Costs {
    /// The most times that one entry had to restart because of cache misses, and the index of that
    /// entry.
    pub entry_misses: (u64, u64),
    /// The most bytes that one attempt of an entry has read, and the index of that entry.
    pub entry_bytes: (u64, u64),
    /// The most bytes read by one attempt at a read request.
    pub read_bytes: u64,
}

/// Keeps the [`Costs`] of a replica.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    entry_misses: (u64, u64),
    entry_bytes: (u64, u64),
    /// The most bytes read by one attempt at a read. Atomic because reads have only a shared
    /// reference, and the tables must stay `Sync`.
    read_bytes: AtomicU64,
    /// The misses of the entry that was attempted last, and its index.
    latest: (u64, u64),
}

impl Meter {
    /// Counts one attempt of an entry, from the engine's effort before and after it.
    pub(crate) fn count_entry(&mut self, index: u64, before: Effort, after: Effort) {
        let earlier = if self.latest.1 == index { self.latest.0 } else { 0 };
        self.latest = (earlier + after.misses - before.misses, index);
        self.entry_misses = self.entry_misses.max(self.latest);
        self.entry_bytes = self.entry_bytes.max((after.bytes - before.bytes, index));
    }

    /// Counts one attempt of a read, from the engine's effort before and after it.
    pub(crate) fn count_read(&self, before: Effort, after: Effort) {
        self.read_bytes.fetch_max(after.bytes - before.bytes, Ordering::Relaxed);
    }

    pub(crate) fn highest(&self) -> Costs {
        let Self { entry_misses, entry_bytes, .. } = *self;
        Costs { entry_misses, entry_bytes, read_bytes: self.read_bytes.load(Ordering::Relaxed) }
    }
}
