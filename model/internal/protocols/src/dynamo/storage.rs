//! What a peer stores, and the interface through which its driver stores it.

use super::blob::{Blob, mix, mix_bytes};
use super::layout::Layout;
use super::object::Object;
use crate::host::NodeId;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::ops::Bound;
use ringleader_core::causality::Dot;

/// A key of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Key {
    /// The table's id.
    pub table: u64,
    /// The key's position on the ring, which is a hash of its name.
    pub slot: u16,
    /// The key as the client gave it.
    pub name: Blob,
}

impl Key {
    /// A key at a slot.
    pub fn new(table: u64, slot: u16, name: impl AsRef<[u8]>) -> Self {
        Self { table, slot, name: Blob::new(name) }
    }

    /// Returns this key's contribution to its Merkle leaf when it holds `object`.
    pub(super) fn digest(&self, object: &Object) -> u64 {
        if object.is_empty() { 0 } else { mix(mix_bytes(0, &self.name), object.digest()) }
    }
}

/// A section of the storage, with its own ordered set of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Area {
    /// The node's own replicas.
    Replicas,
    /// An index of the replicas that are tombstones, used to collect them.
    Tombstones,
    /// Writes kept for an owner that could not be reached.
    Hints(NodeId),
}

/// Where a record is stored.
pub type Place = (Area, Key);

/// An object, with local metadata that is never replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Record {
    /// The replicated state.
    pub object: Object,
    /// The last dot that this node issued from this record.
    pub issued: Option<Dot>,
    /// In [`Area::Tombstones`]: when every node had confirmed the deletion, in microseconds.
    pub confirmed: Option<u64>,
}

/// A peer's durable counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Counters {
    /// The number of the last actor that this node created.
    pub actors: u64,
    /// The highest time of any tombstone that this node has collected. Later writes get a higher
    /// stamp.
    pub floor: u64,
    /// The size of all hints.
    pub hint_bytes: u64,
}

/// One change to the storage.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Write {
    /// Replaces or deletes a record.
    Record(Place, Option<Record>),
    /// Replaces the Merkle leaf of a table and slot. 0 deletes it.
    Leaf((u64, u16), u64),
    /// Replaces the counters.
    Counters(Counters),
    /// Replaces the layout.
    Layout(Arc<Layout>),
}

/// The state that a peer reads from its storage once, at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Durable {
    /// The last layout.
    pub layout: Arc<Layout>,
    /// The counters.
    pub counters: Counters,
    /// The Merkle leaves.
    pub leaves: BTreeMap<(u64, u16), u64>,
}

impl Durable {
    /// Adds a record to the Merkle leaves or to the total size of the hints. A driver that has lost
    /// some records uses this to recompute both from the remaining records.
    pub fn count(&mut self, (area, key): &Place, record: &Record) {
        match area {
            Area::Replicas => {
                let leaf = self.leaves.entry((key.table, key.slot)).or_default();
                *leaf = leaf.wrapping_add(key.digest(&record.object));
            }
            Area::Hints(_) => {
                self.counters.hint_bytes += super::replica::stored_size(key, &record.object) as u64;
            }
            Area::Tombstones => {}
        }
    }
}

/// The error for data that is not in memory yet. The driver repeats the input later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Pending;

/// A peer's storage. Writes are visible at once. They become durable in order, and the writes of
/// one step become durable atomically.
pub trait Storage {
    /// Reads a record.
    ///
    /// # Errors
    /// [`Pending`].
    fn get(&self, place: &Place) -> Result<Option<Record>, Pending>;

    /// Visits the records in order, beginning at `start` and continuing through the later areas,
    /// until `visit` returns false.
    ///
    /// # Errors
    /// [`Pending`].
    fn scan(
        &self,
        start: Bound<&Place>,
        visit: &mut dyn FnMut(Place, Record) -> bool,
    ) -> Result<(), Pending>;

    /// Makes a change.
    fn write(&mut self, write: Write);

    /// Whether the last change to a record is durable.
    fn is_durable(&self, place: &Place) -> bool;
}

/// Storage in memory, for models and tests. A driver simulates a crash by going back to a clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct MemoryStorage {
    /// The records.
    pub records: BTreeMap<Place, Record>,
    /// The layout, the counters and the Merkle leaves.
    pub durable: Durable,
    /// Whether there are unsynced writes. Every write sets this, and the driver clears it when it
    /// considers the writes durable.
    pub is_dirty: bool,
}

impl MemoryStorage {
    /// Whether the stored Merkle leaves equal those computed from the replicas.
    #[must_use]
    pub fn leaves_match(&self) -> bool {
        let mut trees = super::merkle::Trees::default();
        for ((_, key), record) in self.records.iter().filter(|it| it.0.0 == Area::Replicas) {
            trees.update((key.table, key.slot), 0, key.digest(&record.object));
        }
        trees.0 == self.durable.leaves
    }
}

impl Storage for MemoryStorage {
    fn get(&self, place: &Place) -> Result<Option<Record>, Pending> {
        Ok(self.records.get(place).cloned())
    }

    fn scan(
        &self,
        start: Bound<&Place>,
        visit: &mut dyn FnMut(Place, Record) -> bool,
    ) -> Result<(), Pending> {
        let mut records = self.records.range((start, Bound::Unbounded));
        records.all(|(place, record)| visit(place.clone(), record.clone()));
        Ok(())
    }

    fn write(&mut self, write: Write) {
        self.is_dirty = true;
        match write {
            Write::Record(place, Some(record)) => drop(self.records.insert(place, record)),
            Write::Record(place, None) => drop(self.records.remove(&place)),
            Write::Leaf(leaf, 0) => drop(self.durable.leaves.remove(&leaf)),
            Write::Leaf(leaf, hash) => drop(self.durable.leaves.insert(leaf, hash)),
            Write::Counters(counters) => self.durable.counters = counters,
            Write::Layout(layout) => self.durable.layout = layout,
        }
    }

    fn is_durable(&self, _: &Place) -> bool {
        !self.is_dirty
    }
}
