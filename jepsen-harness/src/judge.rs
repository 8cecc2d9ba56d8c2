//! Checks a recorded history against the consistency model of its workload.
//!
//! The checker reads the history file, so `lincheck check` with the arguments of
//! [`Question::arguments`] reproduces the verdict.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use lincheck::explain::{CellFormatter, ObjectFormatter};
use lincheck::format::record::{Entry, Kind};
use lincheck::format::{
    Dialect, Document, FormatError, Problem, Vocabulary, json_lines, objects, read_with,
    transactions,
};
use lincheck::judge::Finding;
use lincheck::levels::isolation::{self, History, Isolation, Listing, Objects};
use lincheck::levels::session::{self, Guarantee};
use lincheck::models::counter::Counter;
use lincheck::models::set::Set;
use lincheck::{Budget, Cell, ResourceLimits};

use crate::workload::Question;

/// The time limit for the checker's search. A history of unique values takes milliseconds, so the
/// limit matters only for the much harder histories that a broken cluster can produce.
pub(crate) const SEARCH_MAX: Duration = Duration::from_mins(1);

pub(crate) const NOTHING_SUCCEEDED: &str = "no operation succeeded, so nothing was shown";

/// What the checker found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// Some valid order of the operations explains the history.
    Legal {
        /// The number of operations checked, which excludes those that certainly had no effect.
        operations: usize,
        /// How long the search took.
        took: Duration,
    },
    /// No valid order of the operations explains the history.
    Illegal {
        /// A one-sentence description of the violation.
        summary: String,
        /// The invalid part of the history, as text and as a diagram.
        explanation: String,
    },
    /// The search gave up.
    Undecided {
        /// Why there is no verdict.
        reason: String,
    },
}

/// Checks the history in a file.
///
/// # Errors
///
/// If the file cannot be read or is not a history at all.
pub fn judge(history: &Path, question: Question) -> Result<Judgement> {
    let name = || format!("history {}", history.display());
    let text = fs::read_to_string(history).with_context(name)?;
    match judged(&text, question) {
        // No client sent a request. The file is valid, but there is nothing to check.
        Err(error) if error.problem == Problem::Empty => {
            Ok(Judgement::Undecided { reason: error.problem.to_string() })
        }
        Ok(Judgement::Legal { .. }) if !has_success(&text) => {
            Ok(Judgement::Undecided { reason: NOTHING_SUCCEEDED.to_owned() })
        }
        judged => judged.with_context(name),
    }
}

fn has_success(text: &str) -> bool {
    let is_ok =
        |line| matches!(json_lines::entry(line), Ok(Entry::Event(it)) if it.kind == Kind::Ok);
    text.lines().any(is_ok)
}

/// Checks the list-append transactions in a file, as `lincheck check --model list-append` does.
pub(crate) fn judge_lists(history: &Path) -> Result<Judgement> {
    let name = || format!("history {}", history.display());
    let text = fs::read_to_string(history).with_context(name)?;
    let lists = History::read(Objects::Lists, None, |each| json_lines::read(&text, each));
    Ok(strictly_serializable(&lists.with_context(name)?))
}

fn strictly_serializable(history: &History) -> Judgement {
    let [.., strict] = Isolation::ALL;
    let limits = ResourceLimits::new(Some(SEARCH_MAX), None);
    match isolation::judge(history, strict, Listing::IfViolated, &limits) {
        Ok(report) => converted(report.judgement),
        Err(ambiguous) => Judgement::Undecided { reason: ambiguous.to_string() },
    }
}

/// Checks the item history in a file against all four session guarantees, as
/// `lincheck check --model item --level session` does.
pub(crate) fn judge_session_guarantees(history: &Path) -> Result<Judgement> {
    let name = || format!("history {}", history.display());
    let text = fs::read_to_string(history).with_context(name)?;
    sessions(&text, &Guarantee::ALL).with_context(name)
}

fn sessions(text: &str, guarantees: &[Guarantee]) -> Result<Judgement, FormatError> {
    let vocabulary = Vocabulary::Item;
    let document = read(&vocabulary, text)?;
    let formatter = CellFormatter { vocabulary, names: &document.names };
    let limits = ResourceLimits::new(Some(SEARCH_MAX), None);
    Ok(converted(session::judge(&document, guarantees, &formatter, &limits)))
}

fn judged(text: &str, question: Question) -> Result<Judgement, FormatError> {
    let budget = Budget::time(SEARCH_MAX);
    Ok(match question {
        Question::Items => cells(text, Vocabulary::Item, &budget)?,
        Question::Registers => cells(text, Vocabulary::CasRegister, &budget)?,
        Question::Counters => {
            let document = read(&objects::Counters, text)?;
            let formatter = ObjectFormatter { names: &document.names };
            converted(lincheck::judge::judge(&document, &Counter, &formatter, &budget))
        }
        Question::Sets => {
            let document = read(&objects::Sets, text)?;
            let formatter = ObjectFormatter { names: &document.names };
            converted(lincheck::judge::judge(&document, &Set, &formatter, &budget))
        }
        Question::Transactions => {
            let document = transactions::read_with(|each| json_lines::read(text, each))?;
            match History::of_versioned(document) {
                Ok(history) => strictly_serializable(&history),
                Err(ambiguous) => Judgement::Undecided { reason: ambiguous.to_string() },
            }
        }
        Question::Sessions => sessions(text, &[Guarantee::MonotonicReads])?,
    })
}

fn cells(text: &str, vocabulary: Vocabulary, budget: &Budget) -> Result<Judgement, FormatError> {
    let document = read(&vocabulary, text)?;
    let formatter = CellFormatter { vocabulary, names: &document.names };
    Ok(converted(lincheck::judge::judge(&document, &Cell, &formatter, budget)))
}

fn read<D: Dialect>(dialect: &D, text: &str) -> Result<Document<D::Action>, FormatError> {
    read_with(dialect, |each| json_lines::read(text, each))
}

pub(crate) fn converted(judged: lincheck::judge::Judgement) -> Judgement {
    match judged.finding {
        Finding::Legal(_) => {
            Judgement::Legal { operations: judged.operations, took: judged.elapsed }
        }
        Finding::Illegal { explanation, .. } => Judgement::Illegal {
            explanation: format!("{}\n{}", explanation.picture, explanation.prose),
            summary: explanation.summary,
        },
        Finding::Undecided { reason } => Judgement::Undecided { reason },
    }
}
