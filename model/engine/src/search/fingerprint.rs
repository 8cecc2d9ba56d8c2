//! State fingerprints of 64 or 128 bits.
//!
//! States with equal fingerprints are treated as one. With `n` states and `b` bits, the probability
//! of any collision is about `n^2 / 2^(b + 1)`: see [`collision_odds`].

use std::hash::{Hash, Hasher};

/// The fingerprint of a state. In a narrow fingerprint, the second word is zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fingerprint(pub [u64; 2]);

impl Fingerprint {
    /// Returns the form in which the visited set stores the fingerprint. The first word is made
    /// nonzero, because zero marks an empty slot.
    #[inline]
    pub(crate) fn stored(self) -> Self {
        Self([self.0[0].max(1), self.0[1]])
    }
}

/// How many bits a fingerprint has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Width {
    /// 64 bits, 8 bytes for each state.
    Narrow,
    /// 128 bits, 16 bytes for each state.
    Wide,
}

impl Width {
    /// Returns the number of bits.
    #[must_use]
    pub fn bits(self) -> u32 {
        match self {
            Self::Narrow => 64,
            Self::Wide => 128,
        }
    }
}

const LANES: [[u64; 2]; 2] = [
    [0x9E37_79B9_7F4A_7C15, 0xD1B5_4A32_D192_ED03],
    [0xA076_1D64_78BD_642F, 0xE703_7ED1_A0B4_28DB],
];

/// Mixes a word by multiplying it by a constant and folding the two halves of the 128-bit product.
/// The result depends on every bit of both factors.
#[inline]
pub(crate) fn mix(word: u64, lane: usize) -> u64 {
    let [add, times] = LANES[lane];
    let product = u128::from(word ^ add) * u128::from(times);
    let halves = product.to_le_bytes();
    let half = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| halves[at + byte]));
    half(0) ^ half(8)
}

/// Combines a running hash with one more word.
#[inline]
#[must_use]
pub fn chain(hash: u64, word: u64, lane: usize) -> u64 {
    mix(hash.rotate_left(23) ^ word, lane)
}

/// Returns the fingerprint of a short byte string.
#[must_use]
pub fn of_bytes(bytes: &[u8], width: Width) -> Fingerprint {
    let lane = |lane: usize| {
        let start = mix(bytes.len() as u64, lane);
        let word = |chunk: &[u8]| {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            u64::from_le_bytes(word)
        };
        let hash = bytes.chunks(8).fold(start, |hash, chunk| chain(hash, word(chunk), lane));
        // Run one extra round, because the last word has been mixed only once, by a fixed factor.
        chain(hash, 0, lane)
    };
    match width {
        Width::Narrow => Fingerprint([lane(0), 0]),
        Width::Wide => Fingerprint([lane(0), lane(1)]),
    }
}

/// Returns the fingerprint of a value, using its [`Hash`].
#[must_use]
pub fn of_value(value: &impl Hash, width: Width) -> Fingerprint {
    let mut hasher =
        Fingerprinter { lanes: [LANES[0][1], LANES[1][1]], open: 1, is_wide: width == Width::Wide };
    value.hash(&mut hasher);
    Fingerprint(hasher.closed())
}

/// Hashes a stream of numbers. States consist mostly of small numbers, so each small number is
/// buffered as a single byte, and mixing happens only when a word is full.
struct Fingerprinter {
    lanes: [u64; 2],
    /// Up to seven buffered bytes that are not mixed in yet, preceded by a 1 bit that marks their
    /// length.
    open: u64,
    /// Whether the second lane is needed.
    is_wide: bool,
}

/// The marker that precedes a number too large to be written as a single byte.
const ESCAPE: u8 = u8::MAX;

impl Fingerprinter {
    /// Returns the lanes with one more word mixed in. For each lane, this is a bijection of the
    /// lane for a fixed word, and of the word for a fixed lane.
    fn mixed(&self, lanes: [u64; 2], word: u64) -> [u64; 2] {
        let scramble = |mut it: u64| {
            it = (it ^ it >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
            it = (it ^ it >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
            it ^ it >> 31
        };
        let second = || scramble(lanes[1].wrapping_add(word.rotate_left(29)) ^ LANES[1][0]);
        [
            scramble((lanes[0] ^ word).wrapping_add(LANES[0][0])),
            if self.is_wide { second() } else { 0 },
        ]
    }

    /// Returns the lanes with the buffered bytes mixed in. The rotation distinguishes those bytes
    /// from a full word with the same bits.
    fn closed(&self) -> [u64; 2] {
        self.mixed([self.lanes[0].rotate_left(17), self.lanes[1].rotate_left(17)], self.open)
    }

    #[inline(never)]
    fn write_last_byte(&mut self, byte: u8) {
        self.lanes = self.mixed(self.lanes, self.open << 8 | u64::from(byte));
        self.open = 1;
    }

    #[inline(never)]
    fn write_words(&mut self, words: &[[u8; 8]]) {
        let mix = |lanes, word: &[u8; 8]| self.mixed(lanes, u64::from_le_bytes(*word));
        (self.lanes, self.open) = (words.iter().fold(self.closed(), mix), 1);
    }

    #[inline(never)]
    fn write_large(&mut self, number: u64) {
        self.write_u8(ESCAPE);
        self.write_words(&[number.to_le_bytes()]);
    }
}

impl Hasher for Fingerprinter {
    fn finish(&self) -> u64 {
        self.closed()[0]
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        let mut rest = bytes;
        if bytes.len() >= 8 {
            let words;
            (words, rest) = bytes.as_chunks();
            self.write_words(words);
        }
        for &byte in rest {
            self.write_u8(byte);
        }
    }

    #[inline]
    fn write_u8(&mut self, byte: u8) {
        if self.open >> 56 == 0 {
            self.open = self.open << 8 | u64::from(byte);
        } else {
            self.write_last_byte(byte);
        }
    }

    #[inline]
    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    #[inline]
    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    #[inline]
    fn write_u64(&mut self, number: u64) {
        match u8::try_from(number) {
            Ok(byte) if byte != ESCAPE => self.write_u8(byte),
            _ => self.write_large(number),
        }
    }
}

/// Returns the probability that two out of `states` distinct states share a fingerprint, so that
/// the search misses one.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "an estimate")]
pub fn collision_odds(states: u64, width: Width) -> f64 {
    let states = states as f64;
    (states * states / 2.0) * 0.5_f64.powi(width.bits().cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn small_differences_give_different_fingerprints() {
        for width in [Width::Narrow, Width::Wide] {
            let mut seen = HashSet::new();
            for length in 0..40_usize {
                for bit in 0..length * 8 {
                    let mut bytes = vec![0; length];
                    bytes[bit / 8] = 1 << (bit % 8);
                    assert!(seen.insert(of_bytes(&bytes, width)), "{length} bytes, bit {bit}");
                }
                assert!(seen.insert(of_bytes(&vec![0; length], width)));
            }
        }
    }

    #[test]
    fn values_that_differ_in_size_or_place_differ_in_both_halves() {
        let numbers = [0, 1, 2, 254, 255, 256, 0x1FF, 1 << 56, u64::MAX];
        let (mut lists, mut halves) = (Vec::new(), [HashSet::new(), HashSet::new()]);
        for zeros in 0..18 {
            for [a, b] in numbers.iter().flat_map(|&a| numbers.map(|b| [a, b])) {
                lists.push([vec![Some(0); zeros], vec![Some(a), None, Some(b)]].concat());
            }
        }
        for list in &lists {
            let Fingerprint([first, second]) = of_value(list, Width::Wide);
            assert!(halves[0].insert(first) && halves[1].insert(second), "{list:?}");
            assert_eq!(of_value(list, Width::Narrow), Fingerprint([first, 0]));
        }
    }

    /// Checks that each lane alone collides no more than a random function would. Among 2^20
    /// counters, about 2^39 / 2^40 pairs should agree in any 40 bits.
    #[test]
    #[ignore = "slow"]
    fn counters_spread() {
        for lane in 0..2 {
            for shift in [0, 24] {
                let hashes = (0..1_u64 << 20).map(|it| mix(it, lane) >> shift & ((1 << 40) - 1));
                let different = hashes.collect::<HashSet<_>>().len();
                assert!(different > (1 << 20) - 12, "{different} in lane {lane}");
            }
        }
    }

    #[test]
    fn odds_of_a_collision() {
        let at_100_million = collision_odds(100_000_000, Width::Narrow);
        assert!((2.7e-4..2.8e-4).contains(&at_100_million), "{at_100_million}");
        assert!(collision_odds(1_000_000_000, Width::Wide) < 1e-20);
    }
}
