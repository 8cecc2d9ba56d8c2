//! The report in which the check of every level and workload gives its verdict and its evidence.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::history::Operation;
use crate::search::Shortage;

/// A verdict, and what supports it.
#[derive(Clone, Debug)]
pub struct Report {
    /// Legal, illegal or undecided.
    pub finding: Finding,
    /// The number of operations in the history.
    pub operations: usize,
    /// The number of operations whose outcome is unknown.
    pub unknown: usize,
    /// The time taken to reach the verdict, not including the shrinking of a counterexample.
    pub elapsed: Duration,
    /// A warning about violations that a legal verdict could hide.
    pub warning: Option<String>,
    /// Notes on what the verdict assumes or tolerates.
    pub notes: Vec<String>,
    /// For a workload, how often each of its invariants is violated.
    pub violations: BTreeMap<&'static str, usize>,
    /// For transactions, up to ten anomalies of each class. Those that violate the level come first.
    pub anomalies: Vec<Anomaly>,
    /// The names of the isolation levels that the anomalies rule out.
    pub ruled_out: Vec<&'static str>,
    /// For illegal transactions, the prefix of the solver's commit order that can be executed.
    pub partial_order: Vec<usize>,
    /// The value that transactions read from registers but never wrote, if there is exactly one.
    pub unwritten: Option<String>,
    /// Whether some transaction's read does not identify its writer, because a value was written
    /// twice.
    pub is_ambiguous: bool,
}

impl Report {
    /// Creates a report without remarks. The pair holds the number of operations, and how many of
    /// them have an unknown outcome.
    #[must_use]
    pub fn new(finding: Finding, (operations, unknown): (usize, usize), elapsed: Duration) -> Self {
        Self {
            finding,
            operations,
            unknown,
            elapsed,
            warning: None,
            notes: Vec::new(),
            violations: BTreeMap::new(),
            anomalies: Vec::new(),
            ruled_out: Vec::new(),
            partial_order: Vec::new(),
            unwritten: None,
            is_ambiguous: false,
        }
    }

    /// Creates a report on `history` without remarks.
    pub(crate) fn on<A>(history: &[Operation<A>], finding: Finding, elapsed: Duration) -> Self {
        let unknown = history.iter().filter(|operation| !operation.is_known()).count();
        Self::new(finding, (history.len(), unknown), elapsed)
    }
}

/// The outcome of a check, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The history is legal. Holds the positions of the operations in an order that explains all
    /// results, and that has been verified by replaying it. Empty if the level asks for no order.
    Legal(Vec<usize>),
    /// The history is illegal, as a counterexample shows.
    Illegal {
        /// The key on which the violation occurs.
        key: String,
        /// The line of the first operation on that key that cannot be linearized.
        first_line: usize,
        /// A small set of operations that is illegal by itself.
        counterexample: Counterexample,
        /// The operations of the counterexample as text, one per line.
        listing: String,
        /// An explanation of why the counterexample is illegal.
        explanation: Explanation,
    },
    /// The budget ran out, or the history does not show enough.
    Undecided {
        /// Why there is no verdict, such as which resource ran out, and where.
        reason: String,
    },
}

impl Finding {
    /// `legal`, `illegal` or `undecided`.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Legal(_) => "legal",
            Self::Illegal { .. } => "illegal",
            Self::Undecided { .. } => "undecided",
        }
    }

    /// Returns one line on why the history is illegal or undecided, or `None` if it is legal.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Legal(_) => None,
            Self::Illegal { explanation, .. } => Some(&explanation.summary),
            Self::Undecided { reason } => Some(reason),
        }
    }
}

impl From<Shortage> for Finding {
    fn from(shortage: Shortage) -> Self {
        Self::Undecided { reason: format!("{shortage} ran out") }
    }
}

/// A human-readable explanation of a counterexample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// One sentence that says which operation is impossible.
    pub summary: String,
    /// The full explanation, on several lines.
    pub prose: String,
    /// A text diagram with one lane for each process.
    pub picture: String,
}

/// An occurrence of a phenomenon that some isolation levels forbid.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Anomaly {
    /// The name of the anomaly's class, such as `G1a` or `G-single-realtime`.
    pub name: String,
    /// The positions of the transactions involved.
    pub transactions: Vec<usize>,
    /// The line numbers of the transactions, in the same order as `transactions`.
    pub lines: Vec<usize>,
    /// The edges of the cycle, if the anomaly is a cycle. Each edge starts where the previous one
    /// ends.
    pub cycle: Vec<Dependency>,
    /// A one-line description of the anomaly.
    pub summary: String,
    /// The explanation, a sentence on each line. `T17` is the transaction invoked at line 17.
    pub prose: String,
    /// The names of the levels that forbid the anomaly.
    pub rules_out: Vec<&'static str>,
    /// Whether the anomaly depends on an order of versions that was inferred by assuming that a
    /// level holds.
    pub is_inferred: bool,
}

/// An edge of a cycle.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Dependency {
    /// The position of the transaction that must come first.
    pub from: usize,
    /// The position of the transaction that must come second.
    pub to: usize,
    /// `ww`, `wr`, `rw`, `process` or `realtime`.
    pub kind: &'static str,
    /// The key that causes a `ww`, `wr` or `rw` dependency.
    pub key: Option<String>,
    /// One sentence that explains the dependency.
    pub reason: String,
}

/// A few operations that are illegal by themselves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// The positions of the operations in the history, in the order of invocation.
    pub positions: Vec<usize>,
    /// Operations that returned after this time are treated as having an unknown outcome.
    pub cut: u64,
}

impl Counterexample {
    /// Returns the operations of the counterexample. Those that returned after the cut have an
    /// unknown outcome.
    #[must_use]
    pub fn operations<A: Clone>(&self, history: &[Operation<A>]) -> Vec<Operation<A>> {
        let copy = |position: &usize| {
            let mut operation = history[*position].clone();
            operation.returned = operation.returned.filter(|returned| *returned <= self.cut);
            operation
        };
        self.positions.iter().map(copy).collect()
    }
}
