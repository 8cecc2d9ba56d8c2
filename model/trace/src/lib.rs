//! Traces: step-by-step records of a run of a few nodes, in a form that both people and programs
//! can read.
//!
//! ```
//! use ringleader_trace::{Trace, diagram};
//!
//! let trace = Trace::from_json(r#"{"version": 1, "model": "echo", "nodes": 2, "property": "silence",
//!     "steps": [{"node": 1, "from": 0, "what": "ping"}]}"#)?;
//! assert!(diagram::text(&trace).contains("ping"));
//! # Ok::<(), ringleader_trace::TraceError>(())
//! ```
//!
//! A trace is a JSON document, which a checker writes when it finds a counterexample. To replay a
//! trace, the checker looks up each step by name among the actions that are possible at that point.
//! [`diagram`] draws a trace as a sequence diagram in text, and [`html`] draws it as a web page.
//!
//! A counterexample to a liveness property is a *lasso*: a stem followed by a cycle. Its last step
//! is only a marker that says which steps repeat forever.
#![forbid(unsafe_code)]

pub mod diagram;
pub mod html;

use serde::{Deserialize, Serialize};

/// The version of the format that this crate writes. Later versions only add fields.
pub const VERSION: u32 = 1;

/// The maximum number of steps in a trace. This is far more than any shortest counterexample needs,
/// and it bounds what a corrupt file can make us allocate.
pub const STEPS_MAX: usize = 100_000;

/// The prefix of a note that is about more than its step's node. A diagram draws it across all columns.
pub const ASIDE: &str = "· ";

/// The end of the name of a step in which a message arrives, and also stays in the network.
pub const COPY: &str = " (a copy)";
/// The name of the step in which a node stops for good.
pub const STOP: &str = "stops for good";

/// The prefix of a lasso's last step, which is followed by the number of the cycle's first step.
const BACK: &str = "↺ back to step ";
/// The last step of a lasso without a cycle.
const STOPS: &str = "↺ nothing more happens";

/// A recorded run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    /// The version of the format.
    pub version: u32,
    /// The name of the model that produced the trace.
    pub model: String,
    /// The number of nodes.
    pub nodes: u8,
    /// The property that the trace violates, or of which it is an example.
    pub property: String,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

/// One step of a trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The node at which the step happened.
    pub node: u8,
    /// The sender, if the step is the delivery of a message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u8>,
    /// The name of the step, which identifies exactly one of the possible actions.
    pub what: String,
    /// Descriptions of the step's immediate effects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl Step {
    /// Returns the message that this step delivers, without what its name says about the delivery.
    #[must_use]
    pub fn message(&self) -> &str {
        let what = self.interrupted().map_or(&*self.what, |it| it.0);
        what.strip_suffix(COPY).unwrap_or(what)
    }

    /// If a fault interrupts this step, returns the name of the whole step, and whether the node stops for good.
    #[must_use]
    pub fn interrupted(&self) -> Option<(&str, bool)> {
        let before = |text, is_stop| Some((self.what.rsplit_once(text)?.0, is_stop));
        before("; crashes before ", false).or_else(|| before("; stops before ", true))
    }

    /// Returns whether the node stops for good in this step.
    fn is_stop(&self) -> bool {
        self.what == STOP || self.interrupted().is_some_and(|it| it.1)
    }
}

/// Formats the step on one line, with the node at which it happens and without its notes.
impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.from {
            Some(from) => write!(f, "{from} to {}: {}", self.node, self.what),
            None => write!(f, "node {}: {}", self.node, self.what),
        }
    }
}

/// Why a text is not a trace.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TraceError {
    /// The text is not a JSON document with the structure of a trace.
    #[error("not a trace: {0}")]
    Format(serde_json::Error),
    /// The trace has an unsupported format version, such as a later one.
    #[error("trace version {found}, this program reads up to {VERSION}")]
    Version {
        /// The version in the document.
        found: u32,
    },
    /// The trace has more than `STEPS_MAX` steps.
    #[error("trace of {found} steps, at most {STEPS_MAX} are read")]
    TooLong {
        /// How many steps the document has.
        found: usize,
    },
    /// A step names a node that the trace does not have.
    #[error("step {step}: node {node} of {nodes}")]
    NoSuchNode {
        /// The number of the step, counted from 1.
        step: usize,
        /// The node that the step names.
        node: u8,
        /// The number of nodes in the trace.
        nodes: u8,
    },
}

impl Trace {
    /// Reads a trace.
    ///
    /// # Errors
    ///
    /// When the text is not a trace of a known version, is too long, or names a node that it does
    /// not have.
    pub fn from_json(text: &str) -> Result<Self, TraceError> {
        let trace: Self = serde_json::from_str(text).map_err(TraceError::Format)?;
        if trace.version != VERSION {
            return Err(TraceError::Version { found: trace.version });
        }
        if trace.steps.len() > STEPS_MAX {
            return Err(TraceError::TooLong { found: trace.steps.len() });
        }
        let nodes = trace.nodes;
        for (number, step) in trace.steps.iter().enumerate() {
            let named = [Some(step.node), step.from];
            if let Some(node) = named.into_iter().flatten().find(|&node| node >= nodes) {
                return Err(TraceError::NoSuchNode { step: number + 1, node, nodes });
            }
        }
        Ok(trace)
    }

    /// Turns the trace into a lasso, in which the steps after the first `stem` steps repeat
    /// forever. If there are no such steps, the lasso represents a run that stops.
    pub fn close_lasso(&mut self, stem: usize) {
        let what =
            if stem < self.steps.len() { format!("{BACK}{}", stem + 1) } else { STOPS.to_owned() };
        self.steps.push(Step { node: 0, from: None, what, notes: Vec::new() });
    }

    /// Puts steps before the first one.
    pub fn prepend(&mut self, steps: &[Step]) {
        let stem = self.lasso().map(|it| it.0.len());
        self.steps.splice(..0, steps.iter().cloned());
        if let Some(stem) = stem {
            self.steps.pop();
            self.close_lasso(stem + steps.len());
        }
    }

    /// Returns the stem and the cycle, if the trace is a lasso. The cycle is empty if the run
    /// stops.
    #[must_use]
    pub fn lasso(&self) -> Option<(&[Step], &[Step])> {
        let (last, steps) = self.steps.split_last()?;
        if last.what == STOPS {
            return Some((steps, &[]));
        }
        let first: usize = last.what.strip_prefix(BACK)?.parse().ok()?;
        (1..=steps.len()).contains(&first).then(|| steps.split_at(first - 1))
    }

    /// Returns the steps before the cycle, and the steps of the cycle. The cycle is empty unless
    /// the trace is a lasso.
    fn parts(&self) -> (&[Step], &[Step]) {
        self.lasso().unwrap_or((&self.steps, &[]))
    }

    /// Describes how a lasso continues after its last step. Returns `None` if the trace is not a
    /// lasso.
    fn future(&self) -> Option<String> {
        let (stem, cycle) = self.lasso()?;
        Some(match cycle.len() {
            0 => format!("the run may stop after {}", count_steps(stem.len())),
            1 => format!("step {} repeats for ever", stem.len() + 1),
            length => {
                format!("steps {} to {} repeat for ever", stem.len() + 1, stem.len() + length)
            }
        })
    }

    /// Serializes the trace as JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        let text = serde_json::to_string_pretty(self);
        // Serialization cannot fail, because a trace holds only text and numbers.
        text.unwrap_or_default() + "\n"
    }
}

/// Formats a number of steps, such as "1 step" or "3 steps".
fn count_steps(count: usize) -> String {
    format!("{count} step{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trace() -> Trace {
        let campaign =
            Step { node: 0, from: None, what: "campaigns".into(), notes: vec!["t1".into()] };
        let vote = Step { node: 1, from: Some(0), what: "RequestVote t1".into(), notes: vec![] };
        let steps = vec![campaign, vote];
        Trace { version: 1, model: "m".into(), nodes: 3, property: "P".into(), steps }
    }

    #[test]
    fn a_trace_survives_its_own_format() {
        assert_eq!(Trace::from_json(&trace().to_json()).unwrap(), trace());
    }

    #[test]
    fn a_lasso_survives_the_format_and_is_drawn() {
        let closed = |stem| {
            let mut trace = trace();
            trace.close_lasso(stem);
            Trace::from_json(&trace.to_json()).unwrap()
        };
        let steps = trace().steps;
        assert_eq!(trace().lasso(), None);
        for stem in 0..=2 {
            assert_eq!(closed(stem).lasso(), Some(steps.split_at(stem)));
        }
        let text = diagram::text(&closed(1));
        let margins: Vec<String> = text.lines().map(|it| it.chars().take(6).collect()).collect();
        assert_eq!(margins[3..], ["      ", "    ┌▶", "    │ ", "  2 │ ", "    └─", "step 2"]);
        assert!(text.ends_with("step 2 repeats for ever: P\n"), "{text}");
        assert!(diagram::text(&closed(2)).ends_with("the run may stop after 2 steps: P\n"));
        let page = html::page(&closed(1), "", "P");
        assert!(page.contains("<path class=\"sent\"") && page.contains("2 repeats for ever"));
        for first in ["0", "3", "x"] {
            let json = closed(1).to_json().replace("step 2", &format!("step {first}"));
            assert_eq!(Trace::from_json(&json).unwrap().lasso(), None);
        }
    }

    #[test]
    fn what_is_not_a_trace_is_refused_with_a_reason() {
        let check = |text: &str, reason: &str| {
            let error = Trace::from_json(text).unwrap_err().to_string();
            assert!(error.starts_with(reason), "{error}");
        };
        check("", "not a trace: EOF");
        check("{\"version\":1}", "not a trace: missing field `model`");
        let json = trace().to_json();
        check(&json[..json.len() / 2], "not a trace");
        check(&json.replace("\"version\": 1", "\"version\": 9"), "trace version 9");
        check(&json.replace("\"node\": 1", "\"node\": 7"), "step 2: node 7 of 3");
    }
}
