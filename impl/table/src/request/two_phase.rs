//! The steps of transactions that span groups, and their results. [`crate::two_phase`] exports them.

use ringleader_core::transaction::{Decision, Floor, Parts, TransactionId};
use ringleader_item::{
    CancellationReason, Consumed, ItemCollection, PackedItem, TableId, TableName, TransactWrite,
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
    /// [`Operation::Decide`] with a commit, after an [`Answer::PreparedAt`]. It needs feature level 4.
    #[doc(hidden)]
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
    /// [`Answer::Prepared`] for a table that is archived, with the earliest time of the commit.
    #[doc(hidden)]
    PreparedAt(Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>, u64),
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

/// The result of a round of a read transaction, or of a read that asks for the holders of locks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The items, what they cost, and the log index at which they were read.
    Observed(Vec<Option<PackedItem>>, Vec<Consumed>, u64),
    /// Whether the items are certainly unchanged.
    Confirmed(bool),
    /// For [`Read::Holders`](crate::request::Read::Holders).
    Holders(Vec<TransactionId>),
    /// For [`Read::Check`](crate::request::Read::Check).
    Checked(Vec<ItemState>),
    /// For [`Read::Outcome`](crate::request::Read::Outcome). False if the primary's owner has no commit record.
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
