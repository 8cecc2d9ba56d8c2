//! Version 2 of the commands and reads.
//!
//! A version 2 command is evaluated by [`Semantics::V2`](ringleader_item::Semantics), which differs from
//! version 1 in these points:
//!
//! * global indexes are updated in the log entry of the write, unless the command asks for a lag;
//! * `size` counts UTF-16 code units, and an update that creates its item sees the key attributes;
//! * an index leaves out items whose key is too long, and an update checks only the index keys it writes;
//! * a transaction with an empty key is refused, and one with a mistyped key names only that part;
//! * a transaction pays double for its table only, not for indexes;
//! * the work of one command is bounded;
//! * tables have [`TableOptions`].
//!
//! These commands may be sent only to a group whose members all understand version 2. Add new
//! variants at the end, because their order is part of the wire format.

use super::v1;
use crate::request::partition::Redirect;
use ringleader_item::{
    Rejection, TableChange, TableDescription, TableDetails, TableName, TableOptions,
};
use serde::{Deserialize, Serialize};

/// A committed command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Command {
    /// The time of the proposal, in milliseconds since 1970.
    pub now_unix_ms: u64,
    /// The time for which global indexes must not show the command's writes, in milliseconds.
    pub index_lag_ms: u32,
    /// What to do.
    pub operation: Operation,
}

impl Command {
    /// Creates a command without index lag.
    #[must_use]
    pub fn new(operation: impl Into<Operation>, now_unix_ms: u64) -> Self {
        Self { now_unix_ms, index_lag_ms: 0, operation: operation.into() }
    }
}

/// What a command does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(clippy::large_enum_variant, reason = "nearly all commands are of the large variant")]
pub enum Operation {
    /// An operation that version 1 has as well.
    Base(v1::Command),
    /// Create a table. If it exists with the same creation token, answer as if it were new.
    CreateTable(Box<(TableDescription, TableOptions)>),
    /// Change a table.
    UpdateTable(Box<TableChange>),
    /// Run one step of a background task, unless it has finished.
    Advance {
        /// The task's key in the engine.
        task: Vec<u8>,
        /// The maximum number of keys to process.
        limit: u32,
    },
}

impl From<v1::Command> for Operation {
    fn from(command: v1::Command) -> Self {
        Self::Base(command)
    }
}

/// The result of applying a command, which is the same on every replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AnswerV2 {
    /// An answer that version 1 has as well; never a refusal.
    Base(v1::AnswerV1),
    /// The table that was created, changed or deleted.
    Table(Box<TableDetails>),
    /// The command had no effect.
    Rejected(Rejection),
    /// The command had no effect: another group owns one of its keys. Only at feature level 3.
    Moved(Box<Redirect>),
}

/// A read request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// A read that version 1 has as well, validated more strictly.
    Base(v1::Read),
    /// A table with its options.
    Table(TableName),
    /// The index of the last applied log entry.
    Applied,
    /// The background work that a leader should propose next.
    Maintenance {
        /// The time, in milliseconds since 1970.
        now_unix_ms: u64,
    },
}

/// What a read yields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// A result that version 1 has as well; never a refusal.
    Base(v1::Found),
    /// The table.
    Table(Box<TableDetails>),
    /// The index of the last applied log entry.
    Applied(u64),
    /// The background operation to propose, if any.
    Maintenance(Option<Operation>),
    /// The read was rejected.
    Rejected(Rejection),
    /// Another group owns one of the read's keys. Only at feature level 3.
    Moved(Box<Redirect>),
}
