//! The state that both libraries replicate, in memory or in redb.
//!
//! The state is a map. A command consists of an 8-byte key and its new value, and returns the
//! length of the old value. A query is a key, and returns its value.

use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use ringleader_node::embed::{
    Batch, BoxError, Context, DiskStateMachine, Halt, Records, StateMachine,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The total number of snapshots and syncs that all members have made so far.
pub(crate) static SNAPSHOTS: AtomicU64 = AtomicU64::new(0);

#[derive(Default)]
pub(crate) struct Map(BTreeMap<[u8; 8], Vec<u8>>);

fn split(command: &[u8]) -> (&[u8; 8], &[u8]) {
    command.split_first_chunk().expect("the clients send a key")
}

impl Map {
    pub(crate) fn put(&mut self, command: &[u8]) -> Vec<u8> {
        let (key, value) = split(command);
        self.0.insert(*key, value.to_vec()).map_or(0, |old| old.len()).to_le_bytes().to_vec()
    }
}

impl StateMachine for Map {
    fn apply(&mut self, _: &mut Context, command: &[u8]) -> Result<Vec<u8>, Halt> {
        Ok(self.put(command))
    }

    fn query(&self, key: &[u8]) -> Vec<u8> {
        self.0.get(split(key).0).cloned().unwrap_or_default()
    }

    fn snapshot(&self) -> Vec<u8> {
        SNAPSHOTS.fetch_add(1, Relaxed);
        let pairs: Vec<_> =
            self.0.iter().map(|(key, it)| (key, serde_bytes::Bytes::new(it))).collect();
        bincode::serde::encode_to_vec(pairs, bincode::config::standard()).expect("a map encodes")
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = bincode::serde::decode_from_slice(snapshot, bincode::config::standard())?.0;
        Ok(())
    }
}

const ITEMS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("items");
const APPLIED: TableDefinition<(), u64> = TableDefinition::new("applied");

pub(crate) struct Store(Database);

/// A function that applies a command and returns its result.
pub(crate) type Put<'a> = dyn FnMut(&[u8]) -> Result<Vec<u8>, BoxError> + 'a;

impl Store {
    pub(crate) fn create(directory: &Path) -> Result<Self, BoxError> {
        let mut store = Self(Database::create(directory.join("items.redb"))?);
        store.sync()?;
        Ok(store)
    }

    /// Applies commands and stores the index that `commands` returns, in one transaction without a sync.
    pub(crate) fn write(
        &self,
        commands: impl FnOnce(&mut Put<'_>) -> Result<u64, BoxError>,
    ) -> Result<(), BoxError> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_durability(Durability::None)?;
        let mut items = transaction.open_table(ITEMS)?;
        let index = commands(&mut |command| {
            let (key, value) = split(command);
            let old = items.insert(&key[..], value)?;
            Ok(old.map_or(0, |it| it.value().len()).to_le_bytes().to_vec())
        })?;
        drop(items);
        transaction.open_table(APPLIED)?.insert((), index)?;
        Ok(transaction.commit()?)
    }
}

const FAR_BEHIND: &str =
    "a member has fallen behind by a whole snapshot, so the run does not count";

impl DiskStateMachine for Store {
    fn applied(&self) -> Result<u64, BoxError> {
        Ok(self.0.begin_read()?.open_table(APPLIED)?.get(())?.map_or(0, |it| it.value()))
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<(), BoxError> {
        self.write(|put| batch.run(|_, command| put(command)))
    }

    fn query(&self, key: &[u8]) -> Result<Vec<u8>, BoxError> {
        let value = self.0.begin_read()?.open_table(ITEMS)?.get_owned(key)?;
        Ok(value.map(|it| it.value().to_vec()).unwrap_or_default())
    }

    fn sync(&mut self) -> Result<(), BoxError> {
        SNAPSHOTS.fetch_add(1, Relaxed);
        let transaction = self.0.begin_write()?;
        drop((transaction.open_table(ITEMS)?, transaction.open_table(APPLIED)?));
        Ok(transaction.commit()?)
    }

    /// Returns an empty snapshot. Its contents do not matter, because the receiver's `restore`
    /// fails and ends the run.
    fn snapshot(&self) -> Result<Records, BoxError> {
        Ok(Box::new(std::iter::empty()))
    }

    fn restore(&mut self, _: u64, _: Records) -> Result<(), BoxError> {
        Err(FAR_BEHIND.into())
    }
}
