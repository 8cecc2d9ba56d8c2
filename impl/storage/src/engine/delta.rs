//! The delta: changes in memory that the disk does not hold yet.
//!
//! Keys and values live in one arena, each value right after its key until it outgrows its space. So a
//! change needs no allocation of its own, and a delta of millions of keys is freed in one step. A long
//! value can instead be adopted with its allocation, which saves copying it.

use std::ops::Bound;

use hashbrown::HashTable;

use super::order::Order;

/// The memory that a key in a delta costs in addition to its bytes: its header, and its entries in
/// the hash table and the sorted index.
const ENTRY_OVERHEAD: usize = 128;

/// The length of the [`Header`] that precedes each key in the arena.
const HEADER_LENGTH: usize = 4 * size_of::<usize>();

/// The value length of a deleted key.
const DELETED: usize = usize::MAX;

/// The `room` of an adopted value, whose `value_at` is an index of [`Arena::adopted`].
const ADOPTED: usize = usize::MAX;

#[derive(Clone, Copy)]
struct Header {
    key_length: usize,
    value_at: usize,
    /// The length of the value, which is at most `room`, or [`DELETED`].
    value_length: usize,
    /// The number of bytes at `value_at` that are reserved for this key's value.
    room: usize,
}

/// The buffer that holds all headers, keys and values. An entry is identified by the offset of its
/// header.
#[derive(Debug, Default)]
struct Arena {
    bytes: Vec<u8>,
    /// The adopted values. One that has been replaced is empty.
    adopted: Vec<Vec<u8>>,
    adopted_bytes: usize,
}

impl Arena {
    fn header(&self, at: usize) -> Header {
        let (words, _) = self.bytes[at..at + HEADER_LENGTH].as_chunks();
        let word = |nth: usize| usize::from_ne_bytes(words[nth]);
        Header { key_length: word(0), value_at: word(1), value_length: word(2), room: word(3) }
    }

    fn set_header(&mut self, at: usize, header: Header) {
        let words = [header.key_length, header.value_at, header.value_length, header.room];
        let bytes = words.map(usize::to_ne_bytes);
        self.bytes[at..at + HEADER_LENGTH].copy_from_slice(bytes.as_flattened());
    }

    fn key(&self, at: usize) -> &[u8] {
        &self.bytes[at + HEADER_LENGTH..][..self.header(at).key_length]
    }

    fn value(&self, at: usize) -> Option<&[u8]> {
        let Header { value_at, value_length, room, .. } = self.header(at);
        if room == ADOPTED {
            return Some(&self.adopted[value_at]);
        }
        (value_length != DELETED).then(|| &self.bytes[value_at..][..value_length])
    }

    /// Adds a key without a value, and returns the entry's offset.
    fn add(&mut self, key: &[u8]) -> usize {
        let (at, key_length) = (self.bytes.len(), key.len());
        self.bytes.resize(at + HEADER_LENGTH, 0);
        self.bytes.extend_from_slice(key);
        self.set_header(at, Header { key_length, value_at: 0, value_length: DELETED, room: 0 });
        at
    }

    /// Frees an entry's value if it is adopted, and returns the header for its next value.
    fn release(&mut self, at: usize) -> Header {
        let header = self.header(at);
        if header.room != ADOPTED {
            return header;
        }
        self.adopted_bytes -= std::mem::take(&mut self.adopted[header.value_at]).len();
        Header { value_at: 0, room: 0, ..header }
    }

    fn adopt_value(&mut self, at: usize, mut value: Vec<u8>) {
        let (value_at, value_length) = (self.adopted.len(), value.len());
        let header = Header { value_at, value_length, room: ADOPTED, ..self.release(at) };
        self.set_header(at, header);
        value.shrink_to_fit();
        self.adopted_bytes += size_of_val(&value) + value_length;
        self.adopted.push(value);
    }

    fn set_value(&mut self, at: usize, value: Option<&[u8]>) {
        let mut header = self.release(at);
        header.value_length = value.map_or(DELETED, <[u8]>::len);
        let value = value.unwrap_or_default();
        if value.len() > header.room {
            // Grow the room by at least half, so that a slowly growing value does not move on every
            // write.
            header.room = value.len().max(header.room + header.room / 2);
            header.value_at = self.bytes.len();
            self.bytes.resize(header.value_at + header.room, 0);
        }
        self.bytes[header.value_at..][..value.len()].copy_from_slice(value);
        self.set_header(at, header);
    }
}

/// A map from changed keys to their newest values. A value of `None` means that the key was
/// deleted.
///
/// Lookups go through a hash table rather than the sorted index. Most writes first read the key
/// that they replace, and often that key was written recently. Hashing finds it without comparing
/// it with other keys, which is slow because keys share long prefixes.
#[derive(Debug, Default)]
pub(crate) struct Delta {
    arena: Arena,
    /// The hash index. It stores each key's hash with the entry's offset, so that growing the table
    /// does not have to read the keys.
    table: HashTable<(u64, usize)>,
    /// The sorted index over the same entries.
    order: Order,
}

/// A key and its newest value in a delta.
pub(crate) type Entry<'d> = (&'d [u8], Option<&'d [u8]>);

impl Delta {
    /// Returns an empty delta with capacity for as much as this one holds, because growing a large
    /// delta is slow.
    pub(crate) fn next(&self) -> Self {
        let arena = Arena { bytes: Vec::with_capacity(self.arena.bytes.len()), ..Arena::default() };
        Self { arena, table: HashTable::with_capacity(self.table.len()), ..Self::default() }
    }

    /// Returns the memory in use: keys, values, the unused room of values, and overhead.
    pub(crate) fn bytes(&self) -> usize {
        let overhead = self.table.len() * (ENTRY_OVERHEAD - HEADER_LENGTH);
        self.arena.bytes.len() + self.arena.adopted_bytes + overhead
    }

    /// Returns a key's entry, if the key was changed in this delta. The caller hashes the key, so that
    /// it can search several deltas with one hash. All calls on one delta must use the same hash function.
    pub(crate) fn get(&self, hash: u64, key: &[u8]) -> Option<Entry<'_>> {
        self.find(hash, key).map(|at| self.entry(at))
    }

    /// Returns the number of keys.
    pub(crate) fn len(&self) -> usize {
        self.table.len()
    }

    /// Records a key's newest value. `hash` is as for [`Delta::get`].
    pub(crate) fn set(&mut self, hash: u64, key: &[u8], value: Option<&[u8]>) {
        let at = self.find_or_add(hash, key);
        self.arena.set_value(at, value);
    }

    /// Does what [`Delta::set`] does, without copying the value.
    pub(crate) fn adopt(&mut self, hash: u64, key: &[u8], value: Vec<u8>) {
        let at = self.find_or_add(hash, key);
        self.arena.adopt_value(at, value);
    }

    fn find_or_add(&mut self, hash: u64, key: &[u8]) -> usize {
        self.find(hash, key).unwrap_or_else(|| {
            let at = self.arena.add(key);
            self.table.insert_unique(hash, (hash, at), |it| it.0);
            self.order.insert(at, |at| self.arena.key(at));
            at
        })
    }

    /// Returns all entries in ascending order of keys.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.range((Bound::Unbounded, Bound::Unbounded))
    }

    pub(crate) fn range(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl DoubleEndedIterator<Item = Entry<'_>> {
        self.order.range(range, |at| self.arena.key(at)).map(|at| self.entry(at))
    }

    fn find(&self, hash: u64, key: &[u8]) -> Option<usize> {
        self.table.find(hash, |it| it.0 == hash && self.arena.key(it.1) == key).map(|it| it.1)
    }

    fn entry(&self, at: usize) -> Entry<'_> {
        (self.arena.key(at), self.arena.value(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::{collection::vec, option};
    use std::collections::BTreeMap;
    use xxhash_rust::xxh3::xxh3_64 as hash;

    proptest! {
        #[test]
        fn values_grow_shrink_and_go_as_in_a_map(
            changes in vec((vec(0_u8..2, 0..3), option::of(vec(any::<u8>(), 0..40)), any::<bool>()), 0..100),
        ) {
            let (mut delta, mut expected) = (Delta::default(), BTreeMap::new());
            for (key, value, is_adopted) in &changes {
                assert_eq!(delta.get(hash(key), key).map(|it| it.1), expected.insert(&key[..], value.as_deref()));
                match value {
                    Some(value) if *is_adopted => delta.adopt(hash(key), key, value.clone()),
                    _ => delta.set(hash(key), key, value.as_deref()),
                }
                assert!(delta.entries().eq(expected.clone()));
            }
        }
    }

    #[test]
    fn what_a_delta_counts_is_what_it_holds() {
        // Try scattered keys, and ascending keys, which leave the sorted index half empty.
        for step in [0x9E37_79B9_7F4A_7C15_u64, 1] {
            let mut delta = Delta::default();
            let fill = || {
                for number in 0..20_000 {
                    let key = step.wrapping_mul(number).to_be_bytes();
                    delta.set(hash(&key), &key, Some(&[0; 10]));
                }
                // Do not count the arena's spare capacity, because untouched pages take no memory.
                delta.arena.bytes.shrink_to_fit();
            };
            let held = usize::try_from(allocation_counter::measure(fill).bytes_current).unwrap();
            assert!((held..held * 5 / 4).contains(&delta.bytes()), "{held}, {}", delta.bytes());
        }
    }

    #[test]
    fn an_adopted_value_is_not_copied_and_counts_until_it_is_replaced() {
        let (mut delta, value) = (Delta::default(), vec![7; 100_000]);
        let address = value.as_ptr();
        delta.adopt(hash(b"key"), b"key", value);
        assert_eq!(delta.get(hash(b"key"), b"key").unwrap().1.unwrap().as_ptr(), address);
        assert!((100_000..101_000).contains(&delta.bytes()), "{}", delta.bytes());
        delta.set(hash(b"key"), b"key", None);
        assert!(delta.bytes() < 1_000, "{}", delta.bytes());
    }

    #[test]
    fn a_value_that_grows_leaves_little_behind_and_that_counts() {
        let mut delta = Delta::default();
        (0..=1_000).for_each(|length| delta.set(hash(b"key"), b"key", Some(&vec![0; length])));
        assert!((3_000..4_700).contains(&delta.bytes()), "{}", delta.bytes());
    }
}
