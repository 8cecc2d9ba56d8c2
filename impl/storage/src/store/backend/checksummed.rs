//! A file for redb in which every block has a stored checksum.
//!
//! redb verifies its own checksums only by reading the whole file. Here each block is verified when it is
//! read, so opening takes constant time and a damaged page is still never used.
//!
//! ```text
//! | checksums of blocks 0..1024 | block 0 | ... | block 1023 | checksums of 1024..2048 | block 1024 | ...
//! ```
//!
//! Checksums are written just before a sync. After a crash a block may not match its checksum, but
//! only if no durable commit uses that page, because redb copies on write and commits in two
//! phases. Block 0 has no checksum here. It is redb's header, which is updated in place and has its
//! own checksums.
//!
//! A *group* is a block of checksums together with the blocks that it covers. In an encrypted file,
//! a salt and a tag replace each checksum, so a group covers 128 blocks. The header is encrypted
//! too. Its salt and tag are stored in the header's own sector, which is written atomically.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use redb::{BackendError, StorageBackend};

use super::protection::{CHECK_LENGTH_MAX, Protection};
use crate::disk::SECTOR_LENGTH;
use crate::encryption::Key;

/// redb's page size. redb reads and writes whole pages, except for the header.
const BLOCK: usize = 4096;
const BLOCK_BYTES: u64 = BLOCK as u64;

/// The room for redb's header in an encrypted file.
const HEADER: usize = SECTOR_LENGTH - CHECK_LENGTH_MAX;

/// The number of checksum blocks to cache, which amounts to 32 MiB. Beyond this number, clean
/// blocks are evicted.
const CACHED_BLOCKS_MAX: usize = if cfg!(test) { 1 } else { 8192 };

/// The cached checksum blocks, by group.
#[derive(Debug, Default)]
struct Checksums {
    blocks: BTreeMap<u64, Vec<u8>>,
    changed: BTreeSet<u64>,
    /// The groups whose cached checksum block matches the file. A block that is being written is
    /// neither in `changed` nor in `clean`.
    clean: BTreeSet<u64>,
}

#[derive(Debug)]
pub(super) struct Checksummed<B> {
    file: B,
    protection: Protection,
    /// The total size of the data blocks that one checksum block covers.
    group_bytes: u64,
    checksums: Mutex<Checksums>,
    /// The first damage found. redb reports to later callers only that there was an earlier error.
    damage: Arc<OnceLock<String>>,
    /// The number of bytes written to the file, including checksums.
    pub(super) written_bytes: Arc<AtomicU64>,
}

/// Splits a read or write into blocks, each with its offset. Leaves out the header, which has no
/// checksum.
fn blocks(offset: u64, bytes: &mut [u8]) -> impl Iterator<Item = (u64, &mut [u8])> {
    let is_header = offset + bytes.len() as u64 <= BLOCK_BYTES;
    let is_aligned = offset.is_multiple_of(BLOCK_BYTES) && bytes.len().is_multiple_of(BLOCK);
    assert!(is_header || is_aligned, "redb accesses whole pages");
    (offset..).step_by(BLOCK).zip(bytes.chunks_mut(BLOCK)).filter(|it| it.0 >= BLOCK_BYTES)
}

impl<B: StorageBackend> Checksummed<B> {
    pub(super) fn new(file: B, key: Option<&Key>, damage: Arc<OnceLock<String>>) -> Self {
        let protection = Protection(key.cloned());
        let group_bytes = (BLOCK / protection.check_length() * BLOCK) as u64;
        Self {
            file,
            protection,
            group_bytes,
            checksums: Mutex::default(),
            written_bytes: Arc::default(),
            damage,
        }
    }

    fn group_start(&self, group: u64) -> u64 {
        group * (self.group_bytes + BLOCK_BYTES)
    }

    fn physical(&self, offset: u64) -> u64 {
        self.group_start(offset / self.group_bytes) + BLOCK_BYTES + offset % self.group_bytes
    }

    /// Splits a read or write at group boundaries. Returns each piece's offset in the file and its
    /// range in the buffer.
    fn pieces(&self, offset: u64, length: usize) -> impl Iterator<Item = (u64, Range<usize>)> {
        let mut done = 0;
        std::iter::from_fn(move || {
            let at = offset + done as u64;
            let room = usize::try_from(self.group_bytes - at % self.group_bytes);
            let range = done..length.min(done + room.expect("a group is at most 4 MiB"));
            done = range.end;
            (!range.is_empty()).then_some((self.physical(at), range))
        })
    }

    fn checksums(&self) -> MutexGuard<'_, Checksums> {
        self.checksums.lock().expect("nothing panics under this lock")
    }

    /// Returns the stored checksum of the block at offset `at`, loading its checksum block if
    /// needed.
    fn checksum<'c>(&self, checksums: &'c mut Checksums, at: u64) -> io::Result<&'c mut [u8]> {
        let (group, Checksums { blocks, clean, .. }) = (at / self.group_bytes, checksums);
        while blocks.len() >= CACHED_BLOCKS_MAX
            && !blocks.contains_key(&group)
            && let Some(evicted) = clean.pop_last()
        {
            blocks.remove(&evicted);
        }
        let block = match blocks.entry(group) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let mut block = vec![0; BLOCK];
                self.file.read(self.group_start(group), &mut block)?;
                clean.insert(group);
                unknown.insert(block)
            }
        };
        let nth = usize::try_from(at % self.group_bytes / BLOCK_BYTES).expect("it is below 1,024");
        let length = self.protection.check_length();
        Ok(&mut block[length * nth..][..length])
    }

    fn verify(&self, at: u64, block: &mut [u8], check: &[u8]) -> io::Result<()> {
        self.protection.verify(at, block, check).map_err(|test| {
            let describe = || format!("the block at byte {} fails {test}", self.physical(at));
            io::Error::new(io::ErrorKind::InvalidData, self.damage.get_or_init(describe).clone())
        })
    }

    fn write_counted(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.written_bytes.fetch_add(data.len() as u64, Relaxed);
        self.file.write(offset, data)
    }

    fn is_encrypted_header(&self, offset: u64, length: usize) -> bool {
        let is_header = self.protection.is_encrypted() && offset < BLOCK_BYTES;
        assert!(!is_header || (offset == 0 && length <= HEADER), "redb's header has 320 bytes");
        is_header
    }
}

impl<B: StorageBackend> StorageBackend for Checksummed<B> {
    fn len(&self) -> Result<u64, BackendError> {
        let length = self.file.len()?;
        let (groups, rest) = (length / self.group_start(1), length % self.group_start(1));
        Ok(groups * self.group_bytes + rest.saturating_sub(BLOCK_BYTES))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        if self.is_encrypted_header(offset, out.len()) {
            let mut sector = [0; SECTOR_LENGTH];
            self.file.read(self.physical(0), &mut sector)?;
            // redb reads the header of a new file before it writes one.
            if sector != [0; SECTOR_LENGTH] {
                let (header, check) = sector.split_at_mut(HEADER);
                self.verify(0, header, check)?;
            }
            out.copy_from_slice(&sector[..out.len()]);
            return Ok(());
        }
        for (at, range) in self.pieces(offset, out.len()) {
            self.file.read(at, &mut out[range])?;
        }
        let check = &mut [0; CHECK_LENGTH_MAX][..self.protection.check_length()];
        for (at, block) in blocks(offset, out) {
            check.copy_from_slice(self.checksum(&mut self.checksums(), at)?);
            self.verify(at, block, check)?;
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        let groups = length.div_ceil(self.group_bytes);
        let mut checksums = self.checksums();
        checksums.blocks.retain(|&group, _| group < groups);
        checksums.changed.retain(|&group| group < groups);
        checksums.clean.retain(|&group| group < groups);
        self.file.set_len(length + groups * BLOCK_BYTES)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let changed = std::mem::take(&mut self.checksums().changed);
        for group in changed {
            // Write a copy of the block, so that readers do not wait for the lock during the write.
            let Some(block) = self.checksums().blocks.get(&group).cloned() else { continue };
            self.write_counted(self.group_start(group), &block)?;
            let mut checksums = self.checksums();
            if !checksums.changed.contains(&group) {
                checksums.clean.insert(group);
            }
        }
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if self.is_encrypted_header(offset, data.len()) {
            let mut sector = [0; SECTOR_LENGTH];
            sector[..data.len()].copy_from_slice(data);
            let (header, check) = sector.split_at_mut(HEADER);
            self.protection.protect(0, header, check)?;
            return self.write_counted(self.physical(0), &sector);
        }
        let (mut stored, mut checks) = (data.to_vec(), Vec::new());
        let length = self.protection.check_length();
        for (at, block) in blocks(offset, &mut stored) {
            let mut check = [0; CHECK_LENGTH_MAX];
            self.protection.protect(at, block, &mut check[..length])?;
            checks.push((at, check));
        }
        for (at, range) in self.pieces(offset, stored.len()) {
            self.write_counted(at, &stored[range])?;
        }
        for (at, check) in checks {
            let (mut checksums, group) = (self.checksums(), at / self.group_bytes);
            self.checksum(&mut checksums, at)?.copy_from_slice(&check[..length]);
            checksums.clean.remove(&group);
            checksums.changed.insert(group);
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::backends::InMemoryBackend;

    #[test]
    fn checksums_survive_eviction_and_reopening_and_span_groups() {
        for key in [None, Some(&Key::new(&[7; 32], |_| Ok(())))] {
            let file = Checksummed::new(InMemoryBackend::new(), key, Arc::default());
            let group_bytes = file.group_bytes;
            for length in [BLOCK_BYTES, group_bytes, group_bytes + BLOCK_BYTES] {
                file.set_len(length).unwrap();
                assert_eq!(file.len().unwrap(), length);
            }
            let (at, data) = (group_bytes - BLOCK_BYTES, [[1; BLOCK], [2; BLOCK]].concat());
            file.write(at, &data).unwrap();
            file.sync_data().unwrap();
            let file = Checksummed::new(file.file, key, Arc::default());
            let mut found = vec![0; 2 * BLOCK];
            file.read(at, &mut found).unwrap();
            assert_eq!(found, data);
            assert_eq!(file.checksums().blocks.len(), CACHED_BLOCKS_MAX);
            file.file.write(file.physical(group_bytes) + 7, &[9]).unwrap();
            let error = io::Error::from(file.read(at, &mut found).unwrap_err());
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        }
    }
}
