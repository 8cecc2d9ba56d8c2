//! A bounded, thread-local hash table for memoized results.

use prefetch_index::prefetch_index;

/// An open-addressing hash table. It starts small and doubles as entries are added, so that small
/// searches fit in the CPU caches. When it is full at its maximum size, it is cleared. Its slots
/// have the alignment of `A`.
pub(crate) struct Cache<const N: usize, V, A = Quarter> {
    slots: Box<[Slot<N, V, A>]>,
    /// The number of low hash bits that are shifted out to get a slot index.
    shift: u32,
    taken: usize,
    slots_max: usize,
}

type Slot<const N: usize, V, A> = ([u32; N], V, [A; 0]);

/// The alignment for slots of up to 16 bytes, so that no slot spans two cache lines.
#[derive(Clone, Copy)]
#[repr(align(16))]
pub(crate) struct Quarter;

/// The alignment for slots of up to 32 bytes, so that no slot spans two cache lines.
#[derive(Clone, Copy)]
#[repr(align(32))]
pub(crate) struct Half;

/// The first key word of an empty slot. No real key begins with this value.
const NOTHING: u32 = u32::MAX;
/// The initial number of slots.
const SLOTS_MIN: usize = 1 << 8;

/// A key with its hash.
#[derive(Clone, Copy)]
pub(crate) struct Key<const N: usize> {
    pub(crate) words: [u32; N],
    hash: u32,
}

impl<const N: usize> Default for Key<N> {
    fn default() -> Self {
        Self::new([0; N])
    }
}

impl<const N: usize> Key<N> {
    #[inline]
    pub(crate) fn new(words: [u32; N]) -> Self {
        let mut hash = 0_u64;
        for at in 0..N.div_ceil(2) {
            let high = words.get(2 * at + 1).map_or(0, |&it| u64::from(it));
            let word = high << 32 | u64::from(words[2 * at]);
            hash = (hash.rotate_left(29) ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        }
        // Use the high bits of the product, which depend on every bit of its factors.
        Self { words, hash: (hash >> 32) as u32 }
    }
}

impl<const N: usize, V: Copy + Default, A: Copy> Cache<N, V, A> {
    /// Creates a cache that grows to at most `2^bits` slots.
    pub(crate) fn with_bits(bits: u32) -> Self {
        let (slots, slots_max) = (SLOTS_MIN.min(1 << bits), 1 << bits);
        Self { slots: Self::empty(slots), shift: u32::BITS - slots.ilog2(), taken: 0, slots_max }
    }

    fn empty(slots: usize) -> Box<[Slot<N, V, A>]> {
        vec![([NOTHING; N], V::default(), []); slots].into()
    }

    /// Hashes a key that will be looked up soon, and prefetches its slot.
    #[inline]
    pub(crate) fn prefetch(&self, words: [u32; N]) -> Key<N> {
        let key = Key::new(words);
        prefetch_index(&self.slots, (key.hash >> self.shift) as usize);
        key
    }

    /// Returns `Ok` with the index of the key's slot, or `Err` with the index of the empty slot
    /// where it would be inserted.
    #[inline]
    fn find(&self, key: &Key<N>) -> Result<usize, usize> {
        let mut place = (key.hash >> self.shift) as usize;
        loop {
            let known = &self.slots[place].0;
            // Compare word by word. A vector load of data that was just stored as separate words
            // would stall the CPU.
            if (0..N).fold(0, |bits, at| bits | known[at] ^ key.words[at]) == 0 {
                return Ok(place);
            }
            if known[0] == NOTHING {
                return Err(place);
            }
            place = (place + 1) & (self.slots.len() - 1);
        }
    }

    #[inline]
    pub(crate) fn get(&self, key: &Key<N>) -> Option<V> {
        self.find(key).ok().map(|place| self.slots[place].1)
    }

    /// Returns the cached value for `key`, or computes it with `work` and stores it.
    #[inline]
    pub(crate) fn get_or_compute(&mut self, key: &Key<N>, work: impl FnOnce() -> V) -> V {
        self.get(key).unwrap_or_else(|| self.put(key, work()))
    }

    /// Stores a value, and returns it.
    #[cold]
    pub(crate) fn put(&mut self, key: &Key<N>, value: V) -> V {
        debug_assert!(key.words[0] != NOTHING, "this key stands for an empty slot");
        if 8 * self.taken >= 5 * self.slots.len() {
            if self.slots.len() < self.slots_max { self.grow() } else { self.clear() }
        }
        let place = self.find(key).unwrap_or_else(|free| {
            self.taken += 1;
            free
        });
        self.slots[place] = (key.words, value, []);
        value
    }

    fn grow(&mut self) {
        let larger = Self::empty(2 * self.slots.len());
        let old = std::mem::replace(&mut self.slots, larger);
        self.shift -= 1;
        for slot in old.iter().filter(|(words, ..)| words[0] != NOTHING) {
            let (Ok(place) | Err(place)) = self.find(&Key::new(slot.0));
            self.slots[place] = *slot;
        }
    }

    /// Removes all entries.
    pub(crate) fn clear(&mut self) {
        self.slots.iter_mut().for_each(|slot| slot.0 = [NOTHING; N]);
        self.taken = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_forgets_but_never_lies() {
        let mut cache = Cache::<2, u32>::with_bits(4);
        let key = |number: u32| Key::new([number, number + 1]);
        for number in 0..1_000 {
            cache.put(&key(number), number);
            assert_eq!(cache.get(&key(number)), Some(number));
        }
        let kept = (0..1_000).filter(|&it| cache.get(&key(it)).is_some()).count();
        assert!((1..16).contains(&kept), "{kept} of 16");
        assert!((0..1_000).all(|it| cache.get(&key(it)).is_none_or(|kept| kept == it)));
        cache.clear();
        assert!((0..1_000).all(|it| cache.get(&key(it)).is_none()));
    }

    #[test]
    fn a_cache_grows_and_keeps_what_it_has() {
        let mut cache = Cache::<1, u32>::with_bits(14);
        for number in 0..10_000 {
            assert_eq!(cache.get_or_compute(&cache.prefetch([number]), || number), number);
        }
        assert!(
            (0..10_000).all(|it| cache.get_or_compute(&Key::new([it]), || unreachable!()) == it)
        );
    }
}
