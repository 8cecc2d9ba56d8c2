//! Seeded randomness. A seed determines a whole run.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

/// A generator of pseudo-random numbers.
#[derive(Clone, Debug)]
pub struct Random(SplitMix64);

impl Random {
    /// Creates the generator for a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(mix(seed ^ 0x5851_f42d_4c95_7f2d)))
    }

    /// Creates an independent generator for one part of a run. If that part draws more or fewer
    /// numbers, the other parts still draw the same numbers. Each choice of a plan needs its own
    /// `part`, or it would go together with another choice in every seed.
    #[must_use]
    pub fn fork(seed: u64, part: u64) -> Self {
        let state = mix(mix(seed).wrapping_add(part.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        Self(SplitMix64::seed_from_u64(state))
    }

    /// Returns the next number.
    pub fn draw(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `bound`, which must not be 0.
    ///
    /// # Panics
    /// Never panics, because the upper half of a `u128` fits in a `u64`.
    pub fn below(&mut self, bound: u64) -> u64 {
        // The bias is 2^-64 times the bound, which is negligible.
        let product = u128::from(self.draw()) * u128::from(bound);
        u64::try_from(product >> 64).expect("the upper half of a product of two u64")
    }

    /// Returns a number from `least` to `most`, inclusive.
    pub fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.below(most - least + 1)
    }

    /// Returns an index below `length`, which must not be 0.
    ///
    /// # Panics
    /// Never panics, because the result is less than a `usize`.
    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).expect("below a usize")
    }

    /// Returns a random element of `from`.
    pub fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.index(from.len())]
    }

    /// Returns true with the given probability, in parts per million.
    pub fn chance(&mut self, per_million: u32) -> bool {
        per_million > 0 && self.below(1_000_000) < u64::from(per_million)
    }
}

/// Hashes a seed, so that neighboring seeds give unrelated sequences.
fn mix(number: u64) -> u64 {
    let mixed = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_names_a_sequence_and_parts_are_apart() {
        let draw = |mut random: Random| (0..8).map(|_| random.draw()).collect::<Vec<_>>();
        // Seeds are written down in scripts and in reports, so their sequences must never change.
        assert_eq!(Random::new(7).draw(), 0x717d_c091_ca0d_84f3);
        assert_eq!(draw(Random::new(7)), draw(Random::new(7)));
        assert_ne!(draw(Random::new(7)), draw(Random::new(8)));
        assert_ne!(draw(Random::fork(7, 0)), draw(Random::fork(7, 1)));
    }

    #[test]
    fn bounds_are_kept_and_reached() {
        let mut random = Random::new(1);
        let seen: std::collections::BTreeSet<u64> =
            (0..1000).map(|_| random.between(3, 7)).collect();
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), [3, 4, 5, 6, 7]);
        assert!(!random.chance(0) && random.chance(1_000_000));
    }
}
