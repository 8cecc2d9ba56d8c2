//! Version 3 of the reads that concern locks.

use super::v1;
use crate::request::two_phase::Location;
use ringleader_item::TransactGet;
use ringleader_protocols::transaction::TransactionId;
use serde::{Deserialize, Serialize};

/// The wire form of the [`Read`](crate::request::Read) variants with the same names. Add new variants at the
/// end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// Read the stored items, also locked ones, and watch them for writes.
    Observe(TransactGet),
    /// Check that none of the items was written after this log index or has a prepared write.
    Confirm(TransactGet, u64),
    /// List the transactions whose locks block a strong read of an item or a batch.
    Holders(Box<v1::Read>),
    /// Perform the inner read, unless one of these transactions still holds its lock.
    After(Box<v1::Read>, Vec<TransactionId>),
    /// [`Read::Confirm`] with an answer for each item.
    Check(TransactGet, u64),
    /// To the owner of a transaction's primary: look for its commit record.
    Outcome(TransactionId, Location),
}
