//! A member's data directory: a write-ahead log and a store, under one lock.
//!
//! The log and the store carry the same owner number, which is derived from the cluster id and the
//! member id. The log is created last, so a directory is initialized if and only if it has a log.

use super::error::Error;
use ring::digest::{SHA256, digest};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::history::Runs;
use ringleader_replica::embed::backup::Backup;
use ringleader_replica::embed::{DiskStateMachine, GROUP, Origin};
use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{BTREE_FILE, FLAT_FILE, Store, StoreOptions};
use ringleader_storage::wal::{self, OpenError, Recovered, Wal};
use ringleader_wire::codec;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::path::Path;
use std::sync::Arc;

/// The memory for the store's caches. The store holds only snapshots, which are read once.
const STORE_MEMORY_BYTES: usize = 64 << 20;

/// The store's record that marks a member whose state is on disk.
const ON_DISK: &[u8] = b"ed";

/// The keys of three records in the store: the directory's [`Origin`], the cluster's final id
/// (`FINAL_ID`), and the member's latest starts (`RUNS`).
pub(super) const ORIGIN: &[u8] = b"eo";
pub(super) const FINAL_ID: &[u8] = b"ei";
const RUNS: &[u8] = b"es";

/// The file with a copy of the backup, which an on-disk state machine restores at its first start.
const SEED_FILE: &str = "backup.seed";

/// The marker file of a member whose state differs from that of a majority. The file's text is only
/// for the operator to read.
const DIVERGED_FILE: &str = "diverged";

/// Returns the owner number of a member's log and store. It consists of seven bytes of the cluster
/// id followed by the member id, or is a hash of both ids if the member id does not fit in one
/// byte.
pub(super) fn owner_of(cluster: [u8; 16], id: u64) -> u64 {
    u64::from_be_bytes(if let Ok(id) = u8::try_from(id) {
        std::array::from_fn(|at| if at < 7 { cluster[at] } else { id })
    } else {
        let hash = digest(&SHA256, &[&cluster[..], &id.to_le_bytes()].concat());
        std::array::from_fn(|at| hash.as_ref()[at])
    })
}

/// The contents of an opened data directory.
pub(super) struct Opened {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) wal: Wal,
    pub(super) recovered: Recovered,
    pub(super) store: Store,
    pub(super) origin: Origin,
    pub(super) final_id: Option<[u8; 16]>,
    /// The history of the member's starts, including this one. Peers use it to detect an outdated
    /// copy of the directory.
    pub(super) runs: Runs,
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
        let (disk, store) = self.create_store()?;
        self.create_log(&disk, &store).map(drop)
    }

    /// Creates the directory of a founder whose first state is that of a backup.
    pub(super) fn create_from(&self, backup: &Path, founders: ReplicaSet) -> Result<(), Error> {
        let unusable = |error: &dyn Display| {
            Error::Config(format!("cannot use the backup {}: {error}", backup.display()))
        };
        let opened = open_backup(backup).map_err(|it| unusable(&it))?;
        let (is_on_disk, (disk, store)) = (opened.header().is_on_disk, self.create_store()?);
        if is_on_disk {
            let seed = self.path.join(SEED_FILE);
            let copied = fs::copy(backup, &seed)
                .and_then(|_| ringleader_storage::disk::sync_all(&File::open(&seed)?));
            copied.map_err(|error| self.error(format!("{SEED_FILE}: {error}")))?;
        }
        let seeded = opened.seed(store.view(GROUP.0), founders);
        let (checksum, records) = seeded.map_err(|error| {
            // Remove the copy so that a later `init` does not find it. Ignore a failure to do so,
            // and report the original error.
            let _ = fs::remove_file(self.path.join(SEED_FILE));
            unusable(&error)
        })?;
        store.set_record(ORIGIN, Some(&Origin::Backup(checksum).encode()));
        store.set_record(ON_DISK, is_on_disk.then_some(&[]));
        let mut wal = self.create_log(&disk, &store)?;
        for record in records {
            wal.append(GROUP.0, &record.bytes);
        }
        wal.commit().map(drop).map_err(|error| self.error(error))
    }

    fn create_store(&self) -> Result<(Arc<dyn Disk>, Store), Error> {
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
        if store.record(RUNS).is_some() {
            return Err(self.error("a member has run in it, and its log is lost"));
        }
        Ok((disk, store))
    }

    fn create_log(&self, disk: &Arc<dyn Disk>, store: &Store) -> Result<Wal, Error> {
        store.flush().map_err(|error| self.error(error))?;
        Wal::create(disk, wal::Options::new(self.owner)).map_err(|it| self.log_error(it))
    }

    /// Restores an on-disk state machine from the backup that the directory was initialized with,
    /// unless an earlier start has done so.
    pub(super) fn restore_seed(
        &self,
        origin: Origin,
        disk: &dyn Disk,
        machine: &mut dyn DiskStateMachine,
    ) -> Result<(), Error> {
        let failed = |error: io::Error| self.error(format!("{SEED_FILE}: {error}"));
        let seed = self.path.join(SEED_FILE);
        if matches!(origin, Origin::Backup(_)) && seed.try_exists().map_err(failed)? {
            open_backup(&seed).map_err(failed)?.restore(machine).map_err(Error::failed)?;
            fs::remove_file(&seed).map_err(failed)?;
        }
        // Make the removal durable before any command is applied. Otherwise a crash could bring the
        // file back, and the backup would be restored again.
        disk.sync_directory().map_err(failed)
    }

    /// Opens the directory, and records a start with the random id `run`. `origin` is used only if
    /// the directory has no recorded origin and no log entries.
    pub(super) fn open(&self, is_on_disk: bool, origin: Origin, run: u64) -> Result<Opened, Error> {
        if !self.path.try_exists().map_err(|error| self.error(error))? {
            return Err(self.log_error(OpenError::NotFound));
        }
        let disk = self.lock()?;
        let opened = Wal::open(&disk, wal::Options::new(self.owner));
        let (wal, recovered) = opened.map_err(|error| self.log_error(error))?;
        if self.path.join(DIVERGED_FILE).try_exists().map_err(|error| self.error(error))? {
            return Err(self.error(format!(
                "this member has stopped because its state differs from that of a majority; remove it from the cluster, \
                 and add a member with a new id and an empty directory. If only its `digest` was wrong, and not its \
                 state, correct that and delete the file `{DIVERGED_FILE}`"
            )));
        }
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
            (false, true) if is_unused => store.set_record(ON_DISK, Some(&[])),
            (false, true) => {
                return Err(
                    self.error("it keeps its state in memory, so it needs a `StateMachine`")
                );
            }
            (true, true) | (false, false) => {}
        }
        let damaged = || self.error(format!("{file} has a damaged record"));
        let origin = match store.record(ORIGIN) {
            Some(record) => Origin::decode(&record).ok_or_else(damaged)?,
            None if is_unused => origin,
            None => Origin::Earlier,
        };
        let final_id = store.record(FINAL_ID).map(|it| it.try_into().map_err(|_| damaged()));
        let runs = store.record(RUNS).map(|it| codec::decode(&it, COMMAND_LENGTH_MAX));
        let mut runs: Runs = runs.transpose().map_err(|_| damaged())?.unwrap_or_default();
        runs.begin(run, wal.durable().0);
        let record = codec::encode(&runs, COMMAND_LENGTH_MAX).expect("few runs are kept");
        store.set_record(RUNS, Some(&record));
        store.set_record(ORIGIN, Some(&origin.encode()));
        store.flush().map_err(|error| self.error(error))?;
        Ok(Opened { disk, wal, recovered, store, origin, final_id: final_id.transpose()?, runs })
    }

    /// Marks the directory so that the member cannot start again, because it would serve its wrong
    /// state until the next comparison. Returns the error with which the member stops.
    pub(super) fn mark_diverged(&self, why: &str) -> Error {
        let mark = || {
            let mut file = File::create(self.path.join(DIVERGED_FILE))?;
            // Sync the directory before writing the text. An empty file is a valid marker, so
            // marking can succeed even on a full disk.
            ringleader_storage::disk::sync_all(&File::open(self.path)?)?;
            writeln!(file, "{why}").and_then(|()| ringleader_storage::disk::sync_all(&file))
        };
        match mark() {
            Ok(()) => Error::failed(why),
            Err(error) => Error::failed(format!(
                "{why}; do not start it again, although the file `{DIVERGED_FILE}` could not be written: {error}"
            )),
        }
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
                "it belongs to another member, or to a cluster with another name or other founders, or \
                 only one of it and the settings is a host's",
            )
        }
    }

    fn error(&self, cause: impl Display) -> Error {
        Error::Directory(self.path.to_owned(), cause.to_string())
    }
}

fn open_backup(path: &Path) -> io::Result<Backup<BufReader<File>>> {
    Backup::open(BufReader::new(File::open(path)?))
}

/// Returns the name of the store file in the directory or, if there is none, of the file that this
/// build would create.
fn store_file(disk: &dyn Disk) -> &'static str {
    let present = [BTREE_FILE, FLAT_FILE].into_iter().find(|it| disk.open(it).is_ok());
    present.unwrap_or(if cfg!(feature = "btree") { BTREE_FILE } else { FLAT_FILE })
}
