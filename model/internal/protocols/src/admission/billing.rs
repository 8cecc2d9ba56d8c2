//! The limits of the two billing modes, and the rules for changing a table's capacity.
//!
//! Source: `DynamoDB` developer guide, "On-demand capacity mode" and "Quotas".

use super::budget::per_second;
use super::{Cause, SECOND};
use ringleader_core::ids::Tick;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The number of decreases of provisioned throughput that are allowed per UTC day without any wait.
pub const FREE_DECREASES: u64 = 4;

/// The number of times that a table may switch to on-demand mode in any 24 hours.
pub const SWITCHES_PER_DAY: usize = 4;

/// Returns when a switch to on-demand mode made at `last` stops counting toward
/// [`SWITCHES_PER_DAY`]. Times are in milliseconds since 1970.
///
/// If `last` is the oldest of the switches that fill the limit, the result is when the table may
/// switch again. A switch to provisioned mode is always allowed.
#[must_use]
pub fn next_switch_to_on_demand(last: Option<u64>) -> u64 {
    last.map_or(0, |last| last.saturating_add(DAY_MS))
}

/// Returns when provisioned throughput may next be decreased, given the time of the last decrease
/// and the number of decreases on that UTC day. Once the free decreases are used up, one more is
/// allowed per hour.
#[must_use]
pub fn next_decrease(last: Option<u64>, decreases: u64) -> u64 {
    let Some(last) = last.filter(|_| decreases >= FREE_DECREASES) else { return 0 };
    last.saturating_add(HOUR_MS).min((last / DAY_MS + 1).saturating_mul(DAY_MS))
}

/// How many partitions a table needs for its throughput, given the limits of one partition.
#[must_use]
pub fn partitions_for((reads, writes): (u64, u64), (read_limit, write_limit): (u64, u64)) -> u32 {
    let count = reads.div_ceil(read_limit.max(1)).max(writes.div_ceil(write_limit.max(1)));
    u32::try_from(count).unwrap_or(u32::MAX).max(1)
}

/// Returns the rate of an on-demand table, and the cause to report when that rate is exhausted. The
/// rate is the lowest of `warm` (twice the previous peak), `maximum` (the owner's limit) and
/// `quota` (the limit for every table).
#[must_use]
pub fn on_demand_rate(warm: u64, maximum: Option<u64>, quota: u64) -> (u64, Cause) {
    let limits = [(quota, Cause::Quota), (warm, Cause::Table)];
    let own = (maximum.unwrap_or(u64::MAX), Cause::OnDemandMaximum);
    limits.into_iter().fold(own, |lowest, limit| if limit.0 < lowest.0 { limit } else { lowest })
}

/// Measures the peak throughput of an on-demand table. Such a table may use up to twice its
/// previous peak without any ramp-up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeakMeter {
    period: u64,
    period_start: Tick,
    /// The time of the last sample, and the budget's total of granted tokens at that time.
    sampled: (Tick, u64),
    peak: u64,
}

impl PeakMeter {
    /// A meter that reports once per `period` microseconds. `granted` is the budget's total so far.
    #[must_use]
    pub fn new(now: Tick, period: u64, granted: u64) -> Self {
        Self { period, period_start: now, sampled: (now, granted), peak: 0 }
    }

    /// Records the budget's total of granted tokens, sampling it about once a second. At the end of
    /// a period, returns the new warm throughput if that is above `warm`. The new value is twice
    /// the period's peak, but at most twice `warm`.
    pub fn observe(&mut self, now: Tick, granted: u64, warm: u64) -> Option<u64> {
        let elapsed = now.0.saturating_sub(self.sampled.0.0);
        if elapsed >= SECOND {
            self.peak = self.peak.max(per_second(granted.saturating_sub(self.sampled.1), elapsed));
            self.sampled = (now, granted);
        }
        if now.0.saturating_sub(self.period_start.0) < self.period {
            return None;
        }
        self.period_start = now;
        let doubled = core::mem::take(&mut self.peak).min(warm).saturating_mul(2);
        (doubled > warm).then_some(doubled)
    }
}
