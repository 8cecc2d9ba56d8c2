//! Change records, and their two readers: streams and the global indexes of partitioned tables.
//!
//! A write that changes an item appends one [`ChangeRecord`] in its own log entry, if the table has a stream
//! or the change concerns a global index in another group. Other writes append nothing. The rules of order
//! and deduplication are in [`ringleader_core::changes`].
//!
//! | module | holds |
//! |---|---|
//! | this one | the commands, the reads and their results |
//! | `state` | keys in the engine, and what is kept in memory |
//! | `record` | appending, reading and trimming records |
//! | `schema` | what follows from a change of a table's definition |
//! | `stream` | reading streams |
//! | `source` | a table partition's side of feeding indexes: batches, acknowledgements, backfill |
//! | `index` | an index partition's side: applying deliveries |
//! | `fork` | what a detach or a split does to all this |

mod fork;
mod index;
mod record;
mod schema;
mod source;
mod state;
mod stream;

pub(crate) use record::Change;
pub use source::{Batch, Work};
pub(crate) use state::{Changes, ChangesDraft};

use crate::Tables;
use crate::draft::Draft;
use crate::partition::{Child, Source, token_of};
use crate::stop::Stop;
use ringleader_core::changes::{ChangeLog, Shard, ShardId};
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_item::{
    ChangeRecord, IndexName, PackedItem, Refusal, StreamDetails, TableId, TableName,
};
use ringleader_storage::engine::Engine;
use serde::{Deserialize, Serialize};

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
    sequence: u64,
    place: Vec<u8>,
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

impl<E: Engine> Tables<E> {
    pub(crate) fn evaluate_changes(
        &self,
        draft: &mut Draft,
        operation: &Operation,
    ) -> Result<Answer, Stop<E::Error>> {
        match operation {
            Operation::Trim => self.trim(draft)?,
            Operation::Deliver(delivery) => return self.apply_delivery(draft, delivery),
            Operation::Advance { table, delivered } => {
                self.acknowledge(draft, *table, *delivered)?;
                self.backfill(draft, *table)?;
            }
            Operation::TakeOver { table, parent } => self.take_over_delivery(draft, *table, parent),
            Operation::Filled { index, range } => return self.note_filled(draft, index, *range),
            Operation::Reported(index) => self.note_reported(draft, index),
        }
        Ok(Answer::Done)
    }

    /// Tells a router whose map is stale that this partition's table or index is deleted.
    fn check_not_deleted(&self, table: TableId) -> Result<(), Refusal> {
        let deleted = self.partitionings.get(&table).filter(|it| it.is_deleted);
        deleted.map_or(Ok(()), |it| Err(Refusal::TableNotFound(it.name.clone())))
    }

    /// Redirects a read for a token of another group.
    fn check_log_owner(&self, table: TableId, token: Token) -> Result<(), Stop<E::Error>> {
        self.check_not_deleted(table)?;
        self.by_id(table).map_or(Ok(()), |it| self.check_owner(it, &Source::table(table), token))
    }

    /// The same for a read of a stream. A deleted table's records stay where they were, and without a schema
    /// the redirect is only the child that was given the token.
    fn check_shard_owner(
        &self,
        table: TableId,
        token: Token,
    ) -> Result<Option<Child>, Stop<E::Error>> {
        if self.check_not_deleted(table).is_err() {
            let placement = self.placement(&Source::table(table));
            let child = placement.children.into_iter().find(|it| it.descriptor.owns(token));
            if child.is_some() || placement.owned.is_some_and(|owned| owned.owns(token)) {
                return Ok(child);
            }
        }
        self.check_log_owner(table, token).map(|()| None)
    }

    pub(crate) fn read_changes(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        Ok(match *read {
            Read::Streams { ref from, limit } => Found::Streams(self.streams(from.as_ref(), limit)),
            Read::Shards { table, label, token } => match self.check_shard_owner(table, token)? {
                Some(child) => Found::Moved(child),
                None => Found::Shards(self.shards(table, label)),
            },
            Read::Records { table, shard, position, limit } => {
                match self.check_shard_owner(table, shard.first)? {
                    Some(child) => Found::Moved(child),
                    None => self.stream_records(table, shard, position, limit)?,
                }
            }
            Read::Log { table, token } => {
                self.check_log_owner(table, token)?;
                Found::Log(self.changes.head(table).log)
            }
            Read::Work { until_unix_ms } => Found::Work(self.work(until_unix_ms)?.map(Box::new)),
        })
    }
}
