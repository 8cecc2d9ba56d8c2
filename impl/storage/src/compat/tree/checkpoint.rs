//! Reads the tree as the last flush left it. Every value is verified here before any other code
//! sees it.

use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use redb::{AccessGuard, ReadOnlyTable, ReadableDatabase};

use super::error::{DamageRecord, TreeError, tree};
use super::file::{ITEMS, TreeFile};
use crate::engine::Snapshot;
use crate::engine::checksum;
use crate::engine::snapshot::{Part, PartWriter};

/// The tree at one index, unaffected by later flushes. Its pages cannot be reused while it exists, so
/// holding one for long makes the file grow.
pub(super) struct Checkpoint {
    pub(super) index: u64,
    items: ReadOnlyTable<&'static [u8], &'static [u8]>,
    pub(super) damage: DamageRecord,
}

impl fmt::Debug for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checkpoint").field("index", &self.index).finish_non_exhaustive()
    }
}

type Bytes = AccessGuard<'static, &'static [u8]>;

/// A stored value whose checksum is right.
pub(super) struct Value(Bytes);

impl Value {
    pub(super) fn bytes(&self) -> &[u8] {
        let stored = self.0.value();
        &stored[..stored.len() - checksum::LENGTH]
    }
}

/// A key and its verified value.
pub(super) type StoredEntry = (Bytes, Value);

impl Checkpoint {
    /// Opens a checkpoint of the tree's current contents, which must be the state at `index`.
    pub(super) fn of(file: &TreeFile, index: u64) -> Result<Arc<Self>, TreeError> {
        let transaction = file.database.begin_read().map_err(tree)?;
        let items = transaction.open_table(ITEMS).map_err(tree)?;
        Ok(Arc::new(Self { index, items, damage: file.damage.clone() }))
    }

    fn failed(&self, error: redb::StorageError) -> TreeError {
        self.damage.explain(tree(error))
    }

    fn verify(&self, key: &[u8], stored: Bytes) -> Result<Value, TreeError> {
        match checksum::verify(key, stored.value()) {
            Some(_) => Ok(Value(stored)),
            None => Err(self.damage.record_value(key)),
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Value>, TreeError> {
        let stored = self.items.get(key).map_err(|error| self.failed(error))?;
        stored.map(|stored| self.verify(key, stored)).transpose()
    }

    pub(super) fn range(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> Result<impl DoubleEndedIterator<Item = Result<StoredEntry, TreeError>>, TreeError> {
        let entries = self.items.range::<&[u8]>(range).map_err(|error| self.failed(error))?;
        Ok(entries.map(|entry| {
            let (key, stored) = entry.map_err(|error| self.failed(error))?;
            let value = self.verify(key.value(), stored)?;
            Ok((key, value))
        }))
    }
}

/// The state of a checkpoint of a [`TreeEngine`](super::TreeEngine).
#[derive(Clone, Debug)]
pub struct TreeSnapshot {
    pub(super) checkpoint: Arc<Checkpoint>,
}

impl Snapshot for TreeSnapshot {
    type Error = TreeError;

    fn index(&self) -> u64 {
        self.checkpoint.index
    }

    fn part(&self, after: Option<&[u8]>, bytes_max: usize) -> Result<Part, TreeError> {
        self.checkpoint.damage.check()?;
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut part = PartWriter::new(bytes_max);
        for entry in self.checkpoint.range((start, Bound::Unbounded))? {
            let (key, value) = entry?;
            if !part.push(key.value(), value.bytes()) {
                break;
            }
        }
        Ok(part.finish())
    }
}
