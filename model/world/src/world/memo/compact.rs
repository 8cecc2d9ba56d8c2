//! A state sized for its number of nodes, with its byte encoding and its fingerprint.

use super::TABLED_MAX;
use crate::world::network::{EMPTY, LINKS_MAX};
use crate::world::{NOBODY, NODES_MAX, State};
use ringleader_engine::search::Found;
use ringleader_engine::search::fingerprint::{Fingerprint, Width, chain};

/// The number of words in the largest state: one for each node and link, one for the history, and
/// one for the number of crashes left.
const WORDS_MAX: usize = TABLED_MAX + TABLED_MAX * (TABLED_MAX - 1) / 2 + 2;
/// The buffer size needed to pack the largest state, including its length bits.
pub(super) const PACKED_MAX: usize = 4 * WORDS_MAX + 8;

/// A [`State`] of `N` nodes and `L` links, without its verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Compact<const N: usize, const L: usize> {
    pub(super) nodes: [u32; N],
    pub(super) links: [u32; L],
    pub(super) ghost: u32,
    pub(super) crashes_left: u32,
}

impl<const N: usize, const L: usize> Compact<N, L> {
    const WORDS: usize = N + L + 2;

    pub(super) fn of(state: &State) -> Self {
        // The pattern names every field, so that a new field causes a compile error here. Omitting
        // a field would make the search skip states.
        let State { nodes, links, ghost, crashes_left, verdict: _ } = *state;
        let (nodes, links) =
            (std::array::from_fn(|at| nodes[at]), std::array::from_fn(|at| links[at]));
        Self { nodes, links, ghost, crashes_left: crashes_left.into() }
    }

    /// Converts this to a `State`, without evaluating the properties.
    pub(super) fn state(&self) -> State {
        state_of(&self.words()[..Self::WORDS], N).expect("crashes are few")
    }

    #[inline(always)]
    pub(super) fn may_crash(&self) -> bool {
        self.crashes_left > 0
    }

    #[inline(always)]
    fn words(&self) -> [u32; WORDS_MAX] {
        let Self { nodes, links, ghost, crashes_left } = self;
        let mut words = [0; WORDS_MAX];
        words[..N].copy_from_slice(nodes);
        words[N..N + L].copy_from_slice(links);
        words[N + L..Self::WORDS].copy_from_slice(&[*ghost, *crashes_left]);
        words
    }

    #[inline(always)]
    fn of_words(word: impl Fn(usize) -> u32) -> Self {
        let (nodes, links) = (std::array::from_fn(&word), std::array::from_fn(|at| word(N + at)));
        Self { nodes, links, ghost: word(N + L), crashes_left: word(N + L + 1) }
    }

    /// Returns whether the two states differ.
    #[inline(always)]
    pub(super) fn differs(&self, other: &Self) -> bool {
        let (one, other) = (self.words(), other.words());
        let mut bits = 0;
        for at in 0..Self::WORDS {
            bits |= one[at] ^ other[at];
        }
        bits != 0
    }

    /// Computes one 64-bit half of the fingerprint. Each pair of words is mixed before the next is
    /// added, because otherwise a difference in one pair could cancel a difference in another.
    #[inline(always)]
    fn hash(&self, lane: usize) -> u64 {
        let words = self.words();
        let word = |at: usize| words.get(at).copied().map_or(0, u64::from);
        let mut hash = 0;
        for at in 0..Self::WORDS.div_ceil(2) {
            hash = chain(hash, word(2 * at + 1) << 32 | word(2 * at), lane);
        }
        // Run one extra round, because the last words have been mixed only once, by a fixed factor.
        chain(hash, 0, lane)
    }

    /// Adds this state to `found` as a successor.
    #[inline(always)]
    pub(super) fn report(&self, width: Width, found: &mut Found) {
        let second = if width == Width::Wide { self.hash(1) } else { 0 };
        let mut bytes = [[0; 4]; WORDS_MAX];
        for (to, word) in bytes.iter_mut().zip(&self.words()[..Self::WORDS]) {
            *to = word.to_le_bytes();
        }
        found.raw.extend_from_slice(bytes[..Self::WORDS].as_flattened());
        found.push(Fingerprint([self.hash(0), second]));
    }

    /// Decodes the raw bytes that `report` wrote.
    #[inline(always)]
    pub(super) fn of_raw(raw: &[u8]) -> Self {
        let words = &raw.as_chunks::<4>().0[..Self::WORDS];
        Self::of_words(|at| u32::from_le_bytes(words[at]))
    }

    /// Writes each word without its leading zero bytes, followed by two bits per word that give its
    /// length. No branch depends on the values.
    #[inline(always)]
    pub(super) fn pack<'b>(&self, bytes: &'b mut [u8; PACKED_MAX]) -> &'b [u8] {
        let (mut end, mut lengths) = (0, 0_u64);
        for (at, word) in self.words()[..Self::WORDS].iter().enumerate() {
            let more = (word | 1).ilog2() / 8;
            bytes[end..end + 4].copy_from_slice(&word.to_le_bytes());
            end += more as usize + 1;
            lengths |= u64::from(more) << (2 * at);
        }
        bytes[end..end + 8].copy_from_slice(&lengths.to_le_bytes());
        &bytes[..end + Self::WORDS.div_ceil(4)]
    }

    #[inline(always)]
    pub(super) fn unpack(packed: &[u8]) -> Option<Self> {
        let words = unpack_words(packed, Self::WORDS)?;
        Some(Self::of_words(|at| words[at]))
    }
}

/// Decodes `count` words that [`Compact::pack`] wrote. Returns `None` if the bytes are not a valid
/// encoding.
#[inline(always)]
fn unpack_words(packed: &[u8], count: usize) -> Option<[u32; WORDS_MAX]> {
    let (body, lengths) = packed.split_at_checked(packed.len().checked_sub(count.div_ceil(4))?)?;
    let (mut words, mut end) = ([0; WORDS_MAX], 0);
    for at in 0..count {
        let more = lengths[at / 4] >> (at % 4 * 2) & 3;
        let rest = packed.get(end..)?;
        let short = || rest.iter().rev().fold(0, |word, &byte| word << 8 | u32::from(byte));
        let word = rest.first_chunk().map_or_else(short, |bytes| u32::from_le_bytes(*bytes));
        words[at] = word & u32::MAX >> (24 - 8 * more);
        end += usize::from(more) + 1;
    }
    (end == body.len()).then_some(words)
}

fn state_of(words: &[u32], nodes: usize) -> Option<State> {
    let [rest @ .., ghost, crashes_left] = words else { return None };
    let mut state = State {
        nodes: [NOBODY; NODES_MAX],
        links: [EMPTY; LINKS_MAX],
        ghost: *ghost,
        crashes_left: u8::try_from(*crashes_left).ok()?,
        verdict: 0,
    };
    state.nodes[..nodes].copy_from_slice(&rest[..nodes]);
    state.links[..rest.len() - nodes].copy_from_slice(&rest[nodes..]);
    Some(state)
}

/// Decodes a packed state with the given numbers of nodes and links, without evaluating the
/// properties. Returns `None` if the bytes are not a valid encoding.
pub(in crate::world) fn unpack(packed: &[u8], (nodes, links): (usize, usize)) -> Option<State> {
    let count = nodes + links + 2;
    state_of(&unpack_words(packed, count)?[..count], nodes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    /// Varies each pair of words in a state, one with consecutive values and the other with spaced
    /// values, and checks that all the fingerprints differ.
    #[test]
    #[ignore = "slow"]
    fn any_two_words_tell_states_apart() {
        let pairs = (0..8).flat_map(|one| (0..8).map(move |other| (one, other)));
        for (one, other) in pairs.filter(|(one, other)| one != other) {
            for lane in 0..2 {
                let mut seen = HashSet::new();
                for numbers in 0..1_u32 << 16 {
                    let mut words = [0; 8];
                    (words[one], words[other]) = (numbers >> 8, (numbers & 0xFF) << 4);
                    let state = Compact::<3, 3>::of_words(|at| words[at]);
                    assert!(seen.insert(state.hash(lane)), "{words:?}");
                }
            }
        }
    }

    #[test]
    fn words_of_every_length_come_back_and_other_bytes_are_refused() {
        let edges = [0, 1, 0xFF, 0x100, 0xFFFF, 0x1_0000, 0xFF_FFFF, 0x100_0000, u32::MAX];
        for (first, stride) in (0..9).flat_map(|first| (0..9).map(move |stride| (first, stride))) {
            let state = Compact::<5, 10>::of_words(|at| edges[(first + at * stride) % 9]);
            let packed = state.pack(&mut [0; PACKED_MAX]).to_vec();
            assert_eq!(Compact::unpack(&packed), Some(state));
            assert_eq!(Compact::<5, 10>::unpack(&packed[1..]), None);
            assert_eq!(Compact::<5, 10>::unpack(&[&[0], &packed[..]].concat()), None);
        }
        for length in [0, 4, 300] {
            assert_eq!(unpack(&vec![0xFF; length], (5, 10)), None);
        }
    }
}
