//! Damages a file of a stopped node, without relying on the file's format.

use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

use crate::nemesis::catalog::Damage;

const PAGE: usize = 4_096;
const SECTOR: usize = 512;

/// Lists the regular files in a directory and its subdirectories.
pub(super) fn files(directory: &Path) -> Vec<(PathBuf, Metadata)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => found.extend(files(&entry.path())),
            Ok(metadata) if metadata.is_file() => found.push((entry.path(), metadata)),
            Ok(_) | Err(_) => {}
        }
    }
    found
}

/// A file that was damaged.
pub(super) struct Damaged {
    path: PathBuf,
    original: Vec<u8>,
    /// A description of the damage.
    pub(super) text: String,
}

impl Damaged {
    /// Damages a node's log or its tree. The log is the newest file whose path contains the `log`
    /// argument, and the tree is the largest file. Returns `None` if there is no such nonempty
    /// file.
    pub(super) fn new(damage: Damage, data: &Path, log: Option<&str>) -> io::Result<Option<Self>> {
        let name =
            |path: &Path| path.strip_prefix(data).unwrap_or(path).to_string_lossy().into_owned();
        let all = files(data).into_iter().filter(|(_, it)| it.len() > 0);
        let chosen = if damage == Damage::FlipTree {
            all.max_by_key(|(_, it)| it.len())
        } else {
            let logs = all.filter(|(path, _)| log.is_none_or(|part| name(path).contains(part)));
            logs.max_by_key(|(_, it)| it.modified().ok())
        };
        let Some((path, _)) = chosen else { return Ok(None) };
        let original = fs::read(&path)?;
        let mut bytes = original.clone();
        // Ignore trailing zeros, which are unused space in a preallocated log.
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(bytes.len(), |last| last + 1);
        let done = match damage {
            Damage::FlipLog => {
                bytes[used / 2] ^= 1;
                "one bit flipped"
            }
            Damage::CutLog => {
                bytes.truncate(used / 2);
                "the second half removed"
            }
            Damage::TearLog => {
                bytes.truncate((used - 1) / SECTOR * SECTOR);
                "the last sector removed"
            }
            Damage::FlipTree => {
                bytes.chunks_mut(PAGE).for_each(|page| page[page.len() / 2] ^= 1);
                "one bit flipped in each page"
            }
        };
        fs::write(&path, bytes)?;
        Ok(Some(Self { text: format!("{}: {done}", name(&path)), path, original }))
    }

    pub(super) fn restore(&self) -> io::Result<()> {
        fs::write(&self.path, &self.original)
    }
}
