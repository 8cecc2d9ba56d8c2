//! Changes in memory that the tree does not hold yet, and how they look over it.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use super::{StoredEntry, TreeError, tree};

/// What a key in a delta costs beside its bytes: its places in both collections, allocations.
const ENTRY_OVERHEAD: usize = 128;

/// Bytes that a value may leave unused of the place of the one before it, beside its own length.
const SPARE_MAX: usize = 32;

/// Keys with their newest value; `None` is a deleted key.
///
/// Most writes read what they replace, and replace what was written lately: both find it without
/// comparing it with other keys, which begin alike.
#[derive(Debug, Default)]
pub(super) struct Delta {
    values: HashMap<Arc<[u8]>, Option<Vec<u8>>>,
    /// The same keys, for whoever wants them in order.
    order: BTreeSet<Ordered>,
    /// Keys, values and overhead.
    pub(super) bytes: usize,
}

/// A key in the order of its bytes. Its beginning is at hand, so that most comparisons need not fetch it:
/// enough for a table's id and most of a token.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Ordered {
    /// Filled up with zeros.
    head: [u64; 3],
    key: Arc<[u8]>,
}

impl Ordered {
    fn new(key: &[u8]) -> Self {
        let mut head = [[0; 8]; 3];
        head.as_flattened_mut().iter_mut().zip(key).for_each(|(to, from)| *to = *from);
        Self { head: head.map(u64::from_be_bytes), key: key.into() }
    }
}

/// A key and its newest value in a delta.
pub(super) type Entry<'d> = (&'d [u8], &'d Option<Vec<u8>>);

impl Delta {
    /// One with room for as many keys as this one has: growing takes a while when it is large.
    pub(super) fn next(&self) -> Self {
        Self { values: HashMap::with_capacity(self.values.len()), ..Self::default() }
    }

    /// What a key was set to, if it was.
    pub(super) fn get(&self, key: &[u8]) -> Option<&Option<Vec<u8>>> {
        self.values.get(key)
    }

    pub(super) fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        let size = |value: Option<&[u8]>| value.map_or(0, <[u8]>::len);
        self.bytes += size(value);
        match (self.values.get_mut(key), value) {
            // Most writes replace a value that was written lately, by one that has room in its place and
            // leaves little of it over, which is not counted.
            (Some(Some(old)), Some(new))
                if (new.len()..=2 * new.len() + SPARE_MAX).contains(&old.capacity()) =>
            {
                self.bytes -= old.len();
                old.clear();
                old.extend_from_slice(new);
            }
            (Some(old), value) => {
                self.bytes -= size(old.as_deref());
                *old = value.map(<[u8]>::to_vec);
            }
            (None, value) => {
                self.bytes += key.len() + ENTRY_OVERHEAD;
                let ordered = Ordered::new(key);
                self.values.insert(Arc::clone(&ordered.key), value.map(<[u8]>::to_vec));
                self.order.insert(ordered);
            }
        }
    }

    /// All keys in ascending order.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.order.iter().map(|it| self.entry(&it.key))
    }

    pub(super) fn range(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl DoubleEndedIterator<Item = Entry<'_>> {
        let range = (range.0.map(Ordered::new), range.1.map(Ordered::new));
        self.order.range(range).map(|it| self.entry(&it.key))
    }

    fn entry<'d>(&'d self, key: &'d [u8]) -> Entry<'d> {
        (key, &self.values[key])
    }
}

/// Two deltas in one order: where both have a key, that of the newer.
pub(super) struct Overlay<N: Iterator, O: Iterator> {
    newer: Peekable<N>,
    older: Peekable<O>,
    /// How an earlier key compares with a later one.
    before: Ordering,
}

/// Lays one delta over another. Both come in the order that `before` says.
pub(super) fn overlay<'d, N: Iterator<Item = Entry<'d>>, O: Iterator<Item = Entry<'d>>>(
    newer: N,
    older: O,
    before: Ordering,
) -> Overlay<N, O> {
    Overlay { newer: newer.peekable(), older: older.peekable(), before }
}

impl<'d, N: Iterator<Item = Entry<'d>>, O: Iterator<Item = Entry<'d>>> Iterator for Overlay<N, O> {
    type Item = Entry<'d>;

    fn next(&mut self) -> Option<Entry<'d>> {
        let (Some((new_key, _)), Some((key, _))) = (self.newer.peek(), self.older.peek()) else {
            return self.newer.next().or_else(|| self.older.next());
        };
        let compared = new_key.cmp(key);
        if compared == Ordering::Equal {
            self.older.next();
        }
        if compared == Ordering::Equal || compared == self.before {
            self.newer.next()
        } else {
            self.older.next()
        }
    }
}

/// Visits what a delta and the tree hold together until `visit` returns false. Both come in the order
/// that `before` says.
pub(super) fn merge<'d>(
    delta: impl Iterator<Item = Entry<'d>>,
    stored: impl Iterator<Item = Result<StoredEntry, redb::StorageError>>,
    before: Ordering,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<(), TreeError> {
    let mut delta = delta.peekable();
    for entry in stored {
        let (key, value) = entry.map_err(tree)?;
        // First what only the delta has.
        while let Some((new_key, new_value)) =
            delta.next_if(|(new_key, _)| (*new_key).cmp(key.value()) == before)
        {
            if let Some(new_value) = new_value
                && !visit(new_key, new_value)
            {
                return Ok(());
            }
        }
        // Where both have the key, the delta is newer.
        let goes_on = match delta.next_if(|(new_key, _)| *new_key == key.value()) {
            Some((_, None)) => true,
            Some((_, Some(new_value))) => visit(key.value(), new_value),
            None => visit(key.value(), value.value()),
        };
        if !goes_on {
            return Ok(());
        }
    }
    for (key, value) in delta {
        if let Some(value) = value
            && !visit(key, value)
        {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    proptest::proptest! {
        #[test]
        fn keys_are_in_the_order_of_their_bytes(
            common in 0_usize..30,
            ends in proptest::array::uniform2(proptest::collection::vec(0_u8..3, 0..4)),
        ) {
            let [one, other] = ends.map(|end| [vec![0; common], end].concat());
            assert_eq!(Ordered::new(&one).cmp(&Ordered::new(&other)), one.cmp(&other));
        }
    }

    #[test]
    fn what_a_delta_counts_is_what_it_holds() {
        let (mut delta, mut expected) = (Delta::default(), BTreeMap::new());
        let mut random = 1_u64;
        for _ in 0..10_000 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let [key, kind, low, high, fill, ..] = (random >> 24).to_le_bytes();
            let key = [key & 15];
            let length_max = [10, 200, 3_000][usize::from(kind) % 3];
            let length = usize::from(u16::from_le_bytes([low, high])) % length_max;
            let value = (kind >> 5 > 0).then(|| vec![fill; length]);
            delta.set(&key, value.as_deref());
            expected.insert(key.to_vec(), value);
            let held: BTreeMap<_, _> =
                delta.entries().map(|(key, value)| (key.to_vec(), value.clone())).collect();
            assert_eq!(held, expected);
            let of = |value: &Option<Vec<u8>>| value.as_ref().map_or(0, Vec::len);
            let held: usize = expected.values().map(|value| 1 + of(value) + ENTRY_OVERHEAD).sum();
            assert_eq!(delta.bytes, held);
            for value in delta.values.values().flatten() {
                assert!(value.capacity() <= 2 * value.len() + SPARE_MAX, "{}", value.capacity());
            }
        }
    }
}
