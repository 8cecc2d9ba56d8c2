//! The commands and reads that compare and mend stored data, which need feature level 6. [`crate::check`] exports
//! them.
//!
//! New variants are added at the end: the order is the wire form.

use super::changes::IndexId;
use ringleader_core::global::Version;
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_item::{IndexName, PackedItem, TableId, TableName};
use serde::{Deserialize, Serialize};

/// One side of a comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    /// The items of a table.
    Items,
    /// The entries that an index should have of those items. Its keys are those of the items.
    Derived(IndexName),
    /// The entries that the index has. Its keys are their places.
    Index(IndexName),
}

/// A side of one table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    /// The table's name.
    pub name: TableName,
    /// Its id. A read for another table of the name is refused.
    pub table: TableId,
    /// The side.
    pub side: Side,
}

/// The summary of an item, of an index entry or of a record of the engine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Row {
    /// The key of the item inside its table, or the engine key of the record.
    pub key: Vec<u8>,
    /// The place of an index entry. It is empty for anything else.
    pub place: Vec<u8>,
    /// A digest of these and of the content.
    pub digest: u64,
}

/// What a side holds for one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// The summary, unless there is nothing.
    pub row: Option<Row>,
    /// The key attributes as an operator reads them, if there is an item or an entry.
    pub name: Option<String>,
    /// The item or the entry, if it was asked for.
    pub content: Option<PackedItem>,
    /// The version of an item of a global table.
    pub version: Version,
}

/// How far a group had come when it was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The last log entry that it had applied.
    pub applied: u64,
    /// The sequence number of the table's next change record.
    pub sequence: u64,
}

/// What a [`Read::Keys`] does beside summarizing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Extra {
    /// Nothing.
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
    /// The first rows of a side from a key on.
    Page(Subject, Vec<u8>),
    /// What a side holds for the first of these keys, as far as the group owns them.
    Keys(Subject, Vec<Vec<u8>>, Extra),
    /// Which of the watched items were not written since a moment, once the index has all that came before it.
    Unwritten(Subject, Vec<Vec<u8>>, Moment),
    /// The watermarks of the index partition that owns a token.
    Watermarks(Subject, Token),
    /// What the group owes other regions.
    Backlog(TableId),
    /// The first records of the engine from a key on, and before another.
    Records(Vec<u8>, Option<Vec<u8>>),
    /// What this replica has found for the [`Operation::Fingerprint`] with this id.
    Fingerprints(u64),
    /// What the record with this engine key is, in words.
    Describe(Vec<u8>),
    /// Whether a table partition has told its home group that it has filled the index of a derived side.
    Reported(Subject),
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The group cannot answer yet.
    NotYet,
    /// Rows in the order of the side's keys, and the key at which the side goes on.
    Page(Vec<Row>, Option<Vec<u8>>),
    /// For [`Read::Keys`]. There is at least one.
    Keys(Vec<Held>, Moment),
    /// For [`Read::Unwritten`].
    Unwritten(Vec<bool>),
    /// The watermark of each source, by the source's first token, and the first token of the next partition.
    Watermarks(Vec<(Token, u64)>, Option<Token>),
    /// For [`Read::Backlog`].
    Backlog {
        /// The position of the next record of the log.
        next: u64,
        /// Every region has the log below this position. `None` while a pass is unfinished.
        delivered: Option<u64>,
        /// The groups that this one has given items to.
        children: Vec<GroupId>,
    },
    /// The digest of each of the first records, or `None` for a record that is absent.
    Fingerprints(Vec<Option<u64>>),
    /// For [`Read::Describe`].
    Description(String),
    /// The index and the range that the partition has reported, if it has.
    Reported(Option<(IndexId, KeyRange)>),
}

/// A command. Each may be repeated or arrive late.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// Have every replica note the digests of these records under an id. All do so at the same log entry.
    Fingerprint(u64, Vec<Vec<u8>>),
    /// Give a global index the present entries of these items, in place of these stale entries.
    Refeed(Subject, Vec<(Vec<u8>, Option<PackedItem>)>),
    /// Give new change records at least this sequence number.
    SkipSequences(u64),
    /// Give some of a table's change records from this sequence number on the time of the command, if theirs lies
    /// far ahead of it. After the last record, the table's log takes that time too.
    RedateRecords(TableId, u64),
    /// Do the same for all else in the group that a wrong clock has dated.
    Redate,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Answer {
    /// It has had all the effect that it can have.
    Done,
    /// This command does the rest.
    Continue(Operation),
}
