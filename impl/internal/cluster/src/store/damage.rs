//! Records that a running node has found damage in its store, so that the node does not restart
//! only to fail on the same block again.

use ringleader_config::Config;
use ringleader_storage::store::{Store, StoreError};
use ringleader_system::files;

/// The file in the data directory that describes the damage.
pub(super) const NOTE: &str = "damage.txt";

/// Writes the damage file if the store has failed because of damage.
pub fn note(config: &Config, store: &Store) {
    let Some(error @ StoreError::Damaged { .. }) = store.failure() else { return };
    let written = files().write(&config.data_dir.join(NOTE), format!("{error}\n").as_bytes());
    if let Err(error) = written.and_then(|()| files().sync_directory(&config.data_dir)) {
        tracing::error!(%error, "cannot write {NOTE}: repair this node before it starts again");
    }
}

/// Verifies the whole store if the damage file exists. The file is removed once the store is intact
/// or has been replaced.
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
