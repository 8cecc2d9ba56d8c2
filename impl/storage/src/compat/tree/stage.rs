//! Receiving a snapshot into a second tree, beside the one in use.
//!
//! ```text
//! tree          in use                       (gone)
//! tree.staged   part by part, then durable   --install-->   tree: the new state
//! ```
//!
//! Installing is a single rename, so a crash leaves either the old state or the new one, complete.

use std::sync::Arc;

use redb::Durability;

use super::TreeOptions;
use super::error::{TreeError, at_disk, tree};
use super::file::{APPLIED, FORMAT, FORMAT_VERSION, ITEMS, META, Place, TreeFile};
use crate::disk::Disk;
use crate::engine::checksum;
use crate::engine::on_disk::Paced;
use crate::engine::snapshot::Entry;

/// A tree that is being received.
#[derive(Debug)]
pub(super) struct Staged {
    file: TreeFile,
    /// The snapshot's index, once the tree is complete and durable.
    index: Option<u64>,
}

impl Staged {
    /// Creates an empty tree, replacing any earlier staged one.
    pub(super) fn begin(place: &Place, options: &TreeOptions) -> Result<Self, TreeError> {
        Ok(Self { file: place.create(&place.staged(), options)?, index: None })
    }

    pub(super) fn add(&mut self, entries: &[Entry<'_>]) -> Result<(), TreeError> {
        let _paced = Paced::begin();
        let mut transaction = self.file.database.begin_write().map_err(tree)?;
        transaction.set_durability(Durability::None).map_err(tree)?;
        {
            let mut items = transaction.open_table(ITEMS).map_err(tree)?;
            let mut buffer = Vec::new();
            for &(key, value) in entries {
                items.insert(key, checksum::append(key, value, &mut buffer)).map_err(tree)?;
            }
        }
        transaction.commit().map_err(tree)
    }

    /// Makes the tree durable as the state of `index`.
    pub(super) fn finish(&mut self, disk: &Arc<dyn Disk>, index: u64) -> Result<(), TreeError> {
        let _paced = Paced::begin();
        let mut transaction = self.file.database.begin_write().map_err(tree)?;
        transaction.set_durability(Durability::Immediate).map_err(tree)?;
        transaction.set_quick_repair(true);
        {
            transaction.open_table(ITEMS).map_err(tree)?;
            let mut meta = transaction.open_table(META).map_err(tree)?;
            meta.insert(FORMAT, FORMAT_VERSION).map_err(tree)?;
            meta.insert(APPLIED, index).map_err(tree)?;
        }
        transaction.commit().map_err(tree)?;
        disk.sync_directory().map_err(at_disk)?;
        self.index = Some(index);
        Ok(())
    }

    /// Returns the tree, if it holds the complete state at `index`.
    pub(super) fn complete(self, index: u64) -> Option<TreeFile> {
        (self.index == Some(index)).then_some(self.file)
    }
}

/// Opens the snapshot of `index` that an earlier process staged.
pub(super) fn reopen(
    place: &Place,
    options: &TreeOptions,
    index: u64,
) -> Result<TreeFile, TreeError> {
    let missing = |found| TreeError::NotStaged { index, found };
    if !place.has(&place.staged())? {
        return Err(missing(None));
    }
    let file = place.open(&place.staged(), options)?;
    let applied = file.prepare(options)?;
    if applied == index { Ok(file) } else { Err(missing(Some(applied))) }
}
