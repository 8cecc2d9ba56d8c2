//! An immutable map from integers, whose versions share their unchanged parts.
//!
//! The search keeps many states that differ in one element. With this map, a step takes time and
//! memory in proportion to the logarithm of the state's size. It is a big-endian Patricia tree
//! (Okasaki and Gill 1998), so equal maps have equal shapes, and each branch stores its hash.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::zone::Mixer;

#[derive(Clone, Debug, Default)]
pub(super) enum Trie<V> {
    #[default]
    Empty,
    Leaf(u64, V),
    Branch(Arc<Branch<V>>),
}

#[derive(Debug)]
pub(super) struct Branch<V> {
    /// The bits that all keys share, followed by a one in the highest bit in which they differ.
    middle: u64,
    /// The sum of the hashes of all entries.
    hash: u64,
    /// The keys below `middle`, and the others. Neither half is empty.
    halves: [Trie<V>; 2],
}

/// Returns the [`Branch::middle`] of the branch that separates two different keys.
const fn middle(one: u64, other: u64) -> u64 {
    let bit = 1 << (one ^ other).ilog2();
    (one | bit) & !(bit - 1)
}

impl<V> Branch<V> {
    /// Returns the half in which `key` belongs, or `None` if it lacks the bits that all keys share.
    fn half(&self, key: u64) -> Option<usize> {
        let is_inside = (key ^ self.middle) >> self.middle.trailing_zeros() <= 1;
        is_inside.then_some(usize::from(key >= self.middle))
    }
}

impl<V: Copy + Eq + Hash> Trie<V> {
    /// Builds a map from entries with ascending keys.
    pub(super) fn from_sorted(entries: &[(u64, V)]) -> Self {
        match entries {
            [] => Self::Empty,
            [(key, value)] => Self::Leaf(*key, *value),
            [(first, _), .., (last, _)] => {
                let middle = middle(*first, *last);
                let (low, high) = entries.split_at(entries.partition_point(|it| it.0 < middle));
                Self::branch(middle, [Self::from_sorted(low), Self::from_sorted(high)])
            }
        }
    }

    fn branch(middle: u64, halves: [Self; 2]) -> Self {
        match halves {
            [Self::Empty, only] | [only, Self::Empty] => only,
            halves => {
                let hash = halves[0].sum().wrapping_add(halves[1].sum());
                Self::Branch(Arc::new(Branch { middle, hash, halves }))
            }
        }
    }

    fn sum(&self) -> u64 {
        match self {
            Self::Empty => 0,
            Self::Leaf(key, value) => {
                let mut mixer = Mixer::default();
                (key, value).hash(&mut mixer);
                mixer.finish()
            }
            Self::Branch(branch) => branch.hash,
        }
    }

    pub(super) fn get(&self, key: u64) -> Option<V> {
        match self {
            Self::Empty => None,
            Self::Leaf(own, value) => (*own == key).then_some(*value),
            Self::Branch(branch) => branch.halves[branch.half(key)?].get(key),
        }
    }

    /// Returns a copy in which `key` has this value, or is absent.
    pub(super) fn with(&self, key: u64, value: Option<V>) -> Self {
        let leaf = value.map_or(Self::Empty, |value| Self::Leaf(key, value));
        let other = match self {
            Self::Empty => return leaf,
            Self::Leaf(own, _) if *own == key => return leaf,
            Self::Leaf(own, _) => *own,
            Self::Branch(branch) => {
                let [low, high] = &branch.halves;
                let halves = match branch.half(key) {
                    Some(0) => Some([low.with(key, value), high.clone()]),
                    Some(_) => Some([low.clone(), high.with(key, value)]),
                    None => None,
                };
                if let Some(halves) = halves {
                    return Self::branch(branch.middle, halves);
                }
                branch.middle
            }
        };
        let halves = if key < other { [leaf, self.clone()] } else { [self.clone(), leaf] };
        Self::branch(middle(key, other), halves)
    }

    /// Returns the entry with the least key if `side` is 0, and with the greatest if it is 1.
    pub(super) fn end(&self, side: usize) -> Option<(u64, V)> {
        match self {
            Self::Empty => None,
            Self::Leaf(key, value) => Some((*key, *value)),
            Self::Branch(branch) => branch.halves[side].end(side),
        }
    }

    /// Returns a key at which two maps differ. May miss one only if their hashes are equal.
    pub(super) fn difference(&self, other: &Self) -> Option<u64> {
        if let (Self::Branch(one), Self::Branch(other)) = (self, other)
            && one.middle == other.middle
        {
            let mut pairs = one.halves.iter().zip(&other.halves);
            let (one, other) = pairs.find(|(one, other)| one.sum() != other.sum())?;
            return one.difference(other);
        }
        // The least and the greatest key determine `middle`, so the maps differ at one of those.
        let ends = [(self, 0), (self, 1), (other, 0), (other, 1)].into_iter();
        let mut keys = ends.filter_map(|(map, side)| Some(map.end(side)?.0));
        keys.find(|key| self.get(*key) != other.get(*key))
    }

    /// Iterates over the entries in the order of their keys.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, V)> {
        let (mut next, mut later) = (Some(self), Vec::new());
        std::iter::from_fn(move || {
            let mut trie = next.take().or_else(|| later.pop())?;
            while let Self::Branch(branch) = trie {
                later.push(&branch.halves[1]);
                trie = &branch.halves[0];
            }
            trie.end(0)
        })
    }
}

impl<V: PartialEq> PartialEq for Trie<V> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Empty, Self::Empty) => true,
            (Self::Leaf(key, value), Self::Leaf(their, theirs)) => key == their && value == theirs,
            (Self::Branch(one), Self::Branch(other)) => {
                Arc::ptr_eq(one, other) || one.hash == other.hash && one.halves == other.halves
            }
            _ => false,
        }
    }
}

impl<V: Eq> Eq for Trie<V> {}

impl<V: Copy + Eq + Hash> Hash for Trie<V> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.sum());
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_trie_behaves_like_a_sorted_map() {
        let keys = [0, 1, 2, 3, 8, 9, 64, 1 << 40, (1 << 63) - 1, 1 << 63, u64::MAX];
        let (mut trie, mut map) = (Trie::Empty, BTreeMap::new());
        let mut earlier = vec![(trie.clone(), map.clone())];
        for step in 0..400_usize {
            let mixed = step.wrapping_mul(0x9E37_79B9) >> 9;
            let (key, value) = (keys[mixed % keys.len()], [None, Some(1), Some(2)][mixed / 16 % 3]);
            trie = trie.with(key, value);
            map.remove(&key);
            map.extend(value.map(|value| (key, value)));
            let entries: Vec<(u64, u8)> = map.clone().into_iter().collect();
            assert_eq!(trie.iter().collect::<Vec<_>>(), entries);
            assert_eq!(trie, Trie::from_sorted(&entries));
            assert_eq!(trie.end(1), entries.last().copied());
            assert!(keys.iter().all(|key| trie.get(*key) == map.get(key).copied()));
            for (old_trie, old_map) in &earlier {
                assert_eq!(trie == *old_trie, map == *old_map);
                let differs =
                    trie.difference(old_trie).map(|key| map.get(&key) != old_map.get(&key));
                assert_eq!(differs, (map != *old_map).then_some(true));
            }
            earlier.push((trie.clone(), map.clone()));
        }
    }
}
