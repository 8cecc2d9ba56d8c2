//! Decides when and where a partition splits: either because of its size, or because of sustained
//! load. A split for load is made at the median of that load.
//!
//! A [`Sampler`] keeps a uniform sample of the requested keys. Once the request rate has stayed
//! above a threshold for long enough, it returns the token that divides the sample most evenly, or
//! the reason why no split would help. The result is only advice: any split point is safe.
//!
//! Invariant `LOAD-1`: there is advice exactly while the load has lasted long enough, and a split that is advised leaves
//! much of the load on each side.
//!
//! Source: Elhemali et al., `DynamoDB`, USENIX ATC 2022, section 4.4.

use crate::keyspace::range::Token;
use alloc::vec::Vec;
use core::fmt;

/// The maximum number of keys in a sample.
const SAMPLES_MAX: usize = 128;

/// The minimum number of keys in a sample that is used to choose a split point.
const SAMPLES_MIN: usize = 16;

/// The number of intervals into which the sustain time is divided. The request rate is averaged
/// over each interval, so that a short stall does not count as the end of the load.
const INTERVALS: u64 = 4;

/// Each side of a split must get at least `1 / SHARE_MIN_DIVISOR` of the requests.
const SHARE_MIN_DIVISOR: usize = 8;

/// When a partition should split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SplitPolicy {
    /// The size in bytes above which a partition splits.
    pub bytes: u64,
    /// The request rate above which a partition splits.
    pub requests_per_second: u64,
    /// How long the rate must last, in milliseconds.
    pub sustain_ms: u64,
}

impl SplitPolicy {
    /// A policy with these thresholds. `u64::MAX` turns a threshold off.
    #[must_use]
    pub const fn new(bytes: u64, requests_per_second: u64, sustain_ms: u64) -> Self {
        Self { bytes, requests_per_second, sustain_ms }
    }
}

/// Why a split would not help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Unsplittable {
    /// Nearly all requests name one partition key.
    HotKey,
    /// Requests go through the keys in order, so the load is always on one side.
    SequentialKeys,
    /// All items have one partition key.
    OnePartitionKey,
}

impl fmt::Display for Unsplittable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HotKey => "nearly all requests go to one hot partition key",
            Self::SequentialKeys => {
                "keys are accessed sequentially, so one side would get all requests"
            }
            Self::OnePartitionKey => "all items have the same partition key",
        })
    }
}

/// The last token of the left half, or why there is none.
pub type SplitPoint = Result<Token, Unsplittable>;

/// Returns where to split items whose tokens range from `first` to `last`. Tokens are hashes, so
/// the midpoint divides the partition keys evenly.
///
/// # Errors
/// When the items have a single token.
pub fn split_by_size(first: Token, last: Token) -> SplitPoint {
    if first >= last {
        return Err(Unsplittable::OnePartitionKey);
    }
    Ok(Token(first.0.midpoint(last.0)))
}

#[derive(Clone, Debug)]
struct Sample {
    /// The sequence number of the sampled request.
    arrival: u64,
    token: Token,
    /// The bytes that order the keys with the same token.
    rest: Vec<u8>,
}

/// Watches the load of one partition.
#[derive(Clone, Debug, Default)]
pub struct Sampler {
    samples: Vec<Sample>,
    /// Requests since the sample began.
    seen: u64,
    sample_began_ms: u64,
    /// Requests since the rate was last measured.
    recent: u64,
    measured_ms: u64,
    /// The result of the last complete sample. It is kept for as long as the load lasts.
    verdict: Option<SplitPoint>,
    random: u64,
}

impl Sampler {
    /// A sampler that begins to watch now.
    #[must_use]
    pub fn new(now_ms: u64) -> Self {
        Self { sample_began_ms: now_ms, measured_ms: now_ms, ..Self::default() }
    }

    /// Notes a request for a key, given as its token and the bytes that order keys of one token.
    pub fn record(&mut self, token: Token, rest: &[u8]) {
        self.seen += 1;
        self.recent += 1;
        let arrival = self.seen;
        debug_assert!(
            (self.samples.len() as u64) < self.seen,
            "the sample has more keys than were seen"
        );
        let sample = || Sample { arrival, token, rest: rest.to_vec() };
        if self.samples.len() < SAMPLES_MAX {
            self.samples.push(sample());
            return;
        }
        // Reservoir sampling, with Knuth's linear congruential generator.
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let slot = usize::try_from((self.random >> 24) % self.seen).unwrap_or(usize::MAX);
        if let Some(replaced) = self.samples.get_mut(slot) {
            *replaced = sample();
        }
    }

    /// Returns where to split, if the load is high and has lasted long enough. Call this at
    /// intervals well below [`SplitPolicy::sustain_ms`]. A partition that `is_throttled` counts as
    /// highly loaded whatever its request rate.
    pub fn assess(
        &mut self,
        now_ms: u64,
        policy: &SplitPolicy,
        is_throttled: bool,
    ) -> Option<SplitPoint> {
        let Some(interval_ms) = now_ms.checked_sub(self.measured_ms) else {
            *self = Self::new(now_ms);
            return None;
        };
        if interval_ms < (policy.sustain_ms / INTERVALS).max(1) {
            return self.verdict;
        }
        let rate = self.recent.saturating_mul(1_000) / interval_ms;
        (self.recent, self.measured_ms) = (0, now_ms);
        if rate < policy.requests_per_second && !is_throttled {
            *self = Self::new(now_ms);
        } else if now_ms - self.sample_began_ms >= policy.sustain_ms
            && self.samples.len() >= SAMPLES_MIN
        {
            self.verdict = Some(split_by_load(core::mem::take(&mut self.samples)));
            (self.seen, self.sample_began_ms) = (0, now_ms);
        }
        self.verdict
    }
}

fn split_by_load(mut samples: Vec<Sample>) -> SplitPoint {
    samples.sort_unstable_by_key(|sample| sample.arrival);
    if is_sequential(&samples) {
        return Err(Unsplittable::SequentialKeys);
    }
    samples.sort_unstable_by_key(|sample| sample.token);
    let count = samples.len();
    let smaller_side = |left: &usize| (*left).min(count - left);
    let boundaries = (1..count).filter(|left| samples[left - 1].token < samples[*left].token);
    match boundaries.max_by_key(smaller_side) {
        Some(left) if smaller_side(&left) * SHARE_MIN_DIVISOR >= count => {
            split_by_size(samples[left - 1].token, samples[left].token)
        }
        Some(_) | None => Err(Unsplittable::HotKey),
    }
}

/// Returns whether the keys arrive in order: at least nine in ten consecutive pairs are ascending,
/// or at least nine in ten are descending.
fn is_sequential(by_arrival: &[Sample]) -> bool {
    let (mut rising, mut falling) = (0, 0);
    for pair in by_arrival.windows(2) {
        let order = (pair[0].token, &pair[0].rest).cmp(&(pair[1].token, &pair[1].rest));
        rising += usize::from(order.is_lt());
        falling += usize::from(order.is_gt());
    }
    rising.max(falling) * 10 >= (by_arrival.len() - 1) * 9
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: SplitPolicy = SplitPolicy::new(u64::MAX, 1_000, 3_000);

    fn hashed(number: u128) -> u128 {
        number.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
    }

    /// Returns the sampler's advice after each second, given the number of requests in each second.
    fn advice(rates: &[u128], key: impl Fn(u128) -> (u128, u128)) -> Vec<Option<SplitPoint>> {
        let (mut sampler, mut number, mut now_ms) = (Sampler::new(0), 0, 0);
        let second = |rate: &u128| {
            for _ in 0..*rate {
                number += 1;
                let (token, rest) = key(number);
                sampler.record(Token(token), &rest.to_be_bytes());
            }
            now_ms += 1_000;
            sampler.assess(now_ms, &POLICY, false)
        };
        rates.iter().map(second).collect()
    }

    #[test]
    fn sustained_load_splits_at_its_median() {
        // The load lies in the lowest sixteenth of the tokens.
        let all = advice(&[2_000; 3], |number| (hashed(number) >> 4, 0));
        let [None, None, Some(Ok(Token(after)))] = all[..] else { panic!("{all:?}") };
        let percent = after / (u128::MAX / 1_600);
        assert!((35..65).contains(&percent), "{percent}");
    }

    #[test]
    fn a_burst_does_not_split() {
        let all = advice(&[9_000, 9_000, 900, 9_000, 9_000, 0], |number| (hashed(number), 0));
        assert_eq!(all, [None; 6]);
    }

    #[test]
    fn one_hot_key_is_refused() {
        let key = |number| (if number % 20 == 0 { hashed(number) } else { 1 << 127 }, 0);
        let all = advice(&[2_000, 2_000, 2_000, 2_000, 0], key);
        let refused = Some(Err(Unsplittable::HotKey));
        assert_eq!(all, [None, None, refused, refused, None]);
    }

    #[test]
    fn sequential_keys_are_refused() {
        let keys: [fn(u128) -> (u128, u128); 3] =
            [|number| (number << 100, 0), |number| (7, number), |number| (!number, 0)];
        for key in keys {
            assert_eq!(advice(&[2_000; 3], key)[2], Some(Err(Unsplittable::SequentialKeys)));
        }
    }

    #[test]
    fn a_split_by_size_leaves_items_on_both_sides() {
        assert_eq!(split_by_size(Token(4), Token(5)), Ok(Token(4)));
        assert_eq!(split_by_size(Token(0), Token(u128::MAX)), Ok(Token(u128::MAX / 2)));
        assert_eq!(split_by_size(Token(4), Token(4)), Err(Unsplittable::OnePartitionKey));
    }
}
