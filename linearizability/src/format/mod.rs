//! Reads histories from files, and writes them.
//!
//! [`Format::read`] parses a file into a sequence of [`Entry`](record::Entry) values. A [`Dialect`] maps
//! the names and values in those entries to a model's operations ([`Vocabulary`], [`texts`],
//! [`objects`]). Any format can be combined with any dialect. [`jepsen`] and [`knossos`] implement the
//! conventions of those tools. Transactions are read by [`isolation`](crate::levels::isolation),
//! because each consists of several operations.
//!
//! Text must be UTF-8, without a byte order mark. Reading never panics on any input;
//! errors name the line and what was expected.

pub mod datum;
mod decimal;
mod detect;
pub mod edn;
mod encoding;
mod independent;
mod json;
mod json_layout;
pub mod record;

pub mod binary;
pub mod jepsen;
mod jepsen_edn;
mod jepsen_json;
mod jepsen_log;
pub mod json_lines;

pub mod dialect;

pub mod cells;
pub mod knossos;
pub mod multi_register;
mod nodes;
pub mod objects;
pub mod siblings;
pub mod texts;

pub use cells::Vocabulary;
pub use dialect::{Dialect, read_with};
pub use nodes::Nodes;

use crate::history::{EventError, Operation};
use crate::search::Shortage;
use crate::token::Names;
use dialect::Each;

/// A history as read from a file.
#[derive(Clone, Debug)]
pub struct Document<A> {
    /// The operations. The `index` of each is the line number of its invocation.
    pub operations: Vec<Operation<A>>,
    /// The texts of keys and values.
    pub names: Names,
    /// The faults that were injected during the history. They do not affect the verdict.
    pub faults: Vec<Fault>,
}

/// An annotation: a fault began or ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The kind of fault, such as `kill` or `partition`.
    pub(crate) kind: String,
    /// The affected node, if the fault affects a single node.
    pub(crate) node: Option<u64>,
    /// Whether this event marks the end of the fault and not its start.
    pub(crate) ended: bool,
    /// The time of the event.
    pub time: u64,
}

/// A file format for histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub enum Format {
    /// One JSON object per event and line
    JsonLines,
    /// Jepsen's jepsen.log or history.txt
    JepsenLog,
    /// Jepsen's history.edn
    JepsenEdn,
    /// A Jepsen history in JSON, as elle-cli reads it
    JepsenJson,
    /// Porcupine's key-value text
    Porcupine,
    /// A compact binary form of any of these
    Binary,
}

impl Format {
    /// Detects the format from a file's content. Returns `None` if no format matches. All JSON is
    /// taken for [`JsonLines`](Self::JsonLines), because Jepsen's has the same syntax.
    #[must_use]
    pub fn detect(bytes: &[u8]) -> Option<Self> {
        detect::format(bytes)
    }

    /// Returns the error message for a file in which [`detect`](Self::detect) finds no format.
    #[must_use]
    pub fn why_undetected(bytes: &[u8]) -> String {
        detect::cause(bytes)
    }

    /// Calls `each` for every entry of a file in this format. Values of the form `[key value]` stay as
    /// they are; see [`jepsen::split_keys`].
    ///
    /// # Errors
    /// Fails at the first line that is invalid or that `each` rejects. The error names the line.
    pub fn read(self, bytes: &[u8], each: Each<'_>) -> Result<(), FormatError> {
        match self {
            Self::JsonLines => json_lines::read_any_layout(&encoding::strict(bytes)?, each),
            Self::JepsenLog => jepsen_log::read(&encoding::of_log(bytes), each),
            Self::JepsenEdn | Self::Porcupine => jepsen_edn::read(&encoding::lossy(bytes), each),
            Self::JepsenJson => jepsen_json::read(&encoding::strict(bytes)?, each),
            Self::Binary => binary::read(bytes, each),
        }
    }
}

/// An error that makes a file unreadable as a history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct FormatError {
    /// The line number, counted from 1. In a binary file, the number of the entry.
    pub line: usize,
    /// The problem with the line, including what was expected.
    pub problem: Problem,
}

/// What is wrong with a line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The line does not follow the syntax of the format.
    #[error("{0}")]
    Syntax(String),
    /// A field is missing or has the wrong type.
    #[error("{field} is {}; expected {expected}", quote(found))]
    Field {
        /// The name of the field.
        field: &'static str,
        /// The value that was found.
        found: String,
        /// What was expected instead.
        expected: &'static str,
    },
    /// An operation that the model does not have.
    #[error("unknown f {:?}; expected {expected}", quote(found))]
    UnknownF {
        /// The name in the file.
        found: String,
        /// The names of the model's operations.
        expected: &'static str,
    },
    /// A completion does not match its invocation.
    #[error("{field} is {}, but line {line} invoked with {}", quote(found), quote(invoked))]
    Mismatch {
        /// The name of the field that differs.
        field: &'static str,
        /// The field's value in the completion.
        found: String,
        /// The line of the invocation.
        line: usize,
        /// The field's value in the invocation.
        invoked: String,
    },
    /// A sequence of events that no client can produce.
    #[error(transparent)]
    Event(#[from] EventError),
    /// The time or memory limit was reached while reading.
    #[error("{0} ran out while reading")]
    GivenUp(Shortage),
    /// The file contains no operations.
    #[error("no operation; expected at least one")]
    Empty,
}

/// Returns as much of a value as an error shows.
fn quote(value: &str) -> String {
    crate::explain::abbreviate(value, 200)
}

impl Problem {
    pub(crate) fn at(self, line: usize) -> FormatError {
        FormatError { line, problem: self }
    }
}
