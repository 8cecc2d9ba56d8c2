//! The upgrade of a tree from format version 1 to 2, which appends a checksum to every value.
//!
//! The upgrade runs at open, after every page has been verified, so it never gives a checksum to a
//! damaged value. It rewrites the values in place, in key order, and needs little extra disk space.
//! Each batch is a durable transaction that also records the last upgraded key, so the upgrade
//! resumes after a crash. The first batch sets the new version, and from then on a release that
//! knows only version 1 refuses the file.

use std::ops::Bound;

use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, TableError};

use super::error::{TreeError, tree};
use super::file::{FORMAT, FORMAT_VERSION, ITEMS, META};
use super::flush;
use crate::engine::checksum;

/// A table that exists only during the upgrade. Its single value is the last key that has been
/// upgraded.
const PROGRESS: TableDefinition<(), &[u8]> = TableDefinition::new("upgrade");

/// A batch ends once it holds this many bytes.
const BATCH_BYTES: usize = 16 << 20;

/// Starts or resumes the upgrade of a tree of version `format`, if it needs one.
pub(super) fn add_checksums(
    database: &Database,
    format: u64,
    keys_max: usize,
) -> Result<(), TreeError> {
    let mut done = progress(database)?;
    if format == FORMAT_VERSION && done.is_none() {
        return Ok(());
    }
    while let Some(last) = upgrade_batch(database, done.as_deref(), keys_max)? {
        done = Some(last);
    }
    Ok(())
}

fn progress(database: &Database) -> Result<Option<Vec<u8>>, TreeError> {
    match database.begin_read().map_err(tree)?.open_table(PROGRESS) {
        Ok(table) => Ok(table.get(()).map_err(tree)?.map(|key| key.value().to_vec())),
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(tree(error)),
    }
}

/// Upgrades the next values after the key `done`. Returns the last key, or `None` when none was left.
fn upgrade_batch(
    database: &Database,
    done: Option<&[u8]>,
    keys_max: usize,
) -> Result<Option<Vec<u8>>, TreeError> {
    let mut transaction = database.begin_write().map_err(tree)?;
    let mut items = transaction.open_table(ITEMS).map_err(tree)?;
    let rest = (done.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for entry in items.range::<&[u8]>(rest).map_err(tree)?.take(keys_max.max(1)) {
        let (key, value) = entry.map_err(tree)?;
        let (key, value) = (key.value(), value.value());
        batch.push((key.to_vec(), [value, &checksum::of(key, value)].concat()));
        bytes += key.len() + value.len();
        if bytes >= BATCH_BYTES {
            break;
        }
    }
    for (key, value) in &batch {
        items.insert(&key[..], &value[..]).map_err(tree)?;
    }
    let is_large = flush::is_large(&items)?;
    drop(items);
    transaction.open_table(META).map_err(tree)?.insert(FORMAT, FORMAT_VERSION).map_err(tree)?;
    let last = batch.pop().map(|(key, _)| key);
    if let Some(last) = &last {
        transaction.open_table(PROGRESS).map_err(tree)?.insert((), &last[..]).map_err(tree)?;
    } else {
        transaction.delete_table(PROGRESS).map_err(tree)?;
    }
    flush::be_durable(&mut transaction, true, is_large);
    transaction.commit().map_err(tree)?;
    Ok(last)
}
