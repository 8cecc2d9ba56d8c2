//! Tokens, and the ranges of tokens that partitions own.
//!
//! ```text
//! (0, 1000]          the parent: tokens 1 to 1000, the first and the last included
//! (0, 500] (500, 1000]   split after 500: 500 goes left, 501 goes right
//! ```
//!
//! Source: Elhemali et al., `DynamoDB`, USENIX ATC 2022, section 2. Differences from the source: a
//! range is given by its first and last token, both inclusive. So no range is empty, and the whole
//! token space can be a range even though its last token has no successor.

/// A position in the key space: the 128-bit hash of a partition key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Token(pub u128);

/// A contiguous range of tokens, never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct KeyRange {
    /// The first token of the range.
    first: Token,
    /// The last token of the range. Invariant: at least `first`.
    last: Token,
}

impl KeyRange {
    /// Every token.
    pub const EVERYTHING: Self = Self { first: Token(0), last: Token(u128::MAX) };

    /// Returns the range from `first` to `last`, both inclusive, or `None` if it would be empty.
    #[must_use]
    pub fn new(first: Token, last: Token) -> Option<Self> {
        (first <= last).then_some(Self { first, last })
    }

    /// Returns the first token of the range.
    #[must_use]
    pub fn first(self) -> Token {
        self.first
    }

    /// Returns the last token of the range.
    #[must_use]
    pub fn last(self) -> Token {
        self.last
    }

    /// Returns whether the range contains `token`.
    #[must_use]
    pub fn contains(self, token: Token) -> bool {
        self.first <= token && token <= self.last
    }

    /// Returns whether the two ranges have a token in common.
    #[must_use]
    pub fn overlaps(self, other: Self) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    /// Returns whether `next` begins right after this range ends, with no gap and no overlap.
    #[must_use]
    pub fn is_followed_by(self, next: Self) -> bool {
        self.last.0.checked_add(1) == Some(next.first.0)
    }

    /// Splits the range into the part up to and including `at`, and the rest. Returns `None` if
    /// either part would be empty, so a range of one token cannot be split.
    #[must_use]
    pub fn split_after(self, at: Token) -> Option<(Self, Self)> {
        let next = Token(at.0.checked_add(1)?);
        let left = Self::new(self.first, at)?;
        let right = Self::new(next, self.last)?;
        Some((left, right))
    }

    /// Subtracts `other` from this range, and returns the parts that remain before and after it.
    #[must_use]
    pub fn without(self, other: Self) -> (Option<Self>, Option<Self>) {
        if !self.overlaps(other) {
            return if self < other { (Some(self), None) } else { (None, Some(self)) };
        }
        let before = other.first.0.checked_sub(1).map(Token);
        let after = other.last.0.checked_add(1).map(Token);
        let left = before.and_then(|last| Self::new(self.first, last));
        let right = after.and_then(|first| Self::new(first, self.last));
        (left, right)
    }
}

/// Returns whether every token is in exactly one of the ranges.
#[must_use]
pub fn covers_once(mut ranges: alloc::vec::Vec<KeyRange>) -> bool {
    ranges.sort_unstable_by_key(|it| it.first);
    let ends = ranges.first().zip(ranges.last()).map(|(low, high)| (low.first, high.last));
    ends == Some((Token(0), Token(u128::MAX)))
        && ranges.windows(2).all(|it| it[0].is_followed_by(it[1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(first: u128, last: u128) -> KeyRange {
        KeyRange::new(Token(first), Token(last)).unwrap()
    }

    #[test]
    fn a_split_leaves_no_gap_and_no_overlap() {
        let parent = range(1, 1000);
        let (left, right) = parent.split_after(Token(500)).unwrap();
        assert_eq!((left, right), (range(1, 500), range(501, 1000)));
        assert!(left.contains(Token(500)) && !right.contains(Token(500)));
        assert!(left.is_followed_by(right) && !left.overlaps(right));
    }

    #[test]
    fn no_child_is_empty() {
        assert_eq!(range(7, 7).split_after(Token(7)), None);
        assert_eq!(range(1, 9).split_after(Token(9)), None);
        assert_eq!(range(1, 9).split_after(Token(0)), None);
        assert_eq!(KeyRange::EVERYTHING.split_after(Token(u128::MAX)), None);
        assert_eq!(KeyRange::new(Token(2), Token(1)), None);
    }

    #[test]
    fn what_is_before_and_what_is_after() {
        let (low, high) = (range(1, 2), range(5, 6));
        assert_eq!((low.without(high), high.without(low)), ((Some(low), None), (None, Some(high))));
        assert!(!low.is_followed_by(high) && low.is_followed_by(range(3, 4)));
        assert_eq!((high.first(), high.last()), (Token(5), Token(6)));
    }

    /// For all pairs of ranges in a space of eight tokens, `without` keeps exactly the tokens of
    /// the set difference, each of them once.
    #[test]
    fn without_is_the_difference_of_sets() {
        let all = || (0..8).flat_map(|first| (first..8).map(move |last| range(first, last)));
        for a in all() {
            for b in all() {
                let (left, right) = a.without(b);
                let parts = [left, right];
                for token in (0..8).map(Token) {
                    let kept = parts.iter().flatten().filter(|it| it.contains(token));
                    let expected = a.contains(token) && !b.contains(token);
                    assert_eq!(
                        kept.count(),
                        usize::from(expected),
                        "{a:?} without {b:?}: {token:?}"
                    );
                }
            }
        }
    }
}
