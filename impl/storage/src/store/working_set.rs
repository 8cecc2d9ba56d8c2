//! The minimum size of the cache, which applies even if it exceeds the memory budget. It guarantees
//! that a retried call makes progress, instead of finding its earlier rows evicted.

use std::collections::BTreeMap;

/// The size to which the cache may grow while calls are waiting for fetches. It is enough for
/// everything that one page of results reads.
pub(super) const WORKING_SET_BYTES: usize = 32 << 20;

/// The maximum number of bytes that waiting log entries may add to `WORKING_SET_BYTES`.
const GROWTH_BYTES_MAX: u64 = 1 << 30;

/// Tracks how much extra cache the waiting log entries need. A log entry can read more than
/// [`WORKING_SET_BYTES`], and several entries can wait at once. Their first rows would then be
/// evicted before their last rows arrive. So the cache grows by as many bytes as were evicted while
/// an entry was waiting.
#[derive(Debug, Default)]
pub(super) struct WorkingSet {
    evicted_bytes: u64,
    /// For each view with a waiting entry: `evicted_bytes` at its first and at its latest attempt.
    waiting: BTreeMap<u64, (u64, u64)>,
}

impl WorkingSet {
    pub(super) fn note_evicted(&mut self, bytes: usize) {
        self.evicted_bytes += bytes as u64;
    }

    pub(super) fn note_attempt(&mut self, view: u64) {
        let now = self.evicted_bytes;
        self.waiting.entry(view).or_insert((now, now)).1 = now;
    }

    pub(super) fn end_waiting(&mut self, view: u64) {
        self.waiting.remove(&view);
    }

    /// Returns the cache bytes that the waiting entries need beyond [`WORKING_SET_BYTES`].
    pub(super) fn growth_bytes(&self) -> usize {
        let evicted = self.waiting.values().map(|(first, latest)| latest - first).max();
        usize::try_from(evicted.unwrap_or(0).min(GROWTH_BYTES_MAX)).unwrap_or(usize::MAX)
    }
}
