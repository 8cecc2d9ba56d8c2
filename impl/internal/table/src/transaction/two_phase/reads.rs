//! A group's part in a read transaction. It takes no locks and writes nothing: the group watches the items that it
//! has read, and reports later which of them were written or locked since.

use crate::request::Read;
use crate::request::partition::{Source, token_of};
use crate::request::two_phase::{Found, ItemState, Location};
use crate::state::{Stop, Tables, layout};
use ringleader_item::{Get, Refusal, TransactGet};
use ringleader_protocols::transaction::{Access, TransactionId, confirms_read};
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    /// Reads the stored items, also locked ones, and watches them for writes.
    pub(crate) fn observe(&self, gets: &TransactGet) -> Result<Found, Stop<E::Error>> {
        // Complete the read before adding watches. A watch is a side effect, so an attempt that
        // will be repeated must not add one.
        let (items, consumed) = self.gathering(|| self.moment(gets, Some(&[])))?;
        let applied = self.applied().0;
        self.open.writes.watch(&self.engine_keys(gets)?, applied);
        Ok(Found::Observed(items, consumed, applied))
    }

    /// Looks for the commit record of a transaction whose primary this group owns.
    pub(crate) fn outcome(
        &self,
        transaction: TransactionId,
        primary: &Location,
    ) -> Result<Found, Stop<E::Error>> {
        let has_record = self.open.commit_time(&primary.commit_key(transaction)).is_some();
        Ok(Found::MayBeCommitted(has_record || self.owner_of(primary)?.is_none()))
    }

    /// The engine keys of items that this group owns.
    fn engine_keys(&self, gets: &TransactGet) -> Result<Vec<Vec<u8>>, Stop<E::Error>> {
        let engine_key = |get: &Get| {
            let table = self.find(&get.table)?;
            let key = table.definition.key_schema.key_of_attributes(&get.key);
            let key = key.map_err(Refusal::Key)?;
            self.check_owner(table, &Source::table(table.id), token_of(key.as_bytes()))?;
            Ok(layout::item(table.id, &key))
        };
        gets.gets.iter().map(engine_key).collect()
    }

    /// Returns the state of each item since `read_at`. Ends the watch on every item except locked
    /// ones, which their reader may check again.
    pub(crate) fn states_of(
        &self,
        gets: &TransactGet,
        read_at: u64,
    ) -> Result<Vec<ItemState>, Stop<E::Error>> {
        let (writes, applied) = (&self.open.writes, self.applied().0);
        let state_of = |key: Vec<u8>| {
            let is_unchanged = confirms_read(read_at, writes.written_at(&key, applied));
            let holder = self.open.prepared(&key).filter(|it| it.lock.blocks(Access::StrongRead));
            if let Some(holder) = holder.filter(|_| is_unchanged) {
                return ItemState::Locked(holder.lock.transaction, holder.primary.clone());
            }
            writes.release(&key);
            if is_unchanged { ItemState::Unchanged } else { ItemState::Written }
        };
        Ok(self.engine_keys(gets)?.into_iter().map(state_of).collect())
    }

    /// Returns the transactions whose locks block a strong read.
    pub(crate) fn holders(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        let mut holders = Vec::new();
        if let Read::Item(get) = read {
            holders.extend(self.writer_of(&self.engine_key(&get.table, &get.key)?));
        } else if let Read::Items { batch, .. } = read {
            for (table, wanted) in &batch.tables {
                for key in &wanted.keys {
                    holders.extend(self.writer_of(&self.engine_key(table, key)?));
                }
            }
        }
        Ok(Found::Holders(holders))
    }
}
