//! The verdicts of `check` as a JUnit report, with a test case for each model.

use super::Outcome;
use super::output::{counted, grouped};
use super::verdicts::{Checked, is_as_expected, verdict_name};
use crate::check::Verdict;
use quick_junit::{NonSuccessKind, Report, SerializeError, TestCase, TestCaseStatus, TestSuite};

pub(super) fn junit(
    checked: &[Checked],
    further: &[(&str, Outcome)],
) -> Result<String, SerializeError> {
    let (mut report, mut suite) = (Report::new("model"), TestSuite::new("model"));
    suite.add_test_cases(checked.iter().map(test_case));
    suite.add_test_cases(further.iter().map(further_case));
    report.add_test_suite(suite).to_string()
}

fn further_case((name, outcome): &(&str, Outcome)) -> TestCase {
    let (verdict, text) = outcome.parts();
    let mut status = match outcome {
        Outcome::Holds(_) => TestCaseStatus::success(),
        Outcome::NotRun(_) => TestCaseStatus::skipped(),
        Outcome::Changed(_)
        | Outcome::Violated(_)
        | Outcome::Undecided(_)
        | Outcome::Unreached(_) => TestCaseStatus::non_success(NonSuccessKind::Failure),
    };
    status.set_message(format!("{verdict}: {text}"));
    let mut case = TestCase::new(*name, status);
    case.set_classname("model");
    case
}

fn test_case(checked: &Checked) -> TestCase {
    let verdict = verdict_name(checked);
    let mut status = match verdict {
        _ if is_as_expected(checked) => TestCaseStatus::success(),
        "error" => TestCaseStatus::non_success(NonSuccessKind::Error),
        _ => TestCaseStatus::non_success(NonSuccessKind::Failure),
    };
    status.set_message(format!("{verdict}: {}", checked.why().unwrap_or_else(|| detail(checked))));
    let mut case = TestCase::new(checked.model.title.as_str(), status);
    case.set_classname("model").set_time(checked.report.elapsed);
    if !checked.report.notes.is_empty() {
        case.set_system_out(checked.report.notes.join("; "));
    }
    case
}

/// Says what went wrong, for a verdict that carries no reason of its own.
fn detail(checked: &Checked) -> String {
    match &checked.report.verdict {
        Verdict::Violated { property, .. } => {
            let further = checked.further.iter().map(|it| it.trace.property.as_str());
            [*property].into_iter().chain(further).collect::<Vec<_>>().join("; ")
        }
        Verdict::Vacuous { missing } => missing.join("; "),
        Verdict::Incomplete { out_of } => format!("ran out of {out_of}"),
        Verdict::Holds if !checked.expected_count => {
            let states = counted(checked.report.states, "state");
            format!("{states}, but the pin is {}", grouped(checked.model.pinned()))
        }
        Verdict::Holds
        | Verdict::Cut { .. }
        | Verdict::Undecided { .. }
        | Verdict::Unusable { .. } => String::new(),
    }
}
