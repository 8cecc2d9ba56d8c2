//! Ranges in which scans have found only deleted keys, so that later scans can skip them.
//!
//! Without them, each read of the head of a drained queue would pass every tombstone in memory, on the
//! thread that serves all tables.

use std::collections::BTreeMap;

use super::layout::Space;
use super::span::{Direction, End, Span, SpanSet, successor};

/// A scan records a run of at least this many deleted keys.
pub(super) const GAP_KEYS_MIN: usize = 64;

/// After this many in a row it also becomes pending, which lets other work run.
pub(super) const GAP_KEYS_PER_CALL: usize = 16_384;

/// Short runs are not recorded beyond this many gaps. No gap is added beyond twice as many.
const GAPS_MAX: usize = 1024;

/// A gap has no longer bounds.
const BOUND_LENGTH_MAX: usize = 16 << 10;

/// Invariant: no key in a gap has a value, counting the changes that are not flushed yet.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    spaces: BTreeMap<Space, SpanSet>,
    count: usize,
}

impl Gaps {
    /// Returns whether the gap was recorded. One that `is_needed` keeps a pending scan from starting over.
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

    /// A key gets a value.
    pub(super) fn remove(&mut self, space: Space, key: &[u8]) {
        let Some(gap) = self.spaces.get_mut(&space).and_then(|gaps| gaps.take(key)) else { return };
        self.count -= 1;
        self.insert(space, Span { start: gap.start, end: End::Before(key.to_vec()) }, true);
        self.insert(space, Span { start: successor(key), end: gap.end }, true);
    }

    /// The gap in which a scan begins.
    pub(super) fn leading(&self, space: Space, span: &Span, direction: Direction) -> Option<Span> {
        self.spaces.get(&space)?.leading(span, direction)
    }

    /// The part of a scan before the first gap, if it meets one and begins outside it.
    pub(super) fn before(&self, space: Space, span: &Span, direction: Direction) -> Option<Span> {
        self.spaces.get(&space)?.before(span, direction)
    }

    /// Makes room for new gaps, if there is none.
    pub(super) fn renew(&mut self) {
        if self.count >= GAPS_MAX {
            *self = Self::default();
        }
    }
}
