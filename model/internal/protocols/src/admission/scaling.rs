//! Auto scaling: provisioned capacity follows consumption, within set bounds.
//!
//! Like the target tracking of AWS, it scales up after two periods above the target utilization, and down
//! after fifteen periods well below it.
//!
//! Invariant `ADMIT-14`: capacity stays within its bounds, and comes to fit any steady load.

use super::UNIT;
use super::budget::per_second;
use ringleader_core::ids::Tick;

const PERIODS_BEFORE_INCREASE: u32 = 2;
const PERIODS_BEFORE_DECREASE: u32 = 15;

/// The bounds, in capacity units, and the target utilization.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Policy {
    minimum: u64,
    maximum: u64,
    target_percent: u64,
}

impl Policy {
    /// Creates a policy. Returns `None` unless `1 <= minimum <= maximum` and the target is from 20
    /// to 90 percent.
    #[must_use]
    pub fn new(minimum: u64, maximum: u64, target_percent: u64) -> Option<Self> {
        let is_valid = (1..=maximum).contains(&minimum) && (20..=90).contains(&target_percent);
        is_valid.then_some(Self { minimum, maximum, target_percent })
    }

    /// The lowest and the highest capacity.
    #[must_use]
    pub fn bounds(self) -> (u64, u64) {
        (self.minimum, self.maximum)
    }
}

/// Decides the provisioned read or write capacity of one table or index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Scaler {
    period: u64,
    /// The time and the budget's total at the start of the period.
    start: (Tick, u64),
    periods_above: u32,
    periods_below: u32,
    /// The highest capacity needed in the current streak of periods below the target.
    needed_below: u64,
}

impl Scaler {
    /// Creates a scaler whose periods last `period` microseconds. `granted` is the budget's total
    /// of granted tokens so far.
    #[must_use]
    pub fn new(now: Tick, period: u64, granted: u64) -> Self {
        Self { period, start: (now, granted), periods_above: 0, periods_below: 0, needed_below: 0 }
    }

    /// Records the budget's total of granted tokens, given that `units` are provisioned now.
    /// Returns the new number of units if the capacity should change.
    pub fn observe(&mut self, now: Tick, granted: u64, units: u64, policy: Policy) -> Option<u64> {
        let bounded = |units: u64| units.clamp(policy.minimum, policy.maximum);
        let elapsed = now.0.saturating_sub(self.start.0.0);
        if elapsed < self.period {
            return (bounded(units) != units).then(|| bounded(units));
        }
        let rate = per_second(granted.saturating_sub(self.start.1), elapsed);
        self.start = (now, granted);
        let needed = rate.saturating_mul(100).div_ceil(policy.target_percent * UNIT);
        self.periods_above = if needed > units { self.periods_above + 1 } else { 0 };
        (self.periods_below, self.needed_below) = if needed < units - units / 5 {
            (self.periods_below + 1, self.needed_below.max(needed))
        } else {
            (0, 0)
        };
        let wanted = if self.periods_above >= PERIODS_BEFORE_INCREASE {
            needed
        } else if self.periods_below >= PERIODS_BEFORE_DECREASE {
            self.needed_below
        } else {
            return (bounded(units) != units).then(|| bounded(units));
        };
        *self = Self::new(now, self.period, granted);
        (bounded(wanted) != units).then(|| bounded(wanted))
    }
}
