//! Process-wide resources: the standard streams, the mode and owner of new files, and the limit
//! on file descriptors.

use crate::exit::Failure;
use crate::limits::{
    CONNECTIONS_MAX, CONNECTIONS_MIN, DESCRIPTORS_PER_GROUP, DESCRIPTORS_PER_STORE_FILE,
    DESCRIPTORS_PER_THREAD, DESCRIPTORS_RESERVED, REGION_CONNECTIONS_MAX, STORE_FILES_MAX,
};
use ringleader_node::system::simulated;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, geteuid, getrlimit, setrlimit, umask};
use std::io;
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

/// Prints a line to standard output. Errors are ignored, because the process should keep running if
/// the reader has closed the pipe.
pub fn print(line: &str) {
    write_line(&mut io::stdout(), line);
}

/// Prints a line on standard error.
pub fn print_progress(line: &str) {
    write_line(&mut io::stderr(), line);
}

fn write_line(to: &mut dyn io::Write, line: &str) {
    if simulated().is_some() {
        tracing::debug!(line, "printed a line");
    } else {
        let _ = writeln!(to, "{line}").and_then(|()| to.flush());
    }
}

/// Makes every file and directory that this process creates private to its user.
pub fn create_private_files() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// Returns how many files the store may have open.
pub fn store_files() -> u64 {
    let limit = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    STORE_FILES_MAX.min(limit / DESCRIPTORS_PER_STORE_FILE)
}

/// Raises the soft limit of descriptors as far as the node can use it, and returns how many client
/// connections fit beside what the storage, the peers, the links to other regions and the front-end threads need.
pub fn client_connections(groups: u32, regions: usize, threads: usize) -> Result<usize, Failure> {
    let reserved = DESCRIPTORS_RESERVED
        + u64::from(groups) * DESCRIPTORS_PER_GROUP
        + store_files()
        + (regions * REGION_CONNECTIONS_MAX + threads * DESCRIPTORS_PER_THREAD) as u64;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = (reserved + CONNECTIONS_MAX as u64).min(maximum.unwrap_or(u64::MAX));
    let mut limit = current.unwrap_or(u64::MAX);
    if limit < wanted
        && setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).is_ok()
    {
        limit = wanted;
    }
    let connections = usize::try_from(limit.saturating_sub(reserved)).unwrap_or(usize::MAX);
    if connections < CONNECTIONS_MIN {
        let needed = reserved + CONNECTIONS_MIN as u64;
        return Err(Failure::Configuration(format!(
            "the limit of {limit} open files is too low: this node needs {needed} (ulimit -n, or \
             LimitNOFILE under systemd)"
        )));
    }
    if connections < CONNECTIONS_MAX {
        tracing::warn!(limit, connections, "the limit of open files restricts client connections");
    }
    Ok(connections.min(CONNECTIONS_MAX))
}

/// Returns whether a path leads to something other than a regular file, such as a pipe.
pub fn is_special_file(path: &Path) -> bool {
    simulated().is_none() && std::fs::metadata(path).is_ok_and(|it| !it.is_file())
}

/// A guard that, when dropped, gives the files that root has created in a directory to the
/// directory's owner. A service that runs as that user could not read them otherwise. The guard
/// does nothing unless this process runs as root.
pub struct ReturnToOwner(Option<(PathBuf, u32, u32)>);

impl ReturnToOwner {
    /// Creates the guard for a directory. If the directory does not exist, the owner of its nearest
    /// existing ancestor is used.
    pub fn of(directory: &Path) -> Self {
        let is_root = simulated().is_none() && geteuid().is_root();
        let directory = std::path::absolute(directory).ok().filter(|_| is_root);
        Self(directory.and_then(|directory| {
            let existing = directory.ancestors().find_map(|it| std::fs::metadata(it).ok())?;
            let highest_new = directory.ancestors().take_while(|it| !it.exists()).last();
            let top = highest_new.unwrap_or(&directory).to_owned();
            (existing.uid() != 0).then(|| (top, existing.uid(), existing.gid()))
        }))
    }
}

impl Drop for ReturnToOwner {
    fn drop(&mut self) {
        let Some((directory, user, group)) = &self.0 else { return };
        // Resolve the path first, because the data directory itself may be a symbolic link.
        let Ok(directory) = directory.canonicalize() else { return };
        if let Err(error) = give(&directory, (*user, *group)) {
            let directory = directory.display();
            print_progress(&format!(
                "{error}: run `chown -R {user}:{group} {directory}` before the node starts"
            ));
        }
    }
}

/// Changes the owner of everything that belongs to root at and below `path`. Symbolic links are not
/// followed. A file with several hard links is skipped, because another link may be outside the
/// directory.
fn give(path: &Path, owner: (u32, u32)) -> io::Result<()> {
    let found = std::fs::symlink_metadata(path)?;
    if found.is_dir() {
        std::fs::read_dir(path)?.try_for_each(|it| give(&it?.path(), owner))?;
    }
    if found.uid() == 0 && (found.is_dir() || found.nlink() == 1) {
        lchown(path, Some(owner.0), Some(owner.1))?;
    }
    Ok(())
}
