//! The redb file of a tree: its tables, and how it is created, verified and opened.
//!
//! redb trusts the pages of a file that was closed cleanly, and reads them without verifying their
//! checksums. So every page is verified at open, before the first read, and a damaged tree is refused.
//! (After a crash redb does that itself, unless the tree is large.)

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use redb::{
    Database, DatabaseError, Durability, ReadableDatabase, StorageBackend, TableDefinition,
    TableError,
};

use super::error::{DamageRecord, TreeError, at_disk, tree};
use super::verified::Verified;
use super::{TreeOptions, flush, upgrade};
use crate::disk::Disk;
use crate::engine::caught;
use crate::engine::on_disk::OnDisk;

/// The table of all keys and values. Each stored value ends with a checksum.
pub(super) const ITEMS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("items");
pub(super) const META: TableDefinition<&str, u64> = TableDefinition::new("meta");
pub(super) const APPLIED: &str = "applied";
pub(super) const FORMAT: &str = "format";
/// The key of the marker for an unfinished flush. The stored name "folding" is part of the file
/// format.
pub(super) const FLUSHING: &str = "folding";

/// The format version that this release writes.
pub(super) const FORMAT_VERSION: u64 = 2;

/// Where the file of a tree is.
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) name: String,
}

impl Place {
    /// Returns the file name for a snapshot that is being received.
    pub(super) fn staged(&self) -> String {
        format!("{}.staged", self.name)
    }

    pub(super) fn has(&self, name: &str) -> Result<bool, TreeError> {
        Ok(self.disk.list().map_err(at_disk)?.iter().any(|it| it == name))
    }

    /// Opens and verifies the file `name`.
    pub(super) fn open(&self, name: &str, options: &TreeOptions) -> Result<TreeFile, TreeError> {
        let file = self.disk.open(name).map_err(at_disk)?;
        TreeFile::open(OnDisk::new(file), &self.name, options)
    }

    /// Replaces the file `name`, if there is one, with a database that has no tables.
    pub(super) fn create(&self, name: &str, options: &TreeOptions) -> Result<TreeFile, TreeError> {
        if self.has(name)? {
            self.disk.remove(name).map_err(at_disk)?;
        }
        let file = self.disk.create(name).map_err(at_disk)?;
        TreeFile::open_unverified(OnDisk::new(file), &self.name, options).map(|(file, _)| file)
    }

    /// Opens the tree, or creates an empty one. A new file gets its name only when it is complete,
    /// because an incomplete one would look like a damaged one.
    pub(super) fn open_or_create(&self, options: &TreeOptions) -> Result<TreeFile, TreeError> {
        if self.has(&self.name)? {
            return self.open(&self.name, options);
        }
        let unfinished = format!("{}.unfinished", self.name);
        let file = self.create(&unfinished, options)?;
        file.prepare(options)?;
        self.adopt(&unfinished)?;
        Ok(file)
    }

    /// Durably renames the file `name` to the tree's name.
    pub(super) fn adopt(&self, name: &str) -> Result<(), TreeError> {
        self.disk.rename(name, &self.name).map_err(at_disk)?;
        self.disk.sync_directory().map_err(at_disk)
    }
}

/// An open database, and the damage found in it since it was opened.
#[derive(Debug)]
pub(super) struct TreeFile {
    pub(super) database: Database,
    pub(super) damage: DamageRecord,
}

impl TreeFile {
    /// Opens a database without verifying it. Also returns whether redb has verified every page on
    /// its own, which it does after a crash when it walks a small tree to find the free pages.
    fn open_unverified(
        backend: impl StorageBackend,
        name: &str,
        options: &TreeOptions,
    ) -> Result<(Self, bool), TreeError> {
        let damage = DamageRecord::new(name);
        let backend = Verified::new(backend, damage.clone());
        let walked = Arc::new(AtomicBool::new(false));
        let walks = Arc::clone(&walked);
        let mut builder = Database::builder();
        builder.set_cache_size(options.cache_bytes);
        builder.set_repair_callback(move |_| walks.store(true, Relaxed));
        let database = on_unchecked(|| builder.create_with_backend(backend))?;
        Ok((Self { database, damage }, walked.load(Relaxed)))
    }

    /// Opens a database and verifies every page. A commit that a crash interrupted is rolled back.
    pub(super) fn open(
        backend: impl StorageBackend,
        name: &str,
        options: &TreeOptions,
    ) -> Result<Self, TreeError> {
        let (file, is_verified) = Self::open_unverified(backend, name, options)?;
        if is_verified {
            return Ok(file);
        }
        let Self { mut database, damage } = file;
        match on_unchecked(|| database.check_integrity()) {
            Ok(_unchanged) => Ok(Self { database, damage }),
            Err(error) => {
                // Closing writes to the file, which may run into the damage again.
                let _ = caught(|| drop(database));
                Err(error)
            }
        }
    }

    /// Creates the tables of a new database or upgrades those of an old one. Returns the applied index.
    pub(super) fn prepare(&self, options: &TreeOptions) -> Result<u64, TreeError> {
        // An existing tree needs no commit: redb has rewritten its header by now, so what is read here
        // is durable.
        if let Some((format, applied)) = self.read_meta()? {
            upgrade::add_checksums(&self.database, format, options.fold_keys_max)
                .map_err(|error| self.damage.explain(error))?;
            return Ok(applied);
        }
        let mut transaction = self.database.begin_write().map_err(tree)?;
        transaction.set_durability(Durability::Immediate).map_err(tree)?;
        {
            transaction.open_table(ITEMS).map_err(tree)?;
            let mut meta = transaction.open_table(META).map_err(tree)?;
            meta.insert(FORMAT, FORMAT_VERSION).map_err(tree)?;
        }
        flush::be_durable(&mut transaction, true, false);
        transaction.commit().map_err(tree)?;
        Ok(0)
    }

    /// Returns the format version and the applied index, or `None` for a new database.
    fn read_meta(&self) -> Result<Option<(u64, u64)>, TreeError> {
        let transaction = self.database.begin_read().map_err(tree)?;
        let meta = match transaction.open_table(META) {
            Ok(meta) => meta,
            Err(TableError::TableDoesNotExist(_)) => return Ok(None),
            Err(error) => return Err(tree(error)),
        };
        let stored =
            |name: &str| meta.get(name).map(|value| value.map(|value| value.value())).map_err(tree);
        let format = match stored(FORMAT)? {
            None => return Ok(None),
            Some(format @ 1..=FORMAT_VERSION) => format,
            Some(found) => return Err(TreeError::Version { found }),
        };
        if let Some(index) = stored(FLUSHING)? {
            return Err(TreeError::HalfFolded { index });
        }
        Ok(Some((format, stored(APPLIED)?.unwrap_or(0))))
    }
}

/// Classifies an error from opening the file: either the file is damaged, or the system had a
/// failure that may be gone at the next start.
fn at_open(error: redb::Error) -> TreeError {
    let of_machine = if let redb::Error::Io(error) = &error {
        !matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData)
    } else {
        matches!(error, redb::Error::DatabaseAlreadyOpen)
    };
    if of_machine { tree(error) } else { TreeError::Damaged { found: error.to_string() } }
}

/// Runs an operation on pages that are not verified yet, and turns a panic into an error, because
/// redb reports some damage only by panicking.
fn on_unchecked<T>(work: impl FnOnce() -> Result<T, DatabaseError>) -> Result<T, TreeError> {
    match caught(work) {
        Ok(done) => done.map_err(|error| at_open(error.into())),
        Err(message) => {
            Err(TreeError::Damaged { found: format!("redb cannot read it: {message}") })
        }
    }
}
