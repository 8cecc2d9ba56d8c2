//! Tracks what has happened to the clocks of a cluster, and checks the timestamps in log entries.
//!
//! * `CLOCK` a command carries a time between the beginning of the run and the present;
//! * `EXPIRY-2` no item expires before its time, whatever the clocks have shown.

use super::exemptions::Exemption;
use super::machine::FIRST_SECOND;
use super::plan::{CLOCK_SETTLING_MS, Fault};
use super::world::{READING_ERROR_MS, World};
use ringleader_protocols::host::GroupId;
use std::cell::{Cell, RefCell};
use std::ops::Range;

/// How far a node's time may be outside the range of the clocks, ignoring their steps. A node may
/// use a reading of a peer's clock, and drift further from there.
const ERROR_MS: u64 = 4 * READING_ERROR_MS.unsigned_abs();

/// How long the cluster may take, after the last fault, to correct the timestamps that it wrote
/// while it followed a wrong clock.
const RETIMESTAMPING_MS: u64 = 10_000;

const STREAM_RETENTION_MS: u64 = 86_400_000;

/// The start of the message that a node logs when a jump in time begins a hold-down period, and the
/// name of that event.
pub(super) const JUMPED: (&str, &str) = ("the time has jumped", "log: the time has jumped");

/// The event at which the operator ends a hold-down period.
pub(super) const HOLD_DOWN_ENDS: &str = "operator: the time is accepted";

/// The history of the clock faults in a run. All times are virtual.
#[derive(Default)]
pub(super) struct Times {
    /// The periods during which a clock was stepped, each with whether most clocks were stepped.
    steps: RefCell<Vec<(Range<u64>, bool)>>,
    /// The times at which processes started, except for the starts at the beginning of the run.
    starts: RefCell<Vec<u64>>,
    /// The period from a disaster until the cluster has settled.
    pub(super) disaster: RefCell<Option<Range<u64>>>,
    /// The time of the first jump of days.
    pub(super) first_skip_ms: Cell<Option<u64>>,
}

/// The timestamps in a new log entry.
pub(super) struct Dated {
    pub(super) group: GroupId,
    pub(super) unix_ms: u64,
    /// The latest expiry time, in seconds, among the items that the entry expires.
    pub(super) expired_second: Option<u64>,
    /// Whether the entry removes old stream records.
    pub(super) is_trim: bool,
}

impl World {
    pub(super) fn note_step(&self, duration_ms: u64, is_of_most: bool) {
        let now_ms = self.record.now_ms();
        self.times.steps.borrow_mut().push((now_ms..now_ms + duration_ms, is_of_most));
    }

    pub(super) fn note_start(&self) {
        self.times.starts.borrow_mut().extend(Some(self.record.now_ms()).filter(|&it| it > 0));
    }

    /// Returns whether any clock was stepped between two virtual times, or shortly before.
    pub(super) fn had_step(&self, from_ms: u64, until_ms: u64) -> bool {
        let steps = self.times.steps.borrow();
        steps.iter().any(|(it, _)| it.start <= until_ms && from_ms < it.end + CLOCK_SETTLING_MS)
    }

    /// Returns the period in which the cluster may have used a wrong time, if any. A running node
    /// accepts a step only after two minutes. A wrong time therefore requires that most clocks were
    /// stepped, and that a new process made its first clock comparison meanwhile.
    pub(super) fn wrong_time(&self) -> Option<Range<u64>> {
        let (step, _) = self.times.steps.borrow().iter().find(|it| it.1)?.clone();
        let is_inside = |&at: &u64| step.start < at + CLOCK_SETTLING_MS && at <= step.end;
        let has_start = self.times.starts.borrow().iter().any(is_inside);
        // The only survivor of a disaster has no peer to compare its clock with.
        let disaster = self
            .times
            .disaster
            .borrow()
            .clone()
            .filter(|it| it.start < step.end + CLOCK_SETTLING_MS);
        let end_ms = disaster.map_or(step.end, |it| it.end.max(step.end));
        has_start.then(|| step.start..end_ms.saturating_add(CLOCK_SETTLING_MS))
    }

    /// Returns whether the cluster may have used a wrong time at any point between two virtual
    /// times.
    pub(super) fn had_wrong_time(&self, from_ms: u64, until_ms: u64) -> bool {
        self.wrong_time().is_some_and(|it| it.start <= until_ms && from_ms < it.end)
    }

    /// Returns whether any data may still have had a wrong timestamp at or after the virtual time
    /// `from_ms`.
    pub(super) fn was_misdated_since(&self, from_ms: u64) -> bool {
        self.wrong_time().is_some_and(|it| from_ms < it.end.max(self.calm_ms() + RETIMESTAMPING_MS))
    }

    /// Returns whether the cluster may be in a hold-down period, in which nothing expires because
    /// of a jump in time. Only a process that starts can detect such a jump.
    pub(super) fn has_doubted(&self) -> bool {
        let is_started_after =
            |skip_ms| self.times.starts.borrow().iter().any(|at| at + CLOCK_SETTLING_MS > skip_ms);
        let has_cause = self.wrong_time().is_some()
            || self.times.first_skip_ms.get().is_some_and(is_started_after);
        has_cause && self.record.count_of(JUMPED.1) > 0 && self.record.count_of(HOLD_DOWN_ENDS) == 0
    }

    /// Returns what the slowest and the fastest clock would show if no fault had stepped them, in
    /// milliseconds since 1970.
    pub(super) fn clock_range_ms(&self) -> (u64, u64) {
        let all = self.machines().into_iter().chain(self.retired());
        let times = all.map(|it| it.clock.borrow().unset_time().as_millis());
        let (least, most) = times.fold((u128::MAX, 0), |(a, b), it| (a.min(it), b.max(it)));
        (least.try_into().unwrap_or(u64::MAX), most.try_into().unwrap_or(u64::MAX))
    }

    /// Returns an upper bound on the time of any node that uses the right time, in milliseconds
    /// since 1970.
    pub(super) fn latest_ms(&self) -> u64 {
        self.clock_range_ms().1 + ERROR_MS
    }

    /// Checks the times of an entry that a leader sends for the first time.
    pub(super) fn check_times(&self, Dated { group, unix_ms, expired_second, is_trim }: Dated) {
        let (record, latest_ms) = (&self.record, self.latest_ms());
        if let Some(second) = expired_second.filter(|it| it * 1_000 > latest_ms) {
            let early = second - latest_ms / 1_000;
            record.fail("EXPIRY-2", format!("group {group} expires an item {early} s early"));
        }
        // An entry may wait in a log for any time before it is sent. Some commands need no time, and carry 0.
        let is_right = (FIRST_SECOND * 1_000 - ERROR_MS..=latest_ms).contains(&unix_ms);
        let has_filled = |it: &Fault| record.count_of(it.name()) > 0;
        let ends_streams = is_trim
            && (latest_ms..latest_ms + STREAM_RETENTION_MS).contains(&unix_ms)
            && [Fault::FullDisk, Fault::SmallDisk].iter().any(has_filled);
        if !is_right
            && unix_ms > 0
            && !record.excuses(Exemption::EarlyTrim, ends_streams)
            && !record.excuses(Exemption::WrongTime, self.was_misdated_since(record.now_ms()))
        {
            let detail = format!("group {group} gets a command of {unix_ms} before {latest_ms}");
            record.fail("CLOCK", detail);
        }
    }
}
