//! The limits of the two billing modes, and the rules for changing a table's capacity.
//!
//! Source: `DynamoDB` developer guide, "On-demand capacity mode" and "Quotas".

use super::budget::per_second;
use super::{Cause, SECOND};
use crate::ids::Tick;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Decreases of provisioned throughput that are allowed at any time of a UTC day.
pub const FREE_DECREASES: u64 = 4;

/// Switches to on-demand mode that a table is allowed in any 24 hours.
pub const SWITCHES_PER_DAY: usize = 4;

/// When a switch to on-demand mode stops counting towards [`SWITCHES_PER_DAY`]. Given the oldest of the last so
/// many switches, that is when the table may switch next. Times are milliseconds since 1970. A switch to
/// provisioned mode is always allowed.
#[must_use]
pub fn next_switch_to_on_demand(last: Option<u64>) -> u64 {
    last.map_or(0, |last| last.saturating_add(DAY_MS))
}

/// When provisioned throughput may next be decreased, given the last decrease and the number of decreases
/// on its UTC day. After the free ones, one is allowed per hour.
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

/// The rate of an on-demand table, and the cause to name when it is used up. `warm` is twice the previous
/// peak, `maximum` the owner's limit, and `quota` the limit of every table.
#[must_use]
pub fn on_demand_rate(warm: u64, maximum: Option<u64>, quota: u64) -> (u64, Cause) {
    let limits = [(quota, Cause::Quota), (warm, Cause::Table)];
    let own = (maximum.unwrap_or(u64::MAX), Cause::OnDemandMaximum);
    limits.into_iter().fold(own, |lowest, limit| if limit.0 < lowest.0 { limit } else { lowest })
}

/// Finds the peaks of an on-demand table, which may use twice its previous peak at once.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeakMeter {
    period: u64,
    period_start: Tick,
    /// The time and the budget's total at the last sample.
    sampled: (Tick, u64),
    peak: u64,
}

impl PeakMeter {
    /// A meter that reports once per `period` microseconds. `granted` is the budget's total so far.
    #[must_use]
    pub fn new(now: Tick, period: u64, granted: u64) -> Self {
        Self { period, period_start: now, sampled: (now, granted), peak: 0 }
    }

    /// Takes the budget's total about once a second. At the end of a period, returns the new warm
    /// throughput if it is above `warm`: twice the period's peak, and at most twice `warm`.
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
