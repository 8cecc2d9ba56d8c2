//! Random numbers for identifiers: request ids, table ids and incarnations.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use ringleader_node::system::fill_random;
use std::cell::RefCell;

/// A pseudorandom generator that is seeded by the operating
/// system. It is not suitable for secrets.
#[derive(Debug)]
pub struct Random(RefCell<SplitMix64>);

impl Random {
    pub fn seeded() -> Self {
        Self(RefCell::new(SplitMix64::from_seed(Self::secret())))
    }

    /// Returns random bytes directly from the operating system. They are suitable for secrets.
    pub fn secret<const N: usize>() -> [u8; N] {
        let mut bytes = [0; N];
        fill_random(&mut bytes).expect("the system has random numbers");
        bytes
    }

    pub fn next(&self) -> u64 {
        self.0.borrow_mut().next_u64()
    }

    /// Returns `N` pseudorandom numbers.
    pub fn numbers<const N: usize>(&self) -> [u64; N] {
        std::array::from_fn(|_| self.next())
    }

    /// Returns `N` pseudorandom bytes.
    pub fn bytes<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.next().to_le_bytes()[..chunk.len()]);
        }
        bytes
    }
}
