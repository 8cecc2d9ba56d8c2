//! Batch writes: several independent puts and deletes in one log entry.

use super::write::ItemWrite;
use crate::request::{TableAnswer, Written};
use crate::state::{Stop, Tables, WriteBatch, layout};
use ringleader_item::{
    BatchWrite, BatchedWrite, Consumed, Delete, ItemCollection, Put, Refusal, TableDescription,
    TableName, TableOptions,
};
use ringleader_storage::engine::Engine;
use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

/// The answers to the writes of a batch or a transaction, summed up.
#[derive(Default)]
pub(crate) struct Sums {
    consumed: BTreeMap<TableName, Consumed>,
    collections: BTreeMap<TableName, Vec<ItemCollection>>,
}

impl Sums {
    pub(crate) fn add(&mut self, table: &TableName, written: Written) {
        if let Some(consumed) = written.consumed {
            self.consume(consumed);
        }
        if let Some(collection) = written.collection {
            let known = self.collections.entry(table.clone()).or_default();
            // Keep only the size from the last write to each collection.
            known.retain(|other| other.key != collection.key);
            known.push(collection);
        }
    }

    pub(crate) fn consume(&mut self, consumed: Consumed) {
        match self.consumed.get_mut(&consumed.table) {
            Some(sum) => sum.add(&consumed),
            None => drop(self.consumed.insert(consumed.table.clone(), consumed)),
        }
    }

    pub(crate) fn into_parts(self) -> (Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>) {
        (self.consumed.into_values().collect(), self.collections)
    }

    pub(crate) fn answer(self) -> TableAnswer {
        let (consumed, collections) = self.into_parts();
        TableAnswer::AllWritten { consumed, collections }
    }
}

impl<E: Engine> Tables<E> {
    pub(crate) fn write_all(
        &self,
        batch: &mut WriteBatch,
        request: &BatchWrite,
    ) -> Result<TableAnswer, Stop<E::Error>> {
        check_batch(request, |name| self.find(name).map(|it| (&it.description, &it.options)))?;
        let mut sums = Sums::default();
        for (name, writes) in &request.tables {
            for write in writes {
                let written = match write {
                    BatchedWrite::Put(item) => {
                        let mut put = Put::new(name.clone(), item.clone());
                        (put.capacity, put.metrics) = (request.capacity, request.metrics);
                        self.write(batch, &ItemWrite::of_put(&put))?
                    }
                    BatchedWrite::Delete(key) => {
                        let mut delete = Delete::new(name.clone(), key.clone());
                        (delete.capacity, delete.metrics) = (request.capacity, request.metrics);
                        self.write(batch, &ItemWrite::of_delete(&delete))?
                    }
                };
                sums.add(name, written);
            }
        }
        Ok(sums.answer())
    }
}

/// Checks that a whole batch can be written: each key must be valid for its table, and no key may
/// occur twice.
///
/// # Errors
/// With the first problem that is found.
pub fn check_batch<'t, D: Borrow<TableDescription>>(
    batch: &BatchWrite,
    find: impl Fn(&TableName) -> Result<(D, &'t TableOptions), Refusal>,
) -> Result<(), Refusal> {
    let mut keys = BTreeSet::new();
    for (name, writes) in &batch.tables {
        let (table, options) = find(name)?;
        let TableDescription { definition, id, .. } = table.borrow();
        for write in writes {
            let key = match write {
                BatchedWrite::Put(item) => {
                    definition.check_written_index_keys(options, item, &|_| true)?;
                    definition.key_schema.key_of_item(item)?
                }
                BatchedWrite::Delete(key) => definition.key_schema.key_of_attributes(key)?,
            };
            if !keys.insert(layout::item(*id, &key)) {
                return Err(Refusal::DuplicateKeys);
            }
        }
    }
    Ok(())
}
