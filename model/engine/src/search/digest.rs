//! Hashes the `Debug` output of a value, to detect differences that its `Hash` misses.
//!
//! The order of the items of a set or a map is ignored, because equal hash sets and hash maps may print their items in
//! different orders. A search computes a digest for every step, so the text is hashed in the pieces in which the
//! formatter writes it, and is parsed only inside a set.

use super::fingerprint::{Fingerprint, Width, chain, of_value};
use std::fmt::{self, Debug, Write};

/// The hash of a value's `Debug` form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub u64);

impl Digest {
    /// Computes the digest of a value.
    #[must_use]
    pub fn of(value: &dyn Debug) -> Self {
        let mut reader = Reader::default();
        let _ = write!(reader, "{value:?}");
        // A set remains open if a hand-written `Debug` does not close its brace.
        let close = |hash, it: &Set| chain(chain(hash, it.before, 0), it.items, 0);
        Self(reader.open.iter().fold(reader.item, close))
    }
}

/// Combines the fingerprint of a value with its digest, so that different values with equal hashes
/// stay distinct.
pub(crate) fn refined(fingerprint: Fingerprint, value: &dyn Debug, width: Width) -> Fingerprint {
    of_value(&(fingerprint.0[0], fingerprint.0[1], Digest::of(value).0), width)
}

/// A set or a map that is not closed yet.
struct Set {
    /// The hash of the text before it.
    before: u64,
    /// The sum of the hashes of its completed items.
    items: u64,
    /// The number of brackets that are open in its current item.
    depth: isize,
}

#[derive(Default)]
struct Reader {
    /// The hash of the text since the start of the innermost set's current item.
    item: u64,
    open: Vec<Set>,
    is_quoted: bool,
}

impl Reader {
    #[inline]
    fn mix(&mut self, bytes: &[u8]) {
        let length = bytes.len();
        let word = if let Some(last) = bytes.last_chunk() {
            for word in bytes[..length - 1].as_chunks().0 {
                self.item = chain(self.item, u64::from_le_bytes(*word), 0);
            }
            u64::from_le_bytes(*last)
        } else if let (Some(first), Some(last)) = (bytes.first_chunk(), bytes.last_chunk()) {
            u64::from(u32::from_le_bytes(*first)) << 32 | u64::from(u32::from_le_bytes(*last))
        } else if let (Some(&first), Some(&last)) = (bytes.first(), bytes.last()) {
            u64::from(u32::from_le_bytes([first, bytes[length / 2], last, 0]))
        } else {
            0
        };
        self.item = chain(self.item.wrapping_add(length as u64), word, 0);
    }
}

/// How each byte changes the number of open brackets.
const NESTING: [i8; 256] = {
    let mut all = [0; 256];
    (all[b'(' as usize], all[b'[' as usize], all[b'{' as usize]) = (1, 1, 1);
    (all[b')' as usize], all[b']' as usize], all[b'}' as usize]) = (-1, -1, -1);
    all
};

impl Write for Reader {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        match (text.as_bytes(), self.open.last_mut()) {
            (bytes, _) if self.is_quoted => self.mix(bytes),
            (b"{", _) => {
                let before = std::mem::take(&mut self.item);
                self.open.push(Set { before, items: 0, depth: 0 });
            }
            (end @ (b", " | b"}"), Some(set @ Set { depth: 0, .. })) => {
                set.items = set.items.wrapping_add(chain(std::mem::take(&mut self.item), 0, 1));
                if end == b"}" {
                    self.item = chain(set.before, set.items, 1);
                    self.open.pop();
                }
            }
            (bytes, Some(set)) => {
                for &byte in bytes {
                    set.depth += isize::from(NESTING[usize::from(byte)]);
                }
                self.mix(bytes);
            }
            (bytes, None) => self.mix(bytes),
        }
        Ok(())
    }

    /// The formatter writes the quotes of a string this way, and its contents as other text.
    fn write_char(&mut self, letter: char) -> fmt::Result {
        self.is_quoted ^= letter == '"';
        self.item = chain(self.item, letter.into(), 1);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Prints as a set, in the given order.
    struct Set<T>(Vec<T>);

    impl<T: Debug> Debug for Set<T> {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.debug_set().entries(&self.0).finish()
        }
    }

    #[test]
    fn only_the_order_within_a_set_is_ignored() {
        let is_same = |one: &dyn Debug, other: &dyn Debug| Digest::of(one) == Digest::of(other);
        let id = |it: usize| stateright::actor::Id::from(it);
        assert!(is_same(&Set(vec![(id(1), 2), (id(3), 4)]), &Set(vec![(id(3), 4), (id(1), 2)])));
        assert!(is_same(&Set(vec!["}", "\"(", "{"]), &Set(vec!["{", "\"(", "}"])));
        assert!(!is_same(&Set(vec![(id(1), 2), (id(3), 4)]), &Set(vec![(id(1), 4), (id(3), 2)])));
        assert!(!is_same(&[Set(vec![1]), Set(vec![])], &[Set(vec![]), Set(vec![1])]));
        assert!(!is_same(&[1, 2], &[2, 1]));
        assert!(!is_same(&["{", "a", "b", "}"], &["{", "b", "a", "}"]));
        assert!(!is_same(&('{', 1, 2, '}'), &('{', 2, 1, '}')));
    }

    #[test]
    fn every_letter_of_a_text_counts() {
        let mut seen = std::collections::BTreeSet::new();
        for length in 1..30 {
            for at in 0..length {
                let text: String = (0..length).map(|it| if it == at { 'b' } else { 'a' }).collect();
                assert!(seen.insert(Digest::of(&text).0), "{text}");
            }
        }
    }
}
