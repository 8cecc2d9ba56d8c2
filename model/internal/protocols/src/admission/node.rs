//! The capacity of a storage node, which all tables on it share.
//!
//! Every grant passes through the node that leads its partition. Reserved tokens are always let
//! through, and count against the node's capacity. Burst tokens are let through only while the node
//! has spare capacity.
//!
//! Invariants:
//! * `ADMIT-8` a table within its reserved rate is never throttled because of another table.
//! * `ADMIT-9` while the reservations fit the node, it admits no more than its capacity, even if every
//!   table bursts.

use super::bucket::Bucket;
use super::budget::per_second;
use super::{Cause, Grant, Refusal, SECOND};
use ringleader_core::ids::Tick;

/// The time over which the load is measured.
const PERIOD: u64 = 2 * SECOND;

/// The bucket of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeBudget {
    capacity: u64,
    bucket: Bucket,
    period_start: Tick,
    used: u64,
    last_rate: u64,
}

impl NodeBudget {
    /// A node that can serve `capacity` tokens a second.
    #[must_use]
    pub fn new(now: Tick, capacity: u64) -> Self {
        let mut bucket = Bucket::new(now, capacity, capacity);
        bucket.accrue(SECOND);
        Self { capacity, bucket, period_start: now, used: 0, last_rate: 0 }
    }

    /// Lowers the node's rate to `percent` percent below its capacity, for use while the node is
    /// falling behind. The rate never drops below a tenth of the capacity.
    pub fn set_pressure(&mut self, now: Tick, percent: u32) {
        let rate = self.capacity - self.capacity / 100 * u64::from(percent.min(90));
        self.bucket.configure(now, rate, rate);
    }

    /// Charges a grant and the debt of its `Ask` to the node, and reduces the grant's burst tokens
    /// to what the node has room for.
    pub fn admit(&mut self, now: Tick, debt: u64, grant: &mut Grant) {
        self.end_period(now);
        self.bucket.refill(now);
        self.bucket.charge(grant.reserved.saturating_add(debt));
        // Cap the debt, so that an overbooked node allows bursts again soon after its load drops.
        self.bucket.limit_debt(self.capacity);
        let room = self.bucket.available();
        if grant.burst > room {
            grant.burst = room;
            grant.refusal = Some(Refusal { cause: Cause::Node, retry_after: 0 });
        }
        self.bucket.charge(grant.burst);
        self.used = self.used.saturating_add(grant.tokens()).saturating_add(debt);
    }

    /// The load of the last period, in percent of the node's current rate.
    pub fn load_percent(&mut self, now: Tick) -> u32 {
        self.end_period(now);
        let percent = self.last_rate.saturating_mul(100) / self.bucket.rate().max(1);
        u32::try_from(percent).unwrap_or(u32::MAX)
    }

    fn end_period(&mut self, now: Tick) {
        let elapsed = now.0.saturating_sub(self.period_start.0);
        if elapsed >= PERIOD {
            self.last_rate = per_second(core::mem::take(&mut self.used), elapsed);
            self.period_start = now;
        }
    }
}
