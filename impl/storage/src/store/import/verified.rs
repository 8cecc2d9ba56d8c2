//! A storage backend that detects blocks which change on disk while the tree is open.
//!
//! redb verifies its page checksums only when the tree is opened. The checksum in each value
//! catches much of the damage that can happen later, but not all of it: a damaged page can hide
//! whole entries, and format 1 has no such checksums.
//!
//! This backend therefore keeps a CRC-32 of each block in memory (1 MiB per GiB of file), and
//! checks it on every read from the disk. The checksum is recorded when the block is written, or
//! otherwise when the block is first read. For a page that is in use, that first read is part of
//! the verification at open.

use std::io;
use std::sync::{Mutex, MutexGuard};

use redb::{BackendError, StorageBackend};

/// redb's page size. redb reads and writes whole pages, except for the file's header.
const BLOCK: usize = 4096;

/// The placeholder checksum of a block whose content is not known.
const UNKNOWN: u32 = 0;

/// Wraps the backend that holds a tree.
#[derive(Debug)]
pub(super) struct Verified<B> {
    backend: B,
    /// The checksum of each block, indexed by block number. Blocks beyond the end of the vector are
    /// unknown.
    checksums: Mutex<Vec<u32>>,
}

impl<B> Verified<B> {
    pub(super) fn new(backend: B) -> Self {
        Self { backend, checksums: Mutex::default() }
    }

    fn checksums(&self) -> MutexGuard<'_, Vec<u32>> {
        self.checksums.lock().expect("nothing panics under this lock")
    }

    fn update<T>(&self, block: usize, change: impl FnOnce(&mut u32) -> T) -> T {
        let mut checksums = self.checksums();
        if block >= checksums.len() {
            checksums.resize(block + 1, UNKNOWN);
        }
        change(&mut checksums[block])
    }
}

fn in_memory(offset: u64) -> usize {
    usize::try_from(offset).expect("offsets fit a usize on the supported platforms")
}

/// Returns the blocks that a read or write touches, each with its checksum. A partly covered block
/// gets [`UNKNOWN`].
fn blocks(offset: u64, bytes: &[u8]) -> impl Iterator<Item = (usize, u32)> {
    let offset = in_memory(offset);
    let (head, rest) = bytes.split_at(bytes.len().min(offset.next_multiple_of(BLOCK) - offset));
    // These checksums are never stored, and `crc32fast` is faster than `crc32c` on a whole block.
    let checksum = |part: &[u8]| match part.len() {
        BLOCK => crc32fast::hash(part).max(UNKNOWN + 1),
        _ => UNKNOWN,
    };
    (offset / BLOCK..).zip(head.chunks(BLOCK).chain(rest.chunks(BLOCK)).map(checksum))
}

impl<B: StorageBackend> StorageBackend for Verified<B> {
    fn len(&self) -> Result<u64, BackendError> {
        self.backend.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.backend.read(offset, out)?;
        for (block, found) in blocks(offset, out).filter(|&(_, found)| found != UNKNOWN) {
            let expected = self.update(block, |known| {
                if *known == UNKNOWN {
                    *known = found;
                }
                *known
            });
            if found != expected {
                let error = format!("the block at byte {} fails its checksum", block * BLOCK);
                return Err(io::Error::new(io::ErrorKind::InvalidData, error).into());
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.checksums().truncate(in_memory(length) / BLOCK);
        self.backend.set_len(length)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.backend.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        for (block, checksum) in blocks(offset, data) {
            self.update(block, |known| *known = checksum);
        }
        self.backend.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.backend.close()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::backends::InMemoryBackend;

    #[test]
    fn only_changes_that_bypass_the_backend_are_damage() {
        let file = Verified::new(InMemoryBackend::new());
        let read = |block: u64| file.read(block * 4096, &mut [0; BLOCK]).is_ok();
        file.set_len(4 * 4096).unwrap();
        file.write(0, &[1; 4 * BLOCK]).unwrap();
        // An unaligned write, and a file that shrinks and grows again.
        file.write(4000, &[2; 200]).unwrap();
        file.set_len(3 * 4096).unwrap();
        file.set_len(4 * 4096).unwrap();
        assert!((0..4).all(read));
        for block in 0..4 {
            file.backend.write(block * 4096 + 7, &[9]).unwrap();
            assert!(!read(block) && !read(block), "block {block}");
        }
    }
}
