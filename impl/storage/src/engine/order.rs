//! A sorted index over keys that are stored elsewhere, as a sorted list of sorted runs.
//!
//! A `BTreeSet` would need a copy of each key, because it does not accept a comparison function.

use std::cmp::Ordering;
use std::ops::Bound;

/// The maximum length of a run. On average, an insertion moves half of a run, and a split moves
/// half of the list of runs.
const RUN_MAX: usize = 128;

/// The first bytes of a key, padded with zeros. They are stored in the index so that most
/// comparisons need not fetch the key. They cover a table's id and most of a token.
type Head = [u64; 3];

fn head_of(key: &[u8]) -> Head {
    let mut head = [[0; 8]; 3];
    head.as_flattened_mut().iter_mut().zip(key).for_each(|(to, from)| *to = *from);
    head.map(u64::from_be_bytes)
}

/// Entry numbers, sorted by key. Each call supplies the function that maps a number to its key.
#[derive(Debug)]
pub(super) struct Order {
    /// The sorted runs, in key order. Invariant: there is at least one run.
    runs: Vec<Vec<(Head, usize)>>,
    /// The first entry of each run after the first.
    firsts: Vec<(Head, usize)>,
}

impl Default for Order {
    fn default() -> Self {
        Self { runs: vec![Vec::new()], firsts: Vec::new() }
    }
}

impl Order {
    /// Adds an entry. No other entry may have the same key.
    pub(super) fn insert<'k>(&mut self, entry: usize, key_of: impl Fn(usize) -> &'k [u8]) {
        let key = key_of(entry);
        let (run, at) = self.behind(Ordering::Less, key, &key_of);
        self.runs[run].insert(at, (head_of(key), entry));
        if self.runs[run].len() == RUN_MAX {
            let mut upper = Vec::with_capacity(RUN_MAX);
            upper.extend(self.runs[run].drain(RUN_MAX / 2..));
            self.firsts.insert(run, upper[0]);
            self.runs.insert(run + 1, upper);
        }
    }

    /// Returns the entries whose keys are in a range, in ascending order.
    pub(super) fn range<'k>(
        &self,
        (start, end): (Bound<&[u8]>, Bound<&[u8]>),
        key_of: impl Fn(usize) -> &'k [u8],
    ) -> impl DoubleEndedIterator<Item = usize> {
        let (first, from) = match start {
            Bound::Included(key) => self.behind(Ordering::Less, key, &key_of),
            Bound::Excluded(key) => self.behind(Ordering::Equal, key, &key_of),
            Bound::Unbounded => (0, 0),
        };
        let (last, to) = match end {
            Bound::Included(key) => self.behind(Ordering::Equal, key, &key_of),
            Bound::Excluded(key) => self.behind(Ordering::Less, key, &key_of),
            Bound::Unbounded => (self.firsts.len(), RUN_MAX),
        };
        (first..=last).flat_map(move |run| {
            let entries = self.runs[run].iter().take(if run == last { to } else { RUN_MAX });
            entries.skip(if run == first { from } else { 0 }).map(|&(_, entry)| entry)
        })
    }

    /// Returns the run and the position in it at which `key` partitions the entries. With `upto`
    /// set to `Less`, that is just after all smaller keys. With `Equal`, it is also after an equal
    /// key.
    fn behind<'k>(
        &self,
        upto: Ordering,
        key: &[u8],
        key_of: &impl Fn(usize) -> &'k [u8],
    ) -> (usize, usize) {
        let head = head_of(key);
        let is_passed = |(its, entry): &(Head, usize)| {
            its.cmp(&head).then_with(|| key_of(*entry).cmp(key)) <= upto
        };
        let run = self.firsts.partition_point(is_passed);
        (run, self.runs[run].partition_point(is_passed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use std::collections::BTreeMap;
    use std::ops::Bound::{Excluded, Included, Unbounded};
    use std::ops::RangeBounds;

    proptest::proptest! {
        /// The generated keys differ within their cached heads, at the end of the heads, and beyond
        /// them.
        #[test]
        fn ranges_are_those_of_a_map(
            common in 15_usize..26,
            ends in vec(vec(0_u8..3, 0..9), 2..8 * RUN_MAX),
        ) {
            let keys: Vec<_> = ends.into_iter().map(|end| [vec![0; common], end].concat()).collect();
            let (mut order, mut map) = (Order::default(), BTreeMap::new());
            let key_of = |entry: usize| &keys[entry][..];
            for entry in 2..keys.len() {
                if *map.entry(key_of(entry)).or_insert(entry) == entry {
                    order.insert(entry, key_of);
                }
            }
            let edge = order.firsts.first().map_or(0, |it| it.1);
            let limits = [0, 1, edge].map(|it| [Included(key_of(it)), Excluded(key_of(it))]);
            let limits = [limits.as_flattened(), &[Unbounded]].concat();
            for range in limits.iter().flat_map(|&start| limits.iter().map(move |&end| (start, end))) {
                let within = |entry: &usize| RangeBounds::<[u8]>::contains(&range, key_of(*entry));
                let expected = map.values().copied().filter(within);
                assert!(order.range(range, key_of).eq(expected.clone()), "{range:?}");
                assert!(order.range(range, key_of).rev().eq(expected.rev()), "{range:?}");
            }
        }
    }
}
