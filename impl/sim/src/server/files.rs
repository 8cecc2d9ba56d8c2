//! A machine's file system, stored on one simulated disk. Each file's name on the disk is its whole
//! path, and a directory is an empty file whose name ends in a slash. Syncing any directory makes
//! all names durable, as on ext4.

use ringleader_node::system::Files;
use ringleader_storage::disk::{Disk, DiskFile, SimulatedDisk, Volume};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The path of the configuration file. The file is not on the simulated disk, so no fault affects
/// it.
pub(super) const CONFIGURATION: &str = "/ringleader.toml";
pub(super) const DATA: &str = "/data";

/// The path of a file whose lines are prepended to the configuration. Scripted tests write it.
pub(super) const EXTRA_SETTINGS: &str = "/extra.toml";

/// The files of a process.
pub(super) struct FileSystem {
    pub(super) disk: SimulatedDisk,
    pub(super) configuration: String,
}

fn name(path: &Path) -> String {
    path.to_string_lossy().trim_end_matches('/').to_owned()
}

fn directory_name(path: &Path) -> String {
    name(path) + "/"
}

impl FileSystem {
    /// Returns the disk's name for the file at `path`, or the names of the directory at `path` and
    /// of everything in it.
    fn names_at(&self, path: &Path) -> io::Result<Vec<String>> {
        let (file, directory, mut names) = (name(path), directory_name(path), self.disk.list()?);
        names.retain(|it| *it == file || it.starts_with(&directory));
        if names.is_empty() { Err(io::ErrorKind::NotFound.into()) } else { Ok(names) }
    }
}

impl Files for FileSystem {
    fn length(&self, path: &Path) -> Option<u64> {
        let of_file = || self.disk.open(&name(path)).ok()?.length().ok();
        self.is_directory(path).then_some(0).or_else(of_file)
    }

    fn device(&self, _: &Path) -> Option<u64> {
        Some(0)
    }

    fn is_directory(&self, path: &Path) -> bool {
        path.parent().is_none() || self.disk.open(&directory_name(path)).is_ok()
    }

    fn is_link(&self, _: &Path) -> bool {
        false
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let (all, prefix) = (self.names_at(path)?, directory_name(path));
        let below = all.iter().filter_map(|it| it.strip_prefix(&prefix)?.split('/').next());
        let mut names: Vec<_> = below.filter(|it| !it.is_empty()).map(str::to_owned).collect();
        names.dedup();
        Ok(names)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        if let Some(keys) = super::encryption::key_file(path).or_else(|| super::keys::file(path)) {
            return Ok(keys);
        }
        if path == Path::new(CONFIGURATION) {
            let extra = self.read(Path::new(EXTRA_SETTINGS)).unwrap_or_default();
            return Ok([&extra, self.configuration.as_bytes()].concat());
        }
        let file = self.disk.open(&name(path))?;
        let mut bytes = vec![0; file.length()?.try_into().map_err(io::Error::other)?];
        file.read_at(0, &mut bytes).map(|()| bytes)
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = self.disk.open(&name(path)).or_else(|_| self.disk.create(&name(path)))?;
        file.set_length(0)?;
        file.write_durable(0, bytes)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (old, new) = (name(from), name(to));
        self.names_at(from)?
            .iter()
            .try_for_each(|it| self.disk.rename(it, &it.replacen(&old, &new, 1)))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(&name(path))
    }

    fn create_directories(&self, path: &Path) -> io::Result<()> {
        let missing: Vec<_> = path.ancestors().filter(|it| !self.is_directory(it)).collect();
        missing.iter().rev().try_for_each(|it| self.disk.create(&directory_name(it)).map(drop))
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        self.names_at(path)?.iter().rev().try_for_each(|it| self.disk.remove(it))
    }

    fn sync_directory(&self, _: &Path) -> io::Result<()> {
        self.disk.sync_directory()
    }

    fn open_disk(&self, path: &Path) -> io::Result<Arc<dyn Disk>> {
        self.create_directories(path)?;
        Ok(Arc::new(Directory { disk: self.disk.clone(), prefix: directory_name(path) }))
    }

    fn volume(&self, path: &Path) -> Volume {
        Volume::new(path).on(self.disk.clone())
    }
}

/// The files of one directory.
#[derive(Debug)]
struct Directory {
    disk: SimulatedDisk,
    prefix: String,
}

impl Directory {
    fn path(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl Disk for Directory {
    fn list(&self) -> io::Result<Vec<String>> {
        let all = self.disk.list()?;
        let below = all.iter().filter_map(|it| it.strip_prefix(&self.prefix));
        Ok(below.filter(|it| !it.is_empty() && !it.contains('/')).map(str::to_owned).collect())
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create(&self.path(name))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(&self.path(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(&self.path(from), &self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(&self.path(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.disk.sync_directory()
    }
}
