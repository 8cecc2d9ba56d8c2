//! An interner, which assigns consecutive numbers from 0 to distinct values.

use std::hash::{Hash, Hasher};

use crate::zone::Mixer;

/// A two-way mapping between values and their numbers. It needs less memory than a map plus a list,
/// because each value is stored only once.
#[derive(Clone, Debug)]
pub(crate) struct Numbering<T> {
    things: Vec<T>,
    /// An open-addressing hash table with linear probing. Each slot holds 32 bits of the hash and
    /// the value's number plus one. Zero in the second field marks an empty slot.
    ///
    /// Invariant: the table's length is a power of two, and the table is at most half full.
    slots: Vec<(u32, u32)>,
}

impl<T: Hash + Eq> Numbering<T> {
    /// Creates a numbering with initial capacity for `count` values. It grows as needed.
    pub(crate) fn with_room(count: usize) -> Self {
        let slots = vec![(0, 0); (count * 2).next_power_of_two()];
        Self { things: Vec::with_capacity(count), slots }
    }

    /// Returns the number of a value, and assigns the next free number if the value is new.
    pub(crate) fn number(&mut self, thing: T) -> u32 {
        let hash = half_hash(&thing);
        let place = self.place(hash, &thing);
        if let Some(number) = self.slots[place].1.checked_sub(1) {
            return number;
        }
        let number = self.len();
        self.things.push(thing);
        self.slots[place] = (hash, number + 1);
        if self.things.len() * 2 > self.slots.len() {
            self.grow();
        }
        number
    }

    /// Returns the number of a value, if it has one.
    pub(crate) fn find(&self, thing: &T) -> Option<u32> {
        self.slots[self.place(half_hash(thing), thing)].1.checked_sub(1)
    }

    /// Returns the number of distinct values.
    pub(crate) fn len(&self) -> u32 {
        u32::try_from(self.things.len()).expect("2^32 of them do not fit in memory")
    }

    /// Returns the values in the order of their numbers.
    pub(crate) fn things(&self) -> &[T] {
        &self.things
    }

    /// Returns the bytes allocated, not counting any heap memory that the values own.
    pub(crate) fn bytes(&self) -> usize {
        self.things.capacity() * size_of::<T>() + self.slots.capacity() * size_of::<(u32, u32)>()
    }

    /// Returns the slot that holds a value, or the empty slot where it would be inserted.
    fn place(&self, hash: u32, thing: &T) -> usize {
        let mask = self.slots.len() - 1;
        let mut place = hash as usize & mask;
        loop {
            match self.slots[place] {
                (_, 0) => return place,
                (same, number) if same == hash && self.things[number as usize - 1] == *thing => {
                    return place;
                }
                _ => place = (place + 1) & mask,
            }
        }
    }

    fn grow(&mut self) {
        let twice = self.slots.len() * 2;
        let old = std::mem::replace(&mut self.slots, vec![(0, 0); twice]);
        for slot in old.into_iter().filter(|(_, number)| *number > 0) {
            let mut place = slot.0 as usize & (twice - 1);
            while self.slots[place].1 > 0 {
                place = (place + 1) & (twice - 1);
            }
            self.slots[place] = slot;
        }
    }
}

/// Returns the low 32 bits of a value's hash. They depend on the entire value.
fn half_hash(thing: &impl Hash) -> u32 {
    let mut mixer = Mixer::default();
    thing.hash(&mut mixer);
    u32::try_from(mixer.finish() & u64::from(u32::MAX)).expect("32 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_things_have_equal_numbers_from_zero_on() {
        let mut numbering = Numbering::with_room(0);
        // Each value is numbered again some time after its insertion, and the table grows several
        // times in between.
        for at in 0..1_000_u32 {
            assert_eq!(numbering.find(&(at * 7)), None);
            assert_eq!(numbering.number(at * 7), at);
            assert_eq!(numbering.number(at / 2 * 7), at / 2);
            assert_eq!(numbering.find(&(at / 3 * 7)), Some(at / 3));
        }
        assert_eq!(numbering.len(), 1_000);
        assert!(numbering.things().iter().zip(0..).all(|(thing, at)| *thing == at * 7));
        assert!(numbering.slots.len() >= 2_000);
        assert!(numbering.bytes() >= 4 * 1_000 + 8 * 2_000);
    }
}
