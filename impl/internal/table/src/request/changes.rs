//! The commands and reads for streams and for feeding global indexes. [`crate::changes`] exports
//! them.

use super::partition::{Child, token_of};
use ringleader_item::{
    ChangeRecord, IndexName, PackedItem, StreamDetails, TableDescription, TableId, TableName,
    TableOptions,
};
use ringleader_protocols::changes::{ChangeLog, Handover, Shard, ShardId};
use ringleader_protocols::keyspace::range::{KeyRange, Token};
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
    /// The index's serial number, which is 0 for an index that the table already had when it was
    /// detached.
    pub serial: u64,
}

/// The change that one change record makes to one index entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexUpdate {
    pub(crate) sequence: u64,
    #[serde(serialize_with = "serde_bytes::serialize", deserialize_with = "super::bytes_at_once")]
    pub(crate) place: Vec<u8>,
    /// The new entry, or `None` to remove it.
    pub(crate) entry: Option<PackedItem>,
}

impl IndexUpdate {
    /// The token of the entry.
    #[must_use]
    pub(crate) fn token(&self) -> Token {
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
    /// The sequence number after the last record that this delivery covers.
    pub end: u64,
    /// The range of index tokens for which this delivery contains every update.
    pub covered: KeyRange,
    /// The updates, in the order of their records.
    pub updates: Vec<IndexUpdate>,
}

impl Delivery {
    /// Returns the part of the delivery for `covered`, which must lie within the range that the
    /// delivery covers.
    #[must_use]
    pub fn part(&self, covered: KeyRange) -> Self {
        debug_assert!(
            self.covered.contains(covered.first()) && self.covered.contains(covered.last())
        );
        let updates = self.updates.iter().filter(|update| covered.contains(update.token()));
        Self { index: self.index.clone(), covered, updates: updates.cloned().collect(), ..*self }
    }
}

/// A command for streams or index feeds. Each is safe to repeat or to deliver late. Add new
/// variants at the end, because their order is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// Remove records, shards and streams that are past their retention.
    Trim,
    /// In an index partition: apply updates.
    Deliver(Delivery),
    /// In a table partition: record what the indexes have applied, and continue any backfills.
    Advance {
        /// The table.
        table: TableId,
        /// The sequence number below which the indexes have applied all records.
        delivered: u64,
    },
    /// In the right half of a split: start delivering, if the parent has delivered all records from
    /// before the split.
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
    /// Close a shard of a table if it is still open, and open its child. Requires feature level 9.
    Rotate(TableId, ShardId),
}

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ChangesAnswer {
    /// The command has been applied as far as it can be.
    Done,
    /// The index partition has applied the delivery's updates for this range, which is the range
    /// that it owns.
    Delivered(KeyRange),
    /// The delivery had no effect, because the group holds no part of the index that it covers.
    NotDelivered,
}

/// A read of streams or change records. Add new variants at the end, because their order is part of
/// the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// In a home group: streams in the order of their tables' names and their labels.
    Streams {
        /// The first table name and label to consider.
        from: Option<(TableName, u64)>,
        /// The maximum number of streams to return.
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
        /// The first sequence number to consider, or `None` to start at the oldest remaining
        /// record.
        position: Option<u64>,
        /// The maximum number of records to return.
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
    /// The stream's shards in this partition, oldest first.
    pub shards: Vec<Shard>,
    /// The sequence number of the partition's next record.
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
    /// The position at which to continue reading, or `None` at the end of a closed shard.
    pub next: Option<u64>,
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The result of [`Read::Streams`].
    Streams(Vec<StreamDetails>),
    /// The result of [`Read::Shards`].
    Shards(Shards),
    /// The result of [`Read::Records`].
    Records(Box<Records>),
    /// The group does not hold the shard.
    NoShard,
    /// The record at the position is gone.
    Trimmed,
    /// The result of [`Read::Log`].
    Log(ChangeLog),
    /// The result of [`Read::Work`].
    Work(Option<Box<Work>>),
    /// The table is deleted. The shards for the token are held by the given child group, or by a
    /// group forked from it.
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
    /// If set, the leader should ask the parent how far it has delivered, and propose
    /// [`Operation::TakeOver`].
    pub handover: Option<Handover>,
    /// If set, the leader should deliver this batch, and then propose [`Operation::Advance`].
    pub batch: Option<Batch>,
    /// Whether the leader should propose `Advance` even without a batch, to continue a backfill.
    pub can_backfill: bool,
    /// The indexes that the leader should report as [`Operation::Filled`].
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
