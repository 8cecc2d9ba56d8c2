//! Checks the transactions that were read from a file, and describes the verdict and its evidence.

use std::fmt::Write as _;
use std::time::Instant;

use super::anomaly::{Anomaly, TransactionFormatter};
use super::list_append::{self, Ambiguous, Ending, Inferred, ListOperation, Observed};
use super::read_write::{self, VersionedOperation};
use super::{RealTime, Verdict, check_inferred_within};
use crate::checker::Cost;
use crate::explain::excerpt;
use crate::format::Fault;
use crate::format::transactions::{TransactionDialect, TransactionDocument};
use crate::history::Operation;
use crate::judge::{Finding, Judgement};
use crate::limits::ResourceLimits;
use crate::token::{Names, Token};

/// A kind of transaction operation whose histories can be checked.
pub trait Judged: TransactionDialect {
    /// Infers the version that each operation read or wrote.
    ///
    /// # Errors
    /// Fails if versions can be told apart only by their values, and those values are not distinct.
    fn infer(transactions: &[Observed<Self>]) -> Result<Inferred, Ambiguous>;

    /// Describes the operation. `answered` is true if its result is known.
    fn words(&self, names: &Names, answered: bool) -> String;

    /// Describes a version of a key.
    fn version(inferred: &Inferred, names: &Names, key: u32, version: u64) -> String;
}

impl Judged for ListOperation {
    fn infer(transactions: &[Observed<Self>]) -> Result<Inferred, Ambiguous> {
        list_append::infer(transactions)
    }

    fn words(&self, names: &Names, answered: bool) -> String {
        match self {
            Self::Append { key, value } => {
                format!("append {} to {}", names.show(*value), names.show(*key))
            }
            Self::Read { key, .. } if !answered => format!("read {} -> ?", names.show(*key)),
            Self::Read { key, seen } => {
                format!("read {} -> {}", names.show(*key), list(names, seen))
            }
        }
    }

    fn version(inferred: &Inferred, names: &Names, key: u32, version: u64) -> String {
        let longest = inferred.longest.get(key as usize).map_or(&[][..], Vec::as_slice);
        let length = usize::try_from(version).unwrap_or(usize::MAX).min(longest.len());
        match longest[..length].last() {
            None => "the empty list".to_owned(),
            Some(last) => format!("the list that ends with {}", names.show(*last)),
        }
    }
}

impl Judged for VersionedOperation {
    fn infer(transactions: &[Observed<Self>]) -> Result<Inferred, Ambiguous> {
        read_write::infer(transactions)
    }

    fn words(&self, names: &Names, answered: bool) -> String {
        let show = |value: Option<Token>| {
            value.map_or("absent".to_owned(), |value| names.show(value).to_string())
        };
        match *self {
            Self::Write { key, value, version } => {
                let version =
                    version.map_or(String::new(), |version| format!(" as version {version}"));
                format!("write {} to {}{version}", show(value), names.show(key))
            }
            Self::Read { key, .. } if !answered => format!("read {} -> ?", names.show(key)),
            Self::Read { key, value, version } => {
                format!("read {} -> {}, version {version}", names.show(key), show(value))
            }
        }
    }

    fn version(_: &Inferred, _: &Names, _: u32, version: u64) -> String {
        match version {
            0 => "the state before all".to_owned(),
            _ => format!("version {version}"),
        }
    }
}

/// The maximum number of list elements that a sentence shows.
const LISTED_MAX: usize = 12;

fn list(names: &Names, values: &[Token]) -> String {
    let skipped = values.len().saturating_sub(LISTED_MAX);
    let shown: Vec<String> =
        values[skipped..].iter().map(|value| names.show(*value).to_string()).collect();
    let dots = if skipped > 0 { ".. " } else { "" };
    format!("[{dots}{}]", shown.join(" "))
}

struct DocumentFormatter<'a, O> {
    document: &'a TransactionDocument<O>,
    inferred: &'a Inferred,
}

impl<O: Judged> TransactionFormatter for DocumentFormatter<'_, O> {
    fn key(&self, key: u32) -> String {
        let token = self.inferred.keys.get(key as usize);
        token.map_or("?".to_owned(), |token| self.document.names.show(*token).to_string())
    }

    fn version(&self, key: u32, version: u64) -> String {
        O::version(self.inferred, &self.document.names, key, version)
    }

    fn transaction(&self, at: u32) -> String {
        words(self.document, &self.document.transactions[at as usize])
    }
}

/// Describes all operations of a transaction.
#[must_use]
pub fn words<O: Judged>(document: &TransactionDocument<O>, observed: &Observed<O>) -> String {
    let answered = matches!(observed.ending, Ending::Committed(_));
    let operations: Vec<String> =
        observed.operations.iter().map(|it| it.words(&document.names, answered)).collect();
    operations.join(", ")
}

/// Converts the transactions to operations whose action is a textual description.
#[must_use]
pub fn as_operations<O: Judged>(document: &TransactionDocument<O>) -> Vec<Operation<String>> {
    let operation = |observed: &Observed<O>| {
        let returned = match observed.ending {
            Ending::Committed(returned) => Some(returned),
            Ending::Aborted | Ending::Unknown => None,
        };
        let aborted = if observed.ending == Ending::Aborted { " (aborted)" } else { "" };
        Operation {
            process: u64::from(observed.process),
            action: words(document, observed) + aborted,
            invoked: observed.invoked,
            returned,
            index: observed.line as usize,
        }
    };
    document.transactions.iter().map(operation).collect()
}

/// The most bytes that inferring versions takes for each transaction. `isolation` checks its own needs.
const BYTES_PER_TRANSACTION: usize = 96;

/// The most bytes that inferring versions takes for each access.
const BYTES_PER_ACCESS: usize = 48;

/// Checks a history, and returns the verdict with its evidence.
///
/// # Errors
/// Fails if versions can be told apart only by their values, and those values are not distinct.
pub fn judge<O: Judged>(
    document: &TransactionDocument<O>,
    real_time: RealTime,
    limits: &ResourceLimits,
) -> Result<Judgement, Ambiguous> {
    let start = Instant::now();
    let observed = &document.transactions;
    let accesses: usize = observed.iter().map(|it| it.operations.len()).sum();
    let bytes = observed.len() * BYTES_PER_TRANSACTION + accesses * BYTES_PER_ACCESS;
    if let Err(shortage) = limits.look_ahead(bytes as u64) {
        return Ok(Judgement {
            finding: Finding::Undecided { reason: format!("{shortage} ran out") },
            operations: observed.len(),
            unknown: observed.iter().filter(|it| it.ending == Ending::Unknown).count(),
            elapsed: start.elapsed(),
            cost: Cost::default(),
        });
    }
    let inferred = O::infer(&document.transactions)?;
    let verdict = limits.look().and_then(|()| check_inferred_within(&inferred, real_time, limits));
    let elapsed = start.elapsed();
    let finding = match verdict {
        Err(shortage) => Finding::Undecided { reason: format!("{shortage} ran out") },
        Ok(verdict) => tell(verdict, document, &inferred),
    };
    let is_unknown = |it: &&Observed<O>| it.ending == Ending::Unknown;
    Ok(Judgement {
        finding,
        operations: document.transactions.len(),
        unknown: document.transactions.iter().filter(is_unknown).count(),
        elapsed,
        cost: Cost::default(),
    })
}

/// Converts a verdict to a finding that describes its evidence.
fn tell<O: Judged>(
    verdict: Verdict,
    document: &TransactionDocument<O>,
    inferred: &Inferred,
) -> Finding {
    let formatter = DocumentFormatter { document, inferred };
    match verdict {
        Verdict::Legal(order) => Finding::Legal(order.into_iter().map(|at| at as usize).collect()),
        Verdict::Undecided { transaction, key } => {
            let line = document.transactions[transaction as usize].line;
            let key = formatter.key(key);
            Finding::Undecided {
                reason: format!(
                    "the version of the write to {key} of line {line}, of unknown outcome, was \
                     seen by nobody, while another write of it was"
                ),
            }
        }
        Verdict::Illegal(anomalies) => illegal(&anomalies, inferred, &formatter, &document.faults),
    }
}

fn illegal<O: Judged>(
    anomalies: &[Anomaly],
    inferred: &Inferred,
    formatter: &DocumentFormatter<'_, O>,
    faults: &[Fault],
) -> Finding {
    let worst = &anomalies[0];
    let transactions = &inferred.transactions;
    let summary = worst.summary(transactions);
    let mut prose = worst.prose(transactions, formatter);
    for other in &anomalies[1..] {
        let sentence = format!("Also: {}.", other.summary(transactions));
        if !prose.contains(&sentence) {
            let _ = writeln!(prose, "{sentence}");
        }
    }
    let mut positions: Vec<usize> =
        worst.transactions().into_iter().map(|at| at as usize).collect();
    positions.sort_unstable();
    let operations = as_operations(formatter.document);
    let part: Vec<Operation<String>> = positions.iter().map(|at| operations[*at].clone()).collect();
    let failing = worst.evidence[0].to as usize;
    let failing = positions.iter().position(|at| *at == failing).unwrap_or(0);
    excerpt(String::new(), (positions, &part), failing, (summary, prose), faults)
}
