//! Histograms of where a node's requests spend their time, and the log line that reports slow
//! requests.

use crate::limits::{SLOW_REQUEST, SLOW_REQUEST_LOG_INTERVAL};
use ringleader_protocols::host::GroupId;
use std::time::Duration;
use tokio::time::Instant;

/// A stage in which a request waits. At any moment a request is in exactly one stage, so the waits
/// add up to its latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wait {
    /// The driver has not taken the request yet, or holds it back because the leader's store is behind.
    Queue,
    /// The group has no leader that this node can reach.
    NoLeader,
    /// The request was forwarded to another node, which records its own waits for it.
    Forwarded,
    /// The leader's own disk has not stored the entry yet.
    LogSync,
    /// Too few followers have stored the entry or, for a read, have confirmed the leader.
    Replication,
    /// The request waits for its turn to be applied or answered, or for rows from the store's disk.
    Apply,
    /// The protocol thread is ready to run, but the operating system gives it no core.
    Scheduler,
}

impl Wait {
    /// All stages, in the order of their discriminants.
    pub const ALL: [Self; 7] = [
        Self::Queue,
        Self::NoLeader,
        Self::Forwarded,
        Self::LogSync,
        Self::Replication,
        Self::Apply,
        Self::Scheduler,
    ];

    /// Returns the name that is used in metrics and in the log.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::NoLeader => "no_leader",
            Self::Forwarded => "forwarded",
            Self::LogSync => "log_sync",
            Self::Replication => "replication",
            Self::Apply => "apply",
            Self::Scheduler => "scheduler",
        }
    }
}

/// The microseconds that one request has spent in each [`Wait`].
pub(crate) type Waited = [u64; Wait::ALL.len()];

/// Counts durations in fixed buckets.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Histogram {
    /// The number of durations in each bucket. The last bucket counts the durations that exceed all
    /// of [`Histogram::BOUNDS_MICROS`].
    pub counts: [u64; Self::BOUNDS_MICROS.len() + 1],
    /// The sum of all durations, in microseconds.
    pub sum_micros: u64,
}

impl Histogram {
    /// The inclusive upper bounds of the buckets, in microseconds.
    pub const BOUNDS_MICROS: [u64; 14] = [
        250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
        1_000_000, 2_500_000, 5_000_000,
    ];

    pub(crate) fn record(&mut self, micros: u64) {
        let bucket = Self::BOUNDS_MICROS.iter().take_while(|&&bound| bound < micros).count();
        self.counts[bucket] += 1;
        self.sum_micros += micros;
    }
}

/// Statistics on where a node's completed requests spent their time.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Waits {
    /// The waits of writes, in the order of [`Wait::ALL`]. Every write counts in every histogram.
    pub writes: [Histogram; Wait::ALL.len()],
    /// The waits of reads, in the same order. Reads that were answered at once from memory are not
    /// included.
    pub reads: [Histogram; Wait::ALL.len()],
    /// The durations of this node's log commits, whether it was the leader or a follower.
    pub log_syncs: Histogram,
    /// The CPU time of the protocol thread, if the kernel reports it. If that thread is busy all
    /// the time, requests queue up behind it.
    pub thread_cpu_time: Option<Duration>,
}

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Finished {
    pub(crate) group: GroupId,
    pub(crate) is_write: bool,
    pub(crate) waited: Waited,
}

impl Finished {
    fn total(&self) -> Duration {
        Duration::from_micros(self.waited.iter().sum())
    }

    fn longest(&self) -> Wait {
        Wait::ALL.into_iter().max_by_key(|&it| self.waited[it as usize]).unwrap_or(Wait::Queue)
    }
}

impl Waits {
    pub(crate) fn record(&mut self, request: &Finished) {
        let histograms = if request.is_write { &mut self.writes } else { &mut self.reads };
        for (histogram, micros) in histograms.iter_mut().zip(request.waited) {
            histogram.record(micros);
        }
    }
}

/// Collects slow requests for the log. A stall makes thousands of requests slow, so a single log
/// line summarizes all of them.
#[derive(Debug, Default)]
pub(crate) struct SlowRequests {
    /// The slowest request since the last log line, and the number of slow requests in that time.
    slowest: Option<(Finished, u64)>,
    logged_at: Option<Instant>,
}

impl SlowRequests {
    pub(crate) fn note(&mut self, request: Finished) {
        if request.total() < SLOW_REQUEST {
            return;
        }
        let (slowest, count) = self.slowest.get_or_insert((request, 0));
        *count += 1;
        if request.total() > slowest.total() {
            *slowest = request;
        }
    }

    /// Takes the slowest request and the number of slow ones, unless the last line is too recent.
    fn take_due(&mut self, now: Instant) -> Option<(Finished, u64)> {
        let is_due = self.logged_at.is_none_or(|at| at + SLOW_REQUEST_LOG_INTERVAL <= now);
        let due = self.slowest.take_if(|_| is_due)?;
        self.logged_at = Some(now);
        Some(due)
    }

    /// Logs the slowest request, unless the last such log line is too recent. The line contains
    /// only numbers and fixed words, and never any user data.
    pub(crate) fn log(&mut self, now: Instant) {
        let Some((request, slow_requests)) = self.take_due(now) else { return };
        let ms = |wait: Wait| request.waited[wait as usize] / 1_000;
        tracing::info!(
            kind = if request.is_write { "write" } else { "read" },
            group = request.group.0,
            total_ms = request.waited.iter().sum::<u64>() / 1_000,
            longest = request.longest().name(),
            queue_ms = ms(Wait::Queue),
            no_leader_ms = ms(Wait::NoLeader),
            forwarded_ms = ms(Wait::Forwarded),
            log_sync_ms = ms(Wait::LogSync),
            replication_ms = ms(Wait::Replication),
            apply_ms = ms(Wait::Apply),
            scheduler_ms = ms(Wait::Scheduler),
            slow_requests,
            "a request was slow"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(wait: Wait, ms: u64) -> Finished {
        let mut waited = Waited::default();
        waited[wait as usize] = ms * 1_000;
        Finished { group: GroupId(0), is_write: true, waited }
    }

    #[test]
    fn a_bucket_includes_its_bound() {
        let mut histogram = Histogram::default();
        for micros in [0, 250, 251, 5_000_001] {
            histogram.record(micros);
        }
        assert_eq!(histogram.counts, [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(histogram.sum_micros, 5_000_502);
    }

    #[test]
    fn one_line_stands_for_all_slow_requests_of_an_interval() {
        let (mut slow, start) = (SlowRequests::default(), Instant::now());
        slow.note(write(Wait::Apply, 99));
        assert!(slow.take_due(start).is_none());
        slow.note(write(Wait::Apply, 100));
        assert!(slow.take_due(start).is_some());
        for (wait, ms) in [(Wait::Queue, 200), (Wait::LogSync, 900), (Wait::Apply, 300)] {
            slow.note(write(wait, ms));
        }
        assert!(slow.take_due(start + SLOW_REQUEST_LOG_INTERVAL / 2).is_none());
        let (slowest, count) = slow.take_due(start + SLOW_REQUEST_LOG_INTERVAL).unwrap();
        assert_eq!((slowest.longest(), count), (Wait::LogSync, 3));
    }
}
