//! Copies a directory. This always uses the real file system, because no simulated command needs
//! it.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Durably copies a directory with all its content to a place that does not exist yet.
pub fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let source = entry?.path();
        let target = to.join(source.file_name().unwrap_or_default());
        if source.is_dir() {
            copy_directory(&source, &target)?;
        } else {
            fs::copy(&source, &target)?;
            ringleader_storage::disk::sync_all(&File::open(&target)?)?;
        }
    }
    ringleader_storage::disk::sync_all(&File::open(to)?)
}
