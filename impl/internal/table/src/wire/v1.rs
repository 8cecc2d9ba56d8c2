//! Version 1 of the commands and reads, and their results. [`v2`](super::v2) builds on them.

pub use crate::request::Written;

use ringleader_item::{
    BatchGet, BatchWrite, Consumed, Delete, Get, ItemCollection, KeysAndAttributes, ListTables,
    PackedItem, Page, Put, Query, Refusal, Scan, TableDescription, TableId, TableName, TableReport,
    TagTable, TransactGet, TransactWrite, UntagTable, Update, UpdateTable, UpdateTimeToLive,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A committed command. Add new variants at the end, because their order is part of the wire
/// format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Create a table. The proposer chooses its id and its creation time.
    CreateTable(TableDescription),
    /// Store an item.
    Put(Put),
    /// Remove an item.
    Delete(Delete),
    /// Change an item.
    Update(Update),
    /// Store and remove items, each independently of the others.
    WriteBatch(BatchWrite),
    /// Write items, all or nothing.
    Transact {
        /// What to write.
        write: TransactWrite,
        /// A digest of the request, compared with that of an earlier request with the same token.
        fingerprint: u128,
        /// The time of the proposal, in milliseconds since 1970.
        now_unix_ms: u64,
    },
    /// Change a table.
    UpdateTable(UpdateTable),
    /// Remove a table with all that is in it.
    DeleteTable(TableName),
    /// Tag a table.
    Tag(TagTable),
    /// Remove tags of a table.
    Untag(UntagTable),
    /// Switch the expiry of items on or off.
    UpdateTimeToLive(UpdateTimeToLive),
    /// Propagate the oldest entries of the outbox to global indexes.
    Follow {
        /// The maximum number of outbox entries to propagate.
        limit: u32,
    },
    /// Run one step of the first background task, such as backfilling an index or emptying a
    /// deleted index or table.
    Task {
        /// The maximum number of keys to process.
        limit: u32,
    },
    /// Remove items that have expired, unless they have changed meanwhile.
    Expire {
        /// The items' table.
        table: TableId,
        /// Each item's expiry time, in seconds since 1970, and its key inside the table.
        items: Vec<(u64, Vec<u8>)>,
    },
}

/// The result of applying a command, which is the same on every replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AnswerV1 {
    /// The table now exists.
    Created(TableDescription),
    /// The item is stored, changed or removed.
    Written(Written),
    /// The command had no effect.
    Refused(Refusal),
    /// The entry had been applied before this replica restarted; its answer is no longer known.
    Repeated,
    /// All items of a batch or a transaction are written.
    AllWritten {
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
        /// The item collections, if asked for.
        collections: BTreeMap<TableName, Vec<ItemCollection>>,
    },
    /// The table was changed, or is removed.
    Changed(Box<TableReport>),
    /// The command is applied, and has no result.
    Done,
}

/// A read request. Add new variants at the end, because their order is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Read {
    /// One item.
    Item(Get),
    /// A table's description.
    Table(TableName),
    /// The names of tables.
    Tables(ListTables),
    /// Items with one partition key.
    Query(Query),
    /// All items.
    Scan(Scan),
    /// Several items.
    Items {
        /// The keys of the items.
        batch: BatchGet,
        /// The maximum total size of the returned items in bytes. At least one item is returned
        /// regardless.
        size_max: usize,
    },
    /// A read transaction.
    Moment(TransactGet),
    /// Maintenance: the background work that a leader should propose next.
    Upkeep {
        /// The time, in seconds since 1970.
        now_unix_s: u64,
    },
}

/// What a read yields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    /// The wanted parts of the item, if there is one.
    Item {
        /// The parts.
        item: Option<PackedItem>,
        /// The consumed capacity, if requested.
        consumed: Option<Consumed>,
    },
    /// The table.
    Table(Box<TableReport>),
    /// Tables.
    Tables {
        /// The table names, in order.
        names: Vec<TableName>,
        /// The last name in `names` if more tables follow, and otherwise `None`.
        last: Option<TableName>,
    },
    /// A page.
    Page {
        /// The page.
        page: Page,
        /// The consumed capacity, if requested.
        consumed: Option<Consumed>,
    },
    /// Several items.
    Items {
        /// The items found, for each table that was asked for.
        found: BTreeMap<TableName, Vec<PackedItem>>,
        /// The keys that were not read.
        unprocessed: BTreeMap<TableName, KeysAndAttributes>,
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
    },
    /// Several items at one moment.
    Moment {
        /// The item for each read, if it exists.
        items: Vec<Option<PackedItem>>,
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
    },
    /// The background command to propose, if any.
    Upkeep(Option<Command>),
    /// The read was refused.
    Refused(Refusal),
}
