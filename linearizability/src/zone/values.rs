//! An index from each written value to the cluster of its write.

use std::hash::Hasher;

use crate::token::Token;

/// Maps values to clusters with two tables. Values that are close to the first written value, as
/// those of a counter are, index the array `near` directly, so neighbors in the history are also
/// neighbors in memory. All other values are hashed, and so are values whose place in `near`
/// another key has taken. An entry holds the number of a cluster plus one. Zero means empty, so
/// untouched memory costs nothing.
///
/// Hashed values are inserted into their table in bulk after the history has been read, one region
/// at a time, because inserting them one by one would cost a cache miss each. Until then, only
/// recently written values can be looked up, which is enough for most reads.
pub(super) struct Values {
    near: Vec<u32>,
    /// The kind of token and the value that correspond to index 0 of `near`. `None` before the
    /// first write.
    base: Option<(u64, u64)>,
    recent: Vec<Slot>,
    pending: Vec<Pending>,
    far: Far,
}

/// A tag from the hash, which avoids most lookups in the history, and the number of the cluster
/// plus one.
type Slot = (u32, u32);

/// A hashed value that has not been inserted into its table yet.
struct Pending {
    /// The slot at which probing starts.
    start: u32,
    tag: u32,
    cluster: u32,
}

/// An open-addressing hash table with linear probing, at most three quarters full. Eight
/// consecutive values share a cache line.
struct Far {
    slots: Vec<Slot>,
}

/// The number of consecutive values that are hashed to adjacent slots.
const ROW: u64 = 8;
const ROW_SLOTS: u32 = 8;

/// The number of slots for recently written values. They take 256 KiB, which fits in the
/// processor's cache.
const RECENT: usize = 1 << 15;

/// The number of slots in one region of the table. They take 2 MiB, which fits in the processor's
/// cache.
const REGION: usize = 1 << 18;

impl Values {
    /// Creates tables that are large enough for `count` operations, even if all of them are writes.
    pub(super) fn for_operations(count: usize) -> Self {
        let far = Far { slots: Vec::new() };
        let near = vec![0; size_for(count)];
        Self { near, base: None, recent: Vec::new(), pending: Vec::new(), far }
    }

    pub(super) fn bytes(&self) -> usize {
        self.near.capacity() * size_of::<u32>()
            + (self.recent.capacity() + self.far.slots.capacity()) * size_of::<Slot>()
            + self.pending.capacity() * size_of::<Pending>()
    }

    /// Returns the peak number of bytes in use during [`settle`](Self::settle).
    pub(super) fn bytes_at_settling(&self) -> usize {
        self.bytes() + size_for(self.pending.len()) * size_of::<Slot>()
    }

    /// Adds a value. Returns false if it is already known to be present. Some duplicates are only
    /// detected later, by [`settle`](Self::settle). `key_of` returns the key of a cluster, and
    /// `is_same` returns whether a cluster has this key and value.
    pub(super) fn insert(
        &mut self,
        key: u32,
        value: Token,
        cluster: u32,
        key_of: impl Fn(u32) -> u32,
        is_same: impl Fn(u32) -> bool,
    ) -> bool {
        let word = word(value);
        let (kind, bits) = word;
        if self.base.is_none() {
            // Leave some room below the first value, because later values may be slightly smaller.
            self.base = Some((kind, bits.wrapping_sub(self.near.len() as u64 / 8)));
        }
        if let Some(place) = self.place(word) {
            match self.near[place].checked_sub(1) {
                None => {
                    self.near[place] = cluster + 1;
                    return true;
                }
                Some(other) if key_of(other) == key => return false,
                Some(_) => {}
            }
        }
        if self.recent.is_empty() {
            self.recent = vec![(0, 0); RECENT.min(self.near.len())];
        }
        let (start, tag) = start(key, word);
        let place = start as usize & (self.recent.len() - 1);
        let (same, other) = std::mem::replace(&mut self.recent[place], (tag, cluster + 1));
        if same == tag && other > 0 && is_same(other - 1) {
            return false;
        }
        self.pending.push(Pending { start, tag, cluster });
        true
    }

    /// Inserts the pending values into the hash table, and calls `twice` for each cluster whose
    /// value was already present. `is_same` returns whether two clusters have the same key and
    /// value.
    pub(super) fn settle(
        &mut self,
        is_same: impl Fn(u32, u32) -> bool,
        mut twice: impl FnMut(u32),
    ) {
        self.recent = Vec::new();
        let pending = std::mem::take(&mut self.pending);
        let size = size_for(pending.len());
        self.far.slots = vec![(0, 0); size];
        for region in 0..size.div_ceil(REGION) {
            for Pending { start, tag, cluster } in &pending {
                let is_same = |other: u32| is_same(other, *cluster);
                if (*start as usize & (size - 1)) / REGION == region
                    && !self.far.insert(*start, *tag, *cluster, is_same)
                {
                    twice(*cluster);
                }
            }
        }
    }

    /// Returns the cluster of a value. Before [`settle`](Self::settle), only near and recently
    /// written values are found.
    pub(super) fn get(
        &self,
        key: u32,
        value: Token,
        key_of: impl Fn(u32) -> u32,
        is_same: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let word = word(value);
        if let Some(place) = self.place(word) {
            let cluster = self.near[place].checked_sub(1)?;
            if key_of(cluster) == key {
                return Some(cluster);
            }
        }
        let (start, tag) = start(key, word);
        if self.recent.is_empty() {
            return self.far.get(start, tag, is_same);
        }
        let (same, cluster) = self.recent[start as usize & (self.recent.len() - 1)];
        let cluster = cluster.checked_sub(1).filter(|_| same == tag)?;
        is_same(cluster).then_some(cluster)
    }

    /// Returns the index of a value in `near`, if it lies in that array's range.
    fn place(&self, (kind, bits): (u64, u64)) -> Option<usize> {
        let (base_kind, base) = self.base?;
        let place = usize::try_from(bits.wrapping_sub(base)).ok()?;
        (kind == base_kind && place < self.near.len()).then_some(place)
    }
}

impl Far {
    fn insert(
        &mut self,
        start: u32,
        tag: u32,
        cluster: u32,
        is_same: impl Fn(u32) -> bool,
    ) -> bool {
        let mask = self.slots.len() - 1;
        let mut slot = start as usize & mask;
        loop {
            match self.slots[slot] {
                (_, 0) => {
                    self.slots[slot] = (tag, cluster + 1);
                    return true;
                }
                (same, other) if same == tag && is_same(other - 1) => return false,
                _ => slot = (slot + 1) & mask,
            }
        }
    }

    fn get(&self, start: u32, tag: u32, is_same: impl Fn(u32) -> bool) -> Option<u32> {
        let mask = self.slots.len().checked_sub(1)?;
        let mut slot = start as usize & mask;
        loop {
            match self.slots[slot] {
                (_, 0) => return None,
                (same, other) if same == tag && is_same(other - 1) => return Some(other - 1),
                _ => slot = (slot + 1) & mask,
            }
        }
    }
}

/// Returns a table size at which this many values fill at most three quarters of the slots.
fn size_for(values: usize) -> usize {
    (values + values / 3 + 8).next_power_of_two()
}

/// Hashes a key and a value. Returns the first slot to probe in a table of 2^32 slots, and the rest
/// of the hash as a tag.
fn start(key: u32, (kind, bits): (u64, u64)) -> (u32, u32) {
    let hash = mixed((bits / ROW) ^ mixed(u64::from(key) * 4 + kind));
    let half = |bits: u64| u32::try_from(bits).expect("half of 64 bits, or less");
    let (row, in_row) = (half(hash << 32 >> 32), half(bits % ROW));
    (row.wrapping_mul(ROW_SLOTS) + in_row, half(hash >> 32) ^ in_row)
}

/// Splits a token into its kind and its bits.
fn word(value: Token) -> (u64, u64) {
    match value {
        Token::Number(number) => (0, number.cast_unsigned()),
        Token::Text(index) => (1, u64::from(index)),
        Token::Unobserved => (2, 0),
    }
}

/// A fast hasher for small keys, which multiplies each word and folds the result at the end. It
/// does not resist deliberate collisions.
#[derive(Default)]
pub(crate) struct Mixer(u64);

impl Hasher for Mixer {
    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            self.write_u64(rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)));
        }
    }

    fn write_u8(&mut self, number: u8) {
        self.write_u64(u64::from(number));
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0.rotate_left(5) ^ number).wrapping_mul(ODD);
    }

    fn write_i64(&mut self, number: i64) {
        self.write_u64(number.cast_unsigned());
    }

    fn write_isize(&mut self, number: isize) {
        self.write_u64(number.cast_unsigned() as u64);
    }
}

/// Multiplies by an odd number, and folds the upper half of the product into the lower half. Only
/// the upper half depends on all input bits.
const fn mixed(number: u64) -> u64 {
    let product = (number ^ 0x2545_F491_4F6C_DD1D).wrapping_mul(ODD);
    product ^ (product >> 32)
}

/// The golden ratio as a fraction of 2^64.
const ODD: u64 = 0x9E37_79B9_7F4A_7C15;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Returns a mix of values: close together, far apart, below the first value and at the limit
    /// of their type, with texts among the numbers.
    fn value(random: u64) -> Token {
        let low = random / 8 % 50;
        match random % 8 {
            0 => Token::Text(u32::try_from(low).expect("small")),
            1 => Token::from(i64::MIN + low.cast_signed()),
            2 => Token::from(low.cast_signed() << 40),
            3 => Token::from(-low.cast_signed() * 5_000),
            _ => Token::from(7 + low.cast_signed()),
        }
    }

    #[test]
    fn values_are_found_by_key_and_value() {
        let mut found_early = 0;
        for start in 0..200_u64 {
            let mut values = Values::for_operations(300);
            let mut known: BTreeMap<(u32, Token), u32> = BTreeMap::new();
            let mut written: Vec<(u32, Token)> = Vec::new();
            let mut twice = Vec::new();
            for round in 0..300_u64 {
                let random = mixed(start * 1_000 + round);
                let (key, value) = (u32::from(random >> 63 == 1), value(random >> 8));
                let key_of = |cluster: u32| written[cluster as usize].0;
                let is_same = |cluster: u32| written[cluster as usize] == (key, value);
                let expected = known.get(&(key, value)).copied();
                let found = values.get(key, value, key_of, is_same);
                // A value that was written twice may be found at either place.
                let found = found.map(|found| written[found as usize]);
                assert!(found.is_none_or(|found| found == (key, value)), "{key} {value:?}");
                found_early += usize::from(found.is_some());
                let cluster = u32::try_from(written.len()).expect("small");
                written.push((key, value));
                let key_of = |cluster: u32| written[cluster as usize].0;
                let is_same = |cluster: u32| written[cluster as usize] == (key, value);
                if !values.insert(key, value, cluster, key_of, is_same) {
                    twice.push(cluster);
                }
                assert!(expected.is_some() || twice.last() != Some(&cluster), "{key} {value:?}");
                known.entry((key, value)).or_insert(cluster);
            }
            let is_same = |one: u32, other: u32| written[one as usize] == written[other as usize];
            values.settle(is_same, |cluster| twice.push(cluster));
            twice.sort_unstable();
            for (cluster, (key, value)) in (0..).zip(&written) {
                let key_of = |cluster: u32| written[cluster as usize].0;
                let is_same = |cluster: u32| written[cluster as usize] == (*key, *value);
                let first = known[&(*key, *value)];
                let found = values.get(*key, *value, key_of, is_same);
                assert_eq!(found, Some(first), "{key} {value:?}");
                assert_eq!(twice.binary_search(&cluster).is_err(), cluster == first);
            }
            assert!(!values.far.slots.is_empty() && values.near.iter().any(|place| *place > 0));
        }
        assert!(found_early > 10_000, "{found_early} found before their table was made");
    }
}
