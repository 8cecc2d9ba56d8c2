//! Checks the history of a workload at the level that was chosen for it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use lincheck::explain::CellFormatter;
use lincheck::format::dialect::Each;
use lincheck::format::{Vocabulary, json_lines, read_with, transactions};
use lincheck::levels::causal::{self, Causality};
use lincheck::levels::isolation::{self, History, Isolation, Listing, Objects};
use lincheck::levels::sequential;
use lincheck::levels::session::{self, Guarantee};
use lincheck::{Budget, Cell, ResourceLimits, workloads};

use super::Unusable;
use super::workload::{Data, Workload};
use crate::judge::{self, Judgement, SEARCH_MAX, converted};
use crate::verdict::{Row, Verdict, grouped};
use crate::workload::{Counts, Question};

/// A consistency or isolation level at which a workload can be checked, identified by its name in
/// `lincheck`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Level {
    pub(super) name: &'static str,
}

impl Level {
    /// Looks up a workload's level by name, or returns its default level if `name` is `None`.
    pub(super) fn of(workload: Workload, name: Option<&str>) -> Result<Self> {
        let names: Vec<&'static str> = match workload.data {
            Data::Registers | Data::Items => {
                ["linearizable", "sequential", "causal-plus", "causal", "session"]
                    .into_iter()
                    .chain(Guarantee::ALL.map(Guarantee::name))
                    .collect()
            }
            Data::Counters | Data::Sets | Data::GrowingSets => vec![workload.level],
            Data::Lists | Data::TransactionalRegisters | Data::Accounts => {
                Isolation::ALL.iter().chain(Isolation::INTERMEDIATE).map(|it| it.name()).collect()
            }
        };
        let wanted = name.unwrap_or(workload.level);
        let name = names.iter().find(|it| **it == wanted);
        let name = name.with_context(|| {
            format!(
                "the workload {} has no level {wanted:?}; it has {}",
                workload.name,
                names.join(", ")
            )
        })?;
        Ok(Self { name })
    }
}

pub(super) struct Checked {
    pub(super) row: Row,
    pub(super) counterexample: Option<String>,
    /// The names of the anomalies among transactions, whether the level allows them or not.
    pub(super) anomalies: BTreeSet<String>,
}

pub(super) fn check(
    history: &Path,
    workload: Workload,
    level: Level,
    counts: Counts,
) -> Result<Checked> {
    let mut anomalies = BTreeSet::new();
    let judgement = if counts.acknowledged == 0 {
        Judgement::Undecided { reason: judge::NOTHING_SUCCEEDED.to_owned() }
    } else {
        let judged = judged(history, workload.data, level, &mut anomalies);
        judged
            .map_err(|error| Unusable(format!("the clients' replies are no history: {error:#}")))?
    };
    let (verdict, mut detail, counterexample) = match judgement {
        Judgement::Legal { operations, took } => {
            let detail = format!(
                "{} operations checked in {} ms",
                grouped(operations as u64),
                took.as_millis()
            );
            (Verdict::Holds, detail, None)
        }
        Judgement::Illegal { summary, explanation } => {
            (Verdict::Violated, summary, Some(explanation))
        }
        Judgement::Undecided { reason } => (Verdict::Void, format!("undecided: {reason}"), None),
    };
    if !anomalies.is_empty() {
        let lead = if verdict == Verdict::Holds { "allowed at this level" } else { "anomalies" };
        detail = format!(
            "{detail}; {lead}: {}",
            anomalies.iter().cloned().collect::<Vec<_>>().join(", ")
        );
    }
    let part = match level.name {
        name if name.ends_with("able") => format!("history is {name}"),
        name => format!("history satisfies {name}"),
    };
    Ok(Checked { row: Row::new(part, verdict, detail), counterexample, anomalies })
}

fn judged(
    history: &Path,
    data: Data,
    level: Level,
    anomalies: &mut BTreeSet<String>,
) -> Result<Judgement> {
    let text = fs::read_to_string(history).with_context(|| history.display().to_string())?;
    let source = |each: Each<'_>| json_lines::read(&text, each);
    let limits = ResourceLimits::new(Some(SEARCH_MAX), None);
    let transactions = match data {
        Data::Counters => return judge::judge(history, Question::Counters),
        Data::Sets => return judge::judge(history, Question::Sets),
        Data::Registers if level.name == "linearizable" => {
            return judge::judge(history, Question::Registers);
        }
        Data::Items if level.name == "linearizable" => {
            return judge::judge(history, Question::Items);
        }
        Data::Registers | Data::Items => {
            let vocabulary =
                if data == Data::Items { Vocabulary::Item } else { Vocabulary::CasRegister };
            let document = read_with(&vocabulary, source)?;
            let formatter = CellFormatter { vocabulary, names: &document.names };
            if level.name == "sequential" {
                return Ok(converted(sequential::judge(
                    &document,
                    &Cell,
                    &formatter,
                    &Budget::time(SEARCH_MAX),
                )));
            }
            if let Some(level) = Causality::named(level.name) {
                return Ok(converted(causal::judge(&document, level, &formatter, &limits)));
            }
            let guarantees = Guarantee::ALL
                .into_iter()
                .filter(|it| [it.name(), "session"].contains(&level.name));
            return Ok(converted(session::judge(
                &document,
                &guarantees.collect::<Vec<_>>(),
                &formatter,
                &limits,
            )));
        }
        Data::GrowingSets => {
            let workload = workloads::Workload::Set;
            return Ok(converted(workloads::judge(&workload.read(source)?, workload).judgement));
        }
        Data::Lists => History::read(Objects::Lists, None, source)?,
        Data::TransactionalRegisters => History::read(Objects::Registers, None, source)?,
        Data::Accounts => match History::of_versioned(transactions::read_with(source)?) {
            Ok(history) => history,
            Err(ambiguous) => return Ok(Judgement::Undecided { reason: ambiguous.to_string() }),
        },
    };
    let isolation = Isolation::named(level.name).context("no isolation level")?;
    let report = isolation::judge(&transactions, isolation, Listing::Always, &limits)?;
    anomalies.extend(report.anomalies.into_iter().map(|it| it.name));
    Ok(converted(report.judgement))
}
