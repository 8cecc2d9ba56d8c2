//! Random numbers for identifiers: request ids, table ids and incarnations.

use ringleader_node::system::fill_random;
use std::cell::Cell;

/// A pseudorandom generator (splitmix64, Steele et al. 2014) that is seeded by the operating
/// system. It is not suitable for secrets.
#[derive(Debug)]
pub struct Random(Cell<u64>);

impl Random {
    pub fn seeded() -> Self {
        Self(Cell::new(u64::from_le_bytes(Self::secret())))
    }

    /// Returns random bytes directly from the operating system. They are suitable for secrets.
    pub fn secret<const N: usize>() -> [u8; N] {
        let mut bytes = [0; N];
        fill_random(&mut bytes).expect("the system has random numbers");
        bytes
    }

    pub fn next(&self) -> u64 {
        let state = self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.0.set(state);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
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
