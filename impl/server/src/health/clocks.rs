//! The one problem of the clocks, whatever its cause.

use super::report::Severity;
use super::survey::Survey;
use crate::clock::REMEDY;
use crate::service::notices::Condition;

/// The causes, the most severe first.
const CAUSES: [(Condition, Severity); 3] = [
    (Condition::ClocksDisagree, Severity::Unavailable),
    (Condition::ClockStep, Severity::Degraded),
    (Condition::ClockDoubted, Severity::Notice),
];

impl Survey {
    /// Describes what is wrong with the time, and names the nodes whose clocks differ from it, if the problem has this
    /// severity.
    pub(super) fn clock_problem(&self, severity: Severity) -> Option<String> {
        let causes = CAUSES.into_iter().filter_map(|it| Some((self.noticed(it.0)?, it.1)));
        let deviating = self.quoted(Condition::ClockDeviates).map(|nodes| {
            (format!("the clock differs from the cluster's time on {nodes}"), Severity::Notice)
        });
        let (details, severities): (Vec<_>, Vec<_>) = causes.chain(deviating).unzip();
        (severities.first() == Some(&severity)).then(|| format!("{}; {REMEDY}", details.join("; ")))
    }
}
