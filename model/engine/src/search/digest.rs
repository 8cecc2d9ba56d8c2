//! Hashes the `Debug` output of a value, to detect differences that its `Hash` misses.
//!
//! The order of items between braces is ignored, because equal hash sets and hash maps may print
//! their items in different orders.

use super::fingerprint::{Fingerprint, Width, chain, of_value};
use std::fmt::{self, Debug, Write};

/// The hash of a value's `Debug` form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    pub(crate) hash: u64,
    /// The length of the `Debug` output, as a measure of the cost of computing the digest.
    pub(crate) bytes: usize,
}

impl Digest {
    /// Computes the digest of a value.
    #[must_use]
    pub fn of(value: &dyn Debug) -> Self {
        let mut reader = Reader::default();
        let _ = write!(reader, "{value:?}");
        // Brackets remain open if the output contains an unmatched one, as it does for the `char`
        // value `{`.
        let close = |hash, it: &Bracket| chain(chain(hash, it.before, 0), it.items, 0);
        Self { hash: reader.open.iter().fold(reader.item, close), bytes: reader.bytes }
    }
}

/// Combines the fingerprint of a value with its digest, so that different values with equal hashes
/// stay distinct.
pub(crate) fn refined(fingerprint: Fingerprint, value: &dyn Debug, width: Width) -> Fingerprint {
    of_value(&(fingerprint, Digest::of(value).hash), width)
}

/// A bracket that is not closed yet.
struct Bracket {
    is_brace: bool,
    /// The hash of the text before the bracket.
    before: u64,
    /// The sum of the hashes of the completed items. Used only for braces.
    items: u64,
}

#[derive(Default)]
struct Reader {
    /// The hash of the current item: the text since the innermost open brace or the last comma in
    /// that brace.
    item: u64,
    open: Vec<Bracket>,
    is_quoted: bool,
    is_escaped: bool,
    bytes: usize,
}

impl Reader {
    fn read(&mut self, byte: u8) {
        let is_escaped = std::mem::take(&mut self.is_escaped);
        match (byte, self.open.last_mut()) {
            (b'"', _) if !is_escaped => self.is_quoted ^= true,
            (b'\\', _) => self.is_escaped = !is_escaped,
            _ if self.is_quoted => {}
            (b' ', _) => return,
            (b'{', _) => {
                let before = std::mem::take(&mut self.item);
                return self.open.push(Bracket { is_brace: true, before, items: 0 });
            }
            (b',' | b'}', Some(brace)) if brace.is_brace => {
                brace.items = brace.items.wrapping_add(chain(std::mem::take(&mut self.item), 0, 1));
                if byte == b'}' {
                    self.item = chain(brace.before, brace.items, 1);
                    self.open.pop();
                }
                return;
            }
            (b'(' | b'[', _) => self.open.push(Bracket { is_brace: false, before: 0, items: 0 }),
            (b')' | b']', Some(bracket)) if !bracket.is_brace => drop(self.open.pop()),
            _ => {}
        }
        self.item =
            (self.item.rotate_left(23) ^ u64::from(byte)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }
}

impl Write for Reader {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.bytes += text.len();
        text.bytes().for_each(|byte| self.read(byte));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(text: &str) -> Digest {
        Digest::of(&format_args!("{text}"))
    }

    #[test]
    fn only_the_order_between_braces_is_ignored() {
        assert_eq!(digest("S { a: {1, (2, 3)}, b: 4 }"), digest("S { a: {(2, 3), 1}, b: 4 }"));
        assert_eq!(digest(r#"{"}": 1, "\"": 2}"#), digest(r#"{"\"": 2, "}": 1}"#));
        let different = [
            ["[1, 2]", "[2, 1]"],
            ["[{1}, {}]", "[{}, {1}]"],
            ["S { a: {1}, b: {} }", "S { a: {}, b: {1} }"],
            ["{(1, 2), (3, 4)}", "{(1, 4), (3, 2)}"],
            [r#""{a, b}""#, r#""{b, a}""#],
            ["('{', 1)", "('{', 2)"],
        ];
        for [one, other] in different {
            assert_ne!(digest(one).hash, digest(other).hash, "{one}");
        }
    }
}
