//! Maintenance of global secondary indexes in a table's home group. The indexes of a partitioned
//! table are fed from change records instead, see [`crate::changes`].
//!
//! A version 2 write updates the indexes in its own log entry. A write goes through the *outbox*
//! instead if it is a version 1 write, if the command asks for an index lag, or if its log entry
//! has already written many index bytes. A later command propagates the oldest outbox entries to
//! the indexes.
//!
//! An outbox entry holds the key that the item had in each index before the write. Propagating the
//! entry deletes these keys and inserts the item as it is *now*. This is correct no matter how
//! often, or by which path, the item has changed in the meantime: each write removes, or enqueues
//! the removal of, the index key of the version that it replaced.
//!
//! `INDEX-1`: with an empty outbox, each index holds exactly the entries of the table's items.

use super::entry::{Entry, EntryChange, Version};
use crate::request::partition::Source;
use crate::state::counts::{Change as CountChange, Counted};
use crate::state::floors::Queue;
use crate::state::limits::{BACKGROUND_BYTES_MAX, INLINE_INDEX_BYTES_MAX, OUTBOX_ENTRIES_MAX};
use crate::state::tasks::Work;
use crate::state::{Stop, Table, TableError, Tables, WriteBatch, layout};
use ringleader_item::{
    AttributeValue, IndexName, Item, Key, PackedItem, Refusal, Rejection, SourceKind, TableId,
};
use ringleader_storage::engine::Engine;
use std::collections::BTreeMap;

/// An upper bound on the length of an encoded index key, for any item whose key attributes are
/// within the size limits.
const PLACE_LENGTH_MAX: usize = 16 << 10;

/// A write that the global indexes of its table do not show yet.
struct OutboxEntry {
    table: TableId,
    key: Vec<u8>,
    places: BTreeMap<IndexName, Vec<u8>>,
    /// The earliest time to propagate the entry, in milliseconds since 1970. 0 means immediately.
    due_unix_ms: u64,
}

impl OutboxEntry {
    fn encode(self) -> PackedItem {
        let place = |(name, place): (IndexName, _)| (name.to_string(), AttributeValue::B(place));
        let mut record = Item::from([
            ("table", AttributeValue::B(self.table.0.to_be_bytes().to_vec())),
            ("key", AttributeValue::B(self.key)),
            ("places", AttributeValue::M(self.places.into_iter().map(place).collect())),
        ]);
        if self.due_unix_ms > 0 {
            record.insert("due".into(), AttributeValue::B(self.due_unix_ms.to_be_bytes().to_vec()));
        }
        PackedItem::pack(&record)
    }

    fn decode(record: &[u8]) -> Option<Self> {
        let item = PackedItem::from_bytes(record.to_vec()).ok()?;
        let AttributeValue::B(table) = item.get("table")? else { return None };
        let AttributeValue::B(key) = item.get("key")? else { return None };
        let AttributeValue::M(places) = item.get("places")? else { return None };
        let due_unix_ms = match item.get("due") {
            None => 0,
            Some(AttributeValue::B(due)) => u64::from_be_bytes(due.try_into().ok()?),
            Some(_) => return None,
        };
        let place = |(name, place): (String, AttributeValue)| {
            let AttributeValue::B(place) = place else { return None };
            Some((IndexName::new(name).ok()?, place))
        };
        Some(Self {
            table: TableId(u128::from_be_bytes(table.as_slice().try_into().ok()?)),
            key,
            places: places.into_iter().map(place).collect::<Option<_>>()?,
            due_unix_ms,
        })
    }
}

/// Outbox entries with their engine keys.
type Oldest = Vec<(Vec<u8>, OutboxEntry)>;

impl<E: Engine> Tables<E> {
    /// Applies a write's changes to the global indexes, either at once or through the outbox. If
    /// the outbox is full, the write is refused, unless `is_committed` says that it has already
    /// committed.
    pub(crate) fn update_global_indexes(
        &self,
        batch: &mut WriteBatch,
        table: TableId,
        key: &Key,
        changes: Vec<(&IndexName, EntryChange<'_>)>,
        is_committed: bool,
    ) -> Result<(), Stop<E::Error>> {
        if changes.is_empty() {
            return Ok(());
        }
        let lag = u64::from(batch.context.index_lag_ms);
        if !batch.is_v1() && lag == 0 && batch.index_bytes < INLINE_INDEX_BYTES_MAX {
            for (name, EntryChange { before, after }) in changes {
                let stays =
                    |old: &Entry<'_>| after.as_ref().is_some_and(|it| it.place == old.place);
                if let Some(before) = before.filter(|before| !stays(before)) {
                    self.delete_entry(batch, table, name, &before.place)?;
                }
                if let Some(after) = after {
                    self.put_entry(batch, table, name, after)?;
                }
            }
            return Ok(());
        }
        if !is_committed && !batch.is_v1() && self.outbox_length >= OUTBOX_ENTRIES_MAX {
            return Err(Rejection::IndexBacklog.into());
        }
        let mut places = BTreeMap::new();
        for (name, change) in changes {
            let Some(Entry { place, .. }) = change.before else { continue };
            // An item that predates its indexes may have an 800 KB key in each of them, without
            // having an entry there. Skip such keys, because together they would not fit in one
            // part of a snapshot.
            if place.len() <= PLACE_LENGTH_MAX
                || self.stored_size(&[&layout::index(table, name)[..], &place].concat())?.is_some()
            {
                places.insert(name.clone(), place);
            }
        }
        let entry = OutboxEntry {
            table,
            key: key.as_bytes().to_vec(),
            places,
            due_unix_ms: if lag == 0 { 0 } else { batch.context.now_unix_ms.saturating_add(lag) },
        };
        batch.enqueue(entry.encode());
        Ok(())
    }

    /// Whether the oldest outbox entry may be propagated.
    pub(crate) fn is_propagation_due(&self, now_unix_ms: u64) -> Result<bool, Stop<E::Error>> {
        Ok(self.outbox_length > 0 && !self.oldest(1, now_unix_ms)?.is_empty())
    }

    /// The oldest outbox entries that are due: at most `limit`, where 0 counts as 1.
    fn oldest(&self, limit: u32, now_unix_ms: u64) -> Result<Oldest, Stop<E::Error>> {
        let mut entries = Vec::new();
        self.visit(&self.floors.under(&Queue::Outbox, &layout::outbox()), &mut |key, record| {
            let damaged = || TableError::Damaged { what: "outbox entry", key: key.to_vec() };
            let entry = OutboxEntry::decode(record).ok_or_else(damaged)?;
            if entry.due_unix_ms > now_unix_ms {
                return Ok(false);
            }
            entries.push((key.to_vec(), entry));
            Ok(entries.len() < limit as usize)
        })?;
        Ok(entries)
    }

    /// Propagates up to `limit` of the oldest outbox entries.
    pub(crate) fn propagate(
        &self,
        batch: &mut WriteBatch,
        limit: u32,
    ) -> Result<(), Stop<E::Error>> {
        batch.background = Some(Work::Propagate);
        let now_unix_ms = if batch.is_v1() { u64::MAX } else { batch.context.now_unix_ms };
        let (mut bytes, mut last) = (0, None);
        for (key, entry) in self.oldest(limit, now_unix_ms)? {
            if bytes + batch.index_bytes >= BACKGROUND_BYTES_MAX {
                break;
            }
            if let Some(table) = self.by_id(entry.table) {
                let read = self.propagate_entry(batch, table, &entry)?;
                bytes += entry.key.len() + if batch.is_v1() { 0 } else { read };
            }
            batch.delete(key.clone());
            batch.propagated += 1;
            last = Some(key);
        }
        batch.floors.extend(last.map(|key| (Queue::Outbox, key)));
        Ok(())
    }

    /// Propagates one outbox entry. Returns the size in bytes of the item that was read.
    fn propagate_entry(
        &self,
        batch: &mut WriteBatch,
        table: &Table,
        pending: &OutboxEntry,
    ) -> Result<usize, Stop<E::Error>> {
        let stored = self.stored(&[&layout::items(table.id)[..], &pending.key].concat())?;
        let key = stored.as_ref().map(|item| table.definition.key_schema.key_of_item(item));
        let key = key.transpose().map_err(Refusal::Key)?;
        let present = stored.as_ref().map(|item| Version::new(table, item)).zip(key);
        let layouts = table.definition.index_layouts(&table.options);
        for (name, layout) in layouts.filter(|(_, layout)| layout.kind() == SourceKind::Global) {
            if let Some(place) = pending.places.get(name) {
                self.delete_entry(batch, table.id, name, place)?;
            }
            if let Some((version, key)) = &present
                && let Some(entry) = version.entry_to_store(layout, key, batch)
            {
                self.put_entry(batch, table.id, name, entry)?;
            }
        }
        Ok(stored.as_ref().map_or(0, |item| item.as_bytes().len()))
    }

    /// Puts an entry into a global index.
    pub(crate) fn put_entry(
        &self,
        batch: &mut WriteBatch,
        table: TableId,
        name: &IndexName,
        entry: Entry<'_>,
    ) -> Result<(), Stop<E::Error>> {
        let key = [&layout::index(table, name)[..], &entry.place].concat();
        self.count_entry(batch, (table, name), &key, &entry.place, Some(entry.packed.size()))?;
        let value = entry.packed.into_owned().into_bytes();
        batch.index_bytes += key.len() + value.len();
        batch.put(key, value);
        Ok(())
    }

    pub(crate) fn delete_entry(
        &self,
        batch: &mut WriteBatch,
        table: TableId,
        name: &IndexName,
        place: &[u8],
    ) -> Result<(), Stop<E::Error>> {
        let key = [&layout::index(table, name)[..], place].concat();
        // An item that predates its indexes may have an 800 KB key in each of them, without having
        // an entry there. Write no deletion for such a key.
        if place.len() > PLACE_LENGTH_MAX && self.entry_size(batch, &key)?.is_none() {
            return Ok(());
        }
        let removed = self.count_entry(batch, (table, name), &key, place, None)?;
        // Finding the size of a large entry is as much work as writing it.
        if !batch.is_v1() {
            batch.index_bytes += removed;
        }
        batch.delete(key);
        Ok(())
    }

    fn entry_size(&self, batch: &WriteBatch, key: &[u8]) -> Result<Option<usize>, Stop<E::Error>> {
        Ok(batch.entry(key).map_or_else(|| self.stored_size(key), |size| Ok(*size))?)
    }

    /// Updates the index's counts for an entry whose new size is `after`, or `None` if it is
    /// deleted. Returns the entry's previous size. That size must be looked up, because writes, the
    /// outbox and a backfill all change the index, so the entry may or may not exist.
    fn count_entry(
        &self,
        batch: &mut WriteBatch,
        (table, name): (TableId, &IndexName),
        key: &[u8],
        place: &[u8],
        after: Option<usize>,
    ) -> Result<usize, Stop<E::Error>> {
        let before = self.entry_size(batch, key)?;
        batch.set_entry(key.to_vec(), after);
        let (source, counted) =
            (Source::new(table, Some(name.clone())), Counted::index(table, name));
        self.count_write(batch, &source, place, counted, CountChange::of_item(before, after));
        Ok(before.unwrap_or(0))
    }
}
