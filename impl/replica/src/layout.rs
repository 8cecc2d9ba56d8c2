//! Where a replica's entries are in the write-ahead log, and which records may be deleted.
//!
//! The log may hold the same entry index several times, because a later record can replace a
//! suffix. The map from entries to positions is sparse: each *point* in it covers the entries up to
//! the next point. A record that replaces a suffix removes the points of the replaced entries.
//!
//! ```text
//! records     L1: 1..64   L2: 65..128   L3: 129..140   L4: 71..90 (replaces)   L5: 91..
//! positions   1@L1  65@L2  129@L3            then            1@L1  65@L2  71@L4
//! ```
//!
//! Invariant: `LAYOUT-1` every entry after the start of the log can be read, beginning at a record
//! that has not been deleted. Otherwise a peer that needs the entry would request it forever.

use crate::base::Bases;
use crate::limits::{POSITION_STRIDE, SKIPPED_BYTES_MAX};
use crate::log_batch::Extent;
use ringleader_core::ids::LogIndex;
use ringleader_storage::wal::Lsn;

/// The layout of one replica's durable records in the write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Layout {
    pub(crate) positions: Positions,
    pub(crate) bases: Bases,
    /// The durable log begins after this entry.
    pub(crate) start: LogIndex,
}

impl Layout {
    /// Notes that a record is durable at `position`. Returns the position below which records may
    /// now be deleted, if that has advanced.
    pub(crate) fn note(&mut self, extent: Extent, position: Lsn) -> Option<Lsn> {
        match extent {
            Extent::None => return None,
            Extent::Entries { after, count } => {
                assert!(after >= self.start, "LOG-3: entry {} was trimmed", after.0 + 1);
                self.positions.record(after, count, position);
                return None;
            }
            Extent::Trim(start) => {
                assert!(start >= self.start, "LOG-3: the log start moves back to {}", start.0);
                self.positions.trim(start);
                self.start = start;
            }
            Extent::Install(start) => {
                self.positions.begin_after(start);
                self.start = start;
            }
            Extent::Base => self.bases.found(position),
            Extent::CopyBegins(start) => {
                self.positions.begin_after(start);
                self.start = start;
                self.bases.restart(position);
                return None;
            }
            Extent::CopyEnds => return self.bases.begin(position),
        }
        if self.start == LogIndex::ZERO {
            return None;
        }
        self.bases.begin(self.positions.needed_after(self.start))
    }
}

/// A range of entries that ends at `last`, and is stored in the records from `position` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) position: Lsn,
    pub(crate) last: LogIndex,
}

/// A sparse map from entry indexes to positions in the write-ahead log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Positions {
    /// The points, each the first entry of a record and that record's position. Invariant: both
    /// strictly increase.
    points: Vec<(LogIndex, Lsn)>,
    /// The last entry that the log holds.
    last: LogIndex,
}

impl Positions {
    /// Notes that the record at `position` holds `count` entries after `after`, replacing any
    /// earlier entries after `after`.
    pub(crate) fn record(&mut self, after: LogIndex, count: u64, position: Lsn) {
        let replaces = after < self.last;
        let first = after.next();
        while self.points.last().is_some_and(|&(point, _)| point >= first) {
            self.points.pop();
        }
        // Add a point after a long distance too. Other groups write to the same log, so even a few
        // entries of one replica can be far apart.
        let due = self.points.last().is_none_or(|&(point, at)| {
            first.0 - point.0 >= POSITION_STRIDE
                || position.0.saturating_sub(at.0) >= SKIPPED_BYTES_MAX
        });
        if replaces || due {
            self.points.push((first, position));
        }
        self.last = LogIndex(after.0 + count);
    }

    /// Drops the points of the entries up to `start`.
    pub(crate) fn trim(&mut self, start: LogIndex) {
        if self.last <= start {
            // The log is now empty, so the record at the last point may be deleted. Drop that
            // point, so that reading the next entry does not start at a deleted record
            // (`LAYOUT-1`).
            self.points.clear();
        }
        let first = self.points.partition_point(|&(point, _)| point <= start.next());
        self.points.drain(..first.saturating_sub(1));
    }

    /// Resets the map to an empty log that begins after the entry `start`.
    pub(crate) fn begin_after(&mut self, start: LogIndex) {
        self.points.clear();
        self.last = start;
    }

    /// Returns the position of the first record that is needed for the entries after `start`, or
    /// the maximum position if there are no such entries.
    pub(crate) fn needed_after(&self, start: LogIndex) -> Lsn {
        if self.last <= start {
            return Lsn(u64::MAX);
        }
        self.parts(start, start.next()).first().map_or(Lsn(0), |part| part.position)
    }

    /// Returns where to read the entries after `prev` up to `last`.
    pub(crate) fn parts(&self, prev: LogIndex, last: LogIndex) -> Vec<Part> {
        let first = self.points.partition_point(|&(point, _)| point <= prev.next());
        let mut parts = Vec::new();
        for at in first.saturating_sub(1)..self.points.len() {
            let (point, position) = self.points[at];
            if point > last {
                break;
            }
            let end = self.points.get(at + 1).map_or(last, |&(next, _)| next.previous().min(last));
            parts.push(Part { position, last: end });
        }
        parts
    }
}

#[cfg(test)]
mod model;

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(positions: &Positions, prev: u64, last: u64) -> Vec<(u64, u64)> {
        let parts = positions.parts(LogIndex(prev), LogIndex(last));
        parts.into_iter().map(|part| (part.position.0, part.last.0)).collect()
    }

    /// Follows the diagram in the module's documentation.
    #[test]
    fn a_replaced_suffix_is_read_from_where_it_was_replaced() {
        let mut positions = Positions::default();
        positions.record(LogIndex(0), 64, Lsn(1));
        positions.record(LogIndex(64), 64, Lsn(2));
        positions.record(LogIndex(128), 12, Lsn(3));
        assert_eq!(parts(&positions, 60, 140), [(1, 64), (2, 128), (3, 140)]);
        positions.record(LogIndex(70), 20, Lsn(4));
        positions.record(LogIndex(90), 20, Lsn(5));
        assert_eq!(parts(&positions, 0, 64), [(1, 64)]);
        assert_eq!(parts(&positions, 66, 100), [(2, 70), (4, 100)]);
        assert_eq!(parts(&positions, 70, 71), [(4, 71)]);
    }

    #[test]
    fn the_record_of_the_first_entry_that_is_left_is_kept() {
        let mut positions = Positions::default();
        for (after, position) in [(0, 1), (64, 2), (128, 3)] {
            positions.record(LogIndex(after), 64, Lsn(position));
        }
        positions.trim(LogIndex(63));
        assert_eq!(positions.needed_after(LogIndex(63)), Lsn(1), "entry 64 is in the first one");
        positions.trim(LogIndex(64));
        assert_eq!(positions.needed_after(LogIndex(64)), Lsn(2));
        assert_eq!(parts(&positions, 64, 130), [(2, 128), (3, 130)]);
        assert_eq!(positions.needed_after(LogIndex(192)), Lsn(u64::MAX), "nothing is left");
        positions.begin_after(LogIndex(500));
        assert_eq!(positions.needed_after(LogIndex(500)), Lsn(u64::MAX));
    }

    #[test]
    fn entries_that_are_far_apart_have_positions_of_their_own() {
        let mut positions = Positions::default();
        positions.record(LogIndex(0), 1, Lsn(10));
        positions.record(LogIndex(1), 1, Lsn(20));
        positions.record(LogIndex(2), 1, Lsn(20 + SKIPPED_BYTES_MAX));
        positions.trim(LogIndex(2));
        assert_eq!(positions.needed_after(LogIndex(2)), Lsn(20 + SKIPPED_BYTES_MAX));
    }

    #[test]
    fn positions_are_sparse() {
        let mut positions = Positions::default();
        for index in 0..1000 {
            positions.record(LogIndex(index), 1, Lsn(index));
        }
        assert_eq!(positions.points.len(), 16);
    }
}
