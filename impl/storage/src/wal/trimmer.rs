//! Removing segments from the front of the log.
//!
//! ```text
//!            below
//! before   | 4 | 5 | 6 | 7 |      the log begins with segment 4
//! identity: the log begins with 6, durably
//! then     (4) (5) | 6 | 7 |      4 and 5 are reused as 8 and 9, or removed
//! ```
//!
//! Source: the recycled segments of `PostgreSQL`'s and `InnoDB`'s logs.

use std::ops::Range;
use std::sync::Arc;

use super::error::WriteError;
use super::reader::Shared;
use super::{Lsn, files};

/// The number of spare segments to keep in addition to as many as a recent trim has freed: one for
/// the segment that is prepared ahead, and one for the segment after that.
const SPARES_EXTRA: usize = 2;

/// How many earlier trims decide the number of spares. Groups checkpoint at different times, so a large trim is
/// often followed by small ones.
const TRIMS_REMEMBERED: usize = 4;

/// Trimmed segments whose files are kept for reuse.
#[derive(Debug, Default)]
pub(super) struct Spares {
    numbers: Vec<u64>,
    /// How many segments each of the last trims freed, oldest first.
    freed: [usize; TRIMS_REMEMBERED],
}

impl Spares {
    pub(super) fn take(&mut self) -> Option<u64> {
        self.numbers.pop()
    }

    /// Adds trimmed segments to the spares, and returns the surplus to remove. Under steady load
    /// the log soon needs as many segments as each trim frees, and a new segment is expensive
    /// because it is written twice (zeros, then records). A log that was long only once still gives
    /// its space back.
    fn add(&mut self, freed: Range<u64>) -> impl Iterator<Item = u64> {
        let kept = self.freed.into_iter().fold(0, usize::max) + SPARES_EXTRA;
        self.freed[0] = freed.clone().count();
        self.freed.rotate_left(1);
        self.numbers.extend(freed);
        self.numbers.drain(..self.numbers.len().saturating_sub(kept))
    }
}

/// Removes segments from the front of a log. A trim may run concurrently with commits and reads.
/// Reading a trimmed record fails.
#[derive(Clone, Debug)]
pub struct WalTrimmer {
    pub(super) shared: Arc<Shared>,
}

impl WalTrimmer {
    /// Durably makes the segment that holds `below` the log's first segment. Returns the position
    /// of the log's first record.
    ///
    /// # Errors
    /// Any error of the disk. No needed record is lost, but the disk should not be trusted
    /// afterward.
    ///
    /// # Panics
    /// When `below` is not durable.
    pub fn trim(&self, below: Lsn) -> Result<Lsn, WriteError> {
        let Shared { disk, options, .. } = &*self.shared;
        assert!(below <= self.shared.end(), "only durable records can be trimmed");
        // Hold the lock until the end, because concurrent trims would share the file
        // `identity.new`.
        let mut spares = self.shared.spares.lock().expect("nothing panics under this lock");
        let before = self.shared.first();
        let (number, _) = files::locate(options, below);
        if number > before {
            files::begin_with(disk, options, number).map_err(|(action, source)| {
                WriteError::Io { action, file: files::IDENTITY_NAME.to_owned(), source }
            })?;
            self.shared.publish_first(number);
            spares.add(before..number).try_for_each(|old| self.remove(old))?;
        }
        Ok(files::segment_first(options, self.shared.first()))
    }

    /// Removes the trimmed segments that are kept for reuse, to free their space on a full disk.
    ///
    /// # Errors
    /// Any error of the disk.
    ///
    /// # Panics
    /// If another thread has panicked while it held the spare segments.
    pub fn release_spares(&self) -> Result<(), WriteError> {
        let mut spares = self.shared.spares.lock().expect("nothing panics under this lock");
        std::iter::from_fn(|| spares.take()).try_for_each(|number| self.remove(number))
    }

    fn remove(&self, number: u64) -> Result<(), WriteError> {
        let file = files::segment_name(number);
        let removed = self.shared.disk.remove(&file);
        removed.map_err(|source| WriteError::Io { action: "remove", file, source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many segments each trim removes, if the log uses up its spares between two trims.
    fn removed<const N: usize>(trims: [u64; N]) -> [usize; N] {
        let mut spares = Spares::default();
        trims.map(|freed| {
            spares.numbers.clear();
            spares.add(0..freed).count()
        })
    }

    #[test]
    fn trims_of_uneven_size_keep_their_segments() {
        assert_eq!(removed([8, 1, 8, 1, 1, 8]), [6, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn a_log_that_is_seldom_long_gives_its_room_back() {
        assert_eq!(removed([8, 1, 1, 1, 1, 8]), [6, 0, 0, 0, 0, 5]);
    }
}
