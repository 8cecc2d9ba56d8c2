//! A disk for a log that is kept in memory. The unused part of a segment takes no space on this
//! disk.
//!
//! The log fills each new segment with zeros, so that its commits are fast and cannot fail on a
//! full disk. In memory, that would cost 32 MiB for each empty database.

use ringleader_storage::disk::{Disk, DiskFile};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Debug)]
pub(super) struct SparseDisk(pub(super) Arc<dyn Disk>);

impl Disk for SparseDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(NewFile { file: self.0.create(name)?, written_end: 0.into() }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.0.sync_directory()
    }
}

/// A file that skips writes of zeros beyond the last byte that was really written.
#[derive(Debug)]
struct NewFile {
    file: Arc<dyn DiskFile>,
    written_end: AtomicU64,
}

impl DiskFile for NewFile {
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        self.file.set_length(length.max(self.length()?))
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.file.set_length(length)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        // Comparing slices is much faster than comparing their bytes one by one.
        let is_zeros = || bytes.chunks(4096).all(|it| *it == [0; 4096][..it.len()]);
        if offset >= self.written_end.load(Relaxed) && is_zeros() {
            return self.reserve(end);
        }
        self.written_end.fetch_max(end, Relaxed);
        self.file.write_at(offset, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn zeros_take_no_room_unless_they_replace_other_bytes() {
        let directory = tempfile::tempdir().unwrap();
        let disk = SparseDisk(ringleader_system::files().open_disk(directory.path()).unwrap());
        let (file, path) = (disk.create("a").unwrap(), directory.path().join("a"));
        file.write_durable(0, &vec![0; 1 << 20]).unwrap();
        assert_eq!(path.metadata().map(|it| (it.len(), it.blocks())).unwrap(), (1 << 20, 0));
        file.write_at(0, &[1, 2, 3]).unwrap();
        file.write_at(1, &[0]).unwrap();
        assert_eq!(std::fs::read(path).unwrap()[..4], [1, 0, 3, 0]);
    }
}
