//! A member's data directory: a write-ahead log and a store, under one lock.
//!
//! Both carry the same owner number, which is made of the cluster's id and the member's. The log is created
//! last, so a directory is initialized exactly if it has one.

use super::error::Error;
use ring::digest::{SHA256, digest};
use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{BTREE_FILE, FLAT_FILE, Store, StoreOptions};
use ringleader_storage::wal::{self, OpenError, Recovered, Wal};
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

/// The store's caches. It holds only snapshots, which are read once.
const STORE_MEMORY_BYTES: usize = 64 << 20;

/// The store's record that marks a member whose state is on disk.
const ON_DISK: &[u8] = b"ed";

/// The owner of a member's log and store: seven bytes of the cluster's id above the member's id, or a hash of both if
/// the member's id needs more than a byte.
pub(super) fn owner_of(cluster: [u8; 16], id: u64) -> u64 {
    u64::from_be_bytes(if let Ok(id) = u8::try_from(id) {
        std::array::from_fn(|at| if at < 7 { cluster[at] } else { id })
    } else {
        let hash = digest(&SHA256, &[&cluster[..], &id.to_le_bytes()].concat());
        std::array::from_fn(|at| hash.as_ref()[at])
    })
}

/// What a directory holds.
pub(super) struct Opened {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) wal: Wal,
    pub(super) recovered: Recovered,
    pub(super) store: Store,
}

pub(super) struct Directory<'a> {
    path: &'a Path,
    cluster: [u8; 16],
    id: u64,
    owner: u64,
}

impl<'a> Directory<'a> {
    pub(super) fn new(path: &'a Path, cluster: [u8; 16], id: u64) -> Self {
        Self { path, cluster, id, owner: owner_of(cluster, id) }
    }

    pub(super) fn create(&self) -> Result<(), Error> {
        let disk = self.lock()?;
        match Wal::open(&disk, wal::Options::new(self.owner)) {
            Err(OpenError::NotFound) => {}
            Ok(_) => return Err(Error::AlreadyInitialized(self.path.to_owned())),
            Err(error) => return Err(self.log_error(error)),
        }
        let store = self.store(&disk)?;
        if store.views().into_iter().any(|view| store.view(view).applied() > 0) {
            return Err(self.error("it holds a snapshot, and its log is lost"));
        }
        store.flush().map_err(|error| self.error(error))?;
        Wal::create(&disk, wal::Options::new(self.owner)).map(drop).map_err(|it| self.log_error(it))
    }

    pub(super) fn open(&self, is_on_disk: bool) -> Result<Opened, Error> {
        if !self.path.try_exists().map_err(|error| self.error(error))? {
            return Err(self.log_error(OpenError::NotFound));
        }
        let disk = self.lock()?;
        let opened = Wal::open(&disk, wal::Options::new(self.owner));
        let (wal, recovered) = opened.map_err(|error| self.log_error(error))?;
        let file = store_file(&*disk);
        disk.open(file).map_err(|error| self.error(format!("{file}: {error}")))?;
        let store = self.store(&disk)?;
        let is_unused = !recovered.trimmed && recovered.records().next().is_none();
        match (store.record(ON_DISK).is_some(), is_on_disk) {
            (true, false) => {
                return Err(
                    self.error("it keeps its state on disk, so it needs a `DiskStateMachine`")
                );
            }
            (false, true) if is_unused => {
                store.set_record(ON_DISK, Some(&[]));
                store.flush().map_err(|error| self.error(error))?;
            }
            (false, true) => {
                return Err(
                    self.error("it keeps its state in memory, so it needs a `StateMachine`")
                );
            }
            (true, true) | (false, false) => {}
        }
        Ok(Opened { disk, wal, recovered, store })
    }

    fn lock(&self) -> Result<Arc<dyn Disk>, Error> {
        Ok(Arc::new(DirectoryDisk::open(self.path).map_err(|error| self.error(error))?))
    }

    fn store(&self, disk: &Arc<dyn Disk>) -> Result<Store, Error> {
        let options = StoreOptions::new(STORE_MEMORY_BYTES, self.owner);
        let store = match store_file(&**disk) {
            FLAT_FILE => Store::open_flat(disk, options),
            #[cfg(feature = "btree")]
            _ => Store::open_on(disk, options),
            #[cfg(not(feature = "btree"))]
            _ => {
                return Err(
                    self.error("it needs a build with the feature `btree` of ringleader-node")
                );
            }
        };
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
        if owner >> 8 == owner_of(self.cluster, 0) >> 8 {
            self.error(format!("it belongs to member {}, not {}", owner & 0xff, self.id))
        } else {
            self.error(
                "it belongs to another member, or to a cluster with another name or other founders",
            )
        }
    }

    fn error(&self, cause: impl Display) -> Error {
        Error::Directory(self.path.to_owned(), cause.to_string())
    }
}

/// The file of the store that the directory has, or that this build creates.
fn store_file(disk: &dyn Disk) -> &'static str {
    let present = [BTREE_FILE, FLAT_FILE].into_iter().find(|it| disk.open(it).is_ok());
    present.unwrap_or(if cfg!(feature = "btree") { BTREE_FILE } else { FLAT_FILE })
}
