//! Sets of slots: one bit for each operation that is pending at the same time.

/// A set of at most `64 * W` slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slots<const W: usize>([u64; W]);

impl<const W: usize> Slots<W> {
    pub(crate) const EMPTY: Self = Self([0; W]);

    /// Returns the same set in a wider representation.
    pub(crate) fn widened<const V: usize>(&self) -> Slots<V> {
        let mut words = [0; V];
        words[..W].copy_from_slice(&self.0);
        Slots(words)
    }

    pub(crate) fn contains(&self, slot: usize) -> bool {
        self.0[slot / 64] & (1 << (slot % 64)) != 0
    }

    pub(crate) fn insert(&mut self, slot: usize) {
        self.0[slot / 64] |= 1 << (slot % 64);
    }

    pub(crate) fn remove(&mut self, slot: usize) {
        self.0[slot / 64] &= !(1 << (slot % 64));
    }

    pub(crate) fn remove_all(&mut self, other: &Self) {
        for (word, gone) in self.0.iter_mut().zip(other.0) {
            *word &= !gone;
        }
    }

    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        self.0.iter().zip(other.0).all(|(word, all)| word & !all == 0)
    }

    /// Returns whether the two sets have a slot in common.
    pub(crate) fn meets(&self, other: &Self) -> bool {
        self.0.iter().zip(other.0).any(|(word, their)| word & their != 0)
    }

    /// Returns the intersection of the two sets.
    pub(crate) fn both(mut self, other: &Self) -> Self {
        for (word, their) in self.0.iter_mut().zip(other.0) {
            *word &= their;
        }
        self
    }

    /// Returns the number of slots in the set.
    pub(crate) fn count(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0 == [0; W]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = usize> + use<W> {
        let words = self.0;
        (0..W).flat_map(move |word| {
            let mut bits = words[word];
            std::iter::from_fn(move || {
                (bits != 0).then(|| {
                    let bit = bits.trailing_zeros() as usize;
                    bits &= bits - 1;
                    word * 64 + bit
                })
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn slots_are_a_set_of_numbers_over_several_words() {
        let sets: Vec<BTreeSet<usize>> =
            [vec![], vec![0], vec![63, 64], vec![1, 64, 127], vec![0, 1, 63, 64, 65, 127]]
                .into_iter()
                .map(|members| members.into_iter().collect())
                .collect();
        let of = |members: &BTreeSet<usize>| {
            let mut slots = Slots::<2>::EMPTY;
            for slot in members {
                slots.insert(*slot);
                slots.insert(*slot); // again makes no difference
            }
            slots
        };
        for one in &sets {
            let slots = of(one);
            assert_eq!(slots.iter().collect::<BTreeSet<_>>(), *one);
            assert_eq!((slots.count(), slots.is_empty()), (one.len(), one.is_empty()));
            assert!((0..128).all(|slot| slots.contains(slot) == one.contains(&slot)));
            for other in &sets {
                let (both, mut rest) = (slots.both(&of(other)), slots);
                rest.remove_all(&of(other));
                assert_eq!(both, of(&(one & other)));
                assert_eq!(rest, of(&(one - other)));
                assert_eq!(slots.meets(&of(other)), !one.is_disjoint(other));
                assert_eq!(slots.is_subset(&of(other)), one.is_subset(other));
            }
            for slot in 0..128 {
                let mut rest = slots;
                rest.remove(slot);
                assert_eq!(rest, of(&one.iter().copied().filter(|other| *other != slot).collect()));
            }
        }
    }
}
