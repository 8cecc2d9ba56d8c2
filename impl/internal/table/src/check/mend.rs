//! Repairs a global index by feeding some items to it again. This is harmless for an item whose
//! entry is correct, because each correction is ordered with the item's writes.

use super::{FETCHED_MAX, Side, Subject};
use crate::changes::record::Change;
use crate::index::entry::Version;
use crate::request::partition::{Source, token_of};
use crate::state::{Stop, Tables, WriteBatch, layout};
use ringleader_item::{Cause, PackedItem, Refusal};
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    pub(super) fn refeed(
        &self,
        batch: &mut WriteBatch,
        subject: &Subject,
        items: &[(Vec<u8>, Option<PackedItem>)],
    ) -> Result<(), Stop<E::Error>> {
        let items = &items[..items.len().min(FETCHED_MAX)];
        let (Side::Derived(name), Some((first, _))) = (&subject.side, items.first()) else {
            return Ok(());
        };
        let table = self.owned_side(subject, token_of(first))?.table;
        let layout = table.definition.layout(&table.options, Some(name));
        let Some(layout) = layout.filter(|_| table.has_global_index(name)) else { return Ok(()) };
        self.check_backlog(table.id)?;
        for (key, _) in items {
            self.check_owner(table, &Source::table(table.id), token_of(key))?;
        }
        let schema = &table.definition.key_schema;
        for (key, stale) in items {
            let item = self.stored(&layout::item_at(table.id, key))?;
            let stale = stale
                .as_ref()
                .filter(|it| schema.key_of_item(it).is_ok_and(|it| it.as_bytes() == key));
            let Some(any) = item.as_ref().or(stale) else { continue };
            let key = schema.key_of_item(any).map_err(Refusal::Key)?;
            let old = stale.and_then(|it| Version::new(table, it).entry(layout, &key));
            let new = item
                .as_ref()
                .and_then(|it| Version::new(table, it).entry_to_store(layout, &key, batch));
            // If the stale entry has the right key, the new entry overwrites it, so it need not be
            // deleted.
            let old = old.filter(|old| new.as_ref().is_none_or(|new| new.place != old.place));
            if self.is_partitioned(table.id) {
                let cause = &Cause::Backfill(name.clone());
                let [old, new] = [&old, &new].map(|it| it.as_ref().map(|it| &*it.packed));
                self.record_change(batch, table, Change { cause, old, new, is_for_indexes: true });
                continue;
            }
            if let Some(old) = old {
                self.delete_entry(batch, table.id, name, &old.place)?;
            }
            if let Some(new) = new {
                self.put_entry(batch, table.id, name, new)?;
            }
        }
        Ok(())
    }

    /// Makes new change records start at sequence number `first` or later. This skips the numbers
    /// of lost records, which indexes and stream readers may already have seen.
    pub(crate) fn skip_sequences(&self, batch: &mut WriteBatch, first: u64) {
        for &table in self.changes.heads.keys() {
            self.changes.head_mut(batch, table).log.skip_to(first);
        }
    }
}
