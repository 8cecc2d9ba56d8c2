//! Formats the verdicts as JSON and as `JUnit` XML.

use lincheck::judge::Finding;
use lincheck::junit::{Case, Child, Suite};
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
    let (cases, output) = (checked.iter().map(case).collect(), output(inputs.skipped_text()));
    Suite { name: "lincheck", cases, counts_skipped: false, output }.to_string()
}

fn case(one: &Checked) -> Case {
    let (level, time) = one.result.as_ref().map_or((String::new(), 0.0), |decided| {
        let seconds = decided.answer.judgement.elapsed.as_secs_f64();
        (decided.answer.asked.map(|(_, level)| name(level)).unwrap_or_default(), seconds)
    });
    let about = |kind: &str, message: &str| {
        vec![("type", kind.to_owned()), ("message", message.to_owned())]
    };
    let problem = match one.result.as_ref().map(|decided| decided.answer.reported()) {
        Err(error) => Some(Child::error(about("unusable", error), String::new())),
        Ok(Finding::Legal(_)) => None,
        Ok(Finding::Undecided { reason }) => {
            Some(Child::error(about("undecided", reason), String::new()))
        }
        Ok(Finding::Illegal { listing, explanation, .. }) => {
            let text = format!("{listing}\n{}", explanation.prose);
            Some(Child::failure(about("illegal", &explanation.summary), text))
        }
    };
    let remarks = one.result.as_ref().map(|it| text::remarks(&it.answer)).unwrap_or_default();
    let attributes = vec![
        ("classname", format!("lincheck {level}")),
        ("name", one.file.clone()),
        ("time", format!("{time:.6}")),
    ];
    Case { attributes, children: problem.into_iter().chain(output(remarks)).collect() }
}

fn output(text: String) -> Option<Child> {
    (!text.is_empty()).then(|| Child::output(text))
}
