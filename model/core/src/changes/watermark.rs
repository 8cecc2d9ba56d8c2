//! How a partition of a global index applies each change once, although deliveries are repeated and late.

use crate::keyspace::range::{KeyRange, Token};

/// The sequence number below which an index partition has applied all changes of one source. Both halves
/// of a split of the index inherit it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Watermark(u64);

/// Which updates of one delivery to apply.
#[derive(Clone, Copy, Debug)]
pub struct Admission {
    owned: KeyRange,
    start: u64,
}

impl Watermark {
    /// Receives a delivery at the partition that owns `owned`. The delivery has every update of the tokens
    /// `covered` from the source's first undelivered record up to `end`.
    ///
    /// Returns nothing, and changes nothing, unless that includes all tokens of the partition.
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
    /// Whether to apply the update of an index entry at `token` that the record `sequence` caused.
    #[must_use]
    pub fn admits(&self, token: Token, sequence: u64) -> bool {
        self.owned.contains(token) && sequence >= self.start
    }
}
