//! The file operations that differ between systems.
//!
//! Linux has direct synchronous writes and preallocation. Both only save time, so other systems write through the page
//! cache and then sync, with the same durability.

use std::fs::File;
use std::io;
use std::path::Path;

/// Makes a file's content and length durable.
pub(super) fn sync_data(file: &File) -> io::Result<()> {
    if cfg!(all(target_os = "linux", not(feature = "portable"))) {
        file.sync_data()
    } else {
        sync_all(file)
    }
}

/// Makes a file or a directory durable. On Apple systems this uses `F_FULLFSYNC`, because `fsync`
/// there leaves the data in the drive's cache. Some file systems, such as network shares, lack
/// `F_FULLFSYNC`. The standard library fails on those, but this function falls back to `fsync`.
///
/// # Errors
/// Any error of the operating system.
pub fn sync_all(file: &File) -> io::Result<()> {
    #[cfg(target_vendor = "apple")]
    return or_plain_sync(rustix::io::retry_on_intr(|| rustix::fs::fcntl_fullfsync(file)), file);
    #[cfg(not(target_vendor = "apple"))]
    file.sync_all()
}

/// Makes the names in a directory durable, unless this process may not list that directory. No
/// call can sync it then. That is usual for a folder that holds the directories of several users.
///
/// # Errors
/// Any other error of the operating system.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        directory => sync_all(&directory?),
    }
}

/// Falls back to `fsync` if the file system does not support a full sync. Any other failure is
/// returned, because data may have been lost.
#[cfg(any(test, target_vendor = "apple"))]
fn or_plain_sync(full: rustix::io::Result<()>, file: &File) -> io::Result<()> {
    use rustix::io::Errno;
    let unsupported = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::INVAL];
    match full {
        Err(error) if unsupported.contains(&error) => {
            Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
        }
        result => Ok(result?),
    }
}

pub(super) use extras::{open_direct, reserve};

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod extras {
    use rustix::fs::{FallocateFlags, fallocate};
    use rustix::io::Errno;
    use std::fs::{File, OpenOptions};
    use std::io;
    use std::os::unix::fs::OpenOptionsExt;
    use std::path::Path;

    /// Opens a file for direct synchronous writes, if its file system has them.
    pub(in crate::disk) fn open_direct(path: &Path) -> Option<File> {
        // Do not use `OFlags::DSYNC`. In rustix 1.1 it maps to `O_SYNC`, which also waits for the
        // file's timestamps.
        let flags = libc::O_DIRECT | libc::O_DSYNC;
        OpenOptions::new().write(true).custom_flags(flags).open(path).ok()
    }

    /// Allocates the space of a file of this length, if its file system can.
    pub(in crate::disk) fn reserve(file: &File, length: u64) -> io::Result<()> {
        match fallocate(file, FallocateFlags::empty(), 0, length) {
            // Without preallocation, the later writes allocate the space.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            result => Ok(result?),
        }
    }
}

#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
mod extras {
    use std::fs::File;
    use std::io;
    use std::path::Path;

    pub(in crate::disk) fn open_direct(_: &Path) -> Option<File> {
        None
    }

    /// Extends the file without allocating space. The later writes allocate it.
    pub(in crate::disk) fn reserve(file: &File, length: u64) -> io::Result<()> {
        if file.metadata()?.len() < length { file.set_len(length) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::io::Errno;

    #[test]
    fn only_a_full_sync_that_is_not_supported_falls_back() {
        let file = tempfile::tempfile().unwrap();
        assert!(or_plain_sync(Err(Errno::NOTSUP), &file).is_ok());
        assert!(or_plain_sync(Err(Errno::IO), &file).is_err());
    }
}
