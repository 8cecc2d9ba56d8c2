//! Writes the flight recording of a replica that halted on a broken invariant, and checks that a recording
//! replays to the same state.

use ringleader_replica::{Replica, ReplicatedState};
use ringleader_storage::encryption::Key;
use ringleader_wire::recording::{self, Recording};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// The label under which a crash dump is encrypted. It is used instead of the file name, so that
/// the file can be renamed.
pub const CRASH_DUMP_LABEL: &str = "crash dump";

/// Writes a crash dump on a separate thread, so that the node's other replicas keep running.
pub(super) fn keep(path: &Path, recording: Recording, key: Option<Key>) {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || match write(&path, &recording, key.as_ref()) {
        Ok(()) => {
            tracing::error!(file = %path.display(), "wrote a crash dump: replay it with `ringleader debug flight`");
        }
        Err(error) => tracing::error!(%error, "cannot write the crash dump"),
    });
}

/// Writes a crash dump under a temporary name, and renames it to `path` once it is complete.
fn write(path: &Path, recording: &Recording, key: Option<&Key>) -> io::Result<()> {
    let bytes = recording::encode(recording).map_err(io::Error::other)?;
    let bytes = key.map(|key| key.seal(CRASH_DUMP_LABEL, &bytes)).unwrap_or(bytes);
    let unfinished = path.with_extension("unfinished");
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?;
    file.write_all(&bytes)?;
    ringleader_storage::disk::sync_all(&file)?;
    fs::rename(&unfinished, path)
}

/// Replays the recording of a replica that is stopping, and panics if the result differs. The
/// harness searches the log for both messages, and expects the success message under this target.
pub(super) fn replay<S: ReplicatedState>(replica: &Replica<S>) {
    match replica.replay_flight() {
        Ok(inputs) => {
            tracing::info!(inputs, "flight replay is equal");
        }
        Err(deviation) => panic!("FLIGHT-1: flight replay differs: {deviation}"),
    }
}
