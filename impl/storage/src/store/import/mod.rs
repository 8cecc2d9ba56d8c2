//! Moves the tree of an earlier release (format 1 or 2) into a view.
//!
//! The tree is received like a snapshot, so the view changes in one atomic step. Its file is removed only
//! after that step is durable. An import that is interrupted at any point can be repeated.

mod tree_reader;
mod verified;

use std::sync::Arc;

use self::tree_reader::TreeReader;
use super::error::{Result, StoreError};
use super::view::View;
use crate::disk::Disk;
use crate::engine::{Engine, StageError};

const PART_BYTES: usize = 1 << 20;

impl View {
    /// Imports the tree in the file `name`, if there is one, and removes the file. A snapshot that
    /// was staged beside the tree becomes this view's staged snapshot. `progress` is called with
    /// the number of bytes copied so far.
    ///
    /// This call blocks on the disk.
    ///
    /// # Errors
    /// When the tree is damaged, or a disk fails.
    pub fn import_tree(
        &mut self,
        disk: &Arc<dyn Disk>,
        name: &str,
        progress: &mut dyn FnMut(u64),
    ) -> Result<()> {
        let files = disk.list().map_err(StoreError::disk)?;
        let [tree, staged, unfinished] = ["", ".staged", ".unfinished"]
            .map(|suffix| Some(format!("{name}{suffix}")).filter(|name| files.contains(name)));
        self.store.clone().blocking(|| {
            if let Some(name) = &tree
                && let Some(index) = self.receive(&TreeReader::open(disk, name)?, progress)?
            {
                self.install(index)?;
            }
            match staged.as_ref().map(|name| TreeReader::open(disk, name)) {
                Some(Ok(staged)) => self.receive(&staged, progress).map(drop),
                // Ignore a damaged staged tree, because an unfinished transfer may leave arbitrary
                // contents. If the log needs this snapshot, recovery reports that it is missing.
                None | Some(Err(StoreError::Damaged { .. })) => Ok(()),
                Some(Err(error)) => Err(error),
            }
        })?;
        for name in [tree, staged, unfinished].into_iter().flatten() {
            disk.remove(&name).and_then(|()| disk.sync_directory()).map_err(StoreError::disk)?;
        }
        Ok(())
    }

    /// Durably stages a tree as a snapshot, and returns its index. Returns `None` if this view is
    /// already at least as new as the tree.
    fn receive(&mut self, tree: &TreeReader, progress: &mut dyn FnMut(u64)) -> Result<Option<u64>> {
        if tree.applied <= self.applied() {
            return Ok(None);
        }
        let (mut after, mut bytes) = (None, 0);
        for number in 0.. {
            let part = tree.part(after.as_deref(), PART_BYTES)?;
            self.stage(number, &part.bytes).map_err(|error| match error {
                StageError::Part(error) => StoreError::damaged(error),
                StageError::Engine(error) => error,
            })?;
            bytes += part.bytes.len() as u64;
            progress(bytes);
            after = part.last_key;
            if part.is_last {
                break;
            }
        }
        self.finish_staging(tree.applied)?;
        Ok(Some(tree.applied))
    }
}
