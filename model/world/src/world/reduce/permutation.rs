//! The permutations of replica ids that move each id only within its set.

use crate::world::NODES_MAX;
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::search::panics::WRONG_SETUP;

/// The maximum number of permutations, which corresponds to five interchangeable nodes. Every node
/// state is stored under every permutation, so nodes beyond this limit are not renamed.
const PERMUTATIONS_MAX: usize = 120;

/// A group of permutations of `0..count`. Each permutation has an index, and the identity has
/// index 0.
pub(crate) struct Permutations {
    all: Vec<Box<[u8]>>,
    /// The composition table. Entry `first * len + second` is the index of the permutation that
    /// applies `first` and then `second`.
    then: Vec<u16>,
    /// The pairs of consecutive names within each set of interchangeable nodes.
    neighbours: Vec<[usize; 2]>,
    /// For each bit mask of the `neighbours` that are tied, the indexes of the permutations that
    /// exchange only tied names.
    within_ties: Vec<Box<[u16]>>,
    /// The bit mask of the [`pairs`] of names that are in the same set.
    changing: usize,
    /// For each bit mask of the `changing` pairs that are out of order, the index of the
    /// permutation that sorts them.
    sorting: Vec<u16>,
}

impl Permutations {
    /// Builds the permutations of the names below `count` that move names only within their set. A
    /// name that is in no set is never moved.
    pub(crate) fn within(sets: &[ReplicaSet], count: u8) -> Self {
        // For each name, the lowest name in its set.
        let (mut lowest, mut size): (Vec<u8>, _) = ((0..count).collect(), 1);
        let (mut neighbours, mut seen) = (Vec::new(), ReplicaSet::default());
        for set in sets {
            assert!(
                set.iter().all(|id| id.0 < count && !seen.contains(id)),
                "{WRONG_SETUP}the sets of interchangeable nodes must be disjoint, and name only nodes that exist"
            );
            seen = set.iter().fold(seen, ReplicaSet::with);
            let names: Vec<_> = set.iter().map(|id| usize::from(id.0)).collect();
            for (members, pair) in (2..).zip(names.windows(2)) {
                if size * members > PERMUTATIONS_MAX {
                    break;
                }
                size *= members;
                lowest[pair[1]] = lowest[pair[0]];
                neighbours.push([pair[0], pair[1]]);
            }
        }
        let mut all: Vec<Vec<u8>> = vec![Vec::new()];
        for set in &lowest {
            let longer = |names: &Vec<u8>| {
                let is_free = |it: &u8| lowest[usize::from(*it)] == *set && !names.contains(it);
                let with = |name: u8| [names.as_slice(), &[name]].concat();
                (0..count).filter(is_free).map(with).collect::<Vec<_>>()
            };
            all = all.iter().flat_map(longer).collect();
        }
        let mut permutations = Self {
            all: all.into_iter().map(Vec::into_boxed_slice).collect(),
            then: Vec::new(),
            neighbours,
            within_ties: Vec::new(),
            changing: pairs(&lowest, |low, high| low == high),
            sorting: Vec::new(),
        };
        permutations.tabulate();
        permutations
    }

    fn tabulate(&mut self) {
        let number = |it: usize| u16::try_from(it).expect("at most 120 permutations");
        self.sorting = vec![0; self.changing + 1];
        for (position, names) in self.all.iter().enumerate() {
            self.sorting[pairs(names, |low, high| low > high) & self.changing] = number(position);
        }
        let compose = |first: &[u8], second: &[u8]| -> u16 {
            let names: Vec<u8> = first.iter().map(|&it| second[usize::from(it)]).collect();
            number(self.all.iter().position(|it| **it == *names).expect("they are a group"))
        };
        let pairs = self.all.iter().flat_map(|first| self.all.iter().map(move |it| (first, it)));
        self.then = pairs.map(|(first, second)| compose(first, second)).collect();
        let within = |ties: usize| {
            // For each name, the lowest name that it is tied with.
            let mut lowest: [usize; NODES_MAX] = std::array::from_fn(|name| name);
            for (_, &[low, high]) in
                self.neighbours.iter().enumerate().filter(|it| ties & 1 << it.0 != 0)
            {
                lowest[high] = lowest[low];
            }
            let stays_tied = |names: &[u8]| {
                names.iter().enumerate().all(|(old, &new)| lowest[old] == lowest[usize::from(new)])
            };
            let numbered = self.all.iter().enumerate();
            numbered.filter(|(_, it)| stays_tied(it)).map(|(it, _)| number(it)).collect()
        };
        self.within_ties = (0..1 << self.neighbours.len()).map(within).collect();
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get(&self, number: usize) -> &[u8] {
        &self.all[number]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.all.iter().map(AsRef::as_ref)
    }

    /// Returns the index of the permutation that applies `first` and then `second`.
    #[inline]
    pub(crate) fn in_turn(&self, first: usize, second: usize) -> usize {
        self.then[first * self.len() + second].into()
    }

    /// Returns the index of the permutation that applies the inverse of `undone` and then `done`.
    pub(crate) fn after_undoing(&self, done: usize, undone: usize) -> usize {
        let (done, undone) = (self.get(done), self.get(undone));
        let mut names = vec![0; done.len()];
        for (&from, &to) in undone.iter().zip(done) {
            names[usize::from(from)] = to;
        }
        self.iter().position(|it| it == names).expect("permutations are a group")
    }

    /// Returns the index of a permutation that sorts `keys` within each set. Also returns whether
    /// it is the only such permutation, which is the case if no two keys in a set are equal.
    #[inline]
    pub(crate) fn first_sorting(&self, keys: &[u32]) -> (usize, bool) {
        let changing = self.changing;
        let first = self.sorting[pairs(keys, |low, high| low > high) & changing];
        (first.into(), pairs(keys, |low, high| low == high) & changing == 0)
    }

    /// Returns the indexes of all permutations that sort `keys`, given one of them as `first`.
    pub(crate) fn every_sorting(
        &self,
        keys: &[u32],
        first: usize,
    ) -> impl Iterator<Item = usize> + use<'_> {
        let ties = self.ties(keys, first);
        self.within_ties[ties].iter().map(move |&second| self.in_turn(first, second.into()))
    }

    /// Returns the bit mask of the `neighbours` whose keys are equal after sorting with the
    /// permutation `sorted_by`.
    fn ties(&self, keys: &[u32], sorted_by: usize) -> usize {
        let mut sorted = [0; NODES_MAX];
        for (&name, &key) in self.get(sorted_by).iter().zip(keys) {
            sorted[usize::from(name)] = key;
        }
        let neighbours = self.neighbours.iter().enumerate();
        neighbours.fold(0, |ties, (at, &[low, high])| {
            ties | usize::from(sorted[low] == sorted[high]) << at
        })
    }
}

/// Returns a bit mask with one bit for each pair of keys, set if `related` holds for the pair.
#[inline]
fn pairs<K: Copy>(keys: &[K], related: impl Fn(K, K) -> bool) -> usize {
    let mut bits = 0;
    for high in 1..keys.len() {
        for low in 0..high {
            bits |= usize::from(related(keys[low], keys[high])) << (high * (high - 1) / 2 + low);
        }
    }
    bits
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_core::ids::ReplicaId;

    fn sorting(permutations: &Permutations, keys: &[u32]) -> Vec<usize> {
        let (first, is_only) = permutations.first_sorting(keys);
        let all: Vec<usize> = permutations.every_sorting(keys, first).collect();
        assert_eq!(is_only, all == [first]);
        all
    }

    fn within(sets: &[&[u8]], count: u8) -> Permutations {
        let set = |names: &&[u8]| names.iter().copied().map(ReplicaId).collect();
        Permutations::within(&sets.iter().map(set).collect::<Vec<_>>(), count)
    }

    #[test]
    fn permutations_are_all_and_undo_themselves() {
        for (count, size) in [(1, 1), (2, 2), (3, 6), (4, 24), (5, 120), (7, 120)] {
            let all = Permutations::within(&[ReplicaSet::first(count)], count);
            assert_eq!(all.len(), size);
            assert!(all.get(0).is_sorted(), "the identity comes first");
            for number in 0..all.len() {
                assert_eq!(all.after_undoing(number, number), 0);
                assert_eq!(all.after_undoing(number, 0), number);
            }
        }
    }

    #[test]
    fn sorting_finds_every_permutation_that_sorts() {
        let cases: [&[&[u8]]; 4] =
            [&[&[0, 1, 2, 3]], &[&[1, 3]], &[&[0, 2], &[1, 3]], &[&[1, 2, 3]]];
        for (sets, size) in cases.into_iter().zip([24, 2, 4, 6]) {
            let all = within(sets, 4);
            assert_eq!(all.len(), size);
            for keys in (0..256_u32).map(|it| [it & 3, it >> 2 & 3, it >> 4 & 3, it >> 6]) {
                let mut found = sorting(&all, &keys);
                found.sort_unstable();
                let sorts = |number: &usize| {
                    let mut renamed = [0; 4];
                    for (&name, &key) in all.get(*number).iter().zip(&keys) {
                        renamed[usize::from(name)] = key;
                    }
                    sets.iter()
                        .all(|set| set.iter().map(|&it| renamed[usize::from(it)]).is_sorted())
                };
                let expected: Vec<usize> = (0..all.len()).filter(sorts).collect();
                assert_eq!(found, expected, "{sets:?}, {keys:?}");
            }
        }
    }

    #[test]
    fn names_that_stay_are_not_sorted() {
        let some = within(&[&[0, 1]], 4);
        assert_eq!(some.iter().collect::<Vec<_>>(), [[0, 1, 2, 3], [1, 0, 2, 3]]);
        assert_eq!(sorting(&some, &[7, 5, 3, 1]), [1]);
        let none = within(&[], 3);
        assert_eq!(none.len(), 1);
        assert_eq!(sorting(&none, &[3, 2, 1]), [0]);
    }

    #[test]
    #[should_panic(expected = "must be disjoint")]
    fn sets_that_overlap_are_refused() {
        within(&[&[0, 1], &[1, 2]], 3);
    }
}
