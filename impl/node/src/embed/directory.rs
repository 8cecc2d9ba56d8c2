//! A member's data directory: a write-ahead log and a B-tree store, under one lock.
//!
//! Both carry the same owner number, which is made of the cluster's id and the member's. The log is created
//! last, so a directory is initialized exactly if it has one.

use super::error::Error;
use ringleader_replica::embed::GROUP;
use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{BTREE_FILE, Store, StoreOptions};
use ringleader_storage::wal::{self, OpenError, Recovered, Wal};
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

/// The store's caches. It holds only snapshots, which are read once.
const STORE_MEMORY_BYTES: usize = 64 << 20;

pub(super) struct Directory<'a> {
    path: &'a Path,
    /// Seven bytes of the cluster's id, above the member's id.
    owner: u64,
}

impl<'a> Directory<'a> {
    pub(super) fn new(path: &'a Path, cluster: [u8; 16], id: u8) -> Self {
        let owner =
            u64::from_be_bytes(std::array::from_fn(|at| if at < 7 { cluster[at] } else { id }));
        Self { path, owner }
    }

    pub(super) fn create(&self) -> Result<(), Error> {
        let disk = self.lock()?;
        match Wal::open(&disk, wal::Options::new(self.owner)) {
            Err(OpenError::NotFound) => {}
            Ok(_) => return Err(Error::AlreadyInitialized(self.path.to_owned())),
            Err(error) => return Err(self.log_error(error)),
        }
        let store = self.store(&disk)?;
        if store.view(GROUP.0).applied() > 0 {
            return Err(self.error("it holds a snapshot, and its log is lost"));
        }
        store.flush().map_err(|error| self.error(error))?;
        Wal::create(&disk, wal::Options::new(self.owner)).map(drop).map_err(|it| self.log_error(it))
    }

    pub(super) fn open(&self) -> Result<(Wal, Recovered, Store), Error> {
        if !self.path.try_exists().map_err(|error| self.error(error))? {
            return Err(self.log_error(OpenError::NotFound));
        }
        let disk = self.lock()?;
        let opened = Wal::open(&disk, wal::Options::new(self.owner));
        let (wal, recovered) = opened.map_err(|error| self.log_error(error))?;
        disk.open(BTREE_FILE).map_err(|error| self.error(format!("{BTREE_FILE}: {error}")))?;
        Ok((wal, recovered, self.store(&disk)?))
    }

    fn lock(&self) -> Result<Arc<dyn Disk>, Error> {
        Ok(Arc::new(DirectoryDisk::open(self.path).map_err(|error| self.error(error))?))
    }

    fn store(&self, disk: &Arc<dyn Disk>) -> Result<Store, Error> {
        let store = Store::open_on(disk, StoreOptions::new(STORE_MEMORY_BYTES, self.owner));
        let store = store.map_err(|error| self.error(error))?;
        if store.id() == self.owner { Ok(store) } else { Err(self.foreign(store.id())) }
    }

    fn log_error(&self, error: OpenError) -> Error {
        if let OpenError::OtherOwner { found, .. } = error {
            self.foreign(found)
        } else if matches!(error, OpenError::NotFound) {
            Error::NotInitialized(self.path.to_owned())
        } else {
            self.error(error)
        }
    }

    fn foreign(&self, owner: u64) -> Error {
        if owner >> 8 == self.owner >> 8 {
            self.error(format!("it belongs to member {}, not {}", owner & 0xff, self.owner & 0xff))
        } else {
            self.error("it belongs to a cluster with another name or other founders")
        }
    }

    fn error(&self, cause: impl Display) -> Error {
        Error::Directory(self.path.to_owned(), cause.to_string())
    }
}
