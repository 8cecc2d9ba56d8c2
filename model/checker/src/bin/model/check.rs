//! `model check`.

use crate::list::{Tier, claimed, evaluated, find};
use crate::output::{Meter, UNDECIDED, VIOLATED, grouped, invocation, remark, say};
use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use ringleader_checker::engine::Checkpoint;
use ringleader_checker::engine::fingerprint::Width;
use ringleader_checker::models::Listed;
use ringleader_checker::search::{Engine, Options, Report, Verdict};
use ringleader_trace::{Trace, diagram};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

#[derive(Args)]
pub(crate) struct Check {
    /// Models to explore [default: all].
    names: Vec<String>,
    /// Which tier of models to check.
    #[arg(long, value_enum, default_value_t = Tier::Quick)]
    bounds: Tier,
    /// Look for a violation of this property only.
    #[arg(long)]
    property: Option<String>,
    /// Give up after this many seconds per model.
    #[arg(long, value_name = "SECONDS")]
    time_limit: Option<u64>,
    /// Give up at this much resident memory, in bytes or with a K, M or G suffix. Does not apply to
    /// the liveness models of a single Raft group or register.
    #[arg(long, value_name = "BYTES", value_parser = bytes)]
    max_memory: Option<usize>,
    /// Resume from this file if it exists; save to it once a minute and when a limit is reached.
    /// Takes a single model. The liveness models of a single Raft group or register write none.
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
    /// The search engine. The built-in one always decides liveness properties.
    #[arg(long, value_enum, default_value_t = EngineName::Own)]
    engine: EngineName,
    /// Use 128-bit fingerprints instead of 64-bit: 16 bytes per state, and negligible collision odds.
    #[arg(long)]
    wide: bool,
    /// Symmetry reduction: merge states that differ only in replica names. Off gives up to n! times as many.
    #[arg(long, value_enum, default_value_t = Symmetry::On)]
    symmetry: Symmetry,
    /// Threads [default: all cores].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
    /// Where counterexamples are written [default: target/model].
    #[arg(long, value_name = "DIRECTORY")]
    traces: Option<PathBuf>,
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
    /// Also write the verdicts as JUnit XML.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Also print how often each kind of step was taken, and what else was reached.
    #[arg(long)]
    coverage: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum EngineName {
    /// The built-in engine: finds a shortest counterexample first; supports limits and checkpoints.
    Own,
    /// Stateright's checker, the reference for state counts. No memory limit; a time limit needs several threads.
    Stateright,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Symmetry {
    /// Merge symmetric states in the models that allow it.
    On,
    /// Keep symmetric states apart.
    Off,
}

/// A number of bytes.
fn bytes(text: &str) -> Result<usize, String> {
    let (digits, unit) = match text.as_bytes().last() {
        Some(b'K') => (&text[..text.len() - 1], 10),
        Some(b'M') => (&text[..text.len() - 1], 20),
        Some(b'G') => (&text[..text.len() - 1], 30),
        Some(_) | None => (text, 0),
    };
    let number: usize = digits.parse().map_err(|_| "expected a number, or one with K, M or G")?;
    number.checked_mul(1 << unit).ok_or_else(|| "the number is too large".to_owned())
}

/// Writes a counterexample into a directory, `target/model` if none is given; where it is. If it cannot, it says
/// so: verdict and diagram, which may have taken hours, are still to be shown.
pub(crate) fn write_trace(directory: Option<&Path>, trace: &Trace) -> Option<PathBuf> {
    let directory = directory.unwrap_or(Path::new("target/model"));
    let path = directory.join(format!("{}.trace", trace.model));
    let write = || {
        std::fs::create_dir_all(directory)?;
        std::fs::write(&path, trace.to_json())
    };
    if let Err(error) = write() {
        remark(&format!("model: cannot write {}: {error}\n", path.display()));
        return None;
    }
    Some(path)
}

/// A counterexample as a diagram, and how to replay it if it is `kept` in a file.
pub(crate) fn describe_violation(trace: &Trace, kept: Option<&Path>) -> String {
    let mut text = format!("{} is violated:\n\n{}\n", trace.property, diagram::text(trace));
    if let Some(path) = kept {
        let _ = writeln!(text, "{}", how_to_replay(path));
    }
    text
}

fn how_to_replay(trace: &Path) -> String {
    format!("replay: {} replay {}", invocation(), trace.display())
}

/// What became of one model.
struct Checked {
    entry: Box<dyn Listed>,
    report: Report,
    /// The properties that were looked at.
    properties: Vec<&'static str>,
    /// The one of them that must fail.
    must_fail: Option<&'static str>,
    /// Where its counterexample was written.
    trace: Option<PathBuf>,
    /// Whether the number of states is what it should be.
    expected_count: bool,
}

impl Checked {
    /// The properties that were not exercised although they should be, and what else never happened.
    fn missing(&self) -> (Vec<&'static str>, Vec<&'static str>) {
        let Verdict::Vacuous { missing } = &self.report.verdict else { return Default::default() };
        missing.iter().partition(|it| self.properties.contains(it))
    }
}

impl Check {
    pub(crate) fn run(self) -> Result<ExitCode> {
        let entries = if self.names.is_empty() {
            self.bounds.models()
        } else {
            self.names.iter().map(|name| find(name)).collect::<Result<_>>()?
        };
        if let Some(property) = &self.property {
            for entry in &entries {
                let known = evaluated(&**entry);
                if !known.contains(&property.as_str()) {
                    let (name, known) = (entry.name(), known.join(", "));
                    bail!("model {name} has no property {property:?}; it has {known}");
                }
            }
        }
        let options = self.options();
        if self.engine == EngineName::Stateright {
            ensure!(
                !self.wide && self.max_memory.is_none(),
                "stateright has no --wide or --max-memory"
            );
            let is_bound = self.time_limit.is_none() || options.threads > 1;
            ensure!(is_bound, "stateright keeps a --time-limit only on several --threads");
        }
        if self.checkpoint.is_some() && (entries.len() != 1 || self.engine != EngineName::Own) {
            bail!("--checkpoint is for one model and our own engine");
        }
        let checked = if self.json && self.names.is_empty() {
            self.check_by_protocol(entries, &options)?
        } else {
            entries.into_iter().map(|it| self.check(it, options.clone())).collect::<Result<_>>()?
        };
        if self.json {
            say(&format!("{:#}\n", document(&checked, self.bounds)))?;
        } else if checked.len() > 1 {
            say(&describe_sum(&checked))?;
        }
        if let Some(path) = &self.junit {
            std::fs::write(path, junit(&checked))
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(ExitCode::from(overall(checked.iter().map(verdict_name)).1))
    }

    /// Checks the protocols with the fewest states first, and reports each protocol's verdict on standard error, because
    /// the JSON document appears only at the end. Returns the results in the order of `entries`.
    fn check_by_protocol(
        &self,
        entries: Vec<Box<dyn Listed>>,
        options: &Options,
    ) -> Result<Vec<Checked>> {
        let mut protocols: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (place, entry) in entries.into_iter().enumerate() {
            protocols.entry(entry.subject()).or_default().push((place, entry));
        }
        let mut protocols: Vec<_> = protocols.into_iter().collect();
        protocols.sort_by_key(|(_, models)| models.iter().map(|it| it.1.pinned()).sum::<usize>());
        let mut checked = BTreeMap::new();
        for (protocol, models) in protocols {
            let (count, mut verdicts) = (models.len(), Vec::new());
            for (place, entry) in models {
                let result = self.check(entry, options.clone())?;
                verdicts.push(verdict_name(&result));
                checked.insert(place, result);
            }
            let noun = if count == 1 { "model" } else { "models" };
            remark(&format!("{protocol}: {}, {count} {noun}\n", overall(verdicts).0));
        }
        Ok(checked.into_values().collect())
    }

    fn check(&self, entry: Box<dyn Listed>, options: Options) -> Result<Checked> {
        let mut meter = Meter::new(entry.name());
        let report = entry.check(self.property.as_deref(), options, &mut |it| meter.show(it));
        meter.finish();
        let trace = match &report.verdict {
            Verdict::Violated { trace, .. } => write_trace(self.traces.as_deref(), trace),
            Verdict::Unusable { why } => bail!("{}: {why}", entry.name()),
            Verdict::Holds | Verdict::Vacuous { .. } | Verdict::Incomplete { .. } => None,
        };
        // A search for one property alone may stop counting early only if it finds it. Pinned is
        // the count with symmetry.
        let expected_count = self.symmetry == Symmetry::Off
            || !matches!(report.verdict, Verdict::Holds)
            || [0, report.states].contains(&entry.pinned());
        let properties = match self.property.as_deref() {
            Some(alone) => evaluated(&*entry).into_iter().filter(|it| *it == alone).collect(),
            None => claimed(&*entry),
        };
        let must_fail = entry.expected().filter(|it| properties.contains(it));
        let checked = Checked { entry, report, properties, must_fail, trace, expected_count };
        if !self.json {
            say(&self.describe(&checked))?;
        }
        Ok(checked)
    }

    fn options(&self) -> Options {
        let every = Duration::from_mins(1);
        let at = |path: &PathBuf| Checkpoint { path: path.clone(), identity: String::new(), every };
        Options {
            engine: match self.engine {
                EngineName::Own => Engine::Own,
                EngineName::Stateright => Engine::Stateright,
            },
            time_limit: self.time_limit.map(Duration::from_secs),
            memory_bytes_max: self.max_memory,
            width: if self.wide { Width::Wide } else { Width::Narrow },
            symmetry: self.symmetry == Symmetry::On,
            checkpoint: self.checkpoint.as_ref().map(at),
            threads: self.threads.map_or_else(|| Options::default().threads, usize::from),
        }
    }

    fn describe(&self, checked: &Checked) -> String {
        let Checked { entry, report, trace, .. } = checked;
        let mut text = format!(
            "{:<20} {:<13} {:>11} states {:>12} steps  depth {:>3} {:>7.1} s {:>7} CPU\n",
            entry.name(),
            verdict_label(checked),
            grouped(report.states),
            grouped(report.transitions),
            report.depth,
            report.elapsed.as_secs_f64(),
            cpu_seconds(report).map_or_else(|| "-".to_owned(), |it| format!("{it:.1} s"))
        );
        let _ = writeln!(text, "{:<20} {}", "", entry.describe_bounds());
        let _ = writeln!(text, "{:<20} {}", "", describe_cost(report));
        if self.coverage {
            for (name, count) in &report.coverage {
                let count = usize::try_from(*count).unwrap_or(usize::MAX);
                let _ = writeln!(text, "{:<20} {:>12} {name}", "", grouped(count));
            }
        }
        match &report.verdict {
            Verdict::Violated { property, trace: steps } => {
                if checked.must_fail == Some(*property) {
                    let count = length(steps);
                    let _ = writeln!(
                        text,
                        "{:<20} expected counterexample to {property}: {count} steps",
                        ""
                    );
                    if let Some(path) = trace {
                        let _ = writeln!(text, "{:<20} {}", "", how_to_replay(path));
                    }
                    return text;
                }
                let _ = write!(text, "\n{}", describe_violation(steps, trace.as_deref()));
            }
            Verdict::Vacuous { .. } => {
                let (unexercised, unreached) = checked.missing();
                for (label, names) in [("not exercised", unexercised), ("never reached", unreached)]
                {
                    if !names.is_empty() {
                        let _ = writeln!(text, "{:<20} {label}: {}", "", names.join("; "));
                    }
                }
            }
            Verdict::Holds if checked.must_fail.is_some() => {
                let _ = writeln!(text, "{:<20} the expected counterexample was not found", "");
            }
            Verdict::Holds if !checked.expected_count => {
                let pinned = grouped(entry.pinned());
                let _ = writeln!(
                    text,
                    "{:<20} expected {pinned} states: the protocol or the model changed",
                    ""
                );
            }
            Verdict::Incomplete { out_of } => {
                let _ =
                    writeln!(text, "{:<20} ran out of {out_of}; nothing is violated so far", "");
            }
            Verdict::Holds | Verdict::Unusable { .. } => {}
        }
        text
    }
}

/// The number of steps, without the one that closes a lasso.
fn length(trace: &Trace) -> usize {
    trace.steps.len() - usize::from(trace.lasso().is_some())
}

fn cpu_seconds(report: &Report) -> Option<f64> {
    report.cpu.map(|it| it.as_secs_f64())
}

/// The last line: all of them together.
fn describe_sum(checked: &[Checked]) -> String {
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
fn describe_cost(report: &Report) -> String {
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

fn verdict_name(checked: &Checked) -> &'static str {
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
        Verdict::Unusable { .. } => "unusable",
    }
}

/// The verdict as the text output shows it.
fn verdict_label(checked: &Checked) -> &'static str {
    match verdict_name(checked) {
        "refuted" => "expected",
        name => name,
    }
}

/// It holds; or it must not, and does not.
fn is_as_expected(checked: &Checked) -> bool {
    ["holds", "refuted"].contains(&verdict_name(checked))
}

/// The verdict on all of them, and its exit code. What failed counts more than what is undecided.
fn overall(verdicts: impl IntoIterator<Item = &'static str>) -> (&'static str, u8) {
    let names: Vec<_> = verdicts.into_iter().collect();
    if names
        .iter()
        .any(|name| ["violated", "vacuous", "not exercised", "changed", "survived"].contains(name))
    {
        ("violated", VIOLATED)
    } else if names.contains(&"incomplete") {
        ("incomplete", UNDECIDED)
    } else {
        ("holds", 0)
    }
}

fn document(checked: &[Checked], bounds: Tier) -> Value {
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
            value["trace"] = json!(trace.as_deref().map(Path::to_string_lossy));
        }
        Verdict::Vacuous { missing } => {
            value["missing"] = json!(missing);
            value["not_exercised"] = json!(checked.missing().0);
        }
        Verdict::Incomplete { out_of } => value["out_of"] = json!(out_of.to_string()),
        Verdict::Holds | Verdict::Unusable { .. } => {}
    }
    value
}

fn junit(checked: &[Checked]) -> String {
    let failures = checked.iter().filter(|it| !is_as_expected(it)).count();
    let count = checked.len();
    let mut text = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let _ = writeln!(text, "<testsuite name=\"model\" tests=\"{count}\" failures=\"{failures}\">");
    for it in checked {
        let (name, seconds) = (it.entry.name(), it.report.elapsed.as_secs_f64());
        let _ =
            write!(text, "  <testcase classname=\"model\" name=\"{name}\" time=\"{seconds:.3}\">");
        if !is_as_expected(it) {
            let detail = match &it.report.verdict {
                Verdict::Violated { property, .. } => (*property).to_owned(),
                Verdict::Vacuous { missing } => missing.join("; "),
                Verdict::Incomplete { out_of } => format!("ran out of {out_of}"),
                Verdict::Holds | Verdict::Unusable { .. } => String::new(),
            };
            let _ =
                write!(text, "<failure message=\"{}: {}\"/>", verdict_name(it), escape(&detail));
        }
        text.push_str("</testcase>\n");
    }
    text + "</testsuite>\n"
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_in_one_model_hides_no_failure_of_another() {
        assert_eq!(overall(["holds", "refuted"]), ("holds", 0));
        assert_eq!(overall(["holds", "incomplete"]), ("incomplete", UNDECIDED));
        for failure in ["violated", "vacuous", "not exercised", "changed", "survived"] {
            assert_eq!(overall(["incomplete", failure, "holds"]), ("violated", VIOLATED));
        }
    }
}
