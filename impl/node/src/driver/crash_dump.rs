//! Writes the flight recording of a replica that halted on a broken invariant, and checks that a recording
//! replays to the same state.

use ringleader_replica::{Replica, ReplicatedState};
use ringleader_storage::encryption::Key;
use ringleader_wire::recording::{self, Recording};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// The name under which a crash dump is encrypted, so that its file may be renamed.
pub const CRASH_DUMP_LABEL: &str = "crash dump";

/// Writes it on a thread of its own: other replicas of the node go on.
pub(super) fn keep(path: &Path, recording: Recording, key: Option<Key>) {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || match write(&path, &recording, key.as_ref()) {
        Ok(()) => {
            tracing::error!(file = %path.display(), "wrote a crash dump: replay it with `ringleader debug flight`");
        }
        Err(error) => tracing::error!(%error, "cannot write the crash dump"),
    });
}

/// It has its name once it is whole.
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

/// Replays the recording of a replica that stops. The harness looks for both messages in the log, the
/// first under this target.
pub(super) fn replay<S: ReplicatedState>(replica: &Replica<S>) {
    match replica.replay_flight() {
        Ok(inputs) => {
            tracing::info!(target: "ringleader_node::evidence", inputs, "flight replay is equal");
        }
        Err(deviation) => panic!("FLIGHT-1: flight replay differs: {deviation}"),
    }
}
