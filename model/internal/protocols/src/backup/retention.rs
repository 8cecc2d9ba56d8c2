//! The rules for which times of a table clients may restore, and which of its backup files may be
//! deleted.
//!
//! All times here are *expiry times*, that is, readings of the cautious clock by which data
//! expires. They may run backward when the clocks are corrected.
//!
//! * `RETAIN-1` every time that is offered to clients as restorable has all the rounds that it
//!   needs;
//! * `RETAIN-2` the rounds that a running job reads are kept;
//! * `RETAIN-3` an archived time is offered for the whole recovery period;
//! * `RETAIN-4` a series that may hold writes which the cluster has lost is kept for the longest
//!   recovery period;
//! * `RETAIN-5` an ended series that none of these rules protects is deleted.

use super::{Base, Timeline};
use crate::history::{Ground, may_discard};
use alloc::vec::Vec;

/// The length of a day.
pub const DAY_MS: u64 = 86_400_000;

/// The longest recovery period, and how long the system backup of a deleted table is kept.
pub const RECOVERY_DAYS_MAX: u64 = 35;

/// How far the start of the recovery period must advance before expired files are deleted.
pub const EXPIRY_STEP_MS: u64 = 3_600_000;

/// The maximum number of windows from before gaps that are kept.
const ENDED_MAX: usize = 256;

/// The times that a series can restore, and the rounds that it needs for them. `S` is the id of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Window<S> {
    /// The series.
    pub series: S,
    /// The first round that is needed.
    pub first_round: u64,
    /// The last round that is needed.
    pub last_round: u64,
    /// The first time that can be restored.
    pub from_ms: u64,
    /// The last time that can be restored.
    pub to_ms: u64,
}

impl<S> Window<S> {
    /// Whether a time can be restored.
    pub fn contains(&self, unix_ms: u64) -> bool {
        (self.from_ms..=self.to_ms).contains(&unix_ms)
    }

    /// Returns the window after the round that produced `timeline`, or `None` if the first copy is
    /// not complete yet.
    pub fn after_round(series: S, timeline: &Timeline, earlier: Option<&Self>) -> Option<Self> {
        let base = timeline.base?;
        let (first_round, from_ms) =
            earlier.map_or((base.first_round, base.from_ms), |it| (it.first_round, it.from_ms));
        let (last_round, to_ms) = (timeline.round - 1, timeline.sealed_ms);
        Some(Self { series, first_round, last_round, from_ms, to_ms })
    }

    /// Returns the window without the times before `from_ms`. `base` is the copy from which
    /// `from_ms` is restored.
    #[must_use]
    pub fn cut(self, from_ms: u64, base: Base) -> Self {
        Self { first_round: base.first_round, from_ms, ..self }
    }
}

/// The next step in deleting a table's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Expiry<S> {
    /// Remove the window of the ended series at this index from the backup catalog. This must
    /// happen before any of its files is deleted, because otherwise the window would be offered
    /// again if the time ran backward.
    Withdraw(usize),
    /// Delete the rounds of a series below this number. [`u64::MAX`] stands for the whole series.
    Delete(S, u64),
}

/// The backup catalog's record of the files of one table.
#[derive(Clone, Copy, Debug)]
pub struct Retention<'a, S> {
    /// The recovery period, while point-in-time recovery is on.
    pub recovery_days: Option<u64>,
    /// The earliest time that may be restored. Before it, point-in-time recovery was off or had a
    /// shorter period.
    pub since_ms: u64,
    /// The window that the published rounds of the current series can restore.
    pub current: Option<Window<S>>,
    /// The round number below which the rounds of the current series have been deleted.
    pub swept: u64,
    /// The series that have ended and still have files, oldest first.
    pub ended: &'a [(S, Option<Window<S>>)],
    /// The series that may hold writes which the cluster has lost, and until when each is kept.
    pub spared: &'a [(S, u64)],
}

/// Protects the files of a series for the longest recovery period, counted from `from_ms`, even
/// though no client can restore from that series.
pub fn spare<S: PartialEq>(spared: &mut Vec<(S, u64)>, series: S, from_ms: u64) {
    spared.retain(|it| it.0 != series);
    spared.push((series, from_ms + RECOVERY_DAYS_MAX * DAY_MS));
}

impl<S: Copy + PartialEq> Retention<'_, S> {
    /// The earliest time that the recovery period allows.
    #[must_use]
    pub fn horizon_ms(&self, now_ms: u64) -> Option<u64> {
        self.recovery_days.map(|days| now_ms.saturating_sub(days * DAY_MS).max(self.since_ms))
    }

    /// Returns the windows that clients may restore from, oldest first. There is a gap between any
    /// two windows.
    #[must_use]
    pub fn windows(&self, now_ms: u64) -> Vec<Window<S>> {
        let Some(horizon_ms) = self.horizon_ms(now_ms) else { return Vec::new() };
        let all = self.ended.iter().map(|it| it.1).chain([self.current]);
        let allowed = all.flatten().map(|it| Window { from_ms: it.from_ms.max(horizon_ms), ..it });
        allowed.filter(|it| it.from_ms <= it.to_ms).collect()
    }

    /// The time at which the current window is to be [cut](Window::cut), once enough of it has expired.
    #[must_use]
    pub fn due_cut_ms(&self, now_ms: u64) -> Option<u64> {
        let window = self.current?;
        let horizon_ms = self.horizon_ms(now_ms)?.min(window.to_ms);
        (horizon_ms > window.from_ms + EXPIRY_STEP_MS).then_some(horizon_ms)
    }

    /// Returns the next deletion step, given the windows that running jobs read. The step must be
    /// decided in the order of the backup catalog's updates, so that it sees every job that was
    /// created from an earlier window.
    #[must_use]
    pub fn next_expiry(&self, now_ms: u64, read: &[Window<S>]) -> Option<Expiry<S>> {
        let is_read =
            |series, below| read.iter().any(|it| it.series == series && it.first_round < below);
        let has_expired = |due_ms| may_discard(Ground::Expired { due_ms, expiry_ms: now_ms });
        let windows = self.windows(now_ms);
        let is_offered =
            |series| windows.iter().rev().take(ENDED_MAX).any(|it| it.series == series);
        let is_spared = |series| {
            self.spared.iter().rev().take(ENDED_MAX).any(|it| it.0 == series && !has_expired(it.1))
        };
        let is_kept = |series| is_offered(series) || is_spared(series) || is_read(series, u64::MAX);
        if let Some(at) = self.ended.iter().position(|it| !is_kept(it.0)) {
            return Some(match self.ended[at] {
                (_, Some(_)) => Expiry::Withdraw(at),
                (series, None) => Expiry::Delete(series, u64::MAX),
            });
        }
        let Window { series, first_round, .. } = self.current?;
        (self.swept < first_round && !is_read(series, first_round))
            .then_some(Expiry::Delete(series, first_round))
    }
}
