//! The process as a whole: its cores, its output, its file mode mask, and its limit of file descriptors.

use crate::exit::Failure;
use crate::limits::{
    CONNECTIONS_MAX, CONNECTIONS_MIN, DESCRIPTORS_PER_GROUP, DESCRIPTORS_PER_STORE_FILE,
    DESCRIPTORS_PER_THREAD, DESCRIPTORS_RESERVED, REGION_CONNECTIONS_MAX, STORE_FILES_MAX,
};
use ringleader_node::system::simulated;
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use std::io;
use std::path::Path;

/// The cores that the process may use. A simulated one has one.
pub(crate) fn cores() -> usize {
    let cores = simulated().is_none().then(std::thread::available_parallelism);
    cores.and_then(Result::ok).map_or(1, usize::from)
}

/// Prints a line on standard output. The reader may have closed the pipe, and that is no reason to stop.
pub(crate) fn print(line: &str) {
    write_line(&mut io::stdout(), line);
}

/// Prints a line on standard error.
pub(crate) fn print_progress(line: &str) {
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
pub(crate) fn create_private_files() {
    umask(Mode::RWXG | Mode::RWXO);
}

/// How many files the store may have open.
pub(crate) fn store_files() -> u64 {
    let limit = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    STORE_FILES_MAX.min(limit / DESCRIPTORS_PER_STORE_FILE)
}

/// Raises the soft limit of descriptors as far as the node can use it, and returns how many client
/// connections fit beside what the storage, the peers, the links to other regions and the front-end threads need.
pub(crate) fn client_connections(
    groups: u32,
    regions: usize,
    threads: usize,
) -> Result<usize, Failure> {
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

/// Whether a path leads to something other than a regular file, such as a pipe.
pub(crate) fn is_special_file(path: &Path) -> bool {
    simulated().is_none() && std::fs::metadata(path).is_ok_and(|it| !it.is_file())
}
