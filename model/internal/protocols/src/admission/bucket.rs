//! A token bucket that can be overdrawn.
//!
//! A request that costs more than one second of the rate might never find enough tokens. Such a
//! request is admitted once the bucket holds one second's worth. The bucket then goes into debt,
//! and refuses other requests until the debt is repaid.
//!
//! Invariant `ADMIT-1`: over any time `T`, at most `rate * T + depth` tokens are taken, plus the debt at
//! the end. A clock that goes back grants nothing.

use super::SECOND;
use ringleader_core::ids::Tick;

/// The level counts millionths of a token, so that no refill is lost to rounding.
const SCALE: i128 = SECOND as i128;

/// The highest rate. It keeps all arithmetic far from overflow.
pub const RATE_MAX: u64 = 1 << 42;

/// A token bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bucket {
    rate: u64,
    depth: u64,
    level: i128,
    refilled: Tick,
}

impl Bucket {
    /// An empty bucket that gains `rate` tokens a second and holds at most `depth`.
    #[must_use]
    pub fn new(now: Tick, rate: u64, depth: u64) -> Self {
        Self { rate: rate.min(RATE_MAX), depth, level: 0, refilled: now }
    }

    /// Tokens gained per second.
    #[must_use]
    pub fn rate(&self) -> u64 {
        self.rate
    }

    /// Returns the maximum number of tokens that the bucket can hold.
    #[must_use]
    pub fn depth(&self) -> u64 {
        self.depth
    }

    /// Returns the number of whole tokens as of the last refill, or zero while the bucket is in
    /// debt.
    #[must_use]
    pub fn available(&self) -> u64 {
        u64::try_from(self.level / SCALE).unwrap_or(0)
    }

    /// Adds the tokens gained since the last refill.
    pub fn refill(&mut self, now: Tick) {
        self.accrue(now.0.saturating_sub(self.refilled.0));
        self.refilled = self.refilled.max(now);
    }

    /// Adds the tokens gained in `elapsed` microseconds.
    pub(super) fn accrue(&mut self, elapsed: u64) {
        self.set_level(self.level + i128::from(self.rate) * i128::from(elapsed));
    }

    /// Changes rate and depth from `now` on.
    pub fn configure(&mut self, now: Tick, rate: u64, depth: u64) {
        self.refill(now);
        (self.rate, self.depth) = (rate.min(RATE_MAX), depth);
        self.set_level(self.level);
    }

    /// Returns the microseconds until a request of this cost can be admitted, or zero if it can be
    /// admitted now.
    #[must_use]
    pub fn wait_for(&self, cost: u64) -> u64 {
        let threshold = cost.min(self.rate.max(1));
        let lacking = i128::from(threshold) * SCALE - self.level;
        match u128::try_from(lacking) {
            Ok(0) | Err(_) => 0,
            Ok(_) if self.rate == 0 => u64::MAX,
            Ok(lacking) => u64::try_from(lacking.div_ceil(self.rate.into())).unwrap_or(u64::MAX),
        }
    }

    /// Removes tokens, going into debt if there are too few.
    pub fn charge(&mut self, tokens: u64) {
        debug_assert!(
            self.level <= i128::from(self.depth) * SCALE,
            "ADMIT-1: a bucket holds more than its depth"
        );
        self.level -= i128::from(tokens) * SCALE;
    }

    /// Forgives the debt beyond `most` tokens.
    pub(super) fn limit_debt(&mut self, most: u64) {
        self.level = self.level.max(-i128::from(most) * SCALE);
    }

    /// The balance, in millionths of a token.
    pub(super) fn level(&self) -> i128 {
        self.level
    }

    pub(super) fn set_level(&mut self, level: i128) {
        self.level = level.min(i128::from(self.depth) * SCALE);
    }
}
