//! File-level helpers for the LSM tree: verifying checksums, cleaning up stray files, and building
//! errors that name the affected file.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use lsm_tree::file::TABLES_FOLDER;
use lsm_tree::table::Block;
use lsm_tree::{CompressionType, Table, TableId};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use crate::store::error::{Result, StoreError};

/// The directory to which stray files, which are not tables, are moved out of the tables'
/// directory.
const STRAYS: &str = "strays";

pub(super) fn table_name(id: TableId) -> String {
    format!("{TABLES_FOLDER}/{id}")
}

fn damaged(name: &str, found: &str) -> StoreError {
    StoreError::damaged(format!("its file `{}/{name}` {found}", super::DIRECTORY))
}

fn mismatch(name: &str) -> StoreError {
    damaged(name, "fails its checksum")
}

/// Builds the error for a failure to read a file that had been written completely.
pub(super) fn unreadable(name: &str, error: &io::Error) -> StoreError {
    if error.kind() == ErrorKind::NotFound {
        damaged(name, "is missing")
    } else if error.raw_os_error().is_none() || error.kind() == ErrorKind::InvalidInput {
        // Errors without a code come from decoding.
        damaged(name, &format!("is cut or malformed ({error})"))
    } else {
        StoreError::disk(format!("{}/{name}: {error}", super::DIRECTORY))
    }
}

/// Describes a failure to read a table.
pub(super) fn in_table(table: &Table, error: lsm_tree::Error) -> StoreError {
    let name = table_name(table.id());
    let lsm_tree::Error::Io(error) = error else { return mismatch(&name) };
    // The crate takes a read that the kernel has cut short for the end of the file.
    if error.kind() == ErrorKind::UnexpectedEof && verify_blocks(&table.path, &name).is_ok() {
        return StoreError::disk(format!("{}/{name}: {error}", super::DIRECTORY));
    }
    unreadable(&name, &error)
}

/// Verifies a table by the checksums within it, which cover each block and the list of sections.
///
/// This decides when the file's own checksum differs. The crate hashes its buffer again after a
/// `write` that the kernel has cut short, and so records a wrong checksum for an intact file.
pub(super) fn verify_blocks(path: &Path, name: &str) -> Result<()> {
    let bytes = super::scrub::read_whole(path).map_err(|error| unreadable(name, &error))?;
    let is_intact = |section: &sfa::TocEntry| {
        let [start, length] = [section.pos(), section.len()].map(usize::try_from);
        let mut rest = bytes.get(start.ok()?..)?.get(..length.ok()?)?;
        if section.name() == b"table_version" {
            return (rest == [3]).then_some(());
        }
        while !rest.is_empty() {
            Block::from_reader(&mut rest, CompressionType::None).ok()?;
        }
        Some(())
    };
    let archive = sfa::Reader::from_reader(&mut io::Cursor::new(&bytes)).ok();
    let verified = archive.and_then(|it| it.toc().iter().try_for_each(is_intact));
    verified.ok_or_else(|| mismatch(name))
}

/// Returns the id and the checksum of the version that the file `current` points to.
pub(super) fn read_current(path: &Path) -> Result<(u64, u128)> {
    let current = fs::read(path.join("current")).map_err(|it| unreadable("current", &it))?;
    let fields = current.split_first_chunk().and_then(|(id, rest)| Some((id, rest.first_chunk()?)));
    let (id, checksum) = fields.ok_or_else(|| damaged("current", "is cut"))?;
    Ok((u64::from_le_bytes(*id), u128::from_le_bytes(*checksum)))
}

/// Verifies the version file against the checksum in `current`, and returns the version file's
/// name. The crate writes that checksum but does not check it. Failing here also keeps the crate
/// from mistaking a directory without `current` for a new tree.
pub(super) fn verify_version(path: &Path) -> Result<String> {
    let (id, checksum) = read_current(path)?;
    let name = format!("v{id}");
    let bytes = fs::read(path.join(&name)).map_err(|error| unreadable(&name, &error))?;
    if xxh3_128(&bytes) == checksum { Ok(name) } else { Err(mismatch(&name)) }
}

/// Returns the ids and checksums of the tables that a verified version file lists.
fn listed_tables(version: &Path) -> io::Result<Vec<(TableId, u128)>> {
    fn take<const N: usize>(reader: &mut impl Read) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        reader.read_exact(&mut bytes).map(|()| bytes)
    }
    let archive = sfa::Reader::new(version).map_err(io::Error::other)?;
    let section = archive.toc().section(b"tables").ok_or(ErrorKind::InvalidData)?;
    let (reader, mut tables) = (&mut section.buf_reader(version)?, Vec::new());
    for _level in 0..u8::from_le_bytes(take(reader)?) {
        for _run in 0..u8::from_le_bytes(take(reader)?) {
            for _table in 0..u32::from_le_bytes(take(reader)?) {
                let id = u64::from_le_bytes(take(reader)?);
                let _checksum_type: [u8; 1] = take(reader)?;
                tables.push((id, u128::from_le_bytes(take(reader)?)));
                let _sequence_number: [u8; 8] = take(reader)?;
            }
        }
    }
    Ok(tables)
}

/// Reads a whole table, and compares it with the checksum in the version file.
pub(super) fn verify_table(path: &Path, id: TableId, checksum: u128) -> Result<()> {
    let (name, mut hasher) = (table_name(id), Xxh3Default::new());
    let mut hash = || -> io::Result<()> {
        let (mut file, mut buffer) = (File::open(path.join(&name))?, vec![0; 1 << 18]);
        loop {
            match file.read(&mut buffer)? {
                0 => return Ok(()),
                count => hasher.update(&buffer[..count]),
            }
        }
    };
    hash().map_err(|error| unreadable(&name, &error))?;
    if hasher.digest128() == checksum { Ok(()) } else { verify_blocks(&path.join(&name), &name) }
}

/// Verifies every file of a tree that is not open.
pub(super) fn verify_closed(path: &Path) -> Result<()> {
    let name = verify_version(path)?;
    let tables = listed_tables(&path.join(&name)).map_err(|error| unreadable(&name, &error))?;
    // Check first that all files exist, so that a missing file is reported without reading the
    // others.
    for name in tables.iter().map(|&(id, _)| table_name(id)) {
        fs::metadata(path.join(&name)).map_err(|error| unreadable(&name, &error))?;
    }
    tables.into_iter().try_for_each(|(id, checksum)| verify_table(path, id, checksum))
}

/// Removes the temporary files of a killed process. Also moves anything that is not a table out of
/// the tables' directory, because the crate would refuse to open the tree.
pub(super) fn tidy(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b".tmp") && entry.path().is_file() {
            fs::remove_file(entry.path())?;
        }
    }
    let entries = match fs::read_dir(path.join(TABLES_FOLDER)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if table_id(&entry).is_none() {
            let aside = path.join(STRAYS);
            let moved = fs::create_dir_all(&aside)
                .and_then(|()| fs::rename(entry.path(), aside.join(entry.file_name())));
            moved.map_err(|error| {
                let stray = entry.path();
                io::Error::other(format!("{} is no table: move it away ({error})", stray.display()))
            })?;
        }
    }
    Ok(())
}

/// Returns a directory entry's table id, or `None` if the entry is not a table.
pub(super) fn table_id(entry: &fs::DirEntry) -> Option<TableId> {
    let name = entry.file_name().into_string().ok()?;
    name.parse().ok().filter(|id: &TableId| id.to_string() == name && !entry.path().is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Change, Engine};
    use crate::store::{Store, StoreOptions};

    #[test]
    fn a_wrong_checksum_of_a_file_condemns_it_only_if_its_content_has_changed() {
        let parent = tempfile::tempdir().unwrap();
        let store = Store::open_lsm(parent.path(), StoreOptions::default()).unwrap();
        store.view(0).apply(1, &[Change::Put { key: vec![1], value: vec![2; 100] }]).unwrap();
        store.flush().unwrap();
        drop(store);
        let root = parent.path().join(super::super::DIRECTORY);
        let (id, checksum) = listed_tables(&root.join(verify_version(&root).unwrap())).unwrap()[0];
        verify_table(&root, id, checksum ^ 1).unwrap();
        let (path, cut) = (root.join(table_name(id)), size_of::<u64>());
        let bytes = fs::read(&path).unwrap();
        // The file ends with a length that nothing reads.
        for at in (0..bytes.len() - cut).step_by(7) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            fs::write(&path, flipped).unwrap();
            assert!(verify_table(&root, id, checksum).is_err(), "byte {at} of {}", bytes.len());
        }
    }
}
