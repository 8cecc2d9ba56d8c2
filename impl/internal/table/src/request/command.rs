//! Commands and their answers.

use super::check;
use super::partition::{self, Redirect};
use super::{backup, changes, global, two_phase};
use ringleader_item::{
    BatchWrite, BatchedWrite, Consumed, Delete, ItemCollection, PackedItem, Put, Rejection,
    TableChange, TableDescription, TableDetails, TableId, TableName, TableOptions, TagTable,
    TransactPart, TransactWrite, UntagTable, Update, UpdateTimeToLive,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A wire format, and the rules by which a request in that format is evaluated. Each version needs the feature
/// level with its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Version {
    /// See [`wire::v1`](crate::wire::v1).
    V1,
    /// See [`wire::v2`](crate::wire::v2).
    V2,
    /// See [`wire::v3`](crate::wire::v3).
    V3,
}

/// The content of one log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// How far the time has jumped ahead, if that jump is still in its hold-down period. No request
    /// token expires because of the jump.
    pub held_gap_ms: u64,
    pub(crate) version: Version,
    /// Whether the answer leaves out the table's options, because the entry held version 1's `UpdateTable`.
    pub(crate) omits_options: bool,
}

impl Command {
    /// Creates a command of the latest version, without a session and without index lag.
    #[must_use]
    pub fn new(operation: impl Into<Operation>, now_unix_ms: u64) -> Self {
        Self {
            now_unix_ms,
            index_lag_ms: 0,
            session: None,
            operation: operation.into(),
            held_gap_ms: 0,
            version: Version::V3,
            omits_options: false,
        }
    }

    /// The version whose rules apply: that of the log entry from which the command was decoded.
    #[must_use]
    pub fn version(&self) -> Version {
        self.version
    }
}

/// Identifies one command of a client that has at most one command outstanding.
///
/// A group remembers the last answer of each session. After an unknown outcome, the client must
/// resend to the **same group**, even if the key has moved in the meantime. The group then either
/// repeats its answer, or answers [`TableAnswer::Moved`] and never applies the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Session {
    /// The session's id, which the client chooses at random.
    pub id: u128,
    /// A number that increases with every command. Clients start at the current time in
    /// microseconds, because a group whose session table is full evicts the session with the lowest
    /// number.
    pub sequence: u64,
}

impl Session {
    /// The command `sequence` of the session `id`.
    #[must_use]
    pub fn new(id: u128, sequence: u64) -> Self {
        Self { id, sequence }
    }
}

/// What a command does.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Store an item.
    Put(Put),
    /// Remove an item.
    Delete(Delete),
    /// Change an item.
    Update(Update),
    /// Store and remove items, each independently of the others.
    WriteBatch(BatchWrite),
    /// Write items of one group, all or nothing.
    Transact {
        /// What to write.
        write: TransactWrite,
        /// A digest of the request, compared with that of an earlier request with the same request token.
        fingerprint: u128,
        /// The time of the proposal, in milliseconds since 1970.
        now_unix_ms: u64,
    },
    /// Create a table. If it exists with the same creation token, answer as if it were new.
    CreateTable(Box<(TableDescription, TableOptions)>),
    /// Change a table.
    UpdateTable(Box<TableChange>),
    /// Remove a table with all that is in it.
    DeleteTable(TableName),
    /// Tag a table.
    Tag(TagTable),
    /// Remove tags of a table.
    Untag(UntagTable),
    /// Switch the expiry of items on or off.
    UpdateTimeToLive(UpdateTimeToLive),
    /// Propagate the oldest entries of the outbox to global indexes.
    Propagate {
        /// The maximum number of entries to propagate.
        limit: u32,
    },
    /// Run one step of a background task, unless it has finished.
    Advance {
        /// The task's key in the engine, or `None` for the first task.
        task: Option<Vec<u8>>,
        /// The maximum number of keys to process.
        limit: u32,
    },
    /// Remove items that have expired, unless they have changed meanwhile.
    Expire {
        /// The items' table.
        table: TableId,
        /// Each item's expiry, in seconds since 1970, and its key inside the table.
        items: Vec<(u64, Vec<u8>)>,
    },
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

impl Operation {
    /// Returns whether the operation stores items or index entries, in which case a node with a
    /// full disk refuses it. Deletions, changes to tables, and the steps that finish a prepared
    /// transaction do not count.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "most operations add nothing")]
    pub fn adds_data(&self) -> bool {
        match self {
            Self::Put(_)
            | Self::Backup(backup::Operation::Load(..) | backup::Operation::LoadSome(..)) => true,
            Self::Update(update) => !update.update.only_removes(),
            Self::WriteBatch(batch) => {
                batch.tables.values().flatten().any(|write| matches!(write, BatchedWrite::Put(_)))
            }
            Self::Transact { write, .. }
            | Self::TwoPhase(two_phase::Operation::Prepare { write, .. }) => {
                write.parts.iter().any(|part| match part {
                    TransactPart::Put(_) => true,
                    TransactPart::Update(update) => !update.update.only_removes(),
                    TransactPart::Check(_) | TransactPart::Delete(_) => false,
                })
            }
            Self::Changes(changes::Operation::Deliver(delivery)) => {
                delivery.updates.iter().any(|update| update.entry.is_some())
            }
            Self::Global(global::Operation {
                step: global::Step::Apply(_, records) | global::Step::ApplySome(_, records),
                ..
            }) => records.iter().any(|it| it.item.is_some()),
            _ => false,
        }
    }

    /// Returns whether the operation may use the reserve of a full disk, because deletions cannot
    /// free space until it has run. A table keeps a deleted item until its indexes have received
    /// all earlier changes.
    #[must_use]
    pub fn may_use_reserve(&self) -> bool {
        matches!(self, Self::Changes(changes::Operation::Deliver(_)))
    }
}

impl From<partition::Operation> for Operation {
    fn from(operation: partition::Operation) -> Self {
        Self::Partition(operation)
    }
}

/// The result of applying a command, which is the same on every replica.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TableAnswer {
    /// The item is stored, changed or removed.
    Written(Written),
    /// All items of a batch or a transaction are written.
    AllWritten {
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
        /// The item collections, if asked for.
        collections: BTreeMap<TableName, Vec<ItemCollection>>,
    },
    /// The table that was created, changed or deleted.
    Table(Box<TableDetails>),
    /// The command is applied, and has no result.
    Done,
    /// The entry was applied before this replica restarted, and its answer is no longer known. Its client lost
    /// the connection with the restart.
    Repeated,
    /// The command had no effect.
    Rejected(Rejection),
    /// The command had no effect: another group owns one of its keys.
    Moved(Box<Redirect>),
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

/// The result of writing one item.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The requested attributes of the old or the new item, if there are any.
    pub attributes: Option<PackedItem>,
    /// The consumed capacity, if requested.
    pub consumed: Option<Consumed>,
    /// The item collection, if asked for and the table has a local secondary index.
    pub collection: Option<ItemCollection>,
}
