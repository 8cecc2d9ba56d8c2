//! A view's *layout*, which maps each range of the view's keys to the *space* (key prefix on disk)
//! that holds it.
//!
//! On disk a key is stored as `space | key`. A range of a space belongs to at most one view, and is
//! never reused after that view gives it up. Forking a view or installing a snapshot therefore
//! changes only layouts, and moves no data.

use super::span::{End, Span};

/// A number that prefixes keys on disk. It is local to the node.
pub(super) type Space = u64;

/// The first key of each range, with its space. Invariant: sorted, and the first range starts at the
/// empty key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Layout(Vec<(Vec<u8>, Space)>);

impl Layout {
    pub(super) fn whole(space: Space) -> Self {
        Self(vec![(Vec::new(), space)])
    }

    /// Builds a layout from its ranges, or returns `None` if they violate the invariant.
    pub(super) fn from_ranges(ranges: Vec<(Vec<u8>, Space)>) -> Option<Self> {
        let is_valid = ranges.first()?.0.is_empty() && ranges.is_sorted_by(|a, b| a.0 < b.0);
        is_valid.then_some(Self(ranges))
    }

    pub(super) fn ranges(&self) -> &[(Vec<u8>, Space)] {
        &self.0
    }

    fn position(&self, key: &[u8]) -> usize {
        self.0[1..].partition_point(|(start, _)| &start[..] <= key)
    }

    fn starts_below(&self, end: &End) -> usize {
        self.0.partition_point(|(start, _)| end.is_above(start))
    }

    pub(super) fn space_of(&self, key: &[u8]) -> Space {
        self.0[self.position(key)].1
    }

    /// Splits a span wherever its space changes, and returns the pieces in ascending order.
    pub(super) fn pieces(&self, span: &Span) -> impl DoubleEndedIterator<Item = (Space, Span)> {
        let end = if span.is_empty() { 0 } else { self.starts_below(&span.end) };
        (self.position(&span.start)..end).map(move |at| {
            let (start, space) = &self.0[at];
            let end =
                if at + 1 < end { End::Before(self.0[at + 1].0.clone()) } else { span.end.clone() };
            (*space, Span { start: start.max(&span.start).clone(), end })
        })
    }

    /// Maps a non-empty span to a space.
    pub(super) fn assign(&mut self, span: &Span, space: Space) {
        let first = self.0.partition_point(|(start, _)| *start < span.start);
        let (last, next) = match &span.end {
            End::Before(end) => (self.position(end) + 1, Some((end.clone(), self.space_of(end)))),
            End::Open => (self.0.len(), None),
        };
        self.0.splice(first..last, [(span.start.clone(), space)].into_iter().chain(next));
        self.0.dedup_by_key(|(_, space)| *space);
        debug_assert!(self.0[0].0.is_empty() && self.0.is_sorted_by(|a, b| a.0 < b.0));
    }
}
