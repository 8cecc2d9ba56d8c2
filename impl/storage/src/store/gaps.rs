//! *Gaps* are ranges in which a scan has found only deleted keys. They are recorded so that later
//! scans can skip them.
//!
//! Without gaps, each read of the head of a drained queue would step over every tombstone in
//! memory, on the thread that serves all tables.

use std::collections::BTreeMap;

use super::layout::Space;
use super::span::{Direction, End, Span, SpanSet, successor};

/// The minimum number of consecutive deleted keys that a scan records as a gap.
pub(super) const GAP_KEYS_MIN: usize = 64;

/// After this many consecutive deleted keys, a scan records the gap and returns a pending error,
/// which lets other work run.
pub(super) const GAP_KEYS_PER_CALL: usize = 16_384;

/// The number of gaps beyond which short gaps are not recorded. At twice this number, all gaps are
/// discarded.
const GAPS_MAX: usize = 1024;

/// The maximum length of a gap's start and end keys.
const BOUND_LENGTH_MAX: usize = 16 << 10;

/// The known gaps of each space.
///
/// Invariant: no key in a gap has a value, even when unflushed changes are included.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    spaces: BTreeMap<Space, SpanSet>,
    count: usize,
}

impl Gaps {
    /// Records a gap, and returns whether it did. `is_needed` marks a gap that keeps a pending scan
    /// from starting over. Such a gap is recorded even if there are already `GAPS_MAX` gaps.
    pub(super) fn insert(&mut self, space: Space, span: Span, is_needed: bool) -> bool {
        let end_length = if let End::Before(end) = &span.end { end.len() } else { 0 };
        let is_too_long = span.start.len().max(end_length) > BOUND_LENGTH_MAX;
        if is_too_long || (self.count >= GAPS_MAX && !is_needed) {
            return false;
        }
        if self.count >= 2 * GAPS_MAX {
            *self = Self::default();
        }
        let gaps = self.spaces.entry(space).or_default();
        self.count -= gaps.len();
        gaps.insert(span);
        self.count += gaps.len();
        true
    }

    /// Removes a key that has been given a value from its gap, splitting the gap in two.
    pub(super) fn remove(&mut self, space: Space, key: &[u8]) {
        let Some(gap) = self.spaces.get_mut(&space).and_then(|gaps| gaps.take(key)) else { return };
        self.count -= 1;
        self.insert(space, Span { start: gap.start, end: End::Before(key.to_vec()) }, true);
        self.insert(space, Span { start: successor(key), end: gap.end }, true);
    }

    /// Returns the gap in which a scan begins, if there is one.
    pub(super) fn leading(&self, space: Space, span: &Span, direction: Direction) -> Option<Span> {
        self.spaces.get(&space)?.leading(span, direction)
    }

    /// Returns the part of a scan before its first gap, if the scan begins outside a gap and
    /// reaches one.
    pub(super) fn before(&self, space: Space, span: &Span, direction: Direction) -> Option<Span> {
        self.spaces.get(&space)?.before(span, direction)
    }

    /// Discards all gaps if the limit has been reached, to make room for new ones.
    pub(super) fn renew(&mut self) {
        if self.count >= GAPS_MAX {
            *self = Self::default();
        }
    }
}
