//! The size that the cache keeps, whatever the budget, so that a repeated call always gets further.

use std::collections::BTreeMap;

/// The cache may grow to this size while calls are waiting for fetches. It holds what a page reads.
pub(super) const WORKING_SET_BYTES: usize = 32 << 20;

/// The most that waiting log entries add to it.
const GROWTH_BYTES_MAX: u64 = 1 << 30;

/// A log entry can read more than [`WORKING_SET_BYTES`], and several can wait at once. Their rows would then be
/// evicted before the last one arrives. So the cache grows by as much as was evicted while an entry has waited.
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

    /// What the waiting entries need beyond [`WORKING_SET_BYTES`].
    pub(super) fn growth_bytes(&self) -> usize {
        let evicted = self.waiting.values().map(|(first, latest)| latest - first).max();
        usize::try_from(evicted.unwrap_or(0).min(GROWTH_BYTES_MAX)).unwrap_or(usize::MAX)
    }
}
