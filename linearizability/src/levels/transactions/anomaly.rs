//! The anomalies of transactions, with their names from the literature and their explanations.

use std::fmt::Write as _;

use super::{NEVER, Transactions};

/// The kinds of anomalies, from most to least severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AnomalyClass {
    /// A read of a value that was never written.
    Garbage,
    /// A read contradicts an earlier read or write of the same transaction.
    Internal,
    /// A version was installed twice, or a value appears twice in a list.
    DuplicateWrite,
    /// Reads of one list that are not prefixes of one another (Elle, section 4.2).
    IncompatibleOrder,
    /// G1a, aborted read: a read of a value that an aborted transaction wrote (Adya, section
    /// 4.2.3).
    G1a,
    /// G1b, intermediate read: a read of a value that the writing transaction later overwrote.
    G1b,
    /// G0, write cycle: `ww` edges only.
    G0,
    /// G1c, circular information flow: `ww` and `wr` edges.
    G1c,
    /// Lost update: two transactions read the same version, and both installed a later one.
    LostUpdate,
    /// G-single, which includes read skew: a cycle with exactly one `rw` edge.
    GSingle,
    /// G2, which includes write skew: a cycle with several `rw` edges.
    G2,
    /// A G0 cycle that also needs real-time edges.
    G0RealTime,
    /// A G1c cycle that also needs real-time edges: a read from the future.
    G1cRealTime,
    /// A G-single cycle that also needs real-time edges: a stale read.
    GSingleRealTime,
    /// A G2 cycle that also needs real-time edges.
    G2RealTime,
}

impl AnomalyClass {
    /// Returns the name of the class, as printed on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Garbage => "garbage-read",
            Self::Internal => "internal",
            Self::DuplicateWrite => "duplicate-write",
            Self::IncompatibleOrder => "incompatible-order",
            Self::G1a => "G1a",
            Self::G1b => "G1b",
            Self::G0 => "G0",
            Self::G1c => "G1c",
            Self::LostUpdate => "lost-update",
            Self::GSingle => "G-single",
            Self::G2 => "G2",
            Self::G0RealTime => "G0-realtime",
            Self::G1cRealTime => "G1c-realtime",
            Self::GSingleRealTime => "G-single-realtime",
            Self::G2RealTime => "G2-realtime",
        }
    }
}

/// The reason why one transaction must come before another, or the version over which the two
/// conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// The second transaction installed the successor of a version that the first installed.
    WriteWrite {
        /// The key.
        key: u32,
        /// The version that the first transaction installed.
        version: u64,
    },
    /// The second transaction read a version that the first installed.
    WriteRead {
        /// The key.
        key: u32,
        /// The version that the first transaction installed.
        version: u64,
    },
    /// The second transaction installed the successor of a version that the first read.
    ReadWrite {
        /// The key.
        key: u32,
        /// The version that the first transaction read.
        version: u64,
    },
    /// The first transaction returned strictly before the second was invoked.
    RealTime,
    /// Both transactions are involved with this version. No order between them is implied.
    Version {
        /// The key.
        key: u32,
        /// The version.
        version: u64,
    },
}

/// A relation between two transactions, used as evidence of an anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The position of the first transaction.
    pub from: u32,
    /// The position of the second transaction. Equal to `from` if only one transaction is involved.
    pub to: u32,
    /// The relation between the two transactions.
    pub reason: Reason,
}

impl Dependency {
    /// Creates evidence that involves only one transaction.
    #[must_use]
    pub const fn alone(transaction: u32, reason: Reason) -> Self {
        Self { from: transaction, to: transaction, reason }
    }
}

/// A violation of serializability, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// The class of the anomaly.
    pub class: AnomalyClass,
    /// For a cycle, its edges, each starting where the previous one ends. Otherwise, the
    /// observation that is anomalous.
    pub evidence: Vec<Dependency>,
}

/// Formats the keys, versions and transactions of an anomaly.
pub trait TransactionFormatter {
    /// Formats a key, for example as `x`.
    fn key(&self, key: u32) -> String;
    /// Formats a version of a key, for example as `version 3` or `[1 2 3]`.
    fn version(&self, key: u32, version: u64) -> String;
    /// Formats all operations of a transaction in order, for example as
    /// `append x 3, read y -> [1 2]`.
    fn transaction(&self, at: u32) -> String;
}

#[doc(hidden)]
pub use TransactionFormatter as TransactionSpeech;

impl Anomaly {
    /// Whether the evidence is a cycle.
    #[must_use]
    pub fn is_cycle(&self) -> bool {
        self.class == AnomalyClass::LostUpdate && self.evidence.len() > 1
            || (self.class >= AnomalyClass::G0 && self.class != AnomalyClass::LostUpdate)
    }

    /// Returns the positions of the transactions involved, without duplicates.
    #[must_use]
    pub fn transactions(&self) -> Vec<u32> {
        let mut found = Vec::new();
        for edge in &self.evidence {
            for at in [edge.from, edge.to] {
                if !found.contains(&at) {
                    found.push(at);
                }
            }
        }
        found
    }

    /// Returns a one-sentence summary.
    #[must_use]
    pub fn summary(&self, transactions: &Transactions) -> String {
        let names: Vec<String> =
            self.transactions().iter().map(|at| name(transactions, *at)).collect();
        let what = if self.is_cycle() { "a cycle of" } else { "seen at" };
        format!("{}: {what} {}", self.class.name(), names.join(", "))
    }

    /// Returns the full explanation, which describes each edge and why the result is impossible.
    #[must_use]
    pub fn prose(
        &self,
        transactions: &Transactions,
        formatter: &impl TransactionFormatter,
    ) -> String {
        let mut prose = String::new();
        for edge in &self.evidence {
            let (from, to) = (name(transactions, edge.from), name(transactions, edge.to));
            let (key, version) = match edge.reason {
                Reason::WriteWrite { key, version }
                | Reason::WriteRead { key, version }
                | Reason::ReadWrite { key, version }
                | Reason::Version { key, version } => {
                    (formatter.key(key), formatter.version(key, version))
                }
                Reason::RealTime => (String::new(), String::new()),
            };
            let _ = match edge.reason {
                Reason::WriteWrite { .. } => writeln!(
                    prose,
                    "{from} must come before {to}, because it wrote {version} of {key} and the \
                     other wrote the next one."
                ),
                Reason::WriteRead { .. } if self.is_cycle() => writeln!(
                    prose,
                    "{from} must come before {to}, because it wrote {version} of {key}, which the \
                     other read."
                ),
                Reason::ReadWrite { .. } => writeln!(
                    prose,
                    "{from} must come before {to}, because it read {version} of {key} and the \
                     other wrote the next one."
                ),
                Reason::RealTime => {
                    let list = transactions.list();
                    let returned = list[edge.from as usize].returned;
                    let invoked = list[edge.to as usize].invoked;
                    writeln!(
                        prose,
                        "{from} must come before {to}, because it returned at {returned}, before \
                         the other was invoked at {invoked}."
                    )
                }
                Reason::WriteRead { .. } | Reason::Version { .. } => {
                    writeln!(prose, "{}", self.seen(&from, &to, &key, &version))
                }
            };
        }
        if self.is_cycle() {
            prose.push_str("So each of them must come before itself.\n");
        }
        prose
    }

    /// Describes an anomaly that concerns a single version and is not a cycle.
    fn seen(&self, from: &str, to: &str, key: &str, version: &str) -> String {
        match self.class {
            AnomalyClass::Garbage => {
                format!("{to} saw {version} of {key}, which nobody wrote.")
            }
            AnomalyClass::Internal => format!(
                "{to} saw {version} of {key}, which is not what it had seen or written itself \
                 before."
            ),
            AnomalyClass::DuplicateWrite if from == to => {
                format!("{to} saw a value twice in {version} of {key}, or wrote it twice.")
            }
            AnomalyClass::DuplicateWrite => {
                format!("{from} and {to} both wrote {version} of {key}.")
            }
            AnomalyClass::IncompatibleOrder => format!(
                "{from} and {to} read lists of {key} of which neither begins with the other: \
                 {version}."
            ),
            AnomalyClass::G1a => {
                format!("{to} saw {version} of {key}, which {from} wrote, but that was aborted.")
            }
            AnomalyClass::G1b => format!(
                "{to} saw {version} of {key}, which {from} wrote and overwrote itself: nobody else \
                 may see it."
            ),
            AnomalyClass::LostUpdate => format!(
                "{from} and {to} both read one version of {key} and both wrote {version}: one \
                 update is lost."
            ),
            AnomalyClass::G0
            | AnomalyClass::G1c
            | AnomalyClass::GSingle
            | AnomalyClass::G2
            | AnomalyClass::G0RealTime
            | AnomalyClass::G1cRealTime
            | AnomalyClass::GSingleRealTime
            | AnomalyClass::G2RealTime => format!("{from} and {to}: {version} of {key}."),
        }
    }
}

/// Names a transaction, for example as `the transaction by process 3 (line 17)`.
fn name(transactions: &Transactions, at: u32) -> String {
    let transaction = &transactions.list()[at as usize];
    let unknown = if transaction.returned == NEVER { ", outcome unknown" } else { "" };
    format!(
        "the transaction by process {} (line {}{unknown})",
        transaction.process, transaction.line
    )
}
