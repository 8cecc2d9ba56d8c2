//! A real directory, locked for this process.
//!
//! On Linux, durable writes go through a second descriptor opened with `O_DIRECT | O_DSYNC` (one system call,
//! no copy in the page cache). Where the file system refuses direct writes (some network, overlay and
//! memory file systems), and on other systems, the same bytes are written through the page cache and synced.
//!
//! The directory has mode 0700 and its files 0600, whatever the umask. A file from an earlier release
//! gets that mode when it is opened; files that storage never opens are left alone.

use std::fs::{DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rustix::io::Errno;

use super::{Disk, DiskFile, platform};

/// Held for as long as the disk is open: two processes on one log would destroy it.
const LOCK_NAME: &str = "lock";

/// Length, offset and address that every direct write is a multiple of. 4,096 serves all devices.
const DIRECT_ALIGNMENT: usize = 4096;

const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// The sticky bit marks a directory that many users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Gives a file or directory this mode, unless it belongs to another user or is shared on purpose.
fn make_private(file: &File, mode: u32) -> io::Result<()> {
    let found = file.metadata()?;
    let is_ours = found.uid() == rustix::process::geteuid().as_raw() && found.mode() & STICKY == 0;
    if !is_ours || found.mode() & 0o777 == mode {
        return Ok(());
    }
    file.set_permissions(Permissions::from_mode(mode)).or_else(|error| {
        match Errno::from_io_error(&error) {
            // Some file systems have no modes.
            Some(Errno::PERM | Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            _ => Err(error),
        }
    })
}

/// Opens a file for reading and writing. One that is created is private from the start.
fn open_private(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    let file = options.read(true).write(true).mode(FILE_MODE).open(path)?;
    make_private(&file, FILE_MODE)?;
    Ok(file)
}

/// A directory of the file system. It holds two descriptors.
#[derive(Debug)]
pub struct DirectoryDisk {
    path: PathBuf,
    /// Kept open, so that syncing it cannot fail for lack of descriptors.
    directory: File,
    /// Dropping it unlocks the directory.
    _lock: File,
}

impl DirectoryDisk {
    /// Opens a directory, creating it if it does not exist, makes it private, and locks it.
    ///
    /// # Errors
    /// `ResourceBusy` when another process holds it, or what the file system reports.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref().to_path_buf();
        DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(&path)?;
        let directory = File::open(&path)?;
        make_private(&directory, DIRECTORY_MODE)?;
        if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            // The directory's own name must survive a crash as well as what is in it.
            platform::sync_all(&File::open(parent)?)?;
        }
        let lock = open_private(&path.join(LOCK_NAME), OpenOptions::new().create(true))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path, directory, _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!("{} is in use by another process", path.display()),
            )),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

impl Disk for DirectoryDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.path)? {
            let entry = entry?;
            // Storage creates only regular files with UTF-8 names.
            if let Ok(name) = entry.file_name().into_string()
                && name != LOCK_NAME
                && entry.file_type()?.is_file()
            {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.path.join(name);
        let file = open_private(&path, OpenOptions::new().create_new(true))?;
        Ok(Arc::new(DirectoryFile { file, direct: OnceLock::new(), path }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.path.join(name);
        let file = open_private(&path, &mut OpenOptions::new())?;
        Ok(Arc::new(DirectoryFile { file, direct: OnceLock::new(), path }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.path.join(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        platform::sync_all(&self.directory)
    }
}

#[derive(Debug)]
struct DirectoryFile {
    /// Reads, and writes through the page cache.
    file: File,
    /// Direct synchronous writes; opened at the first one, `None` where the file system has none.
    direct: OnceLock<Option<File>>,
    /// The name at opening. A later rename does not matter: see `direct_descriptor`.
    path: PathBuf,
}

impl DirectoryFile {
    /// Opened at the first durable write. A file is opened under its final name before that, so the
    /// path still names it; were it gone, the fallback writes to the descriptor we hold.
    fn direct_descriptor(&self) -> Option<&File> {
        self.direct.get_or_init(|| platform::open_direct(&self.path)).as_ref()
    }
}

impl DiskFile for DirectoryFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn allocated_length(&self) -> io::Result<u64> {
        let found = self.file.metadata()?;
        Ok(found.len().min(std::os::unix::fs::MetadataExt::blocks(&found) * 512))
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        platform::reserve(&self.file, length)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        platform::sync_data(&self.file)
    }

    fn write_durable(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if is_aligned(offset, bytes)
            && let Some(direct) = self.direct_descriptor()
        {
            match direct.write_all_at(bytes, offset) {
                // Refused for its form, before any byte was written: not a failed write.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                result => return result,
            }
        }
        self.write_at(offset, bytes)?;
        self.sync()
    }
}

fn is_aligned(offset: u64, bytes: &[u8]) -> bool {
    offset.is_multiple_of(DIRECT_ALIGNMENT as u64)
        && bytes.len().is_multiple_of(DIRECT_ALIGNMENT)
        && bytes.as_ptr().addr().is_multiple_of(DIRECT_ALIGNMENT)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn opened(path: &Path) -> DirectoryFile {
        let file = OpenOptions::new().write(true).open(path).unwrap();
        DirectoryFile { file, direct: OnceLock::new(), path: path.to_owned() }
    }

    /// Only a loss of power would show it otherwise.
    #[test]
    fn the_kernel_is_asked_for_durability() {
        let place = tempfile::NamedTempFile::new().unwrap();
        if let Some(direct) = opened(place.path()).direct_descriptor() {
            let flags = rustix::fs::fcntl_getfl(direct).unwrap().bits().cast_signed();
            assert_eq!(flags & libc::O_SYNC, libc::O_DSYNC);
        }
        // It takes every write, and refuses every sync.
        let null = opened(Path::new("/dev/null"));
        assert!(null.write_at(0, b"x").is_ok() && null.write_durable(0, b"x").is_err());
    }
}
