//! Checks a recorded history for the property that its workload promises.
//!
//! The checker reads the history file, so `lincheck check` with the model and the level of the
//! [`Property`] reproduces the verdict.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use lincheck::explain::{CellFormatter, ObjectFormatter};
use lincheck::format::dialect::Each;
use lincheck::format::record::{Entry, Kind};
use lincheck::format::{FormatError, Vocabulary, json_lines, objects, read_with};
use lincheck::levels::causal::{self, Causality};
use lincheck::levels::isolation::{self, History, Isolation, Listing, Objects};
use lincheck::levels::sequential;
use lincheck::levels::session::{self, Guarantee};
use lincheck::models::counter::Counter;
use lincheck::models::set::Set;
use lincheck::{Budget, Cell, Finding, Report, workloads};

use crate::verdict::{Row, Verdict, grouped};

/// The limit for the checker's search. A history of unique values takes milliseconds, so the limit
/// matters only for the much harder histories that a broken cluster can produce.
const BUDGET: Budget = Budget::time(Duration::from_mins(1));

pub(crate) const LINEARIZABLE: &str = "linearizable";
pub(crate) const STRICT: &str = "strict-serializable";

/// The data type that a workload's history is checked against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Data {
    Registers,
    Items,
    Counters,
    Sets,
    GrowingSets,
    Lists,
    TransactionalRegisters,
    Accounts,
}

impl Data {
    /// Returns the model, as `lincheck` names it.
    pub(crate) fn model(self) -> &'static str {
        match self {
            Self::Registers => "cas-register",
            Self::Items => "item",
            Self::Counters => "counter",
            Self::Sets | Self::GrowingSets => "set",
            Self::Lists => "list-append",
            Self::TransactionalRegisters => "rw-register",
            Self::Accounts => "versioned",
        }
    }

    /// Returns the levels at which a history can be checked, as `lincheck` names them.
    pub(crate) fn levels(self) -> Vec<&'static str> {
        match self {
            Self::Registers | Self::Items => {
                let levels = [LINEARIZABLE, "sequential", "causal-plus", "causal", "session"];
                levels.into_iter().chain(Guarantee::ALL.map(Guarantee::name)).collect()
            }
            Self::Counters | Self::Sets => vec![LINEARIZABLE],
            Self::GrowingSets => vec!["final-read"],
            Self::Lists | Self::TransactionalRegisters | Self::Accounts => {
                Isolation::ALL.iter().chain(Isolation::INTERMEDIATE).map(|it| it.name()).collect()
            }
        }
    }
}

/// What a history is checked for: a data type, and one of its [levels](Data::levels).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Property {
    pub(crate) data: Data,
    pub(crate) level: &'static str,
}

impl Property {
    /// Returns the arguments with which `lincheck check` checks the same property.
    pub(crate) fn arguments(self) -> String {
        format!("--model {} --level {}", self.data.model(), self.level)
    }

    /// Checks the history in a file. If the file is not a history, the error is a [`FormatError`].
    pub(crate) fn judge(self, history: &Path) -> Result<Report> {
        let name = || format!("history {}", history.display());
        let text = fs::read_to_string(history).with_context(name)?;
        let is_ok =
            |line| matches!(json_lines::entry(line), Ok(Entry::Event(it)) if it.kind == Kind::Ok);
        if !text.lines().any(is_ok) {
            return Ok(undecided("no operation succeeded, so nothing was shown".to_owned()));
        }
        self.judge_text(&text).with_context(name)
    }

    fn judge_text(self, text: &str) -> Result<Report, FormatError> {
        let source = |each: Each<'_>| json_lines::read(text, each);
        Ok(match self.data {
            Data::Registers => self.cells(Vocabulary::CasRegister, text)?,
            Data::Items => self.cells(Vocabulary::Item, text)?,
            Data::Counters => {
                let document = read_with(&objects::Counters, source)?;
                let formatter = ObjectFormatter { names: &document.names };
                lincheck::judge::judge(&document, &Counter, &formatter, &BUDGET)
            }
            Data::Sets => {
                let document = read_with(&objects::Sets, source)?;
                let formatter = ObjectFormatter { names: &document.names };
                lincheck::judge::judge(&document, &Set, &formatter, &BUDGET)
            }
            Data::GrowingSets => {
                let workload = workloads::Workload::Set;
                workloads::judge(&workload.read(source)?, workload, None, None)
            }
            Data::Lists => self.transactions(&History::read(Objects::Lists, None, source)?),
            Data::TransactionalRegisters => {
                self.transactions(&History::read(Objects::Registers, None, source)?)
            }
            Data::Accounts => self.transactions(&History::read_versioned(source)?),
        })
    }

    fn cells(self, vocabulary: Vocabulary, text: &str) -> Result<Report, FormatError> {
        let document = read_with(&vocabulary, |each| json_lines::read(text, each))?;
        let (formatter, limits) =
            (CellFormatter { vocabulary, names: &document.names }, BUDGET.start());
        Ok(match (self.level, Causality::named(self.level)) {
            (LINEARIZABLE, _) => lincheck::judge::judge(&document, &Cell, &formatter, &BUDGET),
            ("sequential", _) => sequential::judge(&document, &Cell, &formatter, &BUDGET),
            (_, Some(level)) => causal::judge(&document, None, level, &formatter, &limits),
            (level, None) => {
                let mut guarantees = Guarantee::ALL.to_vec();
                guarantees.retain(|it| [it.name(), "session"].contains(&level));
                assert!(!guarantees.is_empty(), "{level} is no level of cells");
                session::judge(&document, None, &guarantees, &formatter, &limits)
            }
        })
    }

    fn transactions(self, history: &History) -> Report {
        let level = Isolation::named(self.level).expect("a level of transactions");
        // The strongest level allows no anomaly, so a legal history has none to list.
        let listing = if self.level == STRICT { Listing::IfViolated } else { Listing::Always };
        isolation::judge(history, level, listing, &BUDGET.start())
            .unwrap_or_else(|ambiguous| undecided(ambiguous.to_string()))
    }
}

fn undecided(reason: String) -> Report {
    Report::new(Finding::Undecided { reason }, (0, 0), Duration::ZERO)
}

/// Returns the row of a verdict table that states the checker's verdict.
pub(crate) fn row(part: &str, report: &Report) -> Row {
    match &report.finding {
        Finding::Legal(_) => {
            let (operations, ms) = (grouped(report.operations as u64), report.elapsed.as_millis());
            Row::new(part, Verdict::Holds, format!("{operations} operations checked in {ms} ms"))
        }
        Finding::Illegal { explanation, .. } => {
            Row::new(part, Verdict::Violated, &explanation.summary)
        }
        Finding::Undecided { reason } => {
            Row::new(part, Verdict::Void, format!("undecided: {reason}"))
        }
    }
}

/// Adapts the [`row`] of a history that the run's report does not draw. A violation names the file.
/// A legal history is described by `detail`, and is void unless the clients did what it is to test.
pub(crate) fn of_extra_history(row: Row, file: &Path, is_exercised: bool, detail: String) -> Row {
    match row.verdict {
        Verdict::Holds if is_exercised => Row { detail, ..row },
        Verdict::Holds => Row { verdict: Verdict::Void, detail, ..row },
        Verdict::Violated => {
            Row { detail: format!("{}; see {}", row.detail, file.display()), ..row }
        }
        Verdict::Void => row,
    }
}

/// Returns the invalid part of an illegal history, as a diagram and as text.
pub(crate) fn counterexample(report: &Report) -> Option<String> {
    let Finding::Illegal { explanation, .. } = &report.finding else { return None };
    Some(format!("{}\n{}", explanation.picture, explanation.prose))
}

#[cfg(test)]
mod tests;
