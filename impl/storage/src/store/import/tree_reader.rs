//! Reads a tree: the redb file in which releases before the store kept the state of one group.
//!
//! Damaged data is never returned. redb trusts the pages of a file that was closed cleanly, so every
//! page is verified at open, before the first read. (After a crash redb does that itself, unless the
//! tree is large.) After that, [`Verified`] checks each block that is read again, and each value that
//! has a checksum is checked against it.

use std::fmt::Write as _;
use std::io;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use redb::{Database, DatabaseError, ReadableDatabase, ReadableTable, TableDefinition, TableError};

use super::verified::Verified;
use crate::disk::Disk;
use crate::engine::on_disk::OnDisk;
use crate::engine::snapshot::PartWriter;
use crate::engine::{Part, caught, checksum};
use crate::store::error::{Result, StoreError};

/// The table of all keys and values.
const ITEMS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("items");
const META: TableDefinition<&str, u64> = TableDefinition::new("meta");
/// A table that exists only if an upgrade from format 1 to 2 was interrupted. Its single value is
/// the last key whose value was given a checksum.
const UPGRADE: TableDefinition<(), &[u8]> = TableDefinition::new("upgrade");

const CACHE_BYTES: usize = 32 << 20;

/// The number of key bytes that an error message shows. Later bytes may be user data.
const KEY_BYTES_SHOWN: usize = 12;

/// Which values of a tree end with a checksum.
enum Checksums {
    None,
    UpTo(Vec<u8>),
    All,
}

/// An open tree whose pages have been verified.
pub(super) struct TreeReader {
    database: Database,
    checksums: Checksums,
    /// The index of the last log entry that the tree reflects, or 0 if the tree was never completed.
    pub(super) applied: u64,
}

impl TreeReader {
    /// Opens the file `name`. A commit that a crash interrupted is rolled back.
    pub(super) fn open(disk: &Arc<dyn Disk>, name: &str) -> Result<Self> {
        let database = open_verified(disk, name)?;
        let transaction = database.begin_read().map_err(classify)?;
        let meta = if_present(transaction.open_table(META))?;
        let stored = |name: &str| {
            let Some(meta) = &meta else { return Ok(None) };
            meta.get(name).map(|value| value.map(|it| it.value())).map_err(classify)
        };
        let checksums = match stored("format")? {
            None | Some(1) => Checksums::None,
            Some(2) => {
                let upgrade = if_present(transaction.open_table(UPGRADE))?;
                let last = upgrade.map_or(Ok(None), |it| it.get_owned(())).map_err(classify)?;
                last.map_or(Checksums::All, |key| Checksums::UpTo(key.value().to_vec()))
            }
            Some(found) => {
                return Err(StoreError::disk(format_args!(
                    "the tree has format version {found}, this program reads 1 to 2"
                )));
            }
        };
        if let Some(index) = stored("folding")? {
            return Err(StoreError::disk(format_args!(
                "the tree holds only some of the entries up to {index}: it was closed during a flush"
            )));
        }
        Ok(Self { checksums, applied: stored("applied")?.unwrap_or(0), database })
    }

    /// Returns the entries after the key `after` as a snapshot part of about `bytes_max` bytes.
    pub(super) fn part(&self, after: Option<&[u8]>, bytes_max: usize) -> Result<Part> {
        let transaction = self.database.begin_read().map_err(classify)?;
        let items = transaction.open_table(ITEMS).map_err(classify)?;
        let rest = items.range((after.map_or(Unbounded, Excluded), Unbounded));
        let mut part = PartWriter::new(bytes_max);
        for entry in rest.map_err(classify)? {
            let (key, stored) = entry.map_err(classify)?;
            if !part.push(key.value(), self.verify(key.value(), stored.value())?) {
                break;
            }
        }
        Ok(part.finish())
    }

    /// Returns a stored value without its checksum.
    fn verify<'v>(&self, key: &[u8], stored: &'v [u8]) -> Result<&'v [u8]> {
        match &self.checksums {
            Checksums::None => Ok(stored),
            Checksums::UpTo(last) if key > &last[..] => Ok(stored),
            Checksums::UpTo(_) | Checksums::All => checksum::verify(key, stored).ok_or_else(|| {
                let mut found = "the value whose key starts with 0x".to_owned();
                for byte in key.iter().take(KEY_BYTES_SHOWN) {
                    write!(found, "{byte:02x}").expect("writing to a string succeeds");
                }
                StoreError::damaged(found + " fails its checksum")
            }),
        }
    }
}

/// Opens a database and verifies every page.
fn open_verified(disk: &Arc<dyn Disk>, name: &str) -> Result<Database> {
    let backend = Verified::new(OnDisk::new(disk.open(name).map_err(StoreError::disk)?));
    // redb verifies every page itself when it walks a small tree to find the free pages after a crash.
    let has_walked = Arc::new(AtomicBool::new(false));
    let walks = Arc::clone(&has_walked);
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES).set_repair_callback(move |_| walks.store(true, Relaxed));
    let mut database = on_unchecked(|| builder.create_with_backend(backend))?;
    if has_walked.load(Relaxed) {
        return Ok(database);
    }
    match on_unchecked(|| database.check_integrity()) {
        Ok(_unchanged) => Ok(database),
        Err(error) => {
            // Closing writes to the file, which may run into the damage again.
            let _ = caught(|| drop(database));
            Err(error)
        }
    }
}

/// Runs an operation on pages that are not verified yet, and turns a panic into an error, because
/// redb reports some damage only by panicking.
fn on_unchecked<T>(work: impl FnOnce() -> std::result::Result<T, DatabaseError>) -> Result<T> {
    caught(work)
        .map_err(|message| StoreError::damaged(format_args!("redb cannot read it: {message}")))?
        .map_err(classify)
}

fn if_present<T>(table: std::result::Result<T, TableError>) -> Result<Option<T>> {
    match table {
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        table => table.map(Some).map_err(classify),
    }
}

/// Decides whether an error means that the file is damaged, or that the system had a failure that
/// may be gone at the next start.
fn classify(error: impl Into<redb::Error>) -> StoreError {
    let error = error.into();
    let is_of_disk = if let redb::Error::Io(error) = &error {
        !matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData)
    } else {
        matches!(error, redb::Error::DatabaseAlreadyOpen)
    };
    if is_of_disk { StoreError::disk(error) } else { StoreError::damaged(error) }
}
