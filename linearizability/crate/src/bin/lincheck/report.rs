//! Formats the verdicts as JSON and as `JUnit` XML.

use lincheck::page::escape_xml;
use std::fmt::Write as _;

use lincheck::judge::Finding;
use lincheck::levels::isolation::{Anomaly, Dependency, Isolation};
use serde_json::{Value, json};

use crate::check::{Checked, Decided};
use crate::folder::Inputs;
use crate::names::name;
use crate::subject::{Answer, Placed};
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
    let answer @ Answer { asked, judgement, warning, notes, .. } = &decided.answer;
    let (reason, counterexample) = match answer.reported() {
        Finding::Legal(_) => (Value::Null, Value::Null),
        Finding::Undecided { reason } => (json!(reason), Value::Null),
        Finding::Illegal { key, first_line, listing, explanation, .. } => (
            json!(explanation.summary),
            json!({
                "key": key,
                "first_line": first_line,
                "operations": listing.lines().collect::<Vec<_>>(),
                "prose": explanation.prose,
                "picture": explanation.picture,
            }),
        ),
    };
    json!({
        "file": file,
        "model": asked.map(|(model, _)| name(model)),
        "level": asked.map(|(_, level)| name(level)),
        "operations": judgement.operations,
        "unknown": judgement.unknown,
        "verdict": judgement.finding.name(),
        "seconds": judgement.elapsed.as_secs_f64(),
        "cpu_seconds": decided.cpu_seconds,
        "peak_bytes": decided.peak_bytes,
        "reason": reason,
        "warning": warning,
        "counterexample": counterexample,
        "total_seconds": decided.total.as_secs_f64(),
        "notes": notes,
        "anomalies": answer.anomalies.iter().map(anomaly).collect::<Vec<_>>(),
        "rules_out": levels(&answer.ruled_out),
        "violations": answer.violations,
        "order": answer.order.as_ref().map(|order| json!({
            "complete": answer.is_legal(),
            "operations": order.iter().map(placed).collect::<Vec<_>>(),
        })),
    })
}

fn levels(levels: &[Isolation]) -> Value {
    levels.iter().map(|level| level.name()).collect()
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
        "rules_out": levels(&anomaly.rules_out),
    })
}

fn placed(Placed { line, process, key, operation, state }: &Placed) -> Value {
    json!({ "line": line, "process": process, "key": key, "operation": operation, "state": state })
}

/// Builds a report with one test case for each file. An illegal history is a failure. A file that
/// was rejected or is undecided is an error. Notes become the output of their test case, and the
/// list of skipped files becomes the output of the suite.
pub(crate) fn as_junit(checked: &[Checked], inputs: &Inputs) -> String {
    let verdict = |one: &Checked| one.result.as_ref().ok().map(Decided::verdict);
    let failures = checked.iter().filter(|one| verdict(one) == Some("illegal")).count();
    let errors =
        checked.iter().filter(|one| matches!(verdict(one), None | Some("undecided"))).count();
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let _ = writeln!(
        xml,
        "<testsuite name=\"lincheck\" tests=\"{}\" failures=\"{failures}\" errors=\"{errors}\">",
        checked.len()
    );
    for one in checked {
        let file = escape_xml(&one.file);
        let (level, time) = one.result.as_ref().map_or((String::new(), 0.0), |decided| {
            let seconds = decided.answer.judgement.elapsed.as_secs_f64();
            (decided.answer.asked.map(|(_, level)| name(level)).unwrap_or_default(), seconds)
        });
        let _ = write!(
            xml,
            "  <testcase classname=\"lincheck {level}\" name=\"{file}\" time=\"{time:.6}\">"
        );
        let body = match &one.result {
            Err(error) => element("error", "unusable", error, ""),
            Ok(decided) => match decided.answer.reported() {
                Finding::Legal(_) => String::new(),
                Finding::Undecided { reason } => element("error", "undecided", reason, ""),
                Finding::Illegal { listing, explanation, .. } => {
                    let text = format!("{listing}\n{}", explanation.prose);
                    element("failure", "illegal", &explanation.summary, &text)
                }
            },
        };
        let remarks = one.result.as_ref().map(|it| text::remarks(&it.answer)).unwrap_or_default();
        let _ = writeln!(xml, "{body}{}</testcase>", output(&remarks));
    }
    xml.push_str(&output(&inputs.skipped_text()));
    xml.push_str("</testsuite>\n");
    xml
}

fn output(text: &str) -> String {
    if text.is_empty() {
        String::new()
    } else {
        format!("<system-out>{}</system-out>", escape_xml(text))
    }
}

fn element(element: &str, kind: &str, message: &str, text: &str) -> String {
    let (message, text) = (escape_xml(message), escape_xml(text));
    format!("<{element} type=\"{kind}\" message=\"{message}\">{text}</{element}>")
}
