//! The file system, real or simulated.

use super::simulated;
use ringleader_storage::disk::{DirectoryDisk, Disk, Volume};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

/// The operations on files and directories that a node needs in addition to those of a [`Disk`].
#[expect(clippy::missing_errors_doc, reason = "every error is that of the file system")]
pub trait Files {
    /// Returns the length of a file, an arbitrary number for a directory, or `None` if the path
    /// does not exist.
    fn length(&self, path: &Path) -> Option<u64>;

    /// Returns whether a file or directory exists at the path.
    fn exists(&self, path: &Path) -> bool {
        self.length(path).is_some()
    }

    /// Returns the device that holds a file or directory, following symbolic links.
    fn device(&self, path: &Path) -> Option<u64>;

    /// Returns whether the path leads to a directory.
    fn is_directory(&self, path: &Path) -> bool;

    /// Returns whether the path is a symbolic link.
    fn is_link(&self, path: &Path) -> bool;

    /// Returns the names of the files and directories in a directory, in no particular order.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;

    /// Reads a whole file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Reads a whole file as UTF-8 text.
    fn read_text(&self, path: &Path) -> io::Result<String> {
        io::read_to_string(&self.read(path)?[..])
    }

    /// Creates or overwrites a file, and syncs its content. The file's name becomes durable only
    /// once its directory is synced.
    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()>;

    /// Renames a file or directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Creates a directory and its missing parents.
    fn create_directories(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory and all of its contents.
    fn remove_directory(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;

    /// Opens a directory for a log or a store, creating it if it is missing.
    fn open_disk(&self, path: &Path) -> io::Result<Arc<dyn Disk>>;

    /// Returns the file system that holds a directory.
    fn volume(&self, path: &Path) -> Volume;
}

/// Returns this process's file system, which is either real or simulated.
#[must_use]
pub fn files() -> Rc<dyn Files> {
    simulated().map_or_else(|| Rc::new(Real) as Rc<dyn Files>, |system| system.files())
}

struct Real;

impl Files for Real {
    fn length(&self, path: &Path) -> Option<u64> {
        path.metadata().ok().map(|it| it.len())
    }

    fn device(&self, path: &Path) -> Option<u64> {
        path.metadata().ok().map(|it| it.dev())
    }

    fn is_directory(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn is_link(&self, path: &Path) -> bool {
        path.is_symlink()
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        fs::read_dir(path)?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        fs::read(path)
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut file = File::create(path)?;
        file.write_all(bytes)?;
        ringleader_storage::disk::sync_all(&file)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn create_directories(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        ringleader_storage::disk::sync_directory(path)
    }

    fn open_disk(&self, path: &Path) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(DirectoryDisk::open(path)?))
    }

    fn volume(&self, path: &Path) -> Volume {
        Volume::new(path)
    }
}
