//! The file system that holds a directory, and its free space.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{DiskFaults, SimulatedDisk};

/// A directory on a real file system, for storage that does not go through a [`Disk`](super::Disk).
#[derive(Clone, Debug)]
pub struct Volume {
    directory: PathBuf,
    faults: Option<DiskFaults>,
    simulated: Option<SimulatedDisk>,
}

/// The size of a file system, and how much of it an unprivileged process can still use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskSpace {
    /// The size.
    pub total_bytes: u64,
    /// The free space.
    pub free_bytes: u64,
}

impl Volume {
    /// Returns the file system that holds `directory`.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self { directory: directory.into(), faults: None, simulated: None }
    }

    /// Puts the volume on a simulated disk, whose size and free space it then reports.
    #[must_use]
    pub fn on(self, disk: SimulatedDisk) -> Self {
        Self { simulated: Some(disk), ..self }
    }

    /// Adds injected faults to the volume.
    /// [`DiskSetting::forgetful`](super::DiskSetting::forgetful) has no effect here.
    #[must_use]
    pub fn with_faults(self, faults: DiskFaults) -> Self {
        Self { faults: Some(faults), ..self }
    }

    /// Returns the directory.
    #[must_use]
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the simulated disk that holds the volume, if there is one.
    pub(crate) fn simulated(&self) -> Option<&SimulatedDisk> {
        self.simulated.as_ref()
    }

    /// Measures the size and the free space of the file system.
    ///
    /// # Errors
    /// Any error of the file system.
    pub fn space(&self) -> io::Result<DiskSpace> {
        if let Some(disk) = &self.simulated {
            return Ok(disk.space());
        }
        if let Some(total_bytes) = self.capacity() {
            let free_bytes = total_bytes.saturating_sub(used_bytes(&self.directory));
            return Ok(DiskSpace { total_bytes, free_bytes });
        }
        let found = rustix::fs::statvfs(&self.directory)?;
        let [total_bytes, free_bytes] =
            [found.f_blocks, found.f_bavail].map(|blocks| blocks.saturating_mul(found.f_frsize));
        // Some virtual file systems report no size, and have no limit.
        Ok(match total_bytes {
            0 => DiskSpace { total_bytes: u64::MAX, free_bytes: u64::MAX },
            _ => DiskSpace { total_bytes, free_bytes },
        })
    }

    fn capacity(&self) -> Option<u64> {
        self.faults.as_ref()?.capacity()
    }

    /// Injects the configured write and sync faults before a commit.
    pub(crate) fn before_commit(&self) -> io::Result<()> {
        let has_limit = self.simulated.is_some() || self.capacity().is_some();
        if has_limit && self.space()?.free_bytes == 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let Some(faults) = &self.faults else { return Ok(()) };
        faults.before_write().and_then(|()| faults.before_sync())
    }
}

/// Returns the space that the files under a directory take. Files that vanish during the walk are
/// not counted.
fn used_bytes(directory: &Path) -> u64 {
    let of_entry = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => used_bytes(&entry.path()),
        found => found.map_or(0, |found| found.len().min(found.blocks() * 512)),
    };
    fs::read_dir(directory).into_iter().flatten().flatten().map(of_entry).sum()
}

/// Returns whether an error means that a disk or a quota is full.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
