//! The commands and reads of backups and restores, which need feature level 4. [`crate::backup`] exports them.
//!
//! Add new variants at the end, because their order is part of the wire format.

use super::partition::Placement;
use ringleader_item::{PackedItem, TableId, TableName};
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::transaction::TransactionId;
use serde::{Deserialize, Serialize};

/// Identifies one unbroken series of journals of a table. A series with a higher number replaces
/// one with a lower number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SeriesId {
    /// The table.
    pub table: TableId,
    /// The number.
    pub number: u64,
}

/// A backup command. Each is safe to repeat or to deliver late.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// Start or continue a journal, and seal a time. In the home group, this also makes any
    /// deletion of the table wait for `Unguard`.
    Seal {
        /// The series.
        series: SeriesId,
        /// The time to seal, in milliseconds since 1970.
        until_ms: u64,
        /// The time that every group of the series has sealed already, or 0.
        sealed_ms: u64,
        /// The sequence number below which this group's records are already archived.
        archived: u64,
        /// The size in bytes beyond which the journal overflows and stops recording.
        bytes_max: u64,
    },
    /// Delete some of the records below a sequence number.
    Release(SeriesId, u64),
    /// End the journal, and delete some of its records.
    Close(SeriesId),
    /// In the home group: let the table be deleted, and delete it if a client has asked for that.
    Unguard(SeriesId),
    /// Store items in a table that is being loaded.
    Load(TableName, TableId, Vec<PackedItem>),
    /// In the home group: make a table that was being loaded available to clients.
    Activate(TableId),
    /// In the home group: delete a table that is being loaded.
    Discard(TableId),
    /// Store or delete documents of the coordinator, if they are at this revision.
    Store(u64, Vec<(String, Option<String>)>),
    /// Store a prefix of these items, as [`Operation::Load`] does, but with bounded work. Requires
    /// feature level 7.
    LoadSome(TableName, TableId, Vec<PackedItem>),
    /// Refuse client writes while the table is waiting to be deleted. The home group receives this
    /// command in advance, and a partition only once a deletion is actually waiting. Requires
    /// feature level 7.
    Freeze(TableId),
    /// In a partition: take writes again, because a recovery has undone the deletion. It needs feature level 7.
    Thaw(TableId),
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum BackupAnswer {
    /// The command has taken effect, now or earlier.
    Done,
    /// The command had no effect, because the table is gone or is no longer being loaded, or
    /// because the revision does not match.
    Stale,
    /// The journal after the command.
    Status(Box<Status>),
    /// Only this many of the items were stored.
    Loaded(usize),
}

/// A read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// The group's journal of a table.
    Status(TableId),
    /// A page of the records from the first sequence number up to, but excluding, the second.
    Records(SeriesId, u64, u64),
    /// A page of the stored items in a span.
    Items(TableId, Span),
    /// The revision of the documents.
    Revision,
    /// The revision, and a page of the documents after this name.
    Documents(String),
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The group does not have the table, the records or the start of the span.
    Missing,
    /// The result of [`Read::Status`].
    Status(Box<Status>),
    /// The result of [`Read::Records`].
    Records(Vec<Record>),
    /// Items with their keys, and the rest of the span.
    Items(Vec<(Vec<u8>, PackedItem)>, Option<Span>),
    /// The revision, and documents with their names.
    Documents(u64, Vec<(String, String)>),
}

/// A range of keys, from a given key through all keys of a last token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// The first key, which begins with a token.
    pub from: Vec<u8>,
    /// The last token.
    pub last: Token,
}

impl Span {
    /// Returns the span of all keys with tokens from `first` through `last`.
    #[must_use]
    pub fn of(first: Token, last: Token) -> Self {
        Self { from: first.0.to_be_bytes().to_vec(), last }
    }

    /// Returns the rest of the span after `token`, if any. `token` must not lie before the span.
    #[must_use]
    pub fn after(&self, token: Token) -> Option<Self> {
        (token < self.last).then(|| Self::of(Token(token.0 + 1), self.last))
    }
}

/// One write of one item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// A sequence number that increases with each write of an item, even across splits.
    pub sequence: u64,
    /// The time of the write, or of its transaction.
    pub unix_ms: u64,
    /// The item's key inside its table.
    pub key: Vec<u8>,
    /// The item before.
    pub old: Option<PackedItem>,
    /// The item after.
    pub new: Option<PackedItem>,
}

/// Whether a journal is recording writes and, if not, why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Phase {
    /// The journal's series has ended, or there has never been one.
    #[default]
    Closed,
    /// The journal has recorded every write since it began.
    Open,
    /// The journal has reached its size limit, and is missing later writes.
    Overflowed,
    /// The group has lost log entries, so the journal no longer continues the archive.
    RolledBack,
    /// The journal's records have timestamps from a wrong clock. Requires feature level 6.
    Misdated,
}

/// The state of a group's journal of one table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Journal {
    /// The number of its series.
    pub series: u64,
    /// Whether the journal is recording writes.
    pub phase: Phase,
    /// The sequence number at which the series began in this group.
    pub begin: u64,
    /// The sequence number of the oldest stored record.
    pub first: u64,
    /// The sequence number of the next record.
    pub next: u64,
    /// The bytes of the stored records.
    pub bytes: u64,
    pub(crate) bytes_max: u64,
    /// The latest time that was sealed. Together with `sealed_next`, the value of `next` at the
    /// latest seal, it is used to detect a rollback.
    pub(crate) sealed_ms: u64,
    pub(crate) sealed_next: u64,
    /// In the home group: whether a deletion has to wait.
    pub(crate) is_guarded: bool,
    /// Whether a deletion of the table is waiting. A partition learns this from
    /// [`Operation::Freeze`].
    pub is_deleting: bool,
}

/// A group's backup status for a table at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// The group's journal of the table.
    pub journal: Journal,
    /// The group's clock.
    pub clock_ms: u64,
    /// The transactions that hold locks in the table.
    pub holders: Vec<TransactionId>,
    /// The tokens that the group owns, and its children.
    pub placement: Placement,
    /// Whether global indexes in other groups are missing some of this group's writes.
    pub has_index_backlog: bool,
}
