//! Version 3 of the reads that concern locks.

use super::{v1, v2, v3};
use crate::request;
use crate::request::two_phase::{Found, Location};
use ringleader_item::TransactGet;
use ringleader_protocols::transaction::TransactionId;
use serde::{Deserialize, Serialize};

/// The wire form of the [`request::Read`] variants with the same names. Add new variants at the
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

/// [`request::Read::again`] for the types of version 3.
#[must_use]
pub fn read_again(read: &v3::Read, found: &v3::Found) -> Option<Box<v3::Read>> {
    // Return early for any other result, which is final and may be too large to copy.
    let (v3::Found::TwoPhase(Found::Holders(_)) | v3::Found::Base(v2::Found::Rejected(_))) = found
    else {
        return None;
    };
    let next = request::Read::from(read.clone()).again(&found.clone().into())?;
    Some(Box::new((*next).into()))
}
