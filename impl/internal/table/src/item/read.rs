//! Reading items by their keys: one, or a batch.

use crate::request::Found;
use crate::state::samplers::Access;
use crate::state::{Stop, TableError, Tables, layout};
use ringleader_item::{
    BatchGet, Consumed, ConsumedKind, Get, Item, KeysAndAttributes, PackedItem, Price, Refusal,
    ReturnCapacity, TableName, Units,
};
use ringleader_protocols::transaction::TransactionId;
use ringleader_storage::engine::Engine;
use std::collections::{BTreeMap, BTreeSet};

/// An item's stored bytes, if it exists, or the reason why the table refuses the read.
pub type StoredItem = Result<Option<Vec<u8>>, Refusal>;

/// The transactions that a strong read waits for. `None` means all.
pub(crate) type Holders<'r> = Option<&'r [TransactionId]>;

impl<E: Engine> Tables<E> {
    /// The stored form of the item that a read names. The bytes are not checked.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn stored_item(&self, get: &Get) -> Result<StoredItem, TableError<E::Error>> {
        self.check_loaded()?;
        let stored = match self.readable_key(&get.table, &get.key, get.consistent_read, None) {
            Ok(key) => self.engine().get(&key).map(Ok).map_err(TableError::Engine),
            Err(stop) => stop.refusal().map(Err),
        };
        // Do not count a refused read as load, because the caller repeats it on the general path.
        self.samplers.settle(matches!(stored, Ok(Ok(_))));
        stored
    }

    pub(crate) fn item(&self, get: &Get, holders: Holders<'_>) -> Result<Found, Stop<E::Error>> {
        let stored =
            self.stored(&self.readable_key(&get.table, &get.key, get.consistent_read, holders)?)?;
        // The cost is computed only if the client asks for it.
        let consumed = match get.capacity {
            ReturnCapacity::None => None,
            ReturnCapacity::Total | ReturnCapacity::Indexes => {
                let price = if get.consistent_read { Price::Plain } else { Price::Eventual };
                let units = Units::read(size(stored.as_ref()), price);
                Consumed::new(&get.table, ConsumedKind::Plain, units, get.capacity)
            }
        };
        Ok(Found::Item { item: get.project(stored), consumed })
    }

    pub(crate) fn items(
        &self,
        batch: &BatchGet,
        size_max: usize,
        holders: Holders<'_>,
    ) -> Result<Found, Stop<E::Error>> {
        let (mut found, mut unprocessed) = (BTreeMap::new(), BTreeMap::new());
        let mut accounts = Vec::new();
        let mut bytes = 0;
        for (name, wanted) in &batch.tables {
            let table = self.find(name)?;
            let schema = &table.definition.key_schema;
            let mut keys = BTreeSet::new();
            for key in &wanted.keys {
                let key = schema.key_of_attributes(key).map_err(Refusal::Key)?;
                if !keys.insert(layout::item(table.id, &key)) {
                    return Err(Refusal::DuplicateKeys.into());
                }
            }
            let price = if wanted.consistent_read { Price::Plain } else { Price::Eventual };
            let (mut items, mut left, mut units) = (Vec::new(), Vec::new(), Units::ZERO);
            for key in &wanted.keys {
                if bytes >= size_max {
                    left.push(key.clone());
                    continue;
                }
                let stored =
                    self.stored(&self.readable_key(name, key, wanted.consistent_read, holders)?)?;
                let item_bytes = stored.as_ref().map_or(0, |item| item.as_bytes().len());
                if bytes > 0 && bytes + item_bytes > size_max {
                    bytes = size_max;
                    left.push(key.clone());
                    continue;
                }
                bytes += item_bytes;
                units += Units::read(size(stored.as_ref()), price);
                items.extend(stored.map(|item| match &wanted.projection {
                    Some(parts) => parts.apply_packed(&item),
                    None => item,
                }));
            }
            if !left.is_empty() {
                let rest = KeysAndAttributes { keys: left, ..wanted.clone() };
                unprocessed.insert(name.clone(), rest);
            }
            accounts.extend(Consumed::new(name, ConsumedKind::Plain, units, batch.capacity));
            found.insert(name.clone(), items);
        }
        Ok(Found::Items { found, unprocessed, consumed: accounts })
    }

    /// Checks that an item may be read now, and returns its engine key.
    fn readable_key(
        &self,
        table: &TableName,
        key: &Item,
        is_strong: bool,
        holders: Holders<'_>,
    ) -> Result<Vec<u8>, Stop<E::Error>> {
        let key = self.engine_key(table, key)?;
        if is_strong {
            self.check_awaited(&key, holders)?;
        }
        Ok(key)
    }

    /// Refuses a strong read of an item that one of `holders` is about to write.
    pub(crate) fn check_awaited(
        &self,
        key: &[u8],
        holders: Holders<'_>,
    ) -> Result<(), Stop<E::Error>> {
        let is_awaited = |all: &[_]| self.writer_of(key).is_some_and(|it| all.contains(&it));
        if holders.is_none_or(is_awaited) { self.check_readable(key) } else { Ok(()) }
    }

    pub(crate) fn engine_key(
        &self,
        table: &TableName,
        key: &Item,
    ) -> Result<Vec<u8>, Stop<E::Error>> {
        let table = self.find(table)?;
        let key = table.definition.key_schema.key_of_attributes(key).map_err(Refusal::Key)?;
        self.before_access(table, &key, Access::Read)?;
        Ok(layout::item(table.id, &key))
    }
}

pub(crate) fn size(item: Option<&PackedItem>) -> usize {
    item.map_or(0, PackedItem::size)
}
