//! The visited set: an open-addressing table of fingerprints with a maximum load of 85 %.
//!
//! The table is divided into stripes, each with its own lock. A large stripe grows by a quarter
//! when it is full, so growing needs extra memory for only one stripe, never for the whole table. A
//! fingerprint's position is proportional to its value, so growing preserves the order and copies
//! sequentially.
//!
//! A slot has `W` words: `K` for the key and the rest for its value.

use prefetch_index::prefetch_index;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

/// The number of high bits of a fingerprint that select its stripe.
const STRIPE_BITS: u32 = 6;
pub(super) const STRIPES: usize = 1 << STRIPE_BITS;
/// The initial number of slots in a stripe.
const SLOTS_MIN: usize = 64;
/// A stripe with fewer slots than this grows by half instead of a quarter. At that size, the time
/// spent growing matters more than the memory.
const SLOTS_FEW: usize = 1 << 16;
/// The maximum load factor, in percent.
const LOAD_MAX: usize = 85;

/// The prefetch distance: how many keys ahead of the current insertion are prefetched.
const AHEAD: usize = 16;

/// A concurrent hash table whose slots hold `K` words of key and `W - K` words of value.
pub(super) struct Table<const W: usize, const K: usize> {
    stripes: Vec<Mutex<Stripe<W, K>>>,
    /// The total size of all slots in bytes.
    bytes: AtomicUsize,
}

struct Stripe<const W: usize, const K: usize> {
    /// A first word of zero marks an empty slot.
    slots: Vec<[u64; W]>,
    taken: usize,
}

/// Returns the stripe that holds a key, given the key's first word.
pub(super) fn stripe_of(first_word: u64) -> usize {
    usize::try_from(first_word >> (u64::BITS - STRIPE_BITS)).expect("fits the number of stripes")
}

impl<const W: usize, const K: usize> Table<W, K> {
    pub(super) fn new() -> Self {
        let stripe = || Mutex::new(Stripe { slots: vec![[0; W]; SLOTS_MIN], taken: 0 });
        let bytes = AtomicUsize::new(STRIPES * SLOTS_MIN * size_of::<[u64; W]>());
        Self { stripes: (0..STRIPES).map(|_| stripe()).collect(), bytes }
    }

    /// Returns the total size of all slots in bytes, including empty slots.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Inserts a slot unless its key is already present. Returns whether the key was new.
    pub(super) fn insert(&self, slot: [u64; W]) -> bool {
        let mut stripe = self.stripe(stripe_of(slot[0]));
        self.make_room(&mut stripe, 1);
        stripe.insert(slot)
    }

    /// Inserts a batch of tagged slots. `slots` must be sorted by stripe, and `ends` gives the end
    /// index of each stripe's range. Calls `is_new` with each slot's tag and whether its key was
    /// new.
    pub(super) fn insert_all(
        &self,
        slots: &[([u64; W], u32)],
        ends: &[usize; STRIPES],
        mut is_new: impl FnMut(u32, bool),
    ) {
        let of =
            |stripe: usize| &slots[stripe.checked_sub(1).map_or(0, |it| ends[it])..ends[stripe]];
        let foreseen = |number: usize| {
            let mut stripe = self.stripe(number);
            self.make_room(&mut stripe, of(number).len());
            of(number).iter().take(AHEAD).for_each(|(slot, _)| stripe.foresee(slot[0]));
            stripe
        };
        for number in (0..STRIPES).filter(|&number| !of(number).is_empty()) {
            let (mut stripe, slots) = (foreseen(number), of(number));
            for (at, &(slot, tag)) in slots.iter().enumerate() {
                if let Some((later, _)) = slots.get(at + AHEAD) {
                    stripe.foresee(later[0]);
                }
                is_new(tag, stripe.insert(slot));
            }
        }
    }

    fn stripe(&self, number: usize) -> MutexGuard<'_, Stripe<W, K>> {
        self.stripes[number].lock().expect("no thread panics while it inserts")
    }

    /// Grows the stripe if necessary to fit `more` additional keys.
    fn make_room(&self, stripe: &mut Stripe<W, K>, more: usize) {
        let (slots, needed) = (stripe.slots.len(), (stripe.taken + more) * 100 / LOAD_MAX + 1);
        if needed > slots {
            let more = if slots < SLOTS_FEW { slots / 2 } else { slots / 4 };
            let grown = stripe.grow(needed.max(slots + more));
            self.bytes.fetch_add(grown, Ordering::Relaxed);
        }
    }

    /// Returns the slot that holds `key`, if there is one.
    pub(super) fn get(&self, key: [u64; K]) -> Option<[u64; W]> {
        let stripe = self.stripe(stripe_of(key[0]));
        let found = stripe.slots[stripe.find(&key)];
        (found[0] != 0).then_some(found)
    }

    /// Calls `visit` with the number of occupied slots in a stripe and an iterator over them.
    pub(super) fn read_stripe(
        &self,
        stripe: usize,
        mut visit: impl FnMut(usize, &mut dyn Iterator<Item = &[u64; W]>),
    ) {
        let stripe = self.stripe(stripe);
        let mut taken = stripe.slots.iter().filter(|slot| slot[0] != 0);
        visit(stripe.taken, &mut taken);
    }

    /// Reserves room for `count` more keys in a stripe, so that it does not grow while it is
    /// refilled from a checkpoint.
    pub(super) fn reserve(&self, stripe: usize, count: usize) {
        self.make_room(&mut self.stripe(stripe), count);
    }
}

impl<const W: usize, const K: usize> Stripe<W, K> {
    /// Returns a key's home slot, where probing starts. Its index is proportional to the key's
    /// value.
    fn home(&self, first_word: u64) -> usize {
        let scaled = u128::from(first_word << STRIPE_BITS) * self.slots.len() as u128;
        usize::try_from(scaled >> u64::BITS).expect("below the number of slots")
    }

    /// Prefetches a key's home slot. Also prefetches a few slots further on, because the key is
    /// often in the next cache line.
    fn foresee(&self, first_word: u64) {
        let home = self.home(first_word);
        prefetch_index(&self.slots, home);
        prefetch_index(&self.slots, home + 6 / W);
    }

    /// Returns the index of the slot that holds `key`, or of the empty slot where it would be
    /// inserted.
    fn find(&self, key: &[u64; K]) -> usize {
        let mut place = self.home(key[0]);
        loop {
            let slot = &self.slots[place];
            if slot[0] == 0 || slot[..K] == key[..] {
                return place;
            }
            place += 1;
            if place == self.slots.len() {
                place = 0;
            }
        }
    }

    fn insert(&mut self, slot: [u64; W]) -> bool {
        let key: [u64; K] = std::array::from_fn(|word| slot[word]);
        let place = self.find(&key);
        let is_new = self.slots[place][0] == 0;
        if is_new {
            self.slots[place] = slot;
            self.taken += 1;
        }
        is_new
    }

    /// Rehashes the stripe into `slots` slots, and returns the number of bytes by which it grew.
    fn grow(&mut self, slots: usize) -> usize {
        let old = std::mem::replace(&mut self.slots, vec![[0; W]; slots]);
        self.taken = 0;
        for slot in old.iter().filter(|slot| slot[0] != 0) {
            self.insert(*slot);
        }
        (slots - old.len()) * size_of::<[u64; W]>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::fingerprint::mix;
    use std::collections::BTreeMap;

    /// Compares the table with a `BTreeMap` on random keys, many of them inserted twice. The first
    /// value for a key must be kept.
    #[test]
    fn keeps_what_a_map_keeps() {
        let (table, mut map) = (Table::<2, 1>::new(), BTreeMap::new());
        for number in 0..200_000_u64 {
            let key = mix(number % 130_000, 0).max(1);
            let new = table.insert([key, number]);
            assert_eq!(new, !map.contains_key(&key));
            map.entry(key).or_insert(number);
        }
        for (&key, &number) in &map {
            assert_eq!(table.get([key]), Some([key, number]));
        }
        assert_eq!(table.get([mix(130_001, 0)]), None);
        let mut read = 0;
        for stripe in 0..STRIPES {
            table.read_stripe(stripe, |count, slots| {
                assert_eq!(slots.map(|slot| assert_eq!(map[&slot[0]], slot[1])).count(), count);
                read += count;
            });
        }
        assert_eq!(read, map.len());
    }

    /// A slot takes 8 bytes, and the load stays between 68 and 85 % (from 56 % while the stripe is
    /// small). All keys in this test go to the first stripe.
    #[test]
    fn costs_less_than_twelve_bytes_a_key_once_it_is_large() {
        let table = Table::<1, 1>::new();
        for number in 1..=1_000_000_u64 {
            table.insert([mix(number, 0) >> STRIPE_BITS]);
            if number >= 20_000 && number.is_multiple_of(10_000) {
                let (bytes, most) = (table.bytes() as u64, if number < 100_000 { 16 } else { 12 });
                assert!((9 * number..most * number).contains(&bytes), "{bytes} for {number}");
            }
        }
    }

    /// Keys whose home is the last slot wrap around to the start of the stripe.
    #[test]
    fn neighbours_and_the_end() {
        let table = Table::<1, 1>::new();
        let keys: Vec<u64> = (0..40).map(|it| (u64::MAX >> STRIPE_BITS) - it).collect();
        assert!(keys.iter().all(|&key| table.insert([key])));
        assert!(keys.iter().all(|&key| !table.insert([key])));
        assert!(keys.iter().all(|&key| table.get([key]).is_some()));
    }
}
