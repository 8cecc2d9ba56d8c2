//! The steps of transactions that span groups, and their results. [`crate::two_phase`] exports them.

use ringleader_item::{
    CancellationReason, Consumed, ItemCollection, PackedItem, TableId, TableName, TransactWrite,
};
use ringleader_protocols::transaction::{Decision, Floor, Parts, TransactionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Identifies the item of one part of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Location {
    /// The name of the item's table, which is used for routing.
    pub table: TableName,
    /// The id of the item's table.
    pub id: TableId,
    /// The item's key inside the table, which begins with its token.
    #[serde(serialize_with = "serde_bytes::serialize", deserialize_with = "super::bytes_at_once")]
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
        /// The transaction's primary, which is the item of its first part.
        primary: Location,
        /// The parts for this group.
        write: TransactWrite,
        /// The items of those parts.
        items: Vec<Location>,
        /// The token of the whole request.
        token: Option<RequestToken>,
    },
    /// To the owner of the primary: decide, and finish the parts that this group owns.
    Decide {
        /// The transaction.
        transaction: TransactionId,
        /// The proposed outcome. Only the transaction's coordinator proposes a commit.
        proposal: Decision,
        /// The primary, and the other parts that the proposer knows.
        items: Vec<Location>,
        /// The token to remember after a commit.
        token: Option<RequestToken>,
    },
    /// Apply or discard some parts, unless they are already finished. Send this only to a part's
    /// home group, or to a partition of the table with the part's table id. A partition of a
    /// deleted table with the same name would also answer `Done`.
    Finish {
        /// The transaction.
        transaction: TransactionId,
        /// The transaction's outcome.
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
        /// The transaction's primary, which is the item of its first part.
        primary: Location,
    },
    /// [`Operation::Decide`] with a commit, after an [`TwoPhaseAnswer::PreparedAt`]. It needs feature level 4.
    CommitAt {
        /// The transaction.
        transaction: TransactionId,
        /// All parts, the primary first.
        items: Vec<Location>,
        /// The token to remember.
        token: Option<RequestToken>,
        /// The earliest time of the commit, in milliseconds since 1970.
        earliest_ms: u64,
    },
}

/// What an [`Operation`] yields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum TwoPhaseAnswer {
    /// The parts are locked. Holds their consumed capacity and their item collections.
    Prepared(Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>),
    /// Nothing is locked, because the transaction is canceled. Holds one reason for each part.
    Cancelled(Vec<CancellationReason>),
    /// Nothing is locked: a request with this token and fingerprint has committed.
    Repeated,
    /// Nothing is locked. The transaction must begin again with a number above this floor.
    BelowFloor(Floor),
    /// Nothing is locked or decided, because a table's id does not match its location. If the
    /// primary's home group gives this answer to a decision, the primary's table is gone and has
    /// left no commit record.
    OtherTable,
    /// The outcome, the parts that are finished, and the time of a commit.
    Decided(Decision, Parts, u64),
    /// The parts are finished, or the record is deleted.
    Done,
    /// [`TwoPhaseAnswer::Prepared`] for a table that is archived, with the earliest time of the commit.
    PreparedAt(Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>, u64),
}

/// What has happened to an item since a read transaction read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ItemState {
    /// The item is unchanged and not locked.
    Unchanged,
    /// The item was written, or the group cannot rule that out.
    Written,
    /// The item is unchanged, but the transaction with this id and primary has prepared a write to
    /// it.
    Locked(TransactionId, Location),
}

/// The result of a round of a read transaction, or of a read that asks for the holders of locks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The items, what they cost, and the log index at which they were read.
    Observed(Vec<Option<PackedItem>>, Vec<Consumed>, u64),
    /// Whether the items are certainly unchanged.
    Confirmed(bool),
    /// The result of [`Read::Holders`](crate::request::Read::Holders).
    Holders(Vec<TransactionId>),
    /// The result of [`Read::Check`](crate::request::Read::Check).
    Checked(Vec<ItemState>),
    /// The result of [`Read::Outcome`](crate::request::Read::Outcome). False if the primary's owner
    /// has no commit record.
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
