//! Half-open ranges of keys, and sets of them.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Ascending,
    Descending,
}

impl Direction {
    /// Compares two keys in the order in which a scan meets them.
    pub(super) fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        match self {
            Self::Ascending => a.cmp(b),
            Self::Descending => b.cmp(a),
        }
    }

    /// Takes the next item in this direction from an ascending iterator.
    pub(super) fn next<I: DoubleEndedIterator>(self, items: &mut I) -> Option<I::Item> {
        match self {
            Self::Ascending => items.next(),
            Self::Descending => items.next_back(),
        }
    }
}

/// The upper limit of a [`Span`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Before(Vec<u8>),
    Open,
}

impl End {
    pub(super) fn is_above(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < &end[..],
            Self::Open => true,
        }
    }

    fn is_below(&self, key: &[u8]) -> bool {
        matches!(self, Self::Before(end) if &end[..] < key)
    }

    fn bound(&self) -> Bound<&[u8]> {
        match self {
            Self::Before(end) => Excluded(end),
            Self::Open => Unbounded,
        }
    }
}

/// The keys from `start` up to, but not including, `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) start: Vec<u8>,
    pub(super) end: End,
}

/// Returns the smallest key above `key`.
pub(super) fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl Span {
    pub(super) const ALL: Self = Self { start: Vec::new(), end: End::Open };

    pub(super) fn of((start, end): (Bound<&[u8]>, Bound<&[u8]>)) -> Self {
        let start = match start {
            Included(key) => key.to_vec(),
            Excluded(key) => successor(key),
            Unbounded => Vec::new(),
        };
        let end = match end {
            Included(key) => End::Before(successor(key)),
            Excluded(key) => End::Before(key.to_vec()),
            Unbounded => End::Open,
        };
        Self { start, end }
    }

    /// Returns the span from the smaller of two keys to the larger, including both.
    pub(super) fn between(a: &[u8], b: &[u8]) -> Self {
        Self::of((Included(a.min(b)), Included(a.max(b))))
    }

    /// Returns the span of all keys that begin with `prefix`.
    pub(super) fn under(prefix: &[u8]) -> Self {
        let last = prefix.iter().rposition(|&byte| byte < u8::MAX);
        let end = last.map(|last| End::Before([&prefix[..last], &[prefix[last] + 1]].concat()));
        Self { start: prefix.to_vec(), end: end.unwrap_or(End::Open) }
    }

    pub(super) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (Included(&self.start), self.end.bound())
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.end.is_above(&self.start)
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        &self.start[..] <= key && self.end.is_above(key)
    }

    fn intersection(&self, start: &Vec<u8>, end: &End) -> Self {
        Self { start: start.max(&self.start).clone(), end: end.min(&self.end).clone() }
    }

    /// Returns the part of this span that a scan still has to read after `done`, or `None` if the
    /// scan is finished. `done` must begin where the scan begins.
    pub(super) fn after(self, done: Self, direction: Direction) -> Option<Self> {
        let rest = match (direction, done.end) {
            (Direction::Ascending, End::Before(start)) => Self { start, end: self.end },
            (Direction::Ascending, End::Open) => return None,
            (Direction::Descending, _) => Self { start: self.start, end: End::Before(done.start) },
        };
        (!rest.is_empty()).then_some(rest)
    }
}

/// A set of keys, as spans that neither overlap nor touch.
#[derive(Debug, Default)]
pub(super) struct SpanSet(BTreeMap<Vec<u8>, End>);

impl SpanSet {
    fn last_below(&self, limit: Bound<&[u8]>) -> Option<(&Vec<u8>, &End)> {
        self.0.range::<[u8], _>((Unbounded, limit)).next_back()
    }

    pub(super) fn insert(&mut self, Span { mut start, mut end }: Span) {
        if !end.is_above(&start) {
            return;
        }
        loop {
            let limit = match &end {
                End::Before(end) => Included(&end[..]),
                End::Open => Unbounded,
            };
            let touching = self.last_below(limit).filter(|(_, its_end)| !its_end.is_below(&start));
            let Some(its_start) = touching.map(|(its_start, _)| its_start.clone()) else { break };
            end = end.max(self.0.remove(&its_start).expect("it was just found"));
            start = start.min(its_start);
        }
        self.0.insert(start, end);
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.last_below(Included(key)).is_some_and(|(_, end)| end.is_above(key))
    }

    /// If a scan of the non-empty `span` begins inside this set, returns the part that it reads
    /// before it leaves the set.
    pub(super) fn leading(&self, span: &Span, direction: Direction) -> Option<Span> {
        let (start, end) = match direction {
            Direction::Ascending => {
                self.last_below(Included(&span.start)).filter(|it| it.1.is_above(&span.start))?
            }
            Direction::Descending => {
                self.last_below(span.end.bound()).filter(|it| *it.1 >= span.end)?
            }
        };
        Some(span.intersection(start, end))
    }

    /// For a scan of the non-empty `span` that begins outside this set, returns the part that it
    /// reads before it enters the set. Returns `None` if it never enters.
    pub(super) fn before(&self, span: &Span, direction: Direction) -> Option<Span> {
        match direction {
            Direction::Ascending => {
                let (start, _) = self.0.range::<[u8], _>(span.bounds()).next()?;
                Some(Span { start: span.start.clone(), end: End::Before(start.clone()) })
            }
            Direction::Descending => match self.last_below(span.end.bound())? {
                (_, End::Before(end)) if *end > span.start => {
                    Some(Span { start: end.clone(), end: span.end.clone() })
                }
                _ => None,
            },
        }
    }

    /// Removes the span that contains a key.
    pub(super) fn take(&mut self, key: &[u8]) -> Option<Span> {
        let start = self.last_below(Included(key)).filter(|it| it.1.is_above(key))?.0.clone();
        self.0.remove_entry(&start).map(|(start, end)| Span { start, end })
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn into_spans(self) -> impl Iterator<Item = Span> {
        self.0.into_iter().map(|(start, end)| Span { start, end })
    }
}
