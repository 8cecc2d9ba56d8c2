//! Reads histories from files, and writes them.
//!
//! A reader ([`json_lines`], [`jepsen_edn`], [`jepsen_json`], [`jepsen_log`], [`binary`]) parses a
//! file into [`Entry`](record::Entry) after entry. A [`Dialect`] knows what the names and values
//! mean to a model ([`cells`], [`texts`], [`objects`]). Any reader goes with any dialect. [`jepsen`]
//! and [`knossos`] hold the conventions of those tools. [`transactions`] are read separately, since
//! each has several operations.
//!
//! Reading never panics on any input; errors name the line and what was expected.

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
pub mod jepsen_edn;
pub mod jepsen_json;
pub mod jepsen_log;
pub mod json_lines;
pub mod porcupine;

pub mod dialect;

pub mod cells;
pub mod knossos;
pub mod objects;
pub mod siblings;
pub mod texts;
pub mod transactions;

pub use cells::Vocabulary;
pub use dialect::{Dialect, read_with};

use crate::history::{EventError, Operation};
use crate::search::Shortage;
use crate::token::Names;
use dialect::Each;
use jepsen::Events;

/// A history as read from a file.
#[derive(Clone, Debug)]
pub struct Document<A> {
    /// The operations; the index of each is the line that invoked it.
    pub operations: Vec<Operation<A>>,
    /// The texts of keys and values.
    pub names: Names,
    /// What was done to the system meanwhile; no part of the verdict.
    pub faults: Vec<Fault>,
}

/// An annotation: a fault began or ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What kind: `kill`, `partition` ...
    pub kind: String,
    /// The node it hit, if one.
    pub node: Option<u64>,
    /// Whether this is the end of it.
    pub ended: bool,
    /// The time of the event.
    pub time: u64,
}

/// A way to write histories down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One JSON object per event and line; an array of them is read by [`jepsen_json`].
    JsonLines,
    /// `jepsen.log` or `history.txt`; see [`jepsen_log`].
    JepsenLog,
    /// EDN maps, in a vector or one after the other; see [`jepsen_edn`].
    JepsenEdn,
    /// `{:process 0, :type :invoke, :f :get, :key "0", :value nil}`: EDN maps, one per line.
    Porcupine,
    /// See [`binary`].
    Binary,
}

impl Format {
    /// All of them.
    pub const ALL: [Self; 5] =
        [Self::JsonLines, Self::JepsenLog, Self::JepsenEdn, Self::Porcupine, Self::Binary];

    /// Guesses from the content; nothing if it is none of these.
    #[must_use]
    pub fn detect(bytes: &[u8]) -> Option<Self> {
        detect::format(bytes)
    }

    /// Why a file for which [`detect`](Self::detect) finds no format cannot be read.
    #[must_use]
    pub fn why_undetected(bytes: &[u8]) -> String {
        detect::cause(bytes)
    }

    /// Its name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::JsonLines => "json-lines",
            Self::JepsenLog => "jepsen-log",
            Self::JepsenEdn => "jepsen-edn",
            Self::Porcupine => "porcupine",
            Self::Binary => "binary",
        }
    }

    /// Calls `each` for every entry of a file in this format.
    ///
    /// # Errors
    /// Names the first line that is wrong, or that `each` refuses.
    pub fn read(self, bytes: &[u8], each: Each<'_>) -> Result<(), FormatError> {
        self.read_by(bytes, each, Events::new)
    }

    /// Like [`read`](Self::read), but does not guess that the values of a Jepsen history are `[key value]`.
    /// If they are, pass this to [`jepsen::split_keys`].
    ///
    /// # Errors
    /// Names the first line that is wrong, or that `each` refuses.
    pub fn read_unsplit(self, bytes: &[u8], each: Each<'_>) -> Result<(), FormatError> {
        self.read_by(bytes, each, Events::unsplit)
    }

    fn read_by<'a>(
        self,
        bytes: &[u8],
        each: Each<'a>,
        events: fn(Each<'a>) -> Events<'a>,
    ) -> Result<(), FormatError> {
        match self {
            Self::Binary => binary::read(bytes, each),
            Self::JsonLines => match encoding::strict(bytes)? {
                text if text.trim_start().starts_with('[') => {
                    jepsen_json::read_into(&text, events(each))
                }
                text => json_lines::read(&text, each),
            },
            Self::JepsenLog => jepsen_log::read_into(&encoding::of_log(bytes), events(each)),
            Self::JepsenEdn | Self::Porcupine => {
                jepsen_edn::read_into(&encoding::lossy(bytes), events(each))
            }
        }
    }
}

/// Why a file is no history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct FormatError {
    /// The line, counted from 1; in a binary file the entry.
    pub line: usize,
    /// What is wrong with it, and what was expected.
    pub problem: Problem,
}

/// What is wrong with a line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The line is not in the format.
    #[error("{0}")]
    Syntax(String),
    /// A field is missing or has the wrong type.
    #[error("{field} is {found}; expected {expected}")]
    Field {
        /// The field.
        field: &'static str,
        /// What stands there.
        found: String,
        /// What was expected instead.
        expected: &'static str,
    },
    /// An operation that the model does not have.
    #[error("unknown f {found:?}; expected {expected}")]
    UnknownF {
        /// The name in the file.
        found: String,
        /// The names of the model.
        expected: &'static str,
    },
    /// An answer to something that was not asked.
    #[error("{field} is {found}, but line {line} invoked with {invoked}")]
    Mismatch {
        /// The field.
        field: &'static str,
        /// What stands here.
        found: String,
        /// Where the operation was invoked.
        line: usize,
        /// What stands there.
        invoked: String,
    },
    /// A sequence of events that no client can produce.
    #[error(transparent)]
    Event(#[from] EventError),
    /// The time or memory limit was reached while reading.
    #[error("{0} ran out while reading")]
    GivenUp(Shortage),
    /// There is nothing in it.
    #[error("no operation; expected at least one")]
    Empty,
}

impl Problem {
    pub(crate) fn at(self, line: usize) -> FormatError {
        FormatError { line, problem: self }
    }
}
