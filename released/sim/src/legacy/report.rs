//! The counters and verdict of one run, and their sums over many.

use crate::fault::FaultCounts;
use crate::violation::Violation;

/// The counters and the verdict of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// A digest of everything that happened. Identical runs have the same digest.
    pub digest: u64,
    /// Entries taken from the event queue.
    pub events: u64,
    /// Events that replicas were given: messages, requests, timers, completed writes.
    pub steps: u64,
    /// The length of the run in virtual time.
    pub virtual_ms: u64,
    /// Operations of clients that got an answer.
    pub done: u64,
    /// Operations that certainly had no effect.
    pub failed: u64,
    /// Operations of unknown outcome.
    pub unknown: u64,
    /// Terms that had a leader.
    pub terms: u64,
    /// Configurations that were committed.
    pub changes: u64,
    /// How often a log was trimmed.
    pub trims: u64,
    /// Snapshots that were installed.
    pub snapshots: u64,
    /// Nodes that were repaired from a peer.
    pub repairs: u64,
    /// How often a candidate received entries that it had pulled.
    pub pulls: u64,
    /// Faults that had an effect.
    pub faults: FaultCounts,
    /// The first violation.
    pub violation: Option<Violation>,
}

impl Report {
    /// Returns the number of operations checked, including those without an answer.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.done + self.unknown
    }
}

/// The totals of many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sum {
    /// The number of runs.
    pub seeds: u64,
    /// The sum of [`Report::events`].
    pub events: u64,
    /// The sum of [`Report::steps`].
    pub steps: u64,
    /// The sum of [`Report::virtual_ms`].
    pub virtual_ms: u64,
    /// The sum of [`Report::done`].
    pub done: u64,
    /// The sum of [`Report::failed`].
    pub failed: u64,
    /// The sum of [`Report::unknown`].
    pub unknown: u64,
    /// The sum of [`Report::terms`].
    pub terms: u64,
    /// The sum of [`Report::changes`].
    pub changes: u64,
    /// The sum of [`Report::trims`].
    pub trims: u64,
    /// The sum of [`Report::snapshots`].
    pub snapshots: u64,
    /// The sum of [`Report::repairs`].
    pub repairs: u64,
    /// The sum of [`Report::pulls`].
    pub pulls: u64,
    /// The sum of [`Report::faults`].
    pub faults: FaultCounts,
    /// The smallest number of checked operations in any run.
    pub operations_least: u64,
    /// The smallest number of faults in any run.
    pub faults_least: u64,
    /// A digest of the runs' digests, in seed order.
    pub digest: u64,
}

impl Sum {
    /// Adds the next run.
    pub fn add(&mut self, report: &Report) {
        let first = self.seeds == 0;
        let least = |known: u64, new: u64| if first { new } else { known.min(new) };
        self.operations_least = least(self.operations_least, report.operations());
        self.faults_least = least(self.faults_least, report.faults.sum());
        self.seeds += 1;
        self.events += report.events;
        self.steps += report.steps;
        self.virtual_ms += report.virtual_ms;
        self.done += report.done;
        self.failed += report.failed;
        self.unknown += report.unknown;
        self.terms += report.terms;
        self.changes += report.changes;
        self.trims += report.trims;
        self.snapshots += report.snapshots;
        self.repairs += report.repairs;
        self.pulls += report.pulls;
        self.faults += report.faults;
        self.digest = self.digest.rotate_left(7) ^ report.digest;
    }
}
