//! Temporary directories for data that is discarded when the process stops.

use super::in_data;
use ringleader_system::exit::Failure;
use ringleader_system::files;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};
use tempfile::TempDir;

/// The mount point of Linux's in-memory file system.
const MEMORY: &str = "/dev/shm";

/// The free space that `/dev/shm` must have to be used. A smaller one, such as the 64 MB of a
/// container, would soon be full.
const FREE_BYTES_MIN: u64 = 512 << 20;

const PREFIX: &str = "ringleader-";

/// The file that the owning process keeps locked. The file is empty until the owner holds the lock.
const OWNER: &str = "owner.lock";

/// A temporary directory that is removed when this value is dropped. It is in memory if `/dev/shm`
/// has enough room.
pub(in crate::cli) struct Memory {
    directory: TempDir,
    _lock: fs::File,
}

impl Memory {
    pub(in crate::cli) fn new() -> Result<Self, Failure> {
        let parent = Self::sweep();
        Self::within(&parent).map_err(|error| in_data(&parent, "make a directory", error))
    }

    /// Removes the directories left by killed processes, and returns the parent directory in which
    /// to create a new one.
    pub(in crate::cli) fn sweep() -> PathBuf {
        remove_abandoned(MEMORY.as_ref());
        let has_room =
            files().volume(MEMORY.as_ref()).space().is_ok_and(|it| it.free_bytes >= FREE_BYTES_MIN);
        let parent = if has_room { MEMORY.into() } else { env::temp_dir() };
        if !has_room {
            remove_abandoned(&parent);
        }
        parent
    }

    fn within(parent: &Path) -> io::Result<Self> {
        let directory = tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent)?;
        let mut lock = fs::File::create(directory.path().join(OWNER))?;
        lock.lock()?;
        write!(lock, "{}", std::process::id())?;
        Ok(Self { directory, _lock: lock })
    }

    pub(in crate::cli) fn path(&self) -> &Path {
        self.directory.path()
    }
}

/// Removes the directories whose owners were killed.
fn remove_abandoned(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let path = entry.path().join(OWNER);
        if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes())
            && fs::symlink_metadata(&path).is_ok_and(|it| it.is_file() && it.len() > 0)
            && fs::File::open(&path).is_ok_and(|it| it.try_lock().is_ok())
        {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_without_an_owner_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let [owned, Memory { directory, _lock: lock }] =
            [(); 2].map(|()| Memory::within(parent.path()).unwrap());
        lock.unlock().unwrap();
        let foreign = tempfile::Builder::new().prefix(PREFIX).tempdir_in(&parent).unwrap();
        remove_abandoned(parent.path());
        assert_eq!(
            [owned.path(), directory.path(), foreign.path()].map(Path::exists),
            [true, false, true]
        );
    }
}
