//! Formats the verdicts as JSON and as `JUnit` XML.

use lincheck::{Anomaly, Dependency, Finding};
use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use serde_json::{Value, json};

use crate::check::{Checked, Decided};
use crate::folder::Inputs;
use crate::names::name;
use crate::subject::{Judged, Placed};
use crate::text;

pub(crate) fn as_json(checked: &[Checked], inputs: &Inputs) -> Value {
    let mut histories = Vec::new();
    let mut errors = Vec::new();
    for one in checked {
        match &one.result {
            Err(error) => errors.push(json!({ "file": one.file, "message": error })),
            Ok(decided) => histories.push(history(&one.file, decided)),
        }
    }
    let skipped = inputs.skipped.iter();
    let skipped: Vec<Value> = skipped
        .map(|it| json!({ "file": it.path.to_string_lossy(), "reason": it.reason }))
        .collect();
    json!({ "version": 1, "histories": histories, "errors": errors, "skipped": skipped })
}

fn history(file: &str, decided: &Decided) -> Value {
    let answer @ Judged { asked, report, .. } = &decided.answer;
    let counterexample = match &report.finding {
        Finding::Legal(_) | Finding::Undecided { .. } => Value::Null,
        Finding::Illegal { key, first_line, listing, explanation, .. } => json!({
            "key": key,
            "first_line": first_line,
            "operations": listing.lines().collect::<Vec<_>>(),
            "prose": explanation.prose,
            "picture": explanation.picture,
        }),
    };
    json!({
        "file": file,
        "model": asked.map(|(model, _)| name(model)),
        "level": asked.map(|(_, level)| name(level)),
        "operations": report.operations,
        "unknown": report.unknown,
        "verdict": report.finding.name(),
        "seconds": report.elapsed.as_secs_f64(),
        "cpu_seconds": decided.cpu_seconds,
        "peak_bytes": decided.peak_bytes,
        "reason": report.finding.reason(),
        "warning": report.warning,
        "counterexample": counterexample,
        "total_seconds": decided.total.as_secs_f64(),
        "notes": report.notes,
        "anomalies": report.anomalies.iter().map(anomaly).collect::<Vec<_>>(),
        "rules_out": report.ruled_out,
        "violations": report.violations,
        "order": answer.order.as_ref().map(|order| json!({
            "complete": answer.is_legal(),
            "operations": order.iter().map(placed).collect::<Vec<_>>(),
        })),
    })
}

fn anomaly(anomaly: &Anomaly) -> Value {
    let edge = |Dependency { kind, key, reason, .. }: &Dependency, (from, to): (usize, usize)| json!({ "from": from, "to": to, "kind": kind, "key": key, "reason": reason });
    let line = |at: usize| {
        let index = anomaly.transactions.iter().position(|it| *it == at);
        index.map_or(0, |index| anomaly.lines[index])
    };
    json!({
        "name": anomaly.name,
        "lines": anomaly.lines,
        "summary": anomaly.summary,
        "prose": anomaly.prose,
        "cycle": anomaly.cycle.iter().map(|it| edge(it, (line(it.from), line(it.to)))).collect::<Vec<_>>(),
        "rules_out": anomaly.rules_out,
    })
}

fn placed(Placed { line, process, key, operation, state }: &Placed) -> Value {
    json!({ "line": line, "process": process, "key": key, "operation": operation, "state": state })
}

/// Builds a report with one test case for each file. An illegal history is a failure. A file that
/// was rejected or is undecided is an error. Notes become the output of their test case, and the
/// list of skipped files becomes the output of the suite.
pub(crate) fn as_junit(checked: &[Checked], inputs: &Inputs) -> String {
    let mut suite = TestSuite::new("lincheck");
    suite.add_test_cases(checked.iter().map(case));
    suite.system_out = Some(inputs.skipped_text()).filter(|it| !it.is_empty()).map(Into::into);
    let mut document = quick_junit::Report::new("lincheck");
    let xml = document.add_test_suite(suite).to_string().expect("writing to memory cannot fail");
    // XML cannot hold these two characters, and the library leaves them in.
    xml.replace(['\u{fffe}', '\u{ffff}'], "")
}

fn case(one: &Checked) -> TestCase {
    let problem = |kind, name: &str, message: &str| {
        let mut status = TestCaseStatus::non_success(kind);
        status.set_type(name).set_message(message);
        status
    };
    let answer = one.result.as_ref().map(|decided| &decided.answer);
    let status = match answer.map(|it| &it.report.finding) {
        Err(error) => problem(NonSuccessKind::Error, "unusable", error),
        Ok(Finding::Legal(_)) => TestCaseStatus::success(),
        Ok(Finding::Undecided { reason }) => problem(NonSuccessKind::Error, "undecided", reason),
        Ok(Finding::Illegal { listing, explanation, .. }) => {
            let mut status = problem(NonSuccessKind::Failure, "illegal", &explanation.summary);
            status.set_description(format!("{listing}\n{}", explanation.prose));
            status
        }
    };
    let level = answer.ok().and_then(|it| it.asked).map(|(_, level)| name(level));
    let mut case = TestCase::new(&one.file, status);
    case.set_classname(format!("lincheck {}", level.unwrap_or_default()));
    case.set_time(answer.map_or_default(|it| it.report.elapsed));
    case.system_out = answer.map(text::remarks).ok().filter(|it| !it.is_empty()).map(Into::into);
    case
}
