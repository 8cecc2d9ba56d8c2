//! Reading the items of a read transaction that this group owns, all from one applied state.

use super::write::refusal_of_key;
use crate::item::read::{Holders, size};
use crate::state::limits::ANSWER_ITEM_BYTES_MAX;
use crate::state::samplers::Access;
use crate::state::{Stop, Tables, layout};
use ringleader_item::limits::TRANSACTION_SIZE_MAX;
use ringleader_item::{
    Consumed, ConsumedKind, PackedItem, Price, Refusal, TableName, TransactGet, Units,
};
use ringleader_storage::engine::Engine;
use std::collections::{BTreeMap, BTreeSet};

type Moment = (Vec<Option<PackedItem>>, Vec<Consumed>);

impl<E: Engine> Tables<E> {
    /// Reads the items of a read transaction, and returns them with the consumed capacity.
    pub(crate) fn moment(
        &self,
        gets: &TransactGet,
        holders: Holders<'_>,
    ) -> Result<Moment, Stop<E::Error>> {
        let mut accounts: BTreeMap<TableName, Consumed> = BTreeMap::new();
        let (mut items, mut keys, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        let mut answer_bytes = 0;
        for (at, get) in gets.gets.iter().enumerate() {
            let table = self.find(&get.table)?;
            let key = table.definition.key_schema.key_of_attributes(&get.key);
            let key = key.map_err(|error| refusal_of_key(error, at, gets.gets.len()))?;
            self.before_access(table, &key, Access::Read)?;
            let key = layout::item(table.id, &key);
            self.check_awaited(&key, holders)?;
            let stored = self.stored(&key)?;
            if !keys.insert(key) {
                return Err(Refusal::DuplicateParts.into());
            }
            let size = size(stored.as_ref());
            bytes += size;
            if bytes > TRANSACTION_SIZE_MAX {
                return Err(Refusal::TransactionTooLarge.into());
            }
            let units = Units::read(size, Price::Transaction);
            let kind = ConsumedKind::TransactionRead;
            let consumed = Consumed::new(&get.table, kind, units, gets.capacity);
            match (accounts.get_mut(&get.table), consumed) {
                (Some(sum), Some(consumed)) => sum.add(&consumed),
                (None, Some(consumed)) => drop(accounts.insert(get.table.clone(), consumed)),
                (_, None) => {}
            }
            // A projection that selects nothing returns no item.
            let item = get.project(stored).filter(|item| item.size() > 0);
            answer_bytes += item.as_ref().map_or(0, |item| item.as_bytes().len());
            if answer_bytes > ANSWER_ITEM_BYTES_MAX {
                return Err(Refusal::TransactionTooLarge.into());
            }
            items.push(item);
        }
        Ok((items, accounts.into_values().collect()))
    }
}
