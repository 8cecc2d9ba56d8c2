//! What the tests of the shared store have in common.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::sync::Arc;

use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{Store, StoreError, StoreOptions, View};

pub(crate) type Map = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Backend {
    BTree,
}

/// Where a store is.
pub(crate) enum Place {
    Disk(Arc<dyn Disk>),
}

impl Place {
    pub(crate) fn new(backend: Backend) -> Self {
        match backend {
            Backend::BTree => Self::Disk(Arc::new(SimulatedDisk::new())),
        }
    }

    pub(crate) fn open(&self, memory_bytes: usize) -> Result<Store, StoreError> {
        let options = StoreOptions::new(memory_bytes, 7);
        match self {
            Self::Disk(disk) => Store::open_on(disk, options),
        }
    }
}

/// Everything in a view, read with blocking calls.
pub(crate) fn contents(view: &View) -> Result<Map, StoreError> {
    let mut map = Map::new();
    let mut keep = |key: &[u8], value: &[u8]| map.insert(key.to_vec(), value.to_vec()).is_none();
    view.store().blocking(|| view.scan((Unbounded, Unbounded), &mut keep))?;
    Ok(map)
}
