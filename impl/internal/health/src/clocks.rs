//! Combines all causes of clock trouble into a single reported problem.

use super::reply::Severity;
use super::survey::Survey;
use ringleader_cluster::service::notices::Condition;

/// The causes, the most severe first, each with the kind under which it is reported.
const CAUSES: [(Condition, &str); 3] = [
    (Condition::ClocksDisagree, "clocks_disagree"),
    (Condition::ClockStep, "clock_step"),
    (Condition::ClockDoubted, "clock_doubted"),
];

impl Survey {
    /// Describes the trouble with the clocks, and names the nodes whose clocks differ from the
    /// cluster's time. The description is `None` unless `kind` is the kind of the most severe
    /// cause, so that the problem is reported only once.
    pub(super) fn clock_problem(
        &self,
        kind: &'static str,
        severity: Severity,
    ) -> (&'static str, Severity, Option<String>) {
        let causes = CAUSES.into_iter().filter_map(|it| Some((self.noticed(it.0)?, it.1)));
        let deviating = self.quoted(Condition::ClockDeviates).map(|nodes| {
            (format!("the clock differs from the cluster's time on {nodes}"), "clock_differs")
        });
        let (details, kinds): (Vec<_>, Vec<_>) = causes.chain(deviating).unzip();
        (kind, severity, (kinds.first() == Some(&kind)).then(|| details.join("; ")))
    }
}
