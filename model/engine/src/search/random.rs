//! Seeded, reproducible random choices.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

/// A source of random choices. The same seed gives the same choices.
#[derive(Debug)]
pub struct Random(SplitMix64);

impl Random {
    /// Creates a generator from a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    /// Creates the `nth` generator derived from a seed. The result does not depend on the calling
    /// thread.
    #[must_use]
    pub fn nth(seed: u64, nth: u64) -> Self {
        Self::new(Self::new(seed ^ nth.rotate_left(32)).0.next_u64())
    }

    /// Returns a random number below `bound`, which must not be 0.
    #[expect(clippy::cast_possible_truncation, reason = "the remainder is below a usize")]
    pub fn below(&mut self, bound: usize) -> usize {
        (self.0.next_u64() % bound as u64) as usize
    }
}
