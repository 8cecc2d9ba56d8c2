//! How a strong read waits for a lock without being starved.
//!
//! The read learns which transactions hold its items, and then waits only for those. Any other lock was taken
//! after the read began, and the item has not changed since. So the read returns the stored item, and takes
//! effect just before that lock was taken. That moment differs between items, so a read transaction has a rule
//! of its own: [`Validation`](ringleader_core::transaction::Validation).

use super::{Found, Read};
use crate::stop::Stop;
use crate::{Tables, v2, v3};
use ringleader_core::transaction::TransactionId;
use ringleader_item::Rejection;
use ringleader_storage::engine::Engine;

/// What to ask the same group next, if `found` says that a strong read has to wait for a lock. `read` is what was
/// asked last.
#[must_use]
pub fn read_again(read: &v3::Read, found: &v3::Found) -> Option<Box<v3::Read>> {
    if let (v3::Read::TwoPhase(Read::Holders(read)), v3::Found::TwoPhase(Found::Holders(all))) =
        (read, found)
    {
        return Some(Box::new(v3::Read::TwoPhase(Read::After(read.clone(), all.clone()))));
    }
    if !matches!(found, v3::Found::Base(v2::Found::Rejected(Rejection::Locked))) {
        return None;
    }
    if let v3::Read::Base(v2::Read::Base(read)) = read
        && matches!(read, crate::Read::Item(_) | crate::Read::Items { .. })
    {
        return Some(Box::new(v3::Read::TwoPhase(Read::Holders(Box::new(read.clone())))));
    }
    Some(Box::new(read.clone()))
}

impl<E: Engine> Tables<E> {
    pub(super) fn holders(&self, read: &crate::Read) -> Result<Vec<TransactionId>, Stop<E::Error>> {
        let mut holders = Vec::new();
        if let crate::Read::Item(get) = read {
            holders.extend(self.writer_of(&self.engine_key(&get.table, &get.key)?));
        } else if let crate::Read::Items { batch, .. } = read {
            for (table, wanted) in &batch.tables {
                for key in &wanted.keys {
                    holders.extend(self.writer_of(&self.engine_key(table, key)?));
                }
            }
        }
        Ok(holders)
    }
}
