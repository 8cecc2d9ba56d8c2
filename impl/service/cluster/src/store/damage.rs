//! Remembers that a running node has found damage, so that it does not come back and fail on the same block.

use ringleader_platform::config::Config;
use ringleader_platform::system::files;
use ringleader_storage::store::{Store, StoreError};

/// The file in the data directory that says what was found.
pub(super) const NOTE: &str = "damage.txt";

/// Leaves a note if the store has failed because of damage.
pub fn note(config: &Config, store: &Store) {
    let Some(error @ StoreError::Damaged { .. }) = store.failure() else { return };
    let written = files().write(&config.data_dir.join(NOTE), format!("{error}\n").as_bytes());
    if let Err(error) = written.and_then(|()| files().sync_directory(&config.data_dir)) {
        tracing::error!(%error, "cannot write {NOTE}: repair this node before it starts again");
    }
}

/// If there is a note, verifies the whole store. The note goes once the store is intact or was replaced.
pub(super) fn check(config: &Config, store: &Store) -> Result<(), StoreError> {
    let path = config.data_dir.join(NOTE);
    if files().exists(&path) {
        tracing::warn!("this node has found damage before: verifying all files of the store");
        store.verify()?;
        tracing::warn!("the store is intact");
        if let Err(error) = files().remove_file(&path) {
            tracing::warn!(%error, "cannot remove {NOTE}");
        }
    }
    Ok(())
}
