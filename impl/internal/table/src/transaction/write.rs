//! Write transactions, which take effect atomically or not at all.
//!
//! A transaction within one replication group is one log entry. No other write comes between its
//! conditions and its writes, and a read of the applied state sees either all of it or none of it.
//! `TRANSACTION-1`: a canceled transaction has no effect.

use crate::item::batch::Sums;
use crate::item::write::{Intent, ItemWrite, charge};
use crate::request::{TableAnswer, Written};
use crate::state::expressions::Effect;
use crate::state::limits::ANSWER_ITEM_BYTES_MAX;
use crate::state::samplers::Access;
use crate::state::{Stop, Table, Tables, WriteBatch, layout};
use crate::transaction::tokens::TokenTime;
use ringleader_item::limits::TRANSACTION_SIZE_MAX;
use ringleader_item::{
    CancellationReason, ConditionCheck, Consumed, ConsumedKind, Item, Key, KeyError, PackedItem,
    Price, Refusal, Rejection, ReturnCapacity, TableName, TransactPart, TransactWrite, Units,
};
use ringleader_storage::engine::Engine;
use std::collections::BTreeSet;

impl<E: Engine> Tables<E> {
    pub(crate) fn transact(
        &self,
        batch: &mut WriteBatch,
        transaction: &TransactWrite,
        fingerprint: u128,
        now_unix_ms: u64,
    ) -> Result<TableAnswer, Stop<E::Error>> {
        check_parts(transaction, |name| self.find(name))?;
        if let Some(token) = &transaction.token
            && let Some(known) = self.fingerprint_of(token, TokenTime::new(batch, now_unix_ms))?
        {
            if known != fingerprint {
                return Err(Refusal::TokenReused.into());
            }
            return self.repeated(transaction);
        }
        if !batch.is_v1() {
            check_keys(transaction, |name| self.find(name))?;
        }
        let sums = self.do_parts(batch, transaction)?;
        if let Some(token) = &transaction.token {
            self.remember(batch, token, fingerprint, now_unix_ms)?;
        }
        Ok(sums.answer())
    }

    /// Evaluates every part. If any part fails, cancels the transaction with a reason for each
    /// part.
    pub(crate) fn do_parts(
        &self,
        batch: &mut WriteBatch,
        transaction: &TransactWrite,
    ) -> Result<Sums, Stop<E::Error>> {
        let mut sums = Sums::default();
        let (mut reasons, mut cancelled, mut room) = (Vec::new(), false, ANSWER_ITEM_BYTES_MAX);
        for part in &transaction.parts {
            let reason = match self.do_part(batch, transaction, part) {
                Ok(written) => {
                    sums.add(part.table(), written);
                    CancellationReason::None
                }
                Err(Stop::Rejected(Rejection::Refused(refusal))) => {
                    cancelled = true;
                    within(&mut room, reason_of(refusal))
                }
                Err(Stop::Rejected(Rejection::Locked)) => {
                    cancelled = true;
                    CancellationReason::TransactionConflict
                }
                Err(stop) => return Err(stop),
            };
            reasons.push(reason);
        }
        if cancelled {
            return Err(Refusal::TransactionCancelled(reasons).into());
        }
        Ok(sums)
    }

    fn do_part(
        &self,
        batch: &mut WriteBatch,
        transaction: &TransactWrite,
        part: &TransactPart,
    ) -> Result<Written, Stop<E::Error>> {
        let mut write = match part {
            TransactPart::Check(check) => return self.check(batch, transaction, check),
            TransactPart::Put(put) => ItemWrite::of_put(put),
            TransactPart::Delete(delete) => ItemWrite::of_delete(delete),
            TransactPart::Update(update) => ItemWrite::of_update(update),
        };
        (write.capacity, write.metrics) = (transaction.capacity, transaction.metrics);
        write.price = Price::Transaction;
        debug_assert!(matches!(write.intent, Intent::Put(_)) == write.key.is_none());
        self.write(batch, &write)
    }

    fn check(
        &self,
        batch: &mut WriteBatch,
        transaction: &TransactWrite,
        check: &ConditionCheck,
    ) -> Result<Written, Stop<E::Error>> {
        let table = self.find(&check.table)?;
        let key =
            table.definition.key_schema.key_of_attributes(&check.key).map_err(Refusal::Key)?;
        self.before_access(table, &key, Access::Write)?;
        let key = layout::item(table.id, &key);
        self.check_writable(&key)?;
        let stored = self.stored(&key)?;
        charge(batch, stored.as_ref(), Some(&check.condition), false)?;
        let effect =
            self.effect(batch.context, (&key, stored.as_ref()), (Some(&check.condition), None));
        if matches!(effect, Effect::ConditionFails) {
            let wanted = check.return_values_on_failure == ringleader_item::ReturnOld::AllOld;
            return Err(Refusal::ConditionFailed { old: stored.filter(|_| wanted) }.into());
        }
        let size = stored.as_ref().map(PackedItem::size);
        let units = Units::write(size, None, Price::Transaction);
        let kind = ConsumedKind::TransactionWrite;
        let consumed = Consumed::new(&check.table, kind, units, transaction.capacity);
        Ok(Written { consumed, ..Written::default() })
    }

    /// Answers a repeated request whose transaction has already committed. It has no second effect,
    /// and is charged as a read of its items.
    pub(crate) fn repeated(
        &self,
        transaction: &TransactWrite,
    ) -> Result<TableAnswer, Stop<E::Error>> {
        let mut sums = Sums::default();
        if transaction.capacity != ReturnCapacity::None {
            for part in &transaction.parts {
                let table = self.find(part.table())?;
                let key = key_of(table, part).map_err(Refusal::Key)?;
                let size = self.stored_size(&layout::item(table.id, &key))?.unwrap_or(0);
                let units = Units::read(size, Price::Transaction);
                let kind = ConsumedKind::TransactionRead;
                let consumed = Consumed::new(part.table(), kind, units, transaction.capacity);
                if let Some(consumed) = consumed {
                    sums.consume(consumed);
                }
            }
        }
        Ok(sums.answer())
    }
}

/// Checks a transaction as a whole: no item may occur twice, and the total size must be within the
/// limit.
pub(crate) fn check_parts<'t>(
    transaction: &TransactWrite,
    find: impl Fn(&TableName) -> Result<&'t Table, Refusal>,
) -> Result<(), Refusal> {
    let (mut keys, mut size) = (BTreeSet::new(), 0);
    for part in &transaction.parts {
        let table = find(part.table())?;
        if let TransactPart::Put(put) = part {
            size += put.item.size();
        }
        // A part without a valid key is reported later.
        if let Ok(key) = key_of(table, part)
            && !keys.insert(layout::item(table.id, &key))
        {
            return Err(Refusal::DuplicateParts);
        }
    }
    if size > TRANSACTION_SIZE_MAX {
        return Err(Refusal::TransactionTooLarge);
    }
    Ok(())
}

/// Checks the keys of all parts before any condition is evaluated.
pub(crate) fn check_keys<'t>(
    transaction: &TransactWrite,
    find: impl Fn(&TableName) -> Result<&'t Table, Refusal>,
) -> Result<(), Refusal> {
    let mut cancellation = None;
    for (at, part) in transaction.parts.iter().enumerate() {
        let table = find(part.table())?;
        let mut checked = key_of(table, part).map(drop);
        if let TransactPart::Put(put) = part {
            checked = checked.and_then(|()| table.check_index_keys(&put.item));
        }
        match checked.map_err(|error| refusal_of_key(error, at, transaction.parts.len())) {
            Ok(()) => {}
            Err(refusal @ Refusal::Key(_)) => return Err(refusal),
            Err(refusal) => drop(cancellation.get_or_insert(refusal)),
        }
    }
    cancellation.map_or(Ok(()), Err)
}

/// The key of the item that a part works on.
pub(crate) fn key_of(table: &Table, part: &TransactPart) -> Result<Key, KeyError> {
    let schema = &table.definition.key_schema;
    match part {
        TransactPart::Put(put) => schema.key_of_item(&put.item),
        TransactPart::Check(_) | TransactPart::Delete(_) | TransactPart::Update(_) => {
            schema.key_of_attributes(part.key().unwrap_or(&Item::new()))
        }
    }
}

/// Converts an invalid key in part `at` of a transaction with `count` parts to a refusal. An empty
/// key value makes the whole request invalid. Any other error cancels the transaction, with a
/// reason for this part only.
pub(crate) fn refusal_of_key(error: KeyError, at: usize, count: usize) -> Refusal {
    if matches!(error, KeyError::Empty { .. } | KeyError::IndexEmpty { .. }) {
        return error.into();
    }
    let mut reasons = vec![CancellationReason::None; count];
    reasons[at] = CancellationReason::ValidationError(error.to_string());
    Refusal::TransactionCancelled(reasons)
}

/// Leaves the old item out of a reason if the answer has no room for it.
pub(crate) fn within(room: &mut usize, mut reason: CancellationReason) -> CancellationReason {
    if let CancellationReason::ConditionalCheckFailed { item } = &mut reason {
        let length = item.as_ref().map_or(0, |item| item.as_bytes().len());
        match room.checked_sub(length) {
            Some(left) => *room = left,
            None => *item = None,
        }
    }
    reason
}

/// Converts the refusal of one part to its cancellation reason.
fn reason_of(refusal: Refusal) -> CancellationReason {
    if let Refusal::ConditionFailed { old } = refusal {
        CancellationReason::ConditionalCheckFailed { item: old }
    } else if refusal == Refusal::ItemCollectionTooLarge {
        CancellationReason::ItemCollectionSizeLimitExceeded
    } else {
        CancellationReason::ValidationError(refusal.to_string())
    }
}
