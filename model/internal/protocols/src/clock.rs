//! The cluster's time of day, which is protected against wrong machine clocks.
//!
//! All machines' clocks may be set wrongly at once. So a [`Clock`] advances the time with a
//! monotonic clock, and compares the result with the machines' clocks.
//!
//! A *step* is a sudden change of the machines' clocks, which the cluster accepts only after it has
//! lasted for a while. A *gap* is a large jump forward that the cluster has accepted. A gap is
//! followed by a *hold-down period* (`hold_down` in the code), in which new writes get the new time but
//! data still expires by the old time.
//!
//! * `CLOCK-1` a step of the machines' clocks affects no timestamp until it has lasted for
//!   [`STEP_HOLD_MS`].
//! * `CLOCK-2` after a large step, or after all machines were off for a long time, nothing expires
//!   by the new time until the hold-down period is over. That period is a hundredth of the gap, but
//!   at least ten minutes and at most a day.
//! * `CLOCK-3` if the machines agree on a time for long enough, the clock follows them, both for
//!   timestamps and for expiry.
//! * `CLOCK-4` after a large step back, nothing is timestamped with the new time until the step has
//!   lasted as long as in `CLOCK-2`. Data with too early a timestamp would expire as soon as the
//!   clocks are corrected. Expiry follows such a step at once.
//! * `CLOCK-5` the nodes accept a step together, even if some restart in the meantime. A node that
//!   accepted it alone would be outvoted, and would have to start waiting again.
//! * `CLOCK-6` a clock that resumes from its stored time after an outage follows the machines as
//!   soon as they show a later time. Such a clock lags by the length of the outage, so waiting
//!   would only give more writes too early a timestamp.
//!
//! All times are in milliseconds. `now` is a reading of the monotonic clock, and adding an *offset*
//! to it gives a time since 1970. `shown` is the offset that corresponds to the machines' clocks.

pub mod votes;

/// Two times agree if they differ by no more than this.
pub const SKEW_MAX_MS: u64 = 5_000;

/// A stored time is wrong if it is further ahead of the clock than this.
pub const AHEAD_MAX_MS: u64 = 60_000;

/// The minimum time that a step must last before timestamps follow it.
pub const STEP_HOLD_MS: i64 = 120_000;

/// The shortest hold-down period after a gap. A gap that is no larger than this has no hold-down
/// period at all.
pub const HOLD_DOWN_MIN_MS: i64 = 600_000;

const HOLD_DOWN_MAX_MS: i64 = 86_400_000;

/// The tolerance between the nodes' records of when a step began. Without it, slow answers would
/// keep postponing the step.
const STEP_SPREAD_MAX_MS: u64 = 1_000;

/// Whether two times or offsets agree.
#[must_use]
pub fn agree(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= SKEW_MAX_MS
}

/// An alternative to the clock's current offset, together with a reading of the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Other {
    offset: i64,
    at: i64,
}

/// A node's time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Clock {
    offset: i64,
    /// During a hold-down period: the offset from before the gap, and when the period ends.
    hold_down: Option<Other>,
    /// While a step is pending: the offset that the machines show, and when they began to show it.
    step: Option<Other>,
    /// Whether the clock may lag because it resumed from a stored time after an outage of unknown
    /// length, and the machines have shown only earlier times since.
    may_lag: bool,
}

/// A snapshot of a clock, in a form from which another process can resume it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Reading {
    /// The time in milliseconds since 1970.
    pub unix_ms: i64,
    /// During a hold-down period: what the time would be without the gap, and how much of the
    /// period is left.
    pub doubt: Option<(i64, i64)>,
    /// While a step is pending: the time that the machines show, and how long the step has lasted.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "Option::is_none"))]
    pub step: Option<(i64, i64)>,
    /// Whether the time may lag because it does not include an outage of unknown length.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "core::ops::Not::not"))]
    pub may_lag: bool,
}

/// Returns the length of the hold-down period for a gap, or `None` if the gap is too small to have
/// one.
fn hold_down_ms(gap: i64) -> Option<i64> {
    (gap > HOLD_DOWN_MIN_MS).then_some((gap / 100).clamp(HOLD_DOWN_MIN_MS, HOLD_DOWN_MAX_MS))
}

/// Returns how long a step of this size must last before timestamps follow it.
#[must_use]
pub fn hold_ms(step_ms: i64) -> i64 {
    hold_down_ms(step_ms.saturating_neg()).unwrap_or(STEP_HOLD_MS)
}

fn hold_down_of(trusted: i64, offset: i64, now: i64) -> Option<Other> {
    hold_down_ms(offset.saturating_sub(trusted)).map(|it| Other { offset: trusted, at: now + it })
}

impl Clock {
    /// Creates the clock of a cluster that has no stored time.
    #[must_use]
    pub const fn new(offset: i64) -> Self {
        Self { offset, hold_down: None, step: None, may_lag: false }
    }

    /// Resumes a clock from a reading that was taken when this process's monotonic clock showed
    /// `at`.
    #[must_use]
    pub fn resume(reading: Reading, at: i64) -> Self {
        let hold_down = reading.doubt.map(|(unix_ms, left)| Other {
            offset: unix_ms.saturating_sub(at),
            at: at + left.clamp(0, HOLD_DOWN_MAX_MS),
        });
        let step = reading.step.map(|(unix_ms, lasted)| Other {
            offset: unix_ms.saturating_sub(at),
            at: at - lasted.clamp(0, HOLD_DOWN_MAX_MS),
        });
        Self {
            offset: reading.unix_ms.saturating_sub(at),
            hold_down,
            step,
            may_lag: reading.may_lag,
        }
    }

    /// Resumes a clock from a reading of unknown age, after all machines were off. `shown` is the
    /// offset that the machines show now.
    #[must_use]
    pub fn after_outage(reading: Reading, shown: i64, now: i64) -> Self {
        let mut clock = Self { step: None, may_lag: true, ..Self::resume(reading, now) };
        if shown > clock.offset {
            clock.jump(shown, now);
        }
        clock
    }

    /// Returns the clock's state when the monotonic clock shows `now`.
    #[must_use]
    pub fn read(&self, now: i64) -> Reading {
        let hold_down = self.hold_down.map(|it| (it.offset.saturating_add(now), it.at - now));
        let step = self.step.map(|it| (it.offset.saturating_add(now), now - it.at));
        Reading {
            unix_ms: self.offset.saturating_add(now),
            doubt: hold_down,
            step,
            may_lag: self.may_lag,
        }
    }

    /// Returns the offset that is used to timestamp writes.
    #[must_use]
    pub const fn offset(&self) -> i64 {
        self.offset
    }

    /// Returns the time by which data expires when the clock shows `unix_ms`. This is the earliest
    /// time that may be the true one, given any hold-down period or pending step.
    #[must_use]
    pub fn expiry_ms(&self, unix_ms: u64) -> u64 {
        let earliest = [self.hold_down, self.step].into_iter().flatten().map(|it| it.offset).min();
        let gap = earliest.map_or(0, |it| self.offset.saturating_sub(it));
        unix_ms.saturating_sub(gap.try_into().unwrap_or(0))
    }

    /// Returns the size of the pending step, which the clock has not accepted yet.
    #[must_use]
    pub fn pending_step_ms(&self) -> Option<i64> {
        self.step.map(|it| it.offset.saturating_sub(self.offset))
    }

    /// During a hold-down period, returns the size of the gap and the monotonic time at which the
    /// period ends.
    #[must_use]
    pub fn held_gap(&self) -> Option<(i64, i64)> {
        self.hold_down.map(|it| (self.offset.saturating_sub(it.offset), it.at))
    }

    /// Updates the clock with the offset that most machines show now.
    pub fn observe(&mut self, shown: i64, now: i64) {
        let takes_gap_back = self.hold_down.is_some_and(|it| {
            let overshoots = it.offset.saturating_sub(shown) > HOLD_DOWN_MIN_MS;
            !overshoots && shown.abs_diff(it.offset) < self.offset.abs_diff(it.offset) / 2
        });
        let ends_outage = self.may_lag && shown > self.offset;
        let since = self.shown_since(shown, now);
        if agree(shown, self.offset) {
            (self.offset, self.step, self.may_lag) = (shown, None, false);
        } else if takes_gap_back
            || ends_outage
            || now - since >= hold_ms(shown.saturating_sub(self.offset))
        {
            self.jump(shown, now);
        } else {
            self.step = Some(Other { offset: shown, at: since });
        }
        self.hold_down.take_if(|it| now >= it.at && self.step.is_none());
    }

    /// Aligns this clock with the clocks of its peers. Call this before [`Self::observe`].
    ///
    /// The node adopts the time that most nodes use, because its own monotonic clock may have stood
    /// still. It also adopts their hold-down period and the start of their wait for a step.
    pub fn align(&mut self, peers: &[Self], shown: i64, now: i64) {
        let all = || peers.iter().chain([&*self]);
        let rank = |clock: &&Self| {
            let support = all().filter(|it| agree(it.offset, clock.offset)).count();
            (support, agree(clock.offset, shown))
        };
        let best = *all().max_by_key(rank).unwrap_or(self);
        if !agree(best.offset, self.offset) {
            *self = best;
        }
        // Adopt a peer's hold-down period only if enough of it is left. Otherwise a period that has
        // just ended here would be restarted.
        let lasts = |it: &Other| it.at - now > 2 * SKEW_MAX_MS.cast_signed();
        let agreeing = peers.iter().filter(|it| agree(it.offset, self.offset));
        self.hold_down =
            self.hold_down.or(agreeing.clone().filter_map(|it| it.hold_down).find(lasts));
        // A hold-down period may end only if a majority agrees on the time, because the peers may
        // have reverted the gap while this node was away.
        let has_majority = 2 * (agreeing.count() + 1) > peers.len() + 1;
        if !has_majority {
            self.prolong_hold_down(now);
        }
        self.share_step(peers, shown, now);
    }

    /// Extends the hold-down period, if necessary, so that it does not end at `now`.
    fn prolong_hold_down(&mut self, now: i64) {
        if let Some(hold_down) = &mut self.hold_down {
            hold_down.at = hold_down.at.max(now + 1);
        }
    }

    /// Sets the start of a pending step to the moment since which a majority of the nodes has seen
    /// that step.
    fn share_step(&mut self, peers: &[Self], shown: i64, now: i64) {
        let moments = || peers.iter().chain([&*self]).map(|it| it.shown_since(shown, now));
        let is_of_majority =
            |&at: &i64| 2 * moments().filter(|&it| it <= at).count() > peers.len() + 1;
        let at = moments().filter(is_of_majority).min().unwrap_or(now);
        if !agree(self.offset, shown)
            && at.abs_diff(self.shown_since(shown, now)) > STEP_SPREAD_MAX_MS
        {
            self.step = Some(Other { offset: shown, at });
        }
    }

    /// Returns the moment since which this clock has seen the machines show the offset `shown`. A
    /// clock that already uses that offset counts as having seen it for the longest possible wait.
    fn shown_since(&self, shown: i64, now: i64) -> i64 {
        if agree(self.offset, shown) {
            return now - HOLD_DOWN_MAX_MS;
        }
        self.step.filter(|it| agree(it.offset, shown)).map_or(now, |it| it.at)
    }

    fn jump(&mut self, shown: i64, now: i64) {
        let trusted = self.hold_down.map_or(self.offset, |it| it.offset);
        *self = Self { hold_down: hold_down_of(trusted, shown, now), ..Self::new(shown) };
        debug_assert!(
            self.hold_down.is_none_or(|it| it.offset < self.offset && now < it.at),
            "CLOCK-2: a hold-down period does not hold back expiry"
        );
    }
}
