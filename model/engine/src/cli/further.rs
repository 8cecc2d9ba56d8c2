//! The checks of a protocol that are no models, and the report of what a run left out.

use super::verdicts::Checked;
use crate::check::Listed;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// A check that `check --protocol NAME` runs after that protocol's models, such as a check of refinement.
pub struct Further {
    /// The name of the check.
    pub name: String,
    /// The protocols that the check is about.
    pub protocols: &'static [&'static str],
    /// Runs the check on the given number of threads.
    pub run: Box<dyn Fn(usize) -> Outcome>,
}

/// A check of the models themselves, which gets those that have passed. It returns `None` if it does not apply.
pub(super) type Last = Box<dyn Fn(&[&dyn Listed]) -> Option<Outcome>>;

/// The result of a [`Further`] check, with an explanation for the user.
pub enum Outcome {
    /// The check found nothing. The text says what it covered.
    Holds(String),
    /// The check found nothing, but a model has not its pinned number of states.
    Changed(String),
    /// The check is not available. The text says why.
    NotRun(String),
    /// The check refutes the protocol.
    Violated(String),
    /// The check found nothing, but did not cover what it should.
    Undecided(String),
    /// The properties hold, but the models do not run some code that the verdict should be about.
    Unreached(String),
}

impl Outcome {
    /// Returns the name of the verdict, and the explanation.
    pub(super) fn parts(&self) -> (&'static str, &str) {
        match self {
            Self::Holds(text) => ("holds", text),
            Self::Changed(text) => ("changed", text),
            Self::NotRun(text) => ("not run", text),
            Self::Violated(text) => ("violated", text),
            Self::Undecided(text) => ("undecided", text),
            Self::Unreached(text) => ("unreached", text),
        }
    }

    pub(super) fn describe(&self, name: &str) -> String {
        let (verdict, text) = self.parts();
        format!("{name:<20} {verdict:<13} {}\n", text.trim_end())
    }

    pub(super) fn value(&self, name: &str) -> Value {
        let (verdict, text) = self.parts();
        json!({ "name": name, "verdict": verdict, "detail": text })
    }
}

/// Returns, for each protocol, the kinds of steps and messages that its models know and that occurred in none of them.
pub(super) fn never_occurred(checked: &[Checked]) -> BTreeMap<&'static str, Vec<&'static str>> {
    let mut kinds = BTreeMap::new();
    for Checked { model, report, .. } in checked {
        for (kind, has_occurred) in &report.occurred {
            *kinds.entry((model.subject(), *kind)).or_insert(false) |= has_occurred;
        }
    }
    let mut never: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for ((protocol, kind), _) in kinds.into_iter().filter(|it| !it.1) {
        never.entry(protocol).or_default().push(kind);
    }
    never
}

/// Formats what never occurred, and the parts that were not run.
pub(super) fn describe_gaps(checked: &[Checked], not_run: &[String]) -> String {
    let mut text = String::new();
    for (protocol, kinds) in never_occurred(checked) {
        let place = if checked.len() == 1 || protocol == "other" {
            String::new()
        } else {
            format!(" in {protocol}")
        };
        let _ = writeln!(text, "{:<20} never occurred{place}: {}", "", kinds.join("; "));
    }
    if !not_run.is_empty() {
        let _ = writeln!(text, "{:<20} not run: {}", "", not_run.join("; "));
    }
    text
}
