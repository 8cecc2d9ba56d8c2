//! The settings of a store, and the figures that it reports.

use std::hash::{BuildHasher, RandomState};

/// The cache may grow to this size, whatever the budget, while calls are waiting for fetches. It holds
/// everything that one command or page reads, so a repeated call always gets further.
pub(super) const WORKING_SET_BYTES: usize = 32 << 20;

/// The settings of a [`Store`](super::Store).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreOptions {
    /// The memory for unflushed changes and all caches together.
    pub memory_bytes: usize,
    /// The id of the store if it has to be created. The default is random.
    pub id: u64,
    /// The largest share of the time that compaction works, in percent. It pauses for the rest.
    pub compaction_percent: u8,
    /// How many files the LSM tree may have open. It takes about 32 if this is less.
    pub open_files: usize,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self::new(512 << 20, RandomState::new().hash_one(std::process::id()))
    }
}

impl StoreOptions {
    /// Options with a memory budget and the id of a new store.
    #[must_use]
    pub const fn new(memory_bytes: usize, id: u64) -> Self {
        Self { memory_bytes, id, compaction_percent: 50, open_files: 256 }
    }

    /// The size at which the delta is flushed. It is full at twice this size, so that the delta and the
    /// frozen delta take at most half of the budget.
    pub(super) fn delta_bytes(&self) -> usize {
        (self.memory_bytes / 8).max(1)
    }

    /// The backend's cache of pages or blocks.
    pub(super) fn backend_bytes(&self) -> usize {
        self.memory_bytes / 4
    }
}

/// Figures of a [`Store`](super::Store). Counters start at zero when it is opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreStats {
    /// The memory budget.
    pub memory_bytes: usize,
    /// The memory of changes that are not on disk yet.
    pub delta_bytes: usize,
    /// The memory of cached rows.
    pub cache_bytes: usize,
    /// The size of the files.
    pub disk_bytes: u64,
    /// The number of views.
    pub views: usize,
    /// Abandoned key ranges that are not deleted yet.
    pub garbage_ranges: usize,
    /// Reads that were pending.
    pub misses: u64,
    /// Keys that were fetched because of a hint.
    pub prefetches: u64,
    /// Batches of keys and ranges that were fetched.
    pub fetches: u64,
    /// Finished flushes.
    pub flushes: u64,
    /// Sorted runs that await their first compaction.
    pub level_0_runs: usize,
    /// Finished compactions.
    pub compactions: u64,
    /// Bytes of keys and values that compactions have rewritten.
    pub compacted_bytes: u64,
    /// The time that compactions have worked, in microseconds.
    pub compaction_micros: u64,
    /// The time that compactions have paused, in microseconds.
    pub compaction_pause_micros: u64,
}
