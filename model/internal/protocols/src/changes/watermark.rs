//! Watermarks, with which a partition of a global index applies each change exactly once, even
//! though deliveries may be repeated or late.

use crate::keyspace::range::{KeyRange, Token};

/// The sequence number below which an index partition has applied all changes of one source. Both halves
/// of a split of the index inherit it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Watermark(u64);

/// The filter that selects which updates of one delivery to apply.
#[derive(Clone, Copy, Debug)]
pub struct Admission {
    owned: KeyRange,
    start: u64,
}

impl Watermark {
    /// Receives a delivery at the index partition that owns `owned`. The delivery must contain
    /// every update for the tokens in `covered`, from the source's first undelivered record up to
    /// `end`.
    ///
    /// Returns `None`, and changes nothing, unless `covered` includes all of `owned`.
    pub fn receive(&mut self, owned: KeyRange, covered: KeyRange, end: u64) -> Option<Admission> {
        if !covered.contains(owned.first()) || !covered.contains(owned.last()) {
            return None;
        }
        let start = self.0;
        self.0 = start.max(end);
        Some(Admission { owned, start })
    }
}

impl Admission {
    /// Returns whether to apply the update that record `sequence` caused to the index entry at
    /// `token`.
    #[must_use]
    pub fn admits(&self, token: Token, sequence: u64) -> bool {
        self.owned.contains(token) && sequence >= self.start
    }
}
