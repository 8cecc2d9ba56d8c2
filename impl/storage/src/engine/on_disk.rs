//! Adapts a file of a [`Disk`](crate::disk::Disk) to redb's storage backend, and paces large writes.

use crate::disk::DiskFile;
use redb::{BackendError, StorageBackend};
use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A paced thread syncs after this many bytes. A flush writes hundreds of megabytes, and with a
/// single sync at the end, the log's next write would queue behind all of them. A smaller value
/// shortens the log's wait but lengthens the flush.
const UNSYNCED_MAX: u64 = 64 << 10;

thread_local! {
    static IS_PACED: Cell<bool> = const { Cell::new(false) };
}

/// A guard that makes its thread sync every [`UNSYNCED_MAX`] bytes for as long as it exists.
/// Readers must not wait for syncs, so they are not paced, although they also write when they evict
/// a dirty page from the cache.
pub(crate) struct Paced(());

impl Paced {
    pub(crate) fn begin() -> Self {
        IS_PACED.set(true);
        Self(())
    }
}

impl Drop for Paced {
    fn drop(&mut self) {
        IS_PACED.set(false);
    }
}

/// The storage backend that gives redb access to a file of a `Disk`.
#[derive(Debug)]
pub(crate) struct OnDisk {
    file: Arc<dyn DiskFile>,
    /// Bytes written since the last sync.
    unsynced: AtomicU64,
    /// Whether a sync has failed. After a failure, earlier writes may be lost even though the next
    /// sync succeeds, and redb ignores some failures. So every later sync fails too.
    failed: AtomicBool,
}

impl OnDisk {
    pub(crate) fn new(file: Arc<dyn DiskFile>) -> Self {
        Self { file, unsynced: AtomicU64::new(0), failed: AtomicBool::new(false) }
    }
}

impl StorageBackend for OnDisk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.length()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.file.read_at(offset, out)?)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        Ok(self.file.set_length(length)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        if self.failed.load(Ordering::Relaxed) {
            return Err(io::Error::other("an earlier sync of the tree failed").into());
        }
        self.unsynced.store(0, Ordering::Relaxed);
        Ok(self.file.sync().inspect_err(|_| self.failed.store(true, Ordering::Relaxed))?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.file.write_at(offset, data)?;
        let length = data.len() as u64;
        let unsynced = self.unsynced.fetch_add(length, Ordering::Relaxed) + length;
        if unsynced >= UNSYNCED_MAX && IS_PACED.get() {
            // An early sync is always safe, because a crash may keep any unsynced write anyway.
            return self.sync_data();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, Fault, SimulatedDisk};

    #[test]
    fn after_a_failed_sync_nothing_is_durable_any_more() {
        let disk = SimulatedDisk::new();
        let file = OnDisk::new(disk.create("tree").unwrap());
        file.set_len(2 * UNSYNCED_MAX).unwrap();
        let half = vec![1; usize::try_from(UNSYNCED_MAX).unwrap()];
        file.write(0, &half).unwrap();
        let _paced = Paced::begin();
        // Fail the sync within the next paced write. redb might not report such a failure.
        disk.fail_at(Fault::Operation(disk.operations() + 1));
        assert!(file.write(UNSYNCED_MAX, &half).is_err());
        assert!(file.sync_data().is_err(), "the disk would say that all is well");
    }
}
