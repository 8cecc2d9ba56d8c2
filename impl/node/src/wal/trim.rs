//! Trims the log and releases its spare segments, on a thread other than the protocol thread.

use crate::input::Input;
use crate::limits::FULL_INTERVAL;
use crate::system::{Work, blocking};
use ringleader_storage::wal::{Lsn, WalTrimmer, WriteError};
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::rc::Rc;
use tokio::sync::{Notify, mpsc, watch};

/// Trims the log whenever the position below which no stream needs it has advanced.
pub(crate) async fn trim_log(
    mut wanted: watch::Receiver<Lsn>,
    trimmer: WalTrimmer,
    inputs: mpsc::Sender<Input>,
) {
    while wanted.changed().await.is_ok() {
        let (below, trimmer) = (*wanted.borrow_and_update(), trimmer.clone());
        match blocking(Work::Write, move || trimmer.trim(below)).await {
            Ok(start) => tracing::debug!(below = below.0, start = start.0, "trimmed the log"),
            Err(WriteError::Io { source, .. })
                if matches!(source.kind(), StorageFull | QuotaExceeded) =>
            {
                tokio::time::sleep(FULL_INTERVAL).await;
                wanted.mark_changed();
            }
            Err(error) => {
                // A closed channel means that the node is stopping anyway.
                let _ = inputs.send(Input::Untrimmed(error)).await;
                return;
            }
        }
    }
}

/// Deletes the log's spare segments whenever the disk is found to be full. Deleting user data would
/// not free that space.
pub(crate) async fn release_spares(
    found_full: Rc<Notify>,
    trimmer: WalTrimmer,
    inputs: mpsc::Sender<Input>,
) {
    loop {
        found_full.notified().await;
        let trimmer = trimmer.clone();
        if let Err(error) = blocking(Work::Write, move || trimmer.release_spares()).await {
            // A closed channel means that the node is stopping anyway.
            let _ = inputs.send(Input::Untrimmed(error)).await;
            return;
        }
    }
}
