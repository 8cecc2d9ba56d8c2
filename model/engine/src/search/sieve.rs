//! Determines which successors in a batch are new, for fingerprints of either width.

use super::fingerprint::{Fingerprint, Width};
use super::found::Found;
use super::visited::{STRIPES, Table, stripe_of};

/// The fingerprints of all visited states.
pub(crate) struct Visited(pub(super) Tables);

pub(super) enum Tables {
    Narrow(Table<1, 1>),
    Wide(Table<2, 2>),
}

impl Visited {
    pub(super) fn new(width: Width) -> Self {
        Self(match width {
            Width::Narrow => Tables::Narrow(Table::new()),
            Width::Wide => Tables::Wide(Table::new()),
        })
    }

    pub(super) fn bytes(&self) -> usize {
        match &self.0 {
            Tables::Narrow(table) => table.bytes(),
            Tables::Wide(table) => table.bytes(),
        }
    }

    pub(crate) fn contains(&self, fingerprint: Fingerprint) -> bool {
        let [first, second] = fingerprint.stored().0;
        match &self.0 {
            Tables::Narrow(table) => table.get([first]).is_some(),
            Tables::Wide(table) => table.get([first, second]).is_some(),
        }
    }
}

/// One thread's buffers for looking up a batch in the visited set.
#[derive(Default)]
pub(super) struct Sieve {
    /// The batch's fingerprints with their positions, sorted by stripe. Only one of `narrow` and
    /// `wide` is used, depending on the search's width.
    narrow: Vec<([u64; 1], u32)>,
    wide: Vec<([u64; 2], u32)>,
    /// One bit for each position in the batch, set if that state is new.
    is_new: Vec<u64>,
}

impl Sieve {
    /// Adds a batch to the visited set, and returns the positions of the states that are new, in order.
    pub(super) fn sift(&mut self, visited: &Visited, found: &Found) -> Vec<usize> {
        let Self { narrow, wide, is_new } = self;
        is_new.clear();
        is_new.resize(found.entries.len().div_ceil(64), 0);
        match &visited.0 {
            Tables::Narrow(table) => insert(table, found, narrow, is_new),
            Tables::Wide(table) => insert(table, found, wide, is_new),
        }
        ones(is_new).collect()
    }
}

fn insert<const W: usize>(
    table: &Table<W, W>,
    found: &Found,
    sorted: &mut Vec<([u64; W], u32)>,
    is_new: &mut [u64],
) {
    let ends = sort_by_stripe(found, sorted);
    table.insert_all(sorted, &ends, |at, is| {
        is_new[at as usize / 64] |= u64::from(is) << (at % 64);
    });
}

/// Sorts the fingerprints and their positions by stripe into `sorted`. Returns the end index of
/// each stripe's range.
fn sort_by_stripe<const W: usize>(
    found: &Found,
    sorted: &mut Vec<([u64; W], u32)>,
) -> [usize; STRIPES] {
    let mut ends = [0; STRIPES];
    for entry in &found.entries {
        ends[stripe_of(entry.fingerprint.0[0])] += 1;
    }
    let mut sum = 0;
    for end in &mut ends {
        // Store each stripe's start index. The loop below advances it to the end index.
        sum += std::mem::replace(end, sum);
    }
    sorted.resize(found.entries.len(), ([0; W], 0));
    for (entry, at) in found.entries.iter().zip(0..) {
        let words = entry.fingerprint.0;
        let place = &mut ends[stripe_of(words[0])];
        sorted[*place] = (std::array::from_fn(|word| words[word]), at);
        *place += 1;
    }
    ends
}

/// Iterates over the positions of the set bits.
fn ones(words: &[u64]) -> impl Iterator<Item = usize> {
    words.iter().enumerate().flat_map(|(at, &word)| {
        let rests = std::iter::successors(Some(word), |rest| Some(rest & rest.wrapping_sub(1)));
        rests
            .take_while(|&rest| rest != 0)
            .map(move |rest| 64 * at + rest.trailing_zeros() as usize)
    })
}
