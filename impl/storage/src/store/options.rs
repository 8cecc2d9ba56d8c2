//! The settings of a store, and the figures that it reports.

use std::hash::{BuildHasher, RandomState};

/// The default of [`StoreOptions::file_bytes`].
const FILE_BYTES: u64 = 32 << 20;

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
    /// The size of the files that compaction writes, at most 32 MiB. A smaller size also limits flushes. A
    /// compaction needs room for about ten files.
    pub file_bytes: u64,
    /// The free space that compaction leaves on the disk. A compaction that needs more is postponed.
    pub spare_bytes: u64,
    /// How many bytes the scrub verifies in one [tick](super::Store::tick). With 0 there is no scrub.
    pub scrub_bytes: u64,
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
        Self {
            memory_bytes,
            id,
            compaction_percent: 50,
            open_files: 256,
            file_bytes: FILE_BYTES,
            spare_bytes: 0,
            scrub_bytes: 4 << 20,
        }
    }

    /// The size at which the delta is flushed. It is full at twice this size, so that the delta and the
    /// frozen delta take at most half of the budget.
    pub(super) fn delta_bytes(&self) -> usize {
        let for_small_disk =
            usize::try_from(self.file_bytes).ok().filter(|_| self.file_bytes < FILE_BYTES);
        (self.memory_bytes / 8).min(for_small_disk.unwrap_or(usize::MAX)).max(1)
    }

    pub(super) fn table_bytes(&self) -> u64 {
        self.file_bytes.clamp(1, FILE_BYTES)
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
    /// The part of it that the B-tree can reuse. It is counted only while space is short, and is otherwise
    /// too low.
    pub reusable_bytes: u64,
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
    /// The bytes that flushes have written to files.
    pub flush_written_bytes: u64,
    /// The bytes of the files that finished compactions have written.
    pub compaction_written_bytes: u64,
    /// Sorted runs that await their first compaction.
    pub level_0_runs: usize,
    /// Their size. Their compaction needs at least as much free space.
    pub level_0_bytes: u64,
    /// Finished compactions.
    pub compactions: u64,
    /// Bytes of keys and values that compactions have rewritten.
    pub compacted_bytes: u64,
    /// The time that compactions have worked, in microseconds.
    pub compaction_micros: u64,
    /// The time that compactions have paused, in microseconds.
    pub compaction_pause_micros: u64,
    /// Whether a flush or a compaction waits for free space.
    pub lacks_room: bool,
    /// Bytes that the scrub has verified.
    pub scrubbed_bytes: u64,
    /// Finished passes of the scrub over all files.
    pub scrubs: u64,
}
