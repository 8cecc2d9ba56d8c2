//! Counts the bytes that a log writes, by their purpose.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The bytes that a log has written since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// The records, with their headers.
    pub record_bytes: u64,
    /// The zeros that fill the last block of each commit.
    pub padding_bytes: u64,
    /// The zeros that fill each new segment, and the headers of new and of reused segments.
    pub preparation_bytes: u64,
}

/// The running totals of a log, which any thread may read. Holding them does not keep the log's
/// files open.
#[derive(Debug, Default)]
pub struct TrafficCounters {
    records: AtomicU64,
    padding: AtomicU64,
    preparation: AtomicU64,
}

impl TrafficCounters {
    /// Returns the totals so far.
    #[must_use]
    pub fn read(&self) -> Traffic {
        Traffic {
            record_bytes: self.records.load(Relaxed),
            padding_bytes: self.padding.load(Relaxed),
            preparation_bytes: self.preparation.load(Relaxed),
        }
    }

    /// Counts a commit that has written `written` bytes for `records` bytes of records.
    pub(super) fn count_commit(&self, records: usize, written: usize) {
        self.records.fetch_add(records as u64, Relaxed);
        self.padding.fetch_add((written - records) as u64, Relaxed);
    }

    pub(super) fn count_preparation(&self, bytes: u64) {
        self.preparation.fetch_add(bytes, Relaxed);
    }
}
