//! The verdicts of `check`, and their summaries as text, JSON and JUnit XML.

use super::list::Tier;
use super::output::{BROKEN, UNDECIDED, VIOLATED, grouped};
use crate::check::{Listed, Report, Verdict};
use ringleader_trace::html::escape_xml;
use ringleader_trace::{Trace, diagram};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// What became of one model.
pub(super) struct Checked<'c> {
    pub(super) entry: &'c dyn Listed,
    pub(super) report: Report,
    /// The properties that were looked at.
    pub(super) properties: Vec<&'static str>,
    /// The one of them that must fail.
    pub(super) must_fail: Option<&'static str>,
    /// Where its counterexample was written.
    pub(super) trace: Option<PathBuf>,
    /// Whether the number of states is what it should be.
    pub(super) expected_count: bool,
    /// Whether the check ended in a panic. The report is then undecided, with the panic's message.
    pub(super) has_panicked: bool,
}

impl Checked<'_> {
    /// The properties that were not exercised although they should be, and what else never happened.
    pub(super) fn missing(&self) -> (Vec<&'static str>, Vec<&'static str>) {
        let Verdict::Vacuous { missing } = &self.report.verdict else { return Default::default() };
        missing.iter().partition(|it| self.properties.contains(it))
    }
}

/// The number of steps, without the one that closes a lasso.
pub(super) fn length(trace: &Trace) -> usize {
    trace.steps.len() - usize::from(trace.lasso().is_some())
}

pub(super) fn cpu_seconds(report: &Report) -> Option<f64> {
    report.cpu.map(|it| it.as_secs_f64())
}

/// The last line: all of them together.
pub(super) fn describe_sum(checked: &[Checked]) -> String {
    let states = checked.iter().map(|it| it.report.states).sum();
    let steps = checked.iter().map(|it| it.report.transitions).sum();
    let wall: f64 = checked.iter().map(|it| it.report.elapsed.as_secs_f64()).sum();
    let cpu: Option<f64> = checked.iter().map(|it| cpu_seconds(&it.report)).sum();
    let name = format!("{} models", checked.len());
    let (states, steps) = (grouped(states), grouped(steps));
    let cpu = cpu.map_or_else(|| "-".to_owned(), |it| format!("{it:.1} s"));
    let verdict = if checked.iter().all(is_as_expected) { "as expected" } else { "FAILED" };
    format!(
        "{name:<20} {verdict:<13} {states:>11} states {steps:>12} steps  {:>9} {wall:>7.1} s {cpu:>7} CPU\n",
        ""
    )
}

/// How fast, in how much memory, and how sure.
pub(super) fn describe_cost(report: &Report) -> String {
    let rate = rate(report.transitions, report);
    let mut text = format!("{} steps per second", grouped(rate));
    if let Some(bytes) = bytes_per_state(report) {
        let _ = write!(text, ", {bytes:.1} bytes per state");
    }
    if let Some(odds) = report.collision_odds {
        let _ = write!(text, ", odds of a missed state {odds:.0e}");
    }
    text
}

#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "for people"
)]
fn rate(count: usize, report: &Report) -> usize {
    (count as f64 / report.elapsed.as_secs_f64().max(1e-3)) as usize
}

#[expect(clippy::cast_precision_loss, reason = "for people")]
fn bytes_per_state(report: &Report) -> Option<f64> {
    report.bytes_max.map(|bytes| bytes as f64 / report.states.max(1) as f64)
}

pub(super) fn verdict_name(checked: &Checked) -> &'static str {
    let must_fail = checked.must_fail;
    match checked.report.verdict {
        Verdict::Violated { property, .. } if must_fail == Some(property) => "refuted",
        Verdict::Holds if must_fail.is_some() => "survived",
        Verdict::Holds if checked.expected_count => "holds",
        Verdict::Holds => "changed",
        Verdict::Violated { .. } => "violated",
        Verdict::Vacuous { .. } if checked.missing().0.is_empty() => "vacuous",
        Verdict::Vacuous { .. } => "not exercised",
        Verdict::Incomplete { .. } => "incomplete",
        Verdict::Unusable { .. } if checked.has_panicked => "error",
        Verdict::Unusable { .. } => "undecided",
    }
}

/// The verdict as the text output shows it.
pub(super) fn verdict_label(checked: &Checked) -> &'static str {
    match verdict_name(checked) {
        "refuted" => "expected",
        name => name,
    }
}

/// It holds; or it must not, and does not.
fn is_as_expected(checked: &Checked) -> bool {
    ["holds", "refuted"].contains(&verdict_name(checked))
}

/// The verdict on all of them, and its exit code. A panic counts most, and a failure more than what is undecided.
pub(super) fn overall(verdicts: impl IntoIterator<Item = &'static str>) -> (&'static str, u8) {
    let names: Vec<_> = verdicts.into_iter().collect();
    if names.contains(&"error") {
        ("error", BROKEN)
    } else if names
        .iter()
        .any(|name| ["violated", "vacuous", "not exercised", "changed", "survived"].contains(name))
    {
        ("violated", VIOLATED)
    } else if names.contains(&"incomplete") {
        ("incomplete", UNDECIDED)
    } else if names.contains(&"undecided") {
        ("undecided", UNDECIDED)
    } else {
        ("holds", 0)
    }
}

pub(super) fn document(checked: &[Checked], bounds: Tier) -> Value {
    let models: Vec<Value> = checked.iter().map(model_value).collect();
    let (verdict, _) = overall(checked.iter().map(verdict_name));
    json!({ "version": 1, "bounds": bounds.name(), "models": models, "verdict": verdict })
}

fn model_value(checked: &Checked) -> Value {
    let Checked { entry, report, trace, .. } = checked;
    let mut value = json!({
        "name": entry.name(),
        "protocol": entry.subject(),
        "served": entry.is_served(),
        "bounds": entry.describe_bounds(),
        "properties": checked.properties,
        "states": report.states,
        "pinned_states": entry.pinned(),
        "transitions": report.transitions,
        "depth": report.depth,
        "seconds": report.elapsed.as_secs_f64(),
        "cpu_seconds": cpu_seconds(report),
        "steps_per_second": rate(report.transitions, report),
        "bytes_per_state": bytes_per_state(report),
        "collision_odds": report.collision_odds,
        "verdict": verdict_name(checked),
        "coverage": report.coverage.iter().map(|(name, count)| json!({ "name": name, "count": count })).collect::<Vec<_>>(),
    });
    match &report.verdict {
        Verdict::Violated { property, trace: steps } => {
            value["property"] = json!(property);
            value["steps"] = json!(length(steps));
            value["cycle_steps"] = json!(steps.lasso().map(|it| it.1.len()));
            value["diagram"] = json!(diagram::text(steps));
            value["initial_state"] = json!(entry.initial_state(steps));
            value["trace"] = json!(trace.as_deref().map(Path::to_string_lossy));
        }
        Verdict::Vacuous { missing } => {
            value["missing"] = json!(missing);
            value["not_exercised"] = json!(checked.missing().0);
        }
        Verdict::Incomplete { out_of } => value["out_of"] = json!(out_of.to_string()),
        Verdict::Unusable { .. } => value["why"] = json!(report.verdict.why_undecided()),
        Verdict::Holds => {}
    }
    value
}

pub(super) fn junit(checked: &[Checked]) -> String {
    let errors = checked.iter().filter(|it| it.has_panicked).count();
    let failures = checked.iter().filter(|it| !is_as_expected(it)).count() - errors;
    let errors = if errors == 0 { String::new() } else { format!(" errors=\"{errors}\"") };
    let count = checked.len();
    let mut text = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let _ = writeln!(
        text,
        "<testsuite name=\"model\" tests=\"{count}\" failures=\"{failures}\"{errors}>"
    );
    for it in checked {
        let (name, seconds) = (escape_xml(it.entry.name()), it.report.elapsed.as_secs_f64());
        let _ =
            write!(text, "  <testcase classname=\"model\" name=\"{name}\" time=\"{seconds:.3}\">");
        if !is_as_expected(it) {
            let detail = match &it.report.verdict {
                Verdict::Violated { property, .. } => (*property).to_owned(),
                Verdict::Vacuous { missing } => missing.join("; "),
                Verdict::Incomplete { out_of } => format!("ran out of {out_of}"),
                Verdict::Unusable { .. } => {
                    it.report.verdict.why_undecided().unwrap_or_default().to_owned()
                }
                Verdict::Holds => String::new(),
            };
            let tag = if it.has_panicked { "error" } else { "failure" };
            let _ =
                write!(text, "<{tag} message=\"{}: {}\"/>", verdict_name(it), escape_xml(&detail));
        }
        text.push_str("</testcase>\n");
    }
    text + "</testsuite>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_in_one_model_hides_no_failure_of_another() {
        assert_eq!(overall(["holds", "refuted"]), ("holds", 0));
        assert_eq!(overall(["holds", "incomplete"]), ("incomplete", UNDECIDED));
        assert_eq!(overall(["undecided", "holds"]), ("undecided", UNDECIDED));
        for failure in ["violated", "vacuous", "not exercised", "changed", "survived"] {
            assert_eq!(overall(["incomplete", failure, "holds"]), ("violated", VIOLATED));
        }
    }
}
