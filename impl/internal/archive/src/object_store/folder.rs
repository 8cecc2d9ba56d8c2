//! The files of a folder that `object_store` hides, and that an import must not miss.
//!
//! The library neither lists nor reads a file whose name looks like one of its unfinished uploads,
//! such as `batch#2`. It also passes over a link whose target is missing.

use bytes::Bytes;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

/// Returns whether the library takes an object of this name for an unfinished upload.
pub(crate) fn is_like_upload(name: &str) -> bool {
    let file = name.rsplit('/').next().unwrap_or(name);
    file.split_once('#')
        .is_some_and(|(_, end)| !end.is_empty() && end.bytes().all(|it| it.is_ascii_digit()))
}

/// Lists the hidden files whose names begin with `prefix`, with their sizes and versions.
pub(super) fn list_hidden(root: &Path, prefix: &str) -> io::Result<Vec<(String, u64, String)>> {
    let first = prefix[..prefix.rfind('/').map_or(0, |it| it + 1)].to_owned();
    let (mut folders, mut found) = (vec![first], Vec::new());
    while let Some(folder) = folders.pop() {
        if !root.join(&folder).is_dir() {
            continue;
        }
        for entry in fs::read_dir(root.join(&folder))? {
            let entry = entry?;
            let name = format!("{folder}{}", entry.file_name().to_string_lossy());
            match fs::metadata(entry.path()) {
                _ if !name.starts_with(prefix) => {}
                Ok(it) if it.is_dir() => folders.push(name + "/"),
                Ok(it) if is_like_upload(&name) => {
                    found.push((name, it.len(), format!("{}.{}", it.mtime(), it.mtime_nsec())));
                }
                // Give a broken link a size, so that the import tries to read it, and fails.
                Err(_) if entry.file_type()?.is_symlink() => found.push((name, 1, String::new())),
                Ok(_) | Err(_) => {}
            }
        }
    }
    Ok(found)
}

/// Reads a range of a file.
pub(super) fn read(path: &Path, range: Range<u64>) -> io::Result<Bytes> {
    let mut bytes = vec![0; usize::try_from(range.end - range.start).map_err(io::Error::other)?];
    File::open(path)?.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes.into())
}
