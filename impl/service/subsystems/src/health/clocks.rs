//! The one problem of the clocks, whatever its cause.

use super::report::Severity;
use super::survey::Survey;
use ringleader_cluster::service::notices::Condition;

/// The causes, the most severe first, each with the kind under which it is reported.
const CAUSES: [(Condition, &str); 3] = [
    (Condition::ClocksDisagree, "clocks_disagree"),
    (Condition::ClockStep, "clock_step"),
    (Condition::ClockDoubted, "clock_doubted"),
];

impl Survey {
    /// Describes what is wrong with the time, and names the nodes whose clocks differ from it. The description is `None` unless
    /// `kind` is that of the most severe cause.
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
