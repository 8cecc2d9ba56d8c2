//! The file system, real or simulated.

use super::simulated;
use ringleader_storage::disk::{DirectoryDisk, Disk, Volume};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

/// The operations on files and directories that a node needs beside those of a [`Disk`].
pub trait Files {
    /// The length of a file, or any number for a directory. `None` if there is neither.
    fn length(&self, path: &Path) -> Option<u64>;

    /// Whether there is such a file or directory.
    fn exists(&self, path: &Path) -> bool {
        self.length(path).is_some()
    }

    /// The device that holds a file or directory, following symbolic links.
    fn device(&self, path: &Path) -> Option<u64>;

    /// Whether the path leads to a directory.
    fn is_directory(&self, path: &Path) -> bool;

    /// Whether the path is a symbolic link.
    fn is_link(&self, path: &Path) -> bool;

    /// The names of the files and directories in a directory, in any order.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;

    /// The content of a file.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// The content of a file in UTF-8.
    fn read_text(&self, path: &Path) -> io::Result<String> {
        io::read_to_string(&self.read(path)?[..])
    }

    /// Creates or overwrites a file, and syncs its content. Its name is durable only with its directory.
    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()>;

    /// Renames a file or directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Creates a directory and its missing parents.
    fn create_directories(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory with all that it holds.
    fn remove_directory(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;

    /// Opens a directory for a log or a store, creating it if it is missing.
    fn open_disk(&self, path: &Path) -> io::Result<Arc<dyn Disk>>;

    /// The file system that holds a directory.
    fn volume(&self, path: &Path) -> Volume;
}

/// The file system of this process.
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
        ringleader_storage::disk::sync_all(&File::open(path)?)
    }

    fn open_disk(&self, path: &Path) -> io::Result<Arc<dyn Disk>> {
        Ok(Arc::new(DirectoryDisk::open(path)?))
    }

    fn volume(&self, path: &Path) -> Volume {
        Volume::new(path)
    }
}
