//! The time of day that a cluster goes by. This module is no part of the stable interface.
//!
//! The machines' clocks may all be set wrongly at once. So a [`Clock`] carries the time forward on a monotonic
//! clock, and compares it with what the machines show.
//!
//! * `CLOCK-1` a step of the machines' clocks dates nothing until it has lasted for [`STEP_HOLD_MS`].
//! * `CLOCK-2` after a large step, or a long time for which all machines were off, nothing expires by the new time
//!   until that has lasted for a hundredth of the gap: at least ten minutes, and at most a day.
//! * `CLOCK-3` a clock that the machines agree with for long enough follows them, for dates and for expiry.
//! * `CLOCK-4` after a large step back, nothing is dated by the new time until that has lasted as long as in `CLOCK-2`.
//!   Data with too early a date would expire as soon as the clocks are corrected. Expiry follows such a step at once.
//! * `CLOCK-5` the nodes follow a step together, also if some restart meanwhile. A node that followed alone would be
//!   outvoted, and would begin its wait again.
//! * `CLOCK-6` a clock that goes on from its stored time after an outage follows the machines as soon as they show a later
//!   time. That clock lags by the length of the outage, so a wait would only date more writes too early.
//!
//! All times are milliseconds. `now` is the monotonic clock, and an *offset* added to it gives a time since 1970.

#[doc(hidden)]
pub mod votes;

/// Two times agree if they differ by no more than this.
pub const SKEW_MAX_MS: u64 = 5_000;

/// A stored time is wrong if it is further ahead of the clock than this.
#[doc(hidden)]
pub const AHEAD_MAX_MS: u64 = 60_000;

/// The least time that a step must last before dates follow it.
pub const STEP_HOLD_MS: i64 = 120_000;

/// The least time for which a gap is doubted. Smaller gaps than this are not doubted at all.
pub const DOUBT_MIN_MS: i64 = 600_000;

const DOUBT_MAX_MS: i64 = 86_400_000;

/// The nodes' records of when a step began may differ by this much, so that slow answers do not keep postponing it.
const STEP_SPREAD_MAX_MS: u64 = 1_000;

/// Whether two times or offsets agree.
#[must_use]
pub fn agree(one: i64, other: i64) -> bool {
    one.abs_diff(other) <= SKEW_MAX_MS
}

/// An offset other than the present one, and a moment of the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Other {
    offset: i64,
    at: i64,
}

/// A node's time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Clock {
    offset: i64,
    /// The offset from before a gap, and until when the gap is doubted.
    doubt: Option<Other>,
    /// The offset that the machines show instead, and since when.
    step: Option<Other>,
    /// Whether the offset is that from before an outage of unknown length, and the machines have shown only earlier times since.
    may_lag: bool,
}

/// A clock at one moment, in a form that another process can take up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Reading {
    /// The time.
    pub unix_ms: i64,
    /// While a gap is doubted: the time that it would be without the gap, and how long the doubt still lasts.
    pub doubt: Option<(i64, i64)>,
    /// While a step is pending: the time that the machines show, and how long the step has lasted.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "Option::is_none"))]
    pub step: Option<(i64, i64)>,
    /// Whether the time leaves out an outage of unknown length.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "core::ops::Not::not"))]
    pub may_lag: bool,
}

/// Returns for how long a gap is doubted, if the gap is large enough for that.
fn doubt_ms(gap: i64) -> Option<i64> {
    (gap > DOUBT_MIN_MS).then_some((gap / 100).clamp(DOUBT_MIN_MS, DOUBT_MAX_MS))
}

/// Returns how long a step of this size must last before dates follow it.
#[must_use]
pub fn hold_ms(step_ms: i64) -> i64 {
    doubt_ms(step_ms.saturating_neg()).unwrap_or(STEP_HOLD_MS)
}

fn doubt_of(trusted: i64, offset: i64, now: i64) -> Option<Other> {
    doubt_ms(offset.saturating_sub(trusted)).map(|it| Other { offset: trusted, at: now + it })
}

impl Clock {
    /// The clock of a cluster that knows no earlier time.
    #[must_use]
    pub const fn new(offset: i64) -> Self {
        Self { offset, doubt: None, step: None, may_lag: false }
    }

    /// Takes up a reading that was made when this monotonic clock showed `at`.
    #[must_use]
    pub fn resume(reading: Reading, at: i64) -> Self {
        let doubt = reading.doubt.map(|(unix_ms, left)| Other {
            offset: unix_ms.saturating_sub(at),
            at: at + left.clamp(0, DOUBT_MAX_MS),
        });
        let step = reading.step.map(|(unix_ms, lasted)| Other {
            offset: unix_ms.saturating_sub(at),
            at: at - lasted.clamp(0, DOUBT_MAX_MS),
        });
        Self { offset: reading.unix_ms.saturating_sub(at), doubt, step, may_lag: reading.may_lag }
    }

    /// Takes up a reading of unknown age, because all machines were off. They show the offset `shown` now.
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
        let doubt = self.doubt.map(|it| (it.offset.saturating_add(now), it.at - now));
        let step = self.step.map(|it| (it.offset.saturating_add(now), now - it.at));
        Reading { unix_ms: self.offset.saturating_add(now), doubt, step, may_lag: self.may_lag }
    }

    /// The offset by which writes are dated.
    #[must_use]
    pub const fn offset(&self) -> i64 {
        self.offset
    }

    /// The time that has certainly come when the clock shows `unix_ms`. Data expires by it.
    #[must_use]
    pub fn expiry_ms(&self, unix_ms: u64) -> u64 {
        let earliest = [self.doubt, self.step].into_iter().flatten().map(|it| it.offset).min();
        let gap = earliest.map_or(0, |it| self.offset.saturating_sub(it));
        unix_ms.saturating_sub(gap.try_into().unwrap_or(0))
    }

    /// The size of a step that the clock does not follow yet.
    #[must_use]
    pub fn pending_step_ms(&self) -> Option<i64> {
        self.step.map(|it| it.offset.saturating_sub(self.offset))
    }

    /// The size of a gap that the clock follows but still doubts, and the moment at which the doubt ends.
    #[must_use]
    pub fn doubted_gap(&self) -> Option<(i64, i64)> {
        self.doubt.map(|it| (self.offset.saturating_sub(it.offset), it.at))
    }

    /// Takes in the offset that most machines show now.
    pub fn observe(&mut self, shown: i64, now: i64) {
        let takes_gap_back = self.doubt.is_some_and(|it| {
            let overshoots = it.offset.saturating_sub(shown) > DOUBT_MIN_MS;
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
        self.doubt.take_if(|it| now >= it.at && self.step.is_none());
    }

    /// Takes in the clocks of peers, before [`Self::observe`]. A node follows most of them, because its own
    /// monotonic clock may have stood still, and it shares their doubt and their wait for a step.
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
        // The margin keeps a doubt that has just ended here from coming back.
        let lasts = |it: &Other| it.at - now > 2 * SKEW_MAX_MS.cast_signed();
        let agreeing = peers.iter().filter(|it| agree(it.offset, self.offset));
        self.doubt = self.doubt.or(agreeing.clone().filter_map(|it| it.doubt).find(lasts));
        // The peers may have taken the gap back while this node was away, so only a majority ends a doubt.
        let has_majority = 2 * (agreeing.count() + 1) > peers.len() + 1;
        if !has_majority {
            self.prolong_doubt(now);
        }
        self.share_step(peers, shown, now);
    }

    /// Keeps a doubt from ending at this moment.
    fn prolong_doubt(&mut self, now: i64) {
        if let Some(doubt) = &mut self.doubt {
            doubt.at = doubt.at.max(now + 1);
        }
    }

    /// Begins the wait for a step at the moment since which a majority has seen that step.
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

    /// Returns the moment since which this clock has seen the machines show an offset. A clock that goes by that offset
    /// counts as having seen it for the longest wait.
    fn shown_since(&self, shown: i64, now: i64) -> i64 {
        if agree(self.offset, shown) {
            return now - DOUBT_MAX_MS;
        }
        self.step.filter(|it| agree(it.offset, shown)).map_or(now, |it| it.at)
    }

    fn jump(&mut self, shown: i64, now: i64) {
        let trusted = self.doubt.map_or(self.offset, |it| it.offset);
        *self = Self { doubt: doubt_of(trusted, shown, now), ..Self::new(shown) };
    }
}
