//! The delays of a simulated network or disk, and the rates at which the network loses, duplicates,
//! reorders and corrupts messages.

use crate::random::Random;

/// One millisecond of virtual time, in microseconds.
pub(crate) const MS: u64 = 1_000;

/// A random delay, given as a minimum and a jitter in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    /// The minimum delay.
    pub least: u64,
    /// The largest random amount that is added to the minimum.
    pub jitter: u64,
}

impl Latency {
    pub(crate) fn draw(self, random: &mut Random) -> u64 {
        self.least + random.below(self.jitter + 1)
    }
}

/// How the network treats messages. The probabilities are in parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    /// How long a message takes.
    pub delay: Latency,
    /// The probability that a message is lost.
    pub loss: u32,
    /// The probability that a message is delivered twice.
    pub duplicate: u32,
    /// The probability that a message is held back, so that later messages overtake it.
    pub reorder: u32,
    /// The probability that a message is delivered with a flipped bit.
    pub corrupt: u32,
}
