//! The delays of a simulated network or disk, and the rates at which the network harms messages.

use crate::random::Random;

/// One millisecond of virtual time, in microseconds.
pub const MS: u64 = 1_000;

/// A least time, and the bound of a random addition, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    /// At least this.
    pub least: u64,
    /// And up to this more.
    pub jitter: u64,
}

impl Latency {
    pub fn draw(self, random: &mut Random) -> u64 {
        self.least + random.below(self.jitter + 1)
    }
}

/// What the network does to messages; shares are parts of a million.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    /// How long a message takes.
    pub delay: Latency,
    /// Lost.
    pub loss: u32,
    /// Delivered twice.
    pub duplicate: u32,
    /// Held back, so that later ones overtake it.
    pub reorder: u32,
    /// Delivered with a flipped bit.
    pub corrupt: u32,
}
