//! Verifies the tables of an open tree against their checksums, a part at a time.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use lsm_tree::{Table, TableId};
use xxhash_rust::xxh3::Xxh3Default;

use super::files::{table_name, unreadable, verify_blocks};
use super::version::Version;
use crate::store::backend::Scrubbed;
use crate::store::error::Result;

/// The alignment that direct reads need, and the length of one read.
const BLOCK_LENGTH: usize = 4096;
const READ_LENGTH: usize = 256 << 10;

/// A pass over the tables that existed when it began, in the order of their ids.
#[derive(Default)]
pub(super) struct Scrub {
    /// The highest table id that the current pass covers.
    last: Option<TableId>,
    /// The id of the table that is being read, or any id between that table's and the previous
    /// table's.
    table: TableId,
    offset: u64,
    hasher: Xxh3Default,
}

/// Reads from a file, bypassing the page cache where possible. Reading through the cache would hide
/// damage on the disk and evict useful pages.
fn read_at(path: &Path, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    {
        use std::os::unix::fs::OpenOptionsExt;
        let file = File::options().read(true).custom_flags(libc::O_DIRECT).open(path);
        match file.and_then(|file| file.read_at(buffer, offset)) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
            read => return read,
        }
    }
    File::open(path)?.read_at(buffer, offset)
}

/// Returns `length` bytes of `memory` that are aligned for direct reads.
fn aligned(memory: &mut [u8], length: usize) -> &mut [u8] {
    let start = memory.as_ptr().addr().wrapping_neg() % BLOCK_LENGTH;
    &mut memory[start..start + length.next_multiple_of(BLOCK_LENGTH)]
}

/// Reads a whole file as [`read_at`] does.
pub(super) fn read_whole(path: &Path) -> io::Result<Vec<u8>> {
    let (mut memory, mut bytes) = (vec![0; READ_LENGTH + BLOCK_LENGTH], Vec::new());
    let buffer = aligned(&mut memory, READ_LENGTH);
    while let count @ 1.. = read_at(path, bytes.len() as u64, buffer)? {
        bytes.extend_from_slice(&buffer[..count]);
    }
    Ok(bytes)
}

impl Scrub {
    /// Reads about `bytes_max` bytes.
    pub(super) fn step(&mut self, version: &Version, bytes_max: u64) -> Result<Scrubbed> {
        let newest = || version.tables().map(Table::id).max().unwrap_or(0);
        let last = *self.last.get_or_insert_with(newest);
        let mut memory = vec![0; READ_LENGTH + BLOCK_LENGTH];
        let wanted = usize::try_from(bytes_max).unwrap_or(READ_LENGTH).clamp(1, READ_LENGTH);
        let buffer = aligned(&mut memory, wanted);
        let left = version.tables().filter(|table| (self.table..=last).contains(&table.id()));
        let (mut left, mut bytes): (Vec<_>, _) = (left.collect(), 0);
        left.sort_unstable_by_key(|table| table.id());
        for table in left {
            if table.id() != self.table {
                (self.table, self.offset, self.hasher) = (table.id(), 0, Xxh3Default::new());
            }
            let name = table_name(table.id());
            loop {
                if bytes >= bytes_max {
                    return Ok(Scrubbed { bytes, is_complete: false });
                }
                let read = read_at(&table.path, self.offset, buffer);
                let count = read.map_err(|error| unreadable(&name, &error))?;
                if count == 0 {
                    break;
                }
                self.hasher.update(&buffer[..count]);
                self.offset += count as u64;
                bytes += count as u64;
            }
            if self.hasher.digest128() != table.checksum().into_u128() {
                verify_blocks(&table.path, &name)?;
            }
        }
        *self = Self::default();
        Ok(Scrubbed { bytes, is_complete: true })
    }
}
