//! Expiry of items by time to live.
//!
//! Every write maintains an *expiry record* for each item that has a time to live, and these
//! records are sorted by time. Only the leader's clock counts: the leader proposes the removal of
//! the items that are due. A removal takes effect only if the item's expiry time is still the one
//! that the leader saw.
//!
//! In a global table, removals pause while they could outrank a renewal from another region. See
//! [`may_expire`](ringleader_protocols::global::Outbox::may_expire).

use crate::item::write::expiry_seconds;
use crate::request::partition::{Source, token_of};
use crate::request::{Operation, global};
use crate::state::floors::Queue;
use crate::state::limits::BACKGROUND_BYTES_MAX;
use crate::state::outboxes::Dating;
use crate::state::tasks::Work;
use crate::state::{Stop, Tables, WriteBatch, layout};
use ringleader_item::{Key, TableDescription, TableId};
use ringleader_storage::engine::Engine;
use std::ops::Bound;

/// The maximum number of items that one command removes.
const BATCH_MAX: usize = 100;

/// An expiry time more than five years in the past is treated as a mistake and ignored, as on AWS.
const TOO_OLD_SECONDS: u64 = 5 * 365 * 86_400;

impl<E: Engine> Tables<E> {
    /// Returns the next removal of expired items that a leader should propose. Tables take turns,
    /// starting after `last`, the table of the previous removal.
    pub(crate) fn due(
        &self,
        now_unix_s: u64,
        last: Option<TableId>,
    ) -> Result<Option<Operation>, Stop<E::Error>> {
        let mut tables: Vec<_> = self.expiring().collect();
        tables.sort_unstable_by_key(|table| (Some(table.id) <= last, table.id));
        for table in tables {
            let mut items = Vec::new();
            self.visit(&self.expired_by(table.id, now_unix_s), &mut |key, _| {
                items.extend(self.removable(table.id, key));
                Ok(items.len() < BATCH_MAX)
            })?;
            if !items.is_empty() {
                return Ok(Some(self.removal(table, items)));
            }
        }
        Ok(None)
    }

    /// Returns the tables whose expired items may be removed now.
    fn expiring(&self) -> impl Iterator<Item = &TableDescription> {
        self.descriptions().filter(|table| {
            table.expiry_attribute.is_some()
                && self.outboxes.get(&table.id).is_none_or(|it| it.outbox.may_expire())
        })
    }

    fn removal(&self, table: &TableDescription, items: Vec<(u64, Vec<u8>)>) -> Operation {
        match self.outboxes.get(&table.id).filter(|it| !it.outbox.links.is_empty()) {
            Some(stored) => Operation::Global(global::Operation {
                replica: global::Replica {
                    table: table.definition.name.clone(),
                    id: stored.outbox.own,
                },
                step: global::Step::Expire(table.id, items),
            }),
            None => Operation::Expire { table: table.id, items },
        }
    }

    /// When the next item expires, in seconds since 1970.
    pub(crate) fn next_expiry(&self, now_unix_s: u64) -> Result<Option<u64>, Stop<E::Error>> {
        let mut times = Vec::new();
        for table in self.expiring() {
            let (low, _) = self.expired_by(table.id, now_unix_s);
            self.visit(&(low, layout::after(&layout::expiries(table.id))), &mut |key, _| {
                let next = self.removable(table.id, key).map(|(seconds, _)| seconds);
                times.extend(next);
                Ok(next.is_none())
            })?;
        }
        Ok(times.into_iter().min())
    }

    /// Returns the time and the item key of an expiry record, or `None` if a transaction has locked
    /// the item. The leader rechecks while there are locks, so it finds the item once the lock is
    /// released.
    fn removable(&self, table: TableId, record: &[u8]) -> Option<(u64, Vec<u8>)> {
        let is_unlocked =
            |key: &[u8]| self.check_writable(&[&layout::items(table)[..], key].concat()).is_ok();
        layout::expiry_of(record).filter(|(_, key)| is_unlocked(key))
    }

    /// Returns the range of expiry records for the items that have expired by `unix_s`.
    fn expired_by(&self, table: TableId, unix_s: u64) -> layout::Range {
        let low = layout::expiry(table, unix_s.saturating_sub(TOO_OLD_SECONDS), &[]);
        let high = layout::expiry(table, unix_s.saturating_add(1), &[]);
        self.floors.range(&Queue::Expiries(table), low, Bound::Excluded(high))
    }

    pub(crate) fn expire(
        &self,
        batch: &mut WriteBatch,
        table: TableId,
        items: &[(u64, Vec<u8>)],
        dating: Dating,
    ) -> Result<(), Stop<E::Error>> {
        batch.background = Some(Work::Expire(table));
        let Some(table) = self.by_id(table) else { return Ok(()) };
        let Some(attribute) = &table.expiry_attribute else { return Ok(()) };
        let source = Source::table(table.id);
        if self.owned(&source).is_none() {
            return Ok(());
        }
        if let Some((first_due, _)) = items.first() {
            self.visit(&self.expired_by(table.id, *first_due), &mut |key, _| {
                batch.floors.push((Queue::Expiries(table.id), key.to_vec()));
                Ok(false)
            })?;
        }
        let mut bytes = 0;
        for (due, key) in items {
            // Stop at the size limit. The leader will propose the remaining items again.
            if !batch.is_v1() && bytes >= BACKGROUND_BYTES_MAX {
                break;
            }
            let engine_key = [&layout::items(table.id)[..], key].concat();
            if self.check_writable(&engine_key).is_err() {
                continue;
            }
            let is_own = self.owns(&source, token_of(key));
            let stored = if is_own { self.stored(&engine_key)? } else { None };
            // A partition may still have records for items that moved away in a split, or for an
            // earlier expiry attribute.
            if self.is_partitioned(table.id) {
                batch.delete(layout::expiry(table.id, *due, key));
            }
            let Some(item) = stored else { continue };
            bytes += item.as_bytes().len();
            if expiry_seconds(item.get(attribute).as_ref()) != Some(*due) {
                continue;
            }
            let schema = &table.definition.key_schema;
            let key: Key = schema.key_of_item(&item).map_err(ringleader_item::Refusal::Key)?;
            self.remove(batch, table, &key, &item, dating)?;
        }
        Ok(())
    }
}
