//! The commands and reads that compare and repair stored data, which need feature level 6.
//! [`crate::check`] exports them.
//!
//! Add new variants at the end, because their order is part of the wire format.

use super::changes::IndexId;
use ringleader_item::{IndexName, PackedItem, TableId, TableName};
use ringleader_protocols::global::Version;
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use serde::{Deserialize, Serialize};

/// One side of a comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    /// The items of a table.
    Items,
    /// The entries that an index should have, derived from the table's items. This side is keyed by
    /// the items' keys.
    Derived(IndexName),
    /// The entries that an index actually has. This side is keyed by their keys in the index.
    Index(IndexName),
}

/// A side of one table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    /// The table's name.
    pub name: TableName,
    /// The table's id. A read is refused if the name now belongs to a different table.
    pub table: TableId,
    /// The side.
    pub side: Side,
}

/// The summary of an item, of an index entry or of a record of the engine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Row {
    /// The key of the item inside its table, or the engine key of the record.
    pub key: Vec<u8>,
    /// The key of an index entry within its index. Empty for anything else.
    pub place: Vec<u8>,
    /// A digest of `key`, `place` and the content.
    pub digest: u64,
}

/// What a side holds for one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// The summary, or `None` if the side holds nothing for this key.
    pub row: Option<Row>,
    /// The key attributes, formatted for an operator, if there is an item or an entry.
    pub name: Option<String>,
    /// The item or the entry, if it was asked for.
    pub content: Option<PackedItem>,
    /// The version of an item of a global table.
    pub version: Version,
}

/// A group's progress at the time of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The index of the last log entry that the group had applied.
    pub applied: u64,
    /// The sequence number of the table's next change record.
    pub sequence: u64,
}

/// What a [`Read::Keys`] does in addition to summarizing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extra {
    /// Only summarize.
    None,
    /// Return the content too.
    Content,
    /// Watch the items for writes, until a [`Read::Unwritten`].
    Watch,
}

/// A read. Each does a bounded amount of work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// A page of a side's rows, starting at a key.
    Page(Subject, Vec<u8>),
    /// What a side holds for a prefix of these keys, as far as the group owns them.
    Keys(Subject, Vec<Vec<u8>>, Extra),
    /// Which of the watched items have not been written since a moment. Answered only once the
    /// index has received every write before that moment.
    Unwritten(Subject, Vec<Vec<u8>>, Moment),
    /// The watermarks of the index partition that owns a token.
    Watermarks(Subject, Token),
    /// The backlog of records that the group has yet to send to other regions.
    Backlog(TableId),
    /// A page of the engine's records, starting at the first key and ending before the second.
    Records(Vec<u8>, Option<Vec<u8>>),
    /// The digests that this replica computed for the [`Operation::Fingerprint`] with this id.
    Fingerprints(u64),
    /// A human-readable description of the record with this engine key.
    Describe(Vec<u8>),
    /// Whether a table partition has reported to its home group that it has backfilled the index of
    /// a derived side.
    Reported(Subject),
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The group cannot answer yet.
    NotYet,
    /// Rows in the order of the side's keys, and the key at which the next page starts.
    Page(Vec<Row>, Option<Vec<u8>>),
    /// The result of [`Read::Keys`], which covers at least one key.
    Keys(Vec<Held>, Moment),
    /// The result of [`Read::Unwritten`].
    Unwritten(Vec<bool>),
    /// The watermark of each source, by the source's first token, and the first token of the next partition.
    Watermarks(Vec<(Token, u64)>, Option<Token>),
    /// The result of [`Read::Backlog`].
    Backlog {
        /// The position of the next record of the log.
        next: u64,
        /// Every region has the log below this position. `None` while a pass is unfinished.
        delivered: Option<u64>,
        /// The groups that this one has given items to.
        children: Vec<GroupId>,
    },
    /// The digests for a prefix of the requested records, with `None` for a record that is absent.
    Fingerprints(Vec<Option<u64>>),
    /// The result of [`Read::Describe`].
    Description(String),
    /// The index and the range that the partition has reported, if it has.
    Reported(Option<(IndexId, KeyRange)>),
}

/// A check or repair command. Each is safe to repeat or to deliver late.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// Make every replica compute the digests of these records and remember them under an id. All
    /// replicas do so at the same log entry.
    Fingerprint(u64, Vec<Vec<u8>>),
    /// Replace these stale entries of a global index with the current entries of their items.
    Refeed(Subject, Vec<(Vec<u8>, Option<PackedItem>)>),
    /// Give new change records at least this sequence number.
    SkipSequences(u64),
    /// Re-timestamp a batch of a table's change records, starting at this sequence number. Records
    /// whose time is far ahead of the command's time get the command's time. After the last record,
    /// the table's log takes that time too.
    RedateRecords(TableId, u64),
    /// Re-timestamp everything in the group, other than change records, that has a time from a
    /// wrong clock.
    Redate,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CheckAnswer {
    /// The command has been applied as far as it can be.
    Done,
    /// Work remains. Propose this command to continue.
    Continue(Operation),
}
