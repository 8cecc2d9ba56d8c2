//! Runs the LSM backend on a simulated disk.
//!
//! `lsm-tree` uses the real file system, and cannot be given another. So the tree works on a copy
//! of its files in a temporary directory. After each flush and compaction, the changes are
//! *mirrored*: they are repeated on the simulated disk, with the crate's order of writes and syncs.
//! The work counts as done only after that. The next start sees nothing but the simulated disk, with
//! whatever a crash, a power loss or damage has left there.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::{fs, io};

use lsm_tree::file::{CURRENT_VERSION_FILE, TABLES_FOLDER};
use tempfile::TempDir;

use super::{DIRECTORY, Lsm, locked};
use crate::disk::{Disk, SimulatedDisk, Volume};
use crate::store::backend::{Backend, Checkpoint, Reclaim, Scrubbed, Write};
use crate::store::error::{Result, StoreError};
use crate::store::layout::Space;
use crate::store::options::StoreOptions;
use crate::store::span::Span;

/// A file system in memory, where the crate's own syncs cost nothing.
const MEMORY: &str = "/dev/shm";

/// The name under which `current` is written before it is renamed. Like the crate's own temporary
/// files, it is removed when the tree is opened.
const NEXT_CURRENT: &str = ".tmpcurrent";

#[derive(Debug)]
pub(in crate::store) struct MirroredLsm {
    lsm: Lsm,
    mirror: Mutex<Mirror>,
}

#[derive(Debug)]
struct Mirror {
    disk: SimulatedDisk,
    /// The start of each file's name on the simulated disk. An empty file with exactly this name
    /// stands for the directory.
    prefix: String,
    scratch: TempDir,
    /// The files on the simulated disk, except for `current`. The crate never modifies them.
    names: BTreeSet<String>,
    /// The content of `current` on the simulated disk.
    current: Vec<u8>,
}

impl MirroredLsm {
    /// Opens or creates the tree whose files are in `directory` of the simulated disk.
    pub(in crate::store) fn open(
        (disk, directory): (&SimulatedDisk, &Path),
        options: &StoreOptions,
        initial: &mut dyn Iterator<Item = Write<'_>>,
    ) -> Result<Self> {
        let prefix = format!("{}/", directory.join(DIRECTORY).display());
        let exists = disk.open(&prefix).is_ok();
        let mut mirror = Mirror::load(disk, prefix, exists).map_err(StoreError::disk)?;
        let volume = Volume::new(mirror.scratch.path()).on(disk.clone());
        let lsm = Lsm::open(volume, options, initial)?;
        mirror.update().map_err(StoreError::disk)?;
        if !exists {
            disk.create(&mirror.prefix).map_err(StoreError::disk)?;
        }
        disk.sync_directory().map_err(StoreError::disk)?;
        Ok(Self { lsm, mirror: Mutex::new(mirror) })
    }

    /// Mirrors the tree's changes. Even a full disk fails the store here, because the tree has
    /// already committed them.
    fn update(&self) -> Result<()> {
        locked(&self.mirror).update().map_err(StoreError::disk)
    }
}

impl Mirror {
    /// Copies the tree's files to a new temporary directory. If the tree does not exist, removes
    /// what an unfinished creation has left.
    fn load(disk: &SimulatedDisk, prefix: String, exists: bool) -> io::Result<Self> {
        let scratch = TempDir::new_in(MEMORY).or_else(|_| TempDir::new())?;
        let path = scratch.path().join(DIRECTORY);
        if exists {
            fs::create_dir_all(path.join(TABLES_FOLDER))?;
        }
        let (mut names, mut current) = (BTreeSet::new(), Vec::new());
        for stored in disk.list()? {
            let Some(name) = stored.strip_prefix(&prefix).filter(|it| !it.is_empty()) else {
                continue;
            };
            if !exists {
                disk.remove(&stored)?;
                continue;
            }
            let file = disk.open(&stored)?;
            let mut bytes = vec![0; file.length()?.try_into().map_err(io::Error::other)?];
            file.read_at(0, &mut bytes)?;
            fs::write(path.join(name), &bytes)?;
            if name == CURRENT_VERSION_FILE {
                current = bytes;
            } else {
                names.insert(name.to_owned());
            }
        }
        Ok(Self { disk: disk.clone(), prefix, scratch, names, current })
    }

    fn update(&mut self) -> io::Result<()> {
        let (path, mut found) = (self.scratch.path().join(DIRECTORY), BTreeSet::new());
        for folder in ["", TABLES_FOLDER] {
            for entry in fs::read_dir(path.join(folder))? {
                found.insert(Path::new(folder).join(entry?.file_name()).display().to_string());
            }
        }
        found.retain(|it| it != TABLES_FOLDER && it != CURRENT_VERSION_FILE);
        // In this order, the tables come before the version files.
        for name in &found - &self.names {
            self.write(&name, &fs::read(path.join(&name))?)?;
            self.disk.sync_directory()?;
            self.names.insert(name);
        }
        let current = fs::read(path.join(CURRENT_VERSION_FILE))?;
        if current != self.current {
            self.write(NEXT_CURRENT, &current)?;
            self.disk.rename(&self.stored(NEXT_CURRENT), &self.stored(CURRENT_VERSION_FILE))?;
            self.disk.sync_directory()?;
            self.current = current;
        }
        for name in &self.names - &found {
            self.disk.remove(&self.stored(&name))?;
            self.names.remove(&name);
        }
        Ok(())
    }

    fn stored(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.disk.create(&self.stored(name))?.write_durable(0, bytes)
    }
}

impl Backend for MirroredLsm {
    fn write(&self, changes: &mut dyn Iterator<Item = Write<'_>>) -> Result<()> {
        self.lsm.write(changes).and_then(|()| self.update())
    }

    fn checkpoint(&self) -> Result<Arc<dyn Checkpoint>> {
        self.lsm.checkpoint()
    }

    fn compacts(&self) -> bool {
        self.lsm.compacts()
    }

    fn compact(
        &self,
        abandoned: &[(Space, Span)],
        is_paced: bool,
        reclaim: Option<Reclaim>,
    ) -> Result<bool> {
        // The temporary directory never fills up. On a full disk, the work would change nothing.
        if self.lsm.free_bytes()? == 0 {
            return Ok(false);
        }
        let has_more = self.lsm.compact(abandoned, is_paced, reclaim)?;
        self.update().map(|()| has_more)
    }

    fn scrub(&self, bytes_max: u64) -> Result<Scrubbed> {
        self.lsm.scrub(bytes_max)
    }

    fn verify(&self) -> Result<()> {
        self.lsm.verify()
    }

    fn interrupt(&self) {
        self.lsm.interrupt();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPACE: Space = 1;

    fn open(disk: &SimulatedDisk) -> Result<MirroredLsm> {
        let options = StoreOptions { file_bytes: 1, ..StoreOptions::new(1 << 20, 1) };
        let initial = [(SPACE, &b"key"[..], Some(&[0][..]))];
        MirroredLsm::open((disk, Path::new("/data")), &options, &mut initial.into_iter())
    }

    #[test]
    fn a_power_loss_at_any_operation_keeps_each_finished_flush() {
        for operations in 0.. {
            let (disk, mut finished) = (SimulatedDisk::new(), 0);
            disk.crash_after(operations);
            let compactions = open(&disk).and_then(|lsm| {
                for value in 1..=4 {
                    lsm.write(&mut [(SPACE, &b"key"[..], Some(&[value][..]))].into_iter())?;
                    finished = value;
                    lsm.compact(&[], false, None)?;
                }
                Ok(lsm.checkpoint()?.shape().compactions)
            });
            for image in disk.images() {
                let reopened = open(&image.into_disk()).unwrap();
                reopened.verify().unwrap();
                let value = reopened.checkpoint().unwrap().get(SPACE, b"key").unwrap().unwrap()[0];
                assert!((finished..=finished + 1).contains(&value), "{value} after {operations}");
            }
            if let Ok(compactions) = compactions {
                return assert!(compactions > 0);
            }
        }
    }
}
