//! The settings of a store, and the statistics that it reports.

use std::hash::{BuildHasher, RandomState};

/// The default of [`StoreOptions::file_bytes`].
const FILE_BYTES: u64 = 32 << 20;

/// The settings of a [`Store`](super::Store).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreOptions {
    /// The memory for unflushed changes and all caches together.
    pub memory_bytes: usize,
    /// The id to give the store if it has to be created. The default is random.
    pub id: u64,
    /// The maximum share of the time during which compaction works, in percent. Compaction pauses
    /// for the rest of the time.
    pub compaction_percent: u8,
    /// The maximum number of files that the LSM tree may have open. The tree uses about 32 even if
    /// this is set lower.
    pub open_files: usize,
    /// The size of the files that compaction writes, at most 32 MiB. A smaller size also limits the
    /// size of a flush. A compaction needs room for about ten files.
    pub file_bytes: u64,
    /// The free space that compaction leaves on the disk. A compaction that needs more is postponed.
    pub spare_bytes: u64,
    /// The number of bytes that the scrub verifies in one [tick](super::Store::tick). 0 disables
    /// the scrub.
    pub scrub_bytes: u64,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self::new(512 << 20, RandomState::new().hash_one(std::process::id()))
    }
}

impl StoreOptions {
    /// Creates default options with the given memory budget and the id for a new store.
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

    /// Returns the size at which the delta is flushed. The store counts as full at twice this size,
    /// so the delta and the frozen delta together take at most half of the memory budget.
    pub(super) fn delta_bytes(&self) -> usize {
        let for_small_disk =
            usize::try_from(self.file_bytes).ok().filter(|_| self.file_bytes < FILE_BYTES);
        (self.memory_bytes / 8).min(for_small_disk.unwrap_or(usize::MAX)).max(1)
    }

    pub(super) fn table_bytes(&self) -> u64 {
        self.file_bytes.clamp(1, FILE_BYTES)
    }

    /// Returns the size of the backend's page or block cache.
    pub(super) fn backend_bytes(&self) -> usize {
        self.memory_bytes / 4
    }
}

/// Statistics of a [`Store`](super::Store). Counters start at zero when the store is opened.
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
    /// The part of `disk_bytes` that the B-tree can reuse. It is measured only while space is
    /// short, and is an underestimate at other times.
    pub reusable_bytes: u64,
    /// The number of views.
    pub views: usize,
    /// Abandoned key ranges that are not deleted yet.
    pub garbage_ranges: usize,
    /// The number of reads that returned a pending error.
    pub misses: u64,
    /// The number of keys that were fetched because of a prefetch hint.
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
    /// The size of the runs in level 0. Compacting them needs at least this much free space.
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
