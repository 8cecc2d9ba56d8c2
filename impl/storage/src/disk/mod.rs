//! The file operations that storage needs.
//!
//! [`DirectoryDisk`] is a real directory. [`SimulatedDisk`] tracks what was written and what was synced, so
//! that a test can enumerate every image a crash could leave. [`FaultyDisk`] wraps either and injects
//! faults.
//!
//! The contract is as weak as that of a real disk. A write is durable only after `sync` or `write_durable`
//! has returned; until then a crash keeps any subset of its sectors. Each sector is written atomically.
//! Creating, renaming and removing a file are durable only after `sync_directory`; until then a crash keeps
//! any prefix of these operations.

mod directory;
mod faulty;
mod keyed;
mod names;
mod platform;
mod simulated;
mod volume;

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use crate::encryption::Key;

pub use directory::DirectoryDisk;
pub use faulty::{DiskFaults, DiskSetting, DiskToll, FaultyDisk};
#[doc(hidden)]
pub use keyed::with_key;
#[doc(hidden)]
pub use platform::sync_all;
pub use simulated::{Fault, Image, Loss, SECTOR_LENGTH, SimulatedDisk};
pub(crate) use volume::is_out_of_space;
pub use volume::{DiskSpace, Volume};

/// A directory of files.
pub trait Disk: Debug + Send + Sync {
    /// The names of all files, in ascending order.
    ///
    /// # Errors
    /// What the file system reports.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file.
    ///
    /// # Errors
    /// When the name is taken, or what the file system reports.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file.
    ///
    /// # Errors
    /// When the file does not exist, or what the file system reports.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file, replacing any file named `to`.
    ///
    /// # Errors
    /// What the file system reports.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// What the file system reports.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes every earlier creation, rename and removal durable.
    ///
    /// # Errors
    /// What the file system reports; the names are then in doubt.
    fn sync_directory(&self) -> io::Result<()>;

    /// The data key with which a log or a store encrypts its files here.
    #[doc(hidden)]
    fn key(&self) -> Option<&Key> {
        None
    }
}

/// An open file of a [`Disk`].
pub trait DiskFile: Debug + Send + Sync {
    /// Its length in bytes.
    ///
    /// # Errors
    /// What the file system reports.
    fn length(&self) -> io::Result<u64>;

    /// The space that it takes on the disk. That is less than its length if parts were never written.
    ///
    /// # Errors
    /// What the file system reports.
    fn allocated_length(&self) -> io::Result<u64> {
        self.length()
    }

    /// Allocates space for a file of this length, if the file system can do so in advance. The new bytes
    /// are zero.
    ///
    /// # Errors
    /// `StorageFull` when there is too little, or what the file system reports.
    fn reserve(&self, length: u64) -> io::Result<()>;

    /// Cuts or extends the file to this length. New bytes are zero.
    ///
    /// # Errors
    /// What the file system reports.
    fn set_length(&self, length: u64) -> io::Result<()>;

    /// Fills `buffer` from `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` beyond the end, or what the file system reports.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes all bytes at `offset`, extending the file where needed. Not durable before `sync`.
    ///
    /// # Errors
    /// What the file system reports; the sectors of this write are then in doubt.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes every earlier write to this file durable, by whichever process it was made.
    ///
    /// # Errors
    /// What the file system reports. The writes may then be lost, and a later `sync` may succeed without
    /// them, so the only safe response is to stop.
    fn sync(&self) -> io::Result<()>;

    /// Writes and syncs these bytes, in one system call where the file system can do so.
    ///
    /// # Errors
    /// As for `write_at` and `sync`.
    fn write_durable(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_at(offset, bytes)?;
        self.sync()
    }
}
