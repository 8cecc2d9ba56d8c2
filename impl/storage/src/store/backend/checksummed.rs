//! A file for redb in which every block has a stored checksum.
//!
//! redb verifies its own checksums only by reading the whole file. Here each block is verified when it is
//! read, so opening takes constant time and a damaged page is still never used.
//!
//! ```text
//! | checksums of blocks 0..1024 | block 0 | ... | block 1023 | checksums of 1024..2048 | block 1024 | ...
//! ```
//!
//! Checksums are written just before a sync. A crash may leave a block and its checksum out of step, but
//! only for a page that no durable commit uses: redb copies on write, and commits in two phases. Block 0
//! is exempt. It is redb's header, which is updated in place and has checksums of its own.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use redb::StorageBackend;

/// redb's page size. It reads and writes whole pages, except for the header.
const BLOCK: usize = 4096;
const BLOCK_BYTES: u64 = BLOCK as u64;

/// The number of blocks whose checksums fill one block.
const GROUP: usize = BLOCK / size_of::<u32>();
const GROUP_BYTES: u64 = (GROUP * BLOCK) as u64;

/// The checksum blocks that have been used since the file was opened, by group: 1 MiB per GiB at most.
#[derive(Debug, Default)]
struct Checksums {
    blocks: BTreeMap<u64, Vec<u8>>,
    changed: BTreeSet<u64>,
}

#[derive(Debug)]
pub(super) struct Checksummed<B> {
    file: B,
    checksums: Mutex<Checksums>,
    /// The first damage found. redb reports to later callers only that there was an earlier error.
    damage: Arc<OnceLock<String>>,
}

fn group_start(group: u64) -> u64 {
    group * (GROUP_BYTES + BLOCK_BYTES)
}

fn physical(offset: u64) -> u64 {
    group_start(offset / GROUP_BYTES) + BLOCK_BYTES + offset % GROUP_BYTES
}

/// An access, cut at the ends of groups: each piece's offset, and its place in the buffer.
fn pieces(offset: u64, length: usize) -> impl Iterator<Item = (u64, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let at = offset + done as u64;
        let room = usize::try_from(GROUP_BYTES - at % GROUP_BYTES).expect("a group is 4 MiB");
        let range = done..length.min(done + room);
        done = range.end;
        (!range.is_empty()).then_some((at, range))
    })
}

/// The blocks of an access that have checksums: each one's offset and checksum.
fn blocks(offset: u64, bytes: &[u8]) -> impl Iterator<Item = (u64, [u8; 4])> {
    let is_header = offset + bytes.len() as u64 <= BLOCK_BYTES;
    let is_aligned = offset.is_multiple_of(BLOCK_BYTES) && bytes.len().is_multiple_of(BLOCK);
    assert!(is_header || is_aligned, "redb accesses whole pages");
    let blocks = (offset..).step_by(BLOCK).zip(bytes.chunks(BLOCK));
    blocks.filter(|it| it.0 >= BLOCK_BYTES).map(|(at, it)| (at, crc32fast::hash(it).to_le_bytes()))
}

impl<B: StorageBackend> Checksummed<B> {
    pub(super) fn new(file: B, damage: Arc<OnceLock<String>>) -> Self {
        Self { file, checksums: Mutex::default(), damage }
    }

    fn checksums(&self) -> MutexGuard<'_, Checksums> {
        self.checksums.lock().expect("nothing panics under this lock")
    }

    /// Passes the stored checksum of the block at an offset to `access`.
    fn with_checksum<T>(&self, at: u64, access: impl FnOnce(&mut [u8]) -> T) -> io::Result<T> {
        let group = at / GROUP_BYTES;
        let mut checksums = self.checksums();
        let block = match checksums.blocks.entry(group) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let mut block = vec![0; BLOCK];
                self.file.read(group_start(group), &mut block)?;
                unknown.insert(block)
            }
        };
        let nth = usize::try_from(at % GROUP_BYTES / BLOCK_BYTES).expect("it is below 1,024");
        Ok(access(&mut block[4 * nth..][..4]))
    }
}

impl<B: StorageBackend> StorageBackend for Checksummed<B> {
    fn len(&self) -> io::Result<u64> {
        let length = self.file.len()?;
        let (groups, rest) = (length / group_start(1), length % group_start(1));
        Ok(groups * GROUP_BYTES + rest.saturating_sub(BLOCK_BYTES))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        for (at, range) in pieces(offset, out.len()) {
            self.file.read(physical(at), &mut out[range])?;
        }
        for (at, found) in blocks(offset, out) {
            if !self.with_checksum(at, |stored| *stored == found)? {
                let describe = || format!("the block at byte {} fails its checksum", physical(at));
                let found = self.damage.get_or_init(describe).clone();
                return Err(io::Error::new(io::ErrorKind::InvalidData, found));
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        let groups = length.div_ceil(GROUP_BYTES);
        let mut checksums = self.checksums();
        checksums.blocks.retain(|&group, _| group < groups);
        checksums.changed.retain(|&group| group < groups);
        self.file.set_len(length + groups * BLOCK_BYTES)
    }

    fn sync_data(&self) -> io::Result<()> {
        let changed = std::mem::take(&mut self.checksums().changed);
        for group in changed {
            // A copy, so that readers do not wait for the write.
            let block = self.checksums().blocks.get(&group).cloned();
            block.map_or(Ok(()), |block| self.file.write(group_start(group), &block))?;
        }
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        for (at, range) in pieces(offset, data.len()) {
            self.file.write(physical(at), &data[range])?;
        }
        for (at, checksum) in blocks(offset, data) {
            self.with_checksum(at, |stored| stored.copy_from_slice(&checksum))?;
            self.checksums().changed.insert(at / GROUP_BYTES);
        }
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::backends::InMemoryBackend;

    #[test]
    fn checksums_survive_reopening_and_span_groups() {
        let file = Checksummed::new(InMemoryBackend::new(), Arc::default());
        for length in [BLOCK_BYTES, GROUP_BYTES, GROUP_BYTES + BLOCK_BYTES] {
            file.set_len(length).unwrap();
            assert_eq!(file.len().unwrap(), length);
        }
        let (at, data) = (GROUP_BYTES - BLOCK_BYTES, [[1; BLOCK], [2; BLOCK]].concat());
        file.write(at, &data).unwrap();
        file.sync_data().unwrap();
        let file = Checksummed::new(file.file, Arc::default());
        let mut found = vec![0; 2 * BLOCK];
        file.read(at, &mut found).unwrap();
        assert_eq!(found, data);
        file.file.write(physical(GROUP_BYTES) + 7, &[9]).unwrap();
        assert_eq!(file.read(at, &mut found).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
