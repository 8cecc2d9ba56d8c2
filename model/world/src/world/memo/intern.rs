//! Interning: equal values get equal ids, so a state is a few integers instead of a tree of collections.
//!
//! Ids are assigned in order of first use, which varies between multi-threaded runs. Verdicts and
//! counts do not vary, because the numbering is injective within a run.

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;
use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};
use std::sync::{OnceLock, RwLock, RwLockReadGuard};

/// The number of slots in the first chunk. Each further chunk is twice as large as the one before.
const FIRST_CHUNK: usize = 1 << 8;
/// The number of chunks, which is enough for every `u32` index.
const CHUNKS: usize = 25;

/// An append-only vector whose elements can be read without a lock while it grows.
pub(crate) struct AppendOnly<T> {
    chunks: [OnceLock<Box<[OnceLock<T>]>>; CHUNKS],
}

impl<T> AppendOnly<T> {
    pub(crate) fn new() -> Self {
        Self { chunks: std::array::from_fn(|_| OnceLock::new()) }
    }

    /// Returns the chunk and the offset of an index. Chunk `k` holds `FIRST_CHUNK << k` elements.
    fn place(index: usize) -> (usize, usize) {
        let shifted = index + FIRST_CHUNK;
        let chunk = shifted.ilog2() - FIRST_CHUNK.ilog2();
        (chunk as usize, shifted - (FIRST_CHUNK << chunk))
    }

    /// Returns the value in slot `index`, if the slot has been filled.
    pub(crate) fn get(&self, index: usize) -> Option<&T> {
        let (chunk, offset) = Self::place(index);
        self.chunks.get(chunk)?.get()?.get(offset)?.get()
    }

    fn slot(&self, index: usize) -> &OnceLock<T> {
        let (chunk, offset) = Self::place(index);
        let slots = self.chunks[chunk]
            .get_or_init(|| (0..FIRST_CHUNK << chunk).map(|_| OnceLock::new()).collect());
        &slots[offset]
    }

    /// Fills slot `index`, which must be empty.
    fn fill(&self, index: usize, value: T) {
        assert!(self.slot(index).set(value).is_ok(), "slot {index} is filled twice");
    }

    /// Returns the value in slot `index`, first filling the slot if it is empty.
    pub(crate) fn get_or_fill(&self, index: usize, value: impl FnOnce() -> T) -> &T {
        self.get(index).unwrap_or_else(|| self.slot(index).get_or_init(value))
    }
}

/// Stores values, and assigns the same id to equal values.
pub(crate) struct Interner<T> {
    /// The hash of each value, and its number.
    numbers: RwLock<HashTable<(u64, u32)>>,
    values: AppendOnly<T>,
}

impl<T: Eq + Hash> Interner<T> {
    pub(crate) fn new() -> Self {
        Self { numbers: RwLock::default(), values: AppendOnly::new() }
    }

    fn numbers(&self) -> RwLockReadGuard<'_, HashTable<(u64, u32)>> {
        self.numbers.read().expect("no thread panics while it numbers")
    }

    /// Interns `value`, and returns its id.
    pub(crate) fn number(&self, value: T) -> u32 {
        self.number_with::<T, T>(value, |it| it, |_| ())
    }

    /// Interns `value`, and returns its id. If the value is new, stores the result of `own`, and
    /// calls `on_new` before any other thread can see the id.
    pub(crate) fn number_with<Q: Eq + Hash + ?Sized, V: Borrow<Q>>(
        &self,
        value: V,
        own: impl FnOnce(V) -> T,
        on_new: impl FnOnce(&T),
    ) -> u32
    where
        T: Borrow<Q>,
    {
        let hash = FxBuildHasher.hash_one(value.borrow());
        let is_it = |number: u32| self.get(number).borrow() == value.borrow();
        // Values may be large, so they are hashed and usually also compared without holding the
        // lock.
        let likely = self.numbers().find(hash, |it| it.0 == hash).map(|it| it.1);
        if let Some(number) = likely.filter(|&number| is_it(number)) {
            return number;
        }
        let mut numbers = self.numbers.write().expect("no thread panics while it numbers");
        if let Some(&(_, number)) = numbers.find(hash, |it| it.0 == hash && is_it(it.1)) {
            return number;
        }
        let number = u32::try_from(numbers.len()).expect("fewer than 2^32 different values");
        let value = own(value);
        on_new(&value);
        self.values.fill(number as usize, value);
        numbers.insert_unique(hash, (hash, number), |it| it.0);
        number
    }

    /// Returns the interned value that equals `value`, if there is one.
    pub(crate) fn find<Q: Eq + Hash>(&self, value: &Q) -> Option<&T>
    where
        T: Borrow<Q>,
    {
        let hash = FxBuildHasher.hash_one(value);
        let is_it = |it: &(u64, u32)| it.0 == hash && self.get(it.1).borrow() == value;
        self.numbers().find(hash, is_it).map(|it| self.get(it.1))
    }

    /// Returns the value with this id.
    pub(crate) fn get(&self, number: u32) -> &T {
        self.try_get(number).expect("only numbers given by `number` are asked for")
    }

    /// Returns the value with this id, if the id has been assigned.
    pub(crate) fn try_get(&self, number: u32) -> Option<&T> {
        self.values.get(number as usize)
    }

    /// Iterates over the values in order of id.
    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        (0..self.len()).filter_map(|number| self.values.get(number))
    }

    /// Returns the number of distinct values.
    pub(crate) fn len(&self) -> usize {
        self.numbers().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_get_equal_numbers_across_chunks() {
        let interner = Interner::new();
        let numbers: Vec<u32> = (0..5_000_u64).map(|value| interner.number(value * 7)).collect();
        for (value, &number) in (0..5_000_u64).zip(&numbers) {
            assert_eq!(*interner.get(number), value * 7);
            assert_eq!(interner.number(value * 7), number);
        }
        assert_eq!(interner.len(), 5_000);
    }
}
