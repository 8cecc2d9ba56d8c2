//! Measures how long each of a node's requests spends in each [`Wait`].
//!
//! The driver passes the time to the stopwatch twice per turn, and all events between two such
//! calls get the same timestamp. The writes that a replica receives in one turn share one log
//! record, so they also share a [`Batch`], which records when they became durable and when they
//! were committed. This keeps the cost per request small.
//!
//! Linux counts how long a thread has been runnable without getting a core. That time is subtracted
//! from the wait in which it occurred, and is charged to [`Wait::Scheduler`].

use crate::limits::SCHEDULER_SAMPLE_INTERVAL;
use crate::system::SchedulerStatistics;
use crate::waits::{Finished, SlowRequests, Wait, Waited, Waits};
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::GroupId;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// A point in time, in microseconds since the stopwatch started.
#[derive(Clone, Copy, Debug, Default)]
struct Moment {
    elapsed: u64,
    /// The total time that the protocol thread had spent waiting for a core by this moment, counted
    /// from an arbitrary start.
    unscheduled: u64,
}

/// The writes that one replica has received in one turn.
#[derive(Debug, Default)]
struct Batch {
    /// The last entry of the log after that turn.
    last: Cell<Option<LogIndex>>,
    synced: Cell<Option<Moment>>,
    committed: Cell<Option<Moment>>,
}

/// The stage that a request is currently in.
#[derive(Debug)]
enum Place {
    In(Wait),
    /// The write is with the local replica, where it goes through the log sync, replication and
    /// apply stages as part of a batch.
    InBatch(Rc<Batch>),
}

/// The waits of one open request.
#[derive(Debug)]
pub(crate) struct Timeline {
    place: Place,
    /// The moment up to which the request's time has been added to `waited`.
    since: Moment,
    waited: Waited,
}

impl Timeline {
    /// Charges the time up to `until` to a wait, except for the part that was spent waiting for the
    /// scheduler.
    fn charge(&mut self, wait: Wait, until: Moment) {
        let length = until.elapsed.saturating_sub(self.since.elapsed);
        let unscheduled = until.unscheduled.saturating_sub(self.since.unscheduled).min(length);
        self.waited[wait as usize] += length - unscheduled;
        self.waited[Wait::Scheduler as usize] += unscheduled;
        self.since = until;
    }

    fn move_to(&mut self, place: Place, now: Moment) {
        match std::mem::replace(&mut self.place, place) {
            Place::In(wait) => self.charge(wait, now),
            Place::InBatch(batch) => {
                self.charge(Wait::LogSync, batch.synced.get().unwrap_or(now));
                self.charge(Wait::Replication, batch.committed.get().unwrap_or(now));
                self.charge(Wait::Apply, now);
            }
        }
    }
}

/// The progress of a replica's log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogProgress {
    pub(crate) last: LogIndex,
    pub(crate) durable: LogIndex,
    pub(crate) committed: LogIndex,
}

/// Times the requests of one node. It stays on the protocol thread.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    started: Instant,
    now: Cell<Moment>,
    /// The previous value of `now`.
    previous: Cell<Moment>,
    /// The kernel's scheduler statistics for this thread, if available, and the time at which they
    /// were last read.
    scheduler: Option<(SchedulerStatistics, Cell<u64>)>,
    /// The batches of each group that cannot be applied yet, oldest first. A batch is kept only
    /// while it or an earlier batch has an open request.
    batches: RefCell<BTreeMap<GroupId, VecDeque<Rc<Batch>>>>,
    waits: RefCell<Waits>,
    slow: RefCell<SlowRequests>,
}

impl Default for Stopwatch {
    fn default() -> Self {
        let delay = SchedulerStatistics::of_this_thread();
        let unscheduled = delay.as_ref().and_then(SchedulerStatistics::micros).unwrap_or(0);
        let now = Cell::new(Moment { elapsed: 0, unscheduled });
        Self {
            started: Instant::now(),
            previous: now.clone(),
            now,
            scheduler: delay.map(|it| (it, Cell::new(0))),
            batches: RefCell::default(),
            waits: RefCell::default(),
            slow: RefCell::default(),
        }
    }
}

fn micros(duration: Duration) -> u64 {
    duration.as_secs() * 1_000_000 + u64::from(duration.subsec_micros())
}

impl Stopwatch {
    /// Sets the time of the events that follow.
    pub(crate) fn advance(&self, instant: Instant) {
        let elapsed = micros(instant.saturating_duration_since(self.started));
        let sampled = self.scheduler.as_ref().and_then(|(delay, read_at)| {
            if elapsed < read_at.get() + micros(SCHEDULER_SAMPLE_INTERVAL) {
                return None;
            }
            read_at.set(elapsed);
            delay.micros()
        });
        self.set(Moment { elapsed, unscheduled: sampled.unwrap_or(self.now.get().unscheduled) });
    }

    fn set(&self, now: Moment) {
        self.previous.set(self.now.replace(now));
    }

    /// Begins to time a request that has been in the driver's queue since `sent`.
    pub(crate) fn begin(&self, sent: Instant) -> Timeline {
        let elapsed = micros(sent.saturating_duration_since(self.started));
        let since = Moment { elapsed, unscheduled: self.previous.get().unscheduled };
        Timeline { place: Place::In(Wait::Queue), since, waited: Waited::default() }
    }

    /// Notes that a request begins another wait.
    pub(crate) fn enter(&self, timeline: &mut Timeline, wait: Wait) {
        timeline.move_to(Place::In(wait), self.now.get());
    }

    /// Records that a write is being passed to the group's local replica.
    pub(crate) fn propose(&self, timeline: &mut Timeline, group: GroupId) {
        let mut batches = self.batches.borrow_mut();
        let batches = batches.entry(group).or_default();
        if batches.back().is_none_or(|it| it.last.get().is_some()) {
            batches.push_back(Rc::default());
        }
        timeline.move_to(Place::InBatch(Rc::clone(&batches[batches.len() - 1])), self.now.get());
    }

    /// Closes the batches of this turn, and records which batches have become durable or committed.
    /// `progress` is called only for groups with open writes, and returns `None` if the replica has
    /// been removed.
    pub(crate) fn follow_logs(&self, progress: impl Fn(GroupId) -> Option<LogProgress>) {
        let now = Some(self.now.get());
        self.batches.borrow_mut().retain(|&group, batches| {
            let Some(LogProgress { last, durable, committed }) = progress(group) else {
                return false;
            };
            if let Some(newest) = batches.back() {
                newest.last.set(newest.last.get().or(Some(last)));
            }
            let stored = batches.partition_point(|it| it.last.get() <= Some(durable));
            for batch in batches.range(..stored).rev().take_while(|it| it.synced.get().is_none()) {
                batch.synced.set(now);
            }
            // A majority may store an entry before its leader does, but the leader applies only what it has stored itself.
            let is_over = |batch: &mut Rc<Batch>| {
                batch.last.get() <= Some(committed.min(durable)) || Rc::strong_count(batch) == 1
            };
            while let Some(batch) = batches.pop_front_if(is_over) {
                batch.committed.set(now);
            }
            !batches.is_empty()
        });
    }

    /// Records a request that has ended, whatever its outcome.
    pub(crate) fn end(&self, timeline: &mut Timeline, group: GroupId, is_write: bool) {
        self.enter(timeline, Wait::Queue);
        let request = Finished { group, is_write, waited: timeline.waited };
        self.waits.borrow_mut().record(&request);
        self.slow.borrow_mut().note(request);
    }

    /// Records how long a commit of the log has taken.
    pub(crate) fn record_log_sync(&self, took: Duration) {
        self.waits.borrow_mut().log_syncs.record(micros(took));
    }

    /// Logs the slowest of the recent requests, unless the last such log line is too recent.
    pub(crate) fn log_slow_requests(&self, now: Instant) {
        self.slow.borrow_mut().log(now);
    }

    pub(crate) fn waits(&self) -> Waits {
        let thread_cpu_time = self.scheduler.as_ref().and_then(|(it, _)| it.cpu_time());
        Waits { thread_cpu_time, ..self.waits.borrow().clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId(0);

    /// Sets the time, and reports a log with two entries.
    fn turn(
        stopwatch: &Stopwatch,
        (elapsed, unscheduled): (u64, u64),
        durable: u64,
        committed: u64,
    ) {
        stopwatch.set(Moment { elapsed, unscheduled });
        let (last, durable, committed) = (LogIndex(2), LogIndex(durable), LogIndex(committed));
        stopwatch.follow_logs(|_| Some(LogProgress { last, durable, committed }));
    }

    /// Returns a write that was sent at time 0 and reached its replica 10 microseconds later.
    fn proposed() -> (Stopwatch, Timeline) {
        let stopwatch = Stopwatch::default();
        stopwatch.set(Moment::default());
        stopwatch.set(Moment { elapsed: 10, unscheduled: 0 });
        let mut timeline = stopwatch.begin(stopwatch.started);
        stopwatch.propose(&mut timeline, GROUP);
        turn(&stopwatch, (10, 0), 1, 1);
        (stopwatch, timeline)
    }

    #[test]
    fn the_waits_of_a_write_add_up_to_its_latency() {
        let (stopwatch, mut timeline) = proposed();
        turn(&stopwatch, (100, 0), 2, 1);
        turn(&stopwatch, (500, 300), 2, 1);
        turn(&stopwatch, (1_000, 300), 2, 2);
        turn(&stopwatch, (1_050, 300), 2, 2);
        stopwatch.end(&mut timeline, GROUP, true);
        assert_eq!(timeline.waited, [10, 0, 0, 90, 600, 50, 300]);
        assert_eq!(stopwatch.waits().writes.map(|it| it.sum_micros), timeline.waited);
    }

    #[test]
    fn a_write_that_the_followers_have_committed_still_waits_for_the_disk_of_its_leader() {
        let (stopwatch, mut timeline) = proposed();
        turn(&stopwatch, (100, 0), 1, 2);
        turn(&stopwatch, (910, 0), 2, 2);
        stopwatch.end(&mut timeline, GROUP, true);
        assert_eq!(timeline.waited, [10, 0, 0, 900, 0, 0, 0]);
    }

    #[test]
    fn a_write_that_times_out_is_charged_to_what_it_still_waits_for() {
        for (durable, wait) in [(1, Wait::LogSync), (2, Wait::Replication)] {
            let (stopwatch, mut timeline) = proposed();
            turn(&stopwatch, (10, 0), durable, 1);
            turn(&stopwatch, (5_010, 0), durable, 1);
            stopwatch.end(&mut timeline, GROUP, true);
            assert_eq!(timeline.waited[wait as usize], 5_000);
            turn(&stopwatch, (5_020, 0), durable, 1);
            assert!(stopwatch.batches.borrow().is_empty(), "a batch outlives its requests");
        }
    }
}
