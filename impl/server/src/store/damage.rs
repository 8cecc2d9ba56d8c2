//! Remembers that a running node has found damage, so that it does not come back and fail on the same block.

use crate::config::Config;
use ringleader_storage::store::{Store, StoreError};
use std::fs::{self, File};
use std::io::{self, Write as _};

/// The file in the data directory that says what was found.
pub(super) const NOTE: &str = "damage.txt";

/// Leaves a note if the store has failed because of damage.
pub(crate) fn note(config: &Config, store: &Store) {
    let Some(error @ StoreError::Damaged { .. }) = store.failure() else { return };
    let write = || -> io::Result<()> {
        let mut file = File::create(config.data_dir.join(NOTE))?;
        writeln!(file, "{error}")?;
        file.sync_all()?;
        File::open(&config.data_dir)?.sync_all()
    };
    if let Err(error) = write() {
        tracing::error!(%error, "cannot write {NOTE}: repair this node before it starts again");
    }
}

/// If there is a note, verifies the whole store. The note goes once the store is intact or was replaced.
pub(super) fn check(config: &Config, store: &Store) -> Result<(), StoreError> {
    let path = config.data_dir.join(NOTE);
    if path.exists() {
        tracing::warn!("this node has found damage before: verifying all files of the store");
        store.verify()?;
        tracing::warn!("the store is intact");
        if let Err(error) = fs::remove_file(path) {
            tracing::warn!(%error, "cannot remove {NOTE}");
        }
    }
    Ok(())
}
