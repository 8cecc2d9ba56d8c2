//! The older entry point for simulating a cluster. It runs [`crate::server`] with
//! [`Preset::Hosts`].

use crate::server::{self, Plan, Preset};
use crate::violation::Violation;
use std::collections::BTreeMap;

/// The result of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The check that failed, if any.
    pub violation: Option<Violation>,
    /// How often each kind of event occurred: operations, faults, fetches, splits and so on.
    pub counts: BTreeMap<&'static str, u64>,
}

/// Runs one seed with the given number of client operations. If `log` is given, it is called with a
/// line for each request, fault and log entry.
#[must_use]
pub fn run_seed(seed: u64, operations: u32, log: Option<fn(&str)>) -> Report {
    let report = server::run(&Plan::of_seed(seed, operations, Preset::Hosts), log);
    Report { violation: report.violation, counts: report.counts }
}
