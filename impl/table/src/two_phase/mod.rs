//! The commands and reads of transactions that span replication groups. The protocol is
//! [`ringleader_core::transaction`].
//!
//! | key | value |
//! |---|---|
//! | `18`, table id, item key | a prepared part: its lock, its primary and the new item |
//! | `19`, table id, key of the primary, transaction id | a commit record: every part of the transaction |
//! | `1a`, table id, token of the first item, request token | a finished transaction: fingerprint and time |
//! | `1b` | the group's [`Floor`] |
//!
//! | module | holds |
//! |---|---|
//! | `open` | the locks and commit records, in memory |
//! | `participant` | preparing, deciding and finishing |
//! | `reads` | reading and validating the items of a read transaction |
//! | `tokens` | request tokens that follow a split |
//! | `waiting` | how a strong read waits for a lock |

mod open;
mod participant;
mod reads;
mod tokens;
mod waiting;

pub(crate) use open::{Open, prefixes};
pub use waiting::read_again;

use crate::catalogue::Table;
use crate::limits::ANSWER_ITEM_BYTES_MAX;
use crate::partition::Schema;
use crate::transaction::{check_keys, check_parts, key_of, refusal_of_key, within};
use ringleader_core::transaction::{Decision, Floor, Parts, TransactionId};
use ringleader_item::{
    CancellationReason, Consumed, ItemCollection, PackedItem, Refusal, TableId, TableName,
    TransactGet, TransactWrite,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The item of one part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Location {
    /// Its table's name, by which it is routed.
    pub table: TableName,
    /// Its table's id.
    pub id: TableId,
    /// Its key inside the table, which begins with its token.
    pub key: Vec<u8>,
}

/// A request token, and the fingerprint of the request.
pub type RequestToken = (String, u128);

/// A step of a write transaction, for the group that owns its items.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// Check and lock some parts: all of them, or none.
    Prepare {
        /// The transaction.
        transaction: TransactionId,
        /// Its first part.
        primary: Location,
        /// The parts for this group.
        write: TransactWrite,
        /// Their items.
        items: Vec<Location>,
        /// The token of the whole request.
        token: Option<RequestToken>,
    },
    /// To the owner of the primary: decide, and finish the parts that this group owns.
    Decide {
        /// The transaction.
        transaction: TransactionId,
        /// Only its coordinator proposes a commit.
        proposal: Decision,
        /// The primary, and the other parts that the proposer knows.
        items: Vec<Location>,
        /// The token to remember after a commit.
        token: Option<RequestToken>,
    },
    /// Apply or discard some parts, unless they are finished. Send it only to a part's home group or to a partition
    /// of the table with the part's id: a partition of a deleted table of that name would answer `Done` too.
    Finish {
        /// The transaction.
        transaction: TransactionId,
        /// Its outcome.
        decision: Decision,
        /// The time of the commit, in milliseconds since 1970.
        unix_ms: u64,
        /// The parts for this group.
        items: Vec<Location>,
    },
    /// To the owner of the primary: delete the commit record.
    Forget {
        /// The transaction.
        transaction: TransactionId,
        /// Its first part.
        primary: Location,
    },
}

/// What an [`Operation`] yields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Answer {
    /// The parts are locked. This is what they cost, and their item collections.
    Prepared(Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>),
    /// Nothing is locked, for these reasons: one for each part.
    Cancelled(Vec<CancellationReason>),
    /// Nothing is locked: a request with this token and fingerprint has committed.
    Repeated,
    /// Nothing is locked. The transaction must begin again with a number above this floor.
    BelowFloor(Floor),
    /// Nothing is locked, or nothing is decided: a table is not the one that the location names. If the primary's
    /// home group answers a decision with this, its table is gone and has left no commit record.
    OtherTable,
    /// The outcome, the parts that are finished, and the time of a commit.
    Decided(Decision, Parts, u64),
    /// The parts are finished, or the record is deleted.
    Done,
}

/// One round of a read transaction, or a strong read that has met a lock, for the group that owns its items.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// Read the stored items, also locked ones, and watch them for writes.
    Observe(TransactGet),
    /// Check that none was written after this log index or has a prepared write.
    Confirm(TransactGet, u64),
    /// Name the transactions whose locks refuse a strong read of an item or a batch.
    Holders(Box<crate::Read>),
    /// Do that read, unless one of these transactions still holds its lock. It is answered like the plain read.
    After(Box<crate::Read>, Vec<TransactionId>),
    /// [`Read::Confirm`] with an answer for each item.
    Check(TransactGet, u64),
    /// To the owner of a transaction's primary: look for its commit record.
    Outcome(TransactionId, Location),
}

/// What has become of an item since a read transaction has read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ItemState {
    /// Nothing.
    Unchanged,
    /// It was written, or the group cannot rule that out.
    Written,
    /// It is unchanged, but the transaction with this primary has prepared a write.
    Locked(TransactionId, Location),
}

/// What a [`Read`] yields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The items, what they cost, and the log index at which they were read.
    Observed(Vec<Option<PackedItem>>, Vec<Consumed>, u64),
    /// Whether the items are certainly unchanged.
    Confirmed(bool),
    /// For [`Read::Holders`].
    Holders(Vec<TransactionId>),
    /// For [`Read::Check`].
    Checked(Vec<ItemState>),
    /// For [`Read::Outcome`]. False if the primary's owner has no commit record.
    MayBeCommitted(bool),
}

/// A transaction that has left a lock or a commit record in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unfinished {
    /// The primary, and the other parts that the group knows.
    pub items: Vec<Location>,
    /// Whether the group has the commit record, which lists all parts.
    pub is_committed: bool,
}

fn tables_of(schemas: &[Schema]) -> BTreeMap<&TableName, Table> {
    let table =
        |it: &Schema| Table { description: it.description.clone(), options: it.options.clone() };
    schemas.iter().map(|it| (&it.description.definition.name, table(it))).collect()
}

/// Validates a write transaction as a whole, as one group would, and locates its parts.
///
/// # Errors
/// With what is wrong first.
pub fn locate(write: &TransactWrite, schemas: &[Schema]) -> Result<Vec<Location>, Refusal> {
    let tables = tables_of(schemas);
    let find =
        |name: &TableName| tables.get(name).ok_or_else(|| Refusal::TableNotFound(name.clone()));
    check_parts(write, find)?;
    check_keys(write, find)?;
    let locate = |part: &ringleader_item::TransactPart| {
        let table = find(part.table())?;
        let key = key_of(table, part)?.as_bytes().to_vec();
        Ok(Location { table: part.table().clone(), id: table.id, key })
    };
    write.parts.iter().map(locate).collect()
}

/// Cancels a transaction for a reason per part, with as many old items as one group would return.
pub fn cancel(reasons: impl Iterator<Item = CancellationReason>) -> Refusal {
    let mut room = ANSWER_ITEM_BYTES_MAX;
    Refusal::TransactionCancelled(reasons.map(|reason| within(&mut room, reason)).collect())
}

/// Checks the keys of a read transaction, as one group would.
///
/// # Errors
/// With what is wrong first.
pub fn check_reads(read: &TransactGet, schemas: &[Schema]) -> Result<(), Refusal> {
    let tables = tables_of(schemas);
    for (at, get) in read.gets.iter().enumerate() {
        let table =
            tables.get(&get.table).ok_or_else(|| Refusal::TableNotFound(get.table.clone()))?;
        let key = table.definition.key_schema.key_of_attributes(&get.key);
        key.map_err(|error| refusal_of_key(error, at, read.gets.len()))?;
    }
    Ok(())
}
