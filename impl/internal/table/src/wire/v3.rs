//! Version 3 of the commands and reads: those of [`v2`], with a client session, and the operations that
//! tables need in order to span replication groups.
//!
//! Items are evaluated as in version 2. These commands may be sent only to a cluster at feature
//! level 3. Add new variants at the end, because their order is part of the wire format.

pub use crate::request::Session;

use super::{v1, v2};
use crate::request::check;
use crate::request::{backup, changes, global, partition, two_phase};
use serde::{Deserialize, Serialize};

/// A committed command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Command {
    /// The time of the proposal, in milliseconds since 1970.
    pub now_unix_ms: u64,
    /// The time for which global indexes must not show the command's writes, in milliseconds.
    pub index_lag_ms: u32,
    /// With a session, the command takes effect once however often it is committed in one group.
    pub session: Option<Session>,
    /// What to do.
    pub operation: Operation,
}

impl Command {
    /// Creates a command without a session and without index lag.
    #[must_use]
    pub fn new(operation: impl Into<Operation>, now_unix_ms: u64) -> Self {
        Self { now_unix_ms, index_lag_ms: 0, session: None, operation: operation.into() }
    }
}

/// What a command does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// An operation that version 2 has as well.
    Base(v2::Operation),
    /// A split, or a schema change on its way to partitions.
    Partition(partition::Operation),
    /// Work on change records and on the global indexes of a partitioned table.
    Changes(changes::Operation),
    /// A step of a transaction that spans groups.
    TwoPhase(two_phase::Operation),
    /// A step of a backup or a restore. It needs feature level 4.
    Backup(backup::Operation),
    /// A command for a global table. It needs feature level 5.
    Global(global::Operation),
    /// A command that checks or repairs stored data. It needs feature level 6.
    Check(check::Operation),
}

/// The result of applying a command, which is the same on every replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AnswerV3 {
    /// An answer that version 2 has as well. Rejections and redirects of any operation use this
    /// variant.
    Base(v2::AnswerV2),
    /// This copy of the command had no effect, and the group no longer knows whether an earlier copy had.
    SessionExpired {
        /// The group accepts sequence numbers above this one.
        floor: u64,
    },
    /// The answer to an [`Operation::Partition`].
    Partition(partition::PartitionAnswer),
    /// The answer to an [`Operation::Changes`].
    Changes(changes::ChangesAnswer),
    /// The answer to an [`Operation::TwoPhase`].
    TwoPhase(two_phase::TwoPhaseAnswer),
    /// The answer to a step of a backup or a restore.
    Backup(backup::BackupAnswer),
    /// The answer to a command for a global table, at feature level 5.
    Global(global::GlobalAnswer),
    /// The answer to a command that checks or repairs stored data, at feature level 6.
    Check(check::CheckAnswer),
}

/// A read request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// A read that version 2 has as well.
    Base(v2::Read),
    /// A read of one partition.
    Partition(partition::Read),
    /// A read of streams or change records.
    Changes(changes::Read),
    /// A round of a read transaction that spans groups.
    TwoPhase(super::two_phase::Read),
    /// A read for a backup. It needs feature level 4.
    Backup(backup::Read),
    /// A read for a global table. It needs feature level 5.
    Global(global::Read),
    /// A read for a check of the stored data. It needs feature level 6.
    Check(check::Read),
}

/// What a read yields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// A result that version 2 has as well. Rejections and redirects of any read use this variant.
    Base(v2::Found),
    /// The result of a [`Read::Partition`].
    Partition(partition::Found),
    /// The result of a [`Read::Changes`].
    Changes(changes::Found),
    /// The result of a [`Read::TwoPhase`].
    TwoPhase(two_phase::Found),
    /// The result of a read for a backup.
    Backup(backup::Found),
    /// The result of a read for a global table, at feature level 5.
    Global(global::Found),
    /// The result of a read for a check of the stored data, at feature level 6.
    Check(check::Found),
    /// Background work that version 2 has no operation for. Only a node's own replicas are asked for it.
    Maintenance(Box<Operation>),
}

impl From<v2::Operation> for Operation {
    fn from(operation: v2::Operation) -> Self {
        Self::Base(operation)
    }
}

impl From<v1::Command> for Operation {
    fn from(command: v1::Command) -> Self {
        Self::Base(command.into())
    }
}

impl From<partition::Operation> for Operation {
    fn from(operation: partition::Operation) -> Self {
        Self::Partition(operation)
    }
}

impl From<v2::Read> for Read {
    fn from(read: v2::Read) -> Self {
        Self::Base(read)
    }
}

impl From<v1::Read> for Read {
    fn from(read: v1::Read) -> Self {
        Self::Base(v2::Read::Base(read))
    }
}

impl From<partition::Read> for Read {
    fn from(read: partition::Read) -> Self {
        Self::Partition(read)
    }
}
