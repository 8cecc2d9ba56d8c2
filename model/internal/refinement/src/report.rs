//! The verdicts of `prove`, as text and as JSON.

use ringleader_engine::cli::output::{UNDECIDED, VIOLATED};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The outcome of a check. The variants go from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    #[default]
    Holds,
    /// Every step holds, but a model has not its pinned number of states.
    Changed,
    /// No violation was found, but the check was incomplete or undecided.
    Void,
    Violated,
}

impl Verdict {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Holds => "holds",
            Self::Changed => "changed",
            Self::Void => "void",
            Self::Violated => "violated",
        }
    }

    pub(crate) fn exit_code(self) -> u8 {
        match self {
            Self::Holds => 0,
            Self::Changed | Self::Void => UNDECIDED,
            Self::Violated => VIOLATED,
        }
    }
}

/// The result of checking some steps.
#[derive(Debug, Default)]
pub(crate) struct Finding {
    pub(crate) verdict: Verdict,
    pub(crate) steps: usize,
    /// The abstract actions that were taken, and the situations that arose.
    pub(crate) coverage: BTreeSet<&'static str>,
    /// The reason why the check does not hold. Empty if it holds.
    pub(crate) explanation: String,
}

impl Finding {
    pub(crate) fn holds(steps: usize, coverage: BTreeSet<&'static str>) -> Self {
        Self { steps, coverage, ..Self::default() }
    }

    pub(crate) fn failed(verdict: Verdict, explanation: String) -> Self {
        Self { verdict, explanation, ..Self::default() }
    }

    /// Merges in the finding for another model, walk or group, which `place` names. Keeps the
    /// explanation of the first finding with the worst verdict.
    pub(crate) fn add(&mut self, place: &str, other: Self) {
        self.steps += other.steps;
        self.coverage.extend(other.coverage);
        if other.verdict > self.verdict {
            (self.verdict, self.explanation) =
                (other.verdict, format!("{place}:\n{}", other.explanation));
        }
    }

    /// Changes a verdict of `Holds` or `Changed` to `Void` unless the steps have covered every action and
    /// situation in `wanted`.
    pub(crate) fn require<'a>(&mut self, wanted: impl IntoIterator<Item = &'a str>) {
        let missing: Vec<&str> =
            wanted.into_iter().filter(|it| !self.coverage.contains(it)).collect();
        if self.verdict < Verdict::Void && !missing.is_empty() {
            (self.verdict, self.explanation) =
                (Verdict::Void, format!("never reached: {}\n", missing.join("; ")));
        }
    }
}

/// One line of the report.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) part: String,
    pub(crate) verdict: Verdict,
    pub(crate) detail: String,
    /// The number of steps of real code that were checked.
    pub(crate) steps: usize,
    pub(crate) explanation: String,
}

impl Row {
    /// Returns the row for a finding. `detail` is shown only if the finding holds.
    pub(crate) fn of(part: &str, finding: Finding, detail: String) -> Self {
        let Finding { verdict, steps, explanation, .. } = finding;
        let detail = if verdict == Verdict::Holds { detail } else { "see below".to_owned() };
        Self { part: part.to_owned(), verdict, detail, steps, explanation }
    }

    pub(crate) fn text(&self) -> String {
        let Self { part, verdict, detail, explanation, .. } = self;
        let gap = if explanation.is_empty() { "" } else { "\n" };
        format!("{part:<19} {:<9} {detail}\n{gap}{explanation}{gap}", verdict.name())
    }
}

pub(crate) fn overall(rows: &[Row]) -> Verdict {
    rows.iter().map(|row| row.verdict).max().unwrap_or(Verdict::Void)
}

pub(crate) fn document(verdict: Verdict, rows: &[Row], seconds: f64) -> Value {
    let value = |Row { part, verdict, detail, steps, explanation }: &Row| json!({"part": part, "verdict": verdict.name(), "detail": detail, "steps": steps, "explanation": explanation});
    let parts: Vec<Value> = rows.iter().map(value).collect();
    json!({"version": 1, "verdict": verdict.name(), "seconds": seconds, "parts": parts})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_that_misses_an_action_is_void() {
        let mut finding = Finding::holds(3, ["lead"].into());
        finding.require(["lead"]);
        assert_eq!(finding.verdict, Verdict::Holds);
        finding.require(["lead", "crash"]);
        assert_eq!(
            (finding.verdict, &*finding.explanation),
            (Verdict::Void, "never reached: crash\n")
        );
        finding.add("model m", Finding::failed(Verdict::Violated, "why".into()));
        assert_eq!((finding.verdict, &*finding.explanation), (Verdict::Violated, "model m:\nwhy"));
    }
}
