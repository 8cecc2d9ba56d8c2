//! The commands and reads of streams and of fed indexes. [`crate::changes`] exports them.

use super::partition::{Child, token_of};
use ringleader_core::changes::{ChangeLog, Handover, Shard, ShardId};
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_item::{
    ChangeRecord, IndexName, PackedItem, StreamDetails, TableDescription, TableId, TableName,
    TableOptions,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A global index, as distinct from earlier and later ones of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IndexId {
    /// Its table.
    pub table: TableId,
    /// Its name.
    pub name: IndexName,
    /// 0 for an index that the table had when it was detached.
    pub serial: u64,
}

/// What one change record does to one entry of an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexUpdate {
    pub(crate) sequence: u64,
    #[serde(serialize_with = "serde_bytes::serialize", deserialize_with = "super::bytes_at_once")]
    pub(crate) place: Vec<u8>,
    /// None removes the entry.
    pub(crate) entry: Option<PackedItem>,
}

impl IndexUpdate {
    /// The token of the entry.
    #[must_use]
    pub fn token(&self) -> Token {
        token_of(&self.place)
    }
}

/// Updates that a table partition sends to an index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Delivery {
    /// The index.
    pub index: IndexId,
    /// The first token of the table partition.
    pub source: Token,
    /// The sequence number after the last record that it stands for.
    pub end: u64,
    /// The index tokens for which it has every update.
    pub covered: KeyRange,
    /// The updates, in the order of their records.
    pub updates: Vec<IndexUpdate>,
}

impl Delivery {
    /// The part for some of the tokens that it covers.
    #[must_use]
    pub fn part(&self, covered: KeyRange) -> Self {
        debug_assert!(
            self.covered.contains(covered.first()) && self.covered.contains(covered.last())
        );
        let updates = self.updates.iter().filter(|update| covered.contains(update.token()));
        Self { index: self.index.clone(), covered, updates: updates.cloned().collect(), ..*self }
    }
}

/// A command. Each may be repeated or arrive late. New ones are added at the end: the order is the wire form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// Remove records, shards and streams that are past their retention.
    Trim,
    /// In an index partition: apply updates.
    Deliver(Delivery),
    /// In a table partition: note what the indexes have applied, and go on with backfills.
    Advance {
        /// The table.
        table: TableId,
        /// The indexes have applied the records below this.
        delivered: u64,
    },
    /// In the right half of a split: begin to deliver, if the parent is far enough.
    TakeOver {
        /// The table.
        table: TableId,
        /// The parent's log, as it was read.
        parent: ChangeLog,
    },
    /// In the home group: a new index has all items of these tokens of its table.
    Filled {
        /// The index.
        index: IndexId,
        /// The range of a table partition.
        range: KeyRange,
    },
    /// In a table partition: the home group has applied its [`Operation::Filled`].
    Reported(IndexId),
}

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Answer {
    /// It has had all the effect that it can have.
    Done,
    /// The index partition, which owns these tokens, has the delivery's updates for them.
    Delivered(KeyRange),
    /// The group holds no partition of this index that the delivery covers. It had no effect.
    NotDelivered,
}

/// A read. New ones are added at the end: the order is the wire form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// In a home group: streams in the order of their tables' names and their labels.
    Streams {
        /// The first table name and label to consider.
        from: Option<(TableName, u64)>,
        /// At most so many.
        limit: u32,
    },
    /// The shards of a stream that a partition holds.
    Shards {
        /// The table.
        table: TableId,
        /// The stream's label.
        label: u64,
        /// A token of the partition.
        token: Token,
    },
    /// Records of a shard.
    Records {
        /// The table.
        table: TableId,
        /// The shard.
        shard: ShardId,
        /// The first sequence number to consider; none for the oldest that is left.
        position: Option<u64>,
        /// At most so many.
        limit: u32,
    },
    /// The log of a table partition.
    Log {
        /// The table.
        table: TableId,
        /// A token of the partition.
        token: Token,
    },
    /// What the leader of a table partition should do for global indexes.
    Work {
        /// Records with a later time are not delivered yet.
        until_unix_ms: u64,
    },
}

/// The shards of one stream in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Shards {
    /// The tokens that the partition owns now.
    pub range: KeyRange,
    /// Its shards, oldest first.
    pub shards: Vec<Shard>,
    /// The sequence number of its next record.
    pub next: u64,
    /// Records below this sequence number are gone.
    pub trimmed: u64,
}

/// A page of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Records {
    /// The shard's stream.
    pub stream: StreamDetails,
    /// The records, without images that the stream does not need.
    pub records: Vec<ChangeRecord>,
    /// Where to read on; none at the end of a closed shard.
    pub next: Option<u64>,
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// For [`Read::Streams`].
    Streams(Vec<StreamDetails>),
    /// For [`Read::Shards`].
    Shards(Shards),
    /// For [`Read::Records`].
    Records(Box<Records>),
    /// The group does not hold the shard.
    NoShard,
    /// The record at the position is gone.
    Trimmed,
    /// For [`Read::Log`].
    Log(ChangeLog),
    /// For [`Read::Work`].
    Work(Option<Box<Work>>),
    /// The table is deleted, and this group or one forked from it holds the shards of the token.
    Moved(Child),
}

/// What the leader of a table partition should do for global indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Work {
    /// The table's name.
    pub name: TableName,
    /// The table's id.
    pub table: TableId,
    /// The partition's tokens.
    pub range: KeyRange,
    /// Ask the parent how far it is, and propose [`Operation::TakeOver`].
    pub handover: Option<Handover>,
    /// Deliver this, and propose [`Operation::Advance`].
    pub batch: Option<Batch>,
    /// Propose `Advance` even without a batch.
    pub can_backfill: bool,
    /// Report these indexes as [`Operation::Filled`].
    pub filled: Vec<IndexId>,
}

/// The oldest undelivered records of a partition, with what is needed to derive index updates from them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    pub(crate) description: TableDescription,
    pub(crate) options: TableOptions,
    /// The serial number of each index, and the first record that concerns it.
    pub(crate) indexes: BTreeMap<IndexName, (u64, u64)>,
    pub(crate) source: Token,
    pub(crate) records: Vec<ChangeRecord>,
    pub(crate) end: u64,
}
