//! The read or write capacity of one table or global index, under any [`Mode`].
//!
//! Up to [`Mode::Split`], each partition has a bucket with its share of the rate. Under [`Mode::Global`]
//! the table has one bucket. In every mode a second bucket per partition enforces the throughput limit of
//! a partition.
//!
//! Invariants:
//! * `ADMIT-2` the burst pool holds only unused capacity, and at most `burst_seconds` of it.
//! * `ADMIT-3` no partition is granted more than its throughput limit.
//! * `ADMIT-5` a split divides a partition's tokens and debts. It creates none.
//! * `ADMIT-12` under [`Mode::Global`], nothing is throttled while table and partition are within their
//!   rates.

use super::bucket::{Bucket, RATE_MAX};
use super::{Ask, Cause, Grant, Mode, Refusal, SECOND, adaptive};
use crate::keyspace::range::{KeyRange, Token};
use alloc::vec::Vec;
use ringleader_core::ids::Tick;

/// The limits of a budget, and the partitions that share it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Plan {
    /// How the rate is divided.
    pub mode: Mode,
    /// The table's rate.
    pub rate: u64,
    /// The reserved part of the rate, which no storage node may throttle.
    pub reserved: u64,
    /// The cause to report when the table's rate is exhausted.
    pub cause: Cause,
    /// The throughput limit of one partition.
    pub partition_limit: u64,
    /// The number of seconds of unused capacity that are saved for bursts, in [`Mode::Burst`] and
    /// later modes.
    pub burst_seconds: u64,
    /// Microseconds over which demand is measured.
    pub period: u64,
    /// The number of consecutive periods that a partition must spend near its limit to count as
    /// hot.
    pub hot_periods: u32,
    /// The key ranges of the partitions, in order. Together they cover the whole key space.
    pub ranges: Vec<KeyRange>,
}

impl Plan {
    /// A provisioned table with `DynamoDB`'s 300 seconds of burst, and periods of five seconds.
    #[must_use]
    pub fn new(mode: Mode, rate: u64, partition_limit: u64, ranges: Vec<KeyRange>) -> Self {
        let rate = rate.min(RATE_MAX);
        Self {
            mode,
            rate,
            reserved: rate,
            cause: Cause::Table,
            partition_limit,
            burst_seconds: 300,
            period: 5 * SECOND,
            hot_periods: 2,
            ranges,
        }
    }

    /// The most tokens that the table's buckets hold together.
    #[must_use]
    pub fn depth(&self) -> u64 {
        let boost = if self.is_adaptive() { self.rate } else { 0 };
        self.depth_at(self.rate).saturating_add(boost)
    }

    /// The most tokens that a router may hold for one partition: a tenth of a second's worth.
    #[must_use]
    pub fn lease_limit(&self) -> u64 {
        self.rate.min(self.partition_limit) / 10
    }

    fn is_adaptive(&self) -> bool {
        matches!(self.mode, Mode::Adaptive | Mode::Split)
    }

    fn depth_at(&self, rate: u64) -> u64 {
        let seconds = if self.mode == Mode::Uniform { 1 } else { self.burst_seconds.max(1) };
        rate.saturating_mul(seconds)
    }

    fn equal_share(&self) -> u64 {
        self.rate / self.ranges.len() as u64
    }

    /// Returns the depth of the bucket of a partition whose share is `rate`. The bucket holds at
    /// least one second of that rate, but an adaptive boost does not enlarge the partition's burst
    /// pool.
    fn share_depth(&self, rate: u64) -> u64 {
        self.depth_at(self.equal_share()).max(rate)
    }
}

/// Divides a key range into `count` ranges of equal width, or into fewer if the range is too
/// narrow.
#[must_use]
pub fn divide(range: KeyRange, count: u32) -> Vec<KeyRange> {
    let step = (range.last().0 - range.first().0) / u128::from(count.max(1));
    let (mut ranges, mut rest) = (Vec::new(), range);
    for _ in 1..count {
        let last = Token(rest.first().0.saturating_add(step));
        let Some((left, right)) = rest.split_after(last) else { break };
        ranges.push(left);
        rest = right;
    }
    ranges.push(rest);
    ranges
}

/// The state of one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Partition {
    range: KeyRange,
    /// The partition's share of the table's rate. Unused under [`Mode::Global`].
    share: Bucket,
    limit: Bucket,
    /// Tokens granted or throttled in this period.
    demand: u64,
    /// The number of consecutive periods that the partition has spent near its limit.
    hot_periods: u32,
}

/// The buckets of one table or global index, for reads or for writes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Budget {
    plan: Plan,
    /// The table's rate. Used only under [`Mode::Global`].
    table: Bucket,
    /// The bucket that decides which granted tokens count as reserved and which as burst. It never
    /// refuses a request.
    reservation: Bucket,
    partitions: Vec<Partition>,
    period_start: Tick,
    /// Whether the last period's demand reached the table's rate.
    is_saturated: bool,
    granted: u64,
}

impl Budget {
    /// Creates a budget whose buckets are filled as if they had been unused for `idle`
    /// microseconds.
    ///
    /// # Panics
    /// If the plan's ranges do not cover all tokens in order.
    #[must_use]
    pub fn new(now: Tick, plan: Plan, idle: u64) -> Self {
        assert_covers(&plan.ranges);
        let bucket = |rate, depth| {
            let mut bucket = Bucket::new(now, rate, depth);
            bucket.accrue(idle);
            bucket
        };
        let share = plan.equal_share();
        let partition = |range: &KeyRange| Partition {
            range: *range,
            share: bucket(share, plan.share_depth(share)),
            limit: bucket(plan.partition_limit, plan.partition_limit),
            demand: 0,
            hot_periods: 0,
        };
        Self {
            table: bucket(plan.rate, plan.depth_at(plan.rate)),
            reservation: bucket(plan.reserved, plan.reserved),
            partitions: plan.ranges.iter().map(partition).collect(),
            period_start: now,
            is_saturated: false,
            granted: 0,
            plan,
        }
    }

    /// The plan in effect.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// All tokens granted so far, debts included.
    #[must_use]
    pub fn granted(&self) -> u64 {
        self.granted
    }

    /// The bucket with each partition's share of the rate, in the order of the plan's ranges.
    pub fn shares(&self) -> impl Iterator<Item = &Bucket> {
        self.partitions.iter().map(|partition| &partition.share)
    }

    /// Changes the rate or the partitions. Tokens and debts carry over.
    ///
    /// # Panics
    /// If the plan's ranges do not cover all tokens in order.
    pub fn replan(&mut self, now: Tick, plan: &Plan) {
        if self.plan == *plan {
            return;
        }
        assert_covers(&plan.ranges);
        self.table.configure(now, plan.rate, plan.depth_at(plan.rate));
        self.reservation.configure(now, plan.reserved, plan.reserved);
        let rate = plan.equal_share();
        let empty = |range: &KeyRange| Partition {
            range: *range,
            share: Bucket::new(now, rate, plan.share_depth(rate)),
            limit: Bucket::new(now, plan.partition_limit, plan.partition_limit),
            demand: 0,
            hot_periods: 0,
        };
        let mut partitions: Vec<Partition> = plan.ranges.iter().map(empty).collect();
        for old in &mut self.partitions {
            old.share.refill(now);
            old.limit.refill(now);
            let first = position(&partitions, old.range.first());
            let last = position(&partitions, old.range.last());
            let heirs = (last - first + 1) as u64;
            for heir in &mut partitions[first..=last] {
                let inherited = old.share.level().div_euclid(heirs.into());
                heir.share.set_level(heir.share.level() + inherited);
                // The throughput limit applies per partition, so each half of a split inherits the
                // whole level.
                heir.limit.set_level(heir.limit.level() + old.limit.level());
                heir.demand = heir.demand.saturating_add(old.demand / heirs);
                if heir.range == old.range {
                    heir.hot_periods = old.hot_periods;
                }
            }
        }
        self.partitions = partitions;
        self.plan = plan.clone();
    }

    /// Answers a router that wants tokens for the partition that holds `token`.
    pub fn grant(&mut self, now: Tick, token: Token, ask: &Ask) -> Grant {
        self.end_period(now);
        let is_global = self.plan.mode == Mode::Global;
        let is_whole_table = is_global || self.is_saturated || self.partitions.len() == 1;
        let at = position(&self.partitions, token);
        debug_assert!(
            self.partitions[at].range.contains(token),
            "ADMIT-3: another partition is charged"
        );
        let Partition { share, limit, demand, hot_periods, .. } = &mut self.partitions[at];
        let pool = if is_global { &mut self.table } else { share };
        pool.refill(now);
        limit.refill(now);
        pool.charge(ask.debt);
        limit.charge(ask.debt);

        let pool_cause = if is_whole_table { self.plan.cause } else { Cause::Partition };
        let waits =
            [(pool_cause, pool.wait_for(ask.need)), (Cause::Partition, limit.wait_for(ask.need))];
        let refusal = waits.into_iter().find(|(_, wait)| *wait > 0);
        let spare = pool.available().min(limit.available()).saturating_sub(ask.need);
        let tokens = if refusal.is_some() { 0 } else { ask.need + ask.extra.min(spare) };
        pool.charge(tokens);
        limit.charge(tokens);

        let used = tokens.saturating_add(ask.debt);
        *demand = demand.saturating_add(used).saturating_add(ask.throttled);
        self.granted = self.granted.saturating_add(used);
        self.reservation.refill(now);
        let reserved = tokens.min(self.reservation.available());
        self.reservation.charge(reserved);
        Grant {
            serial: ask.serial,
            reserved,
            burst: tokens - reserved,
            refusal: refusal.map(|(cause, retry_after)| Refusal { cause, retry_after }),
            is_hot: *hot_periods >= self.plan.hot_periods.max(1),
        }
    }

    /// Ends the measurement period if it is over: finds the hot partitions, and moves capacity to
    /// the partitions that had the demand.
    fn end_period(&mut self, now: Tick) {
        let (plan, elapsed) = (&self.plan, now.0.saturating_sub(self.period_start.0));
        if elapsed < plan.period.max(1) {
            return;
        }
        self.period_start = now;
        // A split helps only if the table has more capacity than one partition can use.
        let splits = plan.mode >= Mode::Split && plan.rate > plan.partition_limit;
        let (mut wants, mut total) = (Vec::with_capacity(self.partitions.len()), 0_u64);
        for partition in &mut self.partitions {
            let demand = per_second(core::mem::take(&mut partition.demand), elapsed);
            let is_near_limit = demand >= plan.partition_limit - plan.partition_limit / 10;
            partition.hot_periods = if splits && is_near_limit {
                partition.hot_periods.saturating_add(1).min(plan.hot_periods.max(1))
            } else {
                0
            };
            total = total.saturating_add(demand);
            // Add an eighth to the demand as headroom for fluctuations.
            wants.push(demand.saturating_add(demand / 8).min(plan.partition_limit));
        }
        self.is_saturated = total >= plan.rate;
        if plan.is_adaptive() {
            let rates = adaptive::allocate(plan.rate, &wants);
            for (partition, rate) in self.partitions.iter_mut().zip(rates) {
                partition.share.configure(now, rate, plan.share_depth(rate));
            }
        }
    }
}

/// Returns the rate per second of `tokens` tokens in `elapsed` microseconds.
pub(super) fn per_second(tokens: u64, elapsed: u64) -> u64 {
    let rate = u128::from(tokens) * u128::from(SECOND) / u128::from(elapsed.max(1));
    u64::try_from(rate).unwrap_or(u64::MAX)
}

fn position(partitions: &[Partition], token: Token) -> usize {
    partitions.partition_point(|partition| partition.range.last() < token)
}

/// Returns whether the ranges cover the whole key space, in order and without overlap.
#[must_use]
pub fn covers(ranges: &[KeyRange]) -> bool {
    ranges.first().is_some_and(|it| it.first() == KeyRange::EVERYTHING.first())
        && ranges.last().is_some_and(|it| it.last() == KeyRange::EVERYTHING.last())
        && ranges.windows(2).all(|pair| pair[0].is_followed_by(pair[1]))
}

fn assert_covers(ranges: &[KeyRange]) {
    assert!(covers(ranges), "the partitions of a plan cover all tokens in order");
}
