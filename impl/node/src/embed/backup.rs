//! Writes a backup of a member's state, from which [`Config::init_from`](super::Config::init_from) founds a new cluster.

use super::error::Error;
use super::service::{Service, State};
use ringleader_replica::embed::backup::{self, Backup, Header};
use ringleader_replica::embed::{Application, Errand, Records};
use std::fs::{self, File, Permissions};
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tokio::task::spawn_blocking;
use tokio::time::Instant;

impl<S: State> Service<S> {
    /// Writes a backup file that includes every command acknowledged before this call, and returns
    /// the index of the last command in it.
    pub(super) async fn backup(&self, path: PathBuf) -> Result<u64, Error> {
        let began = Instant::now();
        let entry = loop {
            match self.read_index(false).await {
                Ok(entry) => break entry,
                Err(error) if !self.may_retry(began, &error).await => return Err(error),
                Err(_) => {}
            }
        };
        let loan = self.borrow_machine(entry, Errand::Survey).await?;
        // Nothing is applied while the state machine is on loan, so these values are consistent
        // with its records.
        let facts = self.with_replica(|it| {
            let kept = it.state().bookkeeping();
            (kept.held(), kept.required_version(), kept.timeline().clone())
        });
        let records = loan.run(Application::records).await;
        let (applied, records) = records.map_err(|error| Error::Unavailable(error.to_string()))?;
        let (held, required, timeline) = facts.ok_or(Error::Stopped)?;
        let index = applied.unwrap_or(held);
        let header = Header { is_on_disk: S::IS_ON_DISK, index, required, timeline };
        let write = move || {
            write_file(&path, &header, records).map_err(|error| {
                Error::Refused(format!("cannot write the backup {}: {error}", path.display()))
            })
        };
        spawn_blocking(write).await.map_err(Error::failed)?.map(|()| index)
    }
}

/// Writes a backup under a temporary name and then renames it, so that `path` never holds a partial
/// backup and an existing backup is replaced only by one that has been read back. Only its owner may
/// read the file, like the files of the data directory.
fn write_file(path: &Path, header: &Header, records: Records) -> io::Result<()> {
    let mut unfinished = path.as_os_str().to_owned();
    unfinished.push(".unfinished");
    let file =
        File::options().write(true).create(true).truncate(false).mode(0o600).open(&unfinished)?;
    file.try_lock().map_err(|_| io::Error::other("another backup is being written there"))?;
    let written = file
        .set_len(0)
        .and_then(|()| file.set_permissions(Permissions::from_mode(0o600)))
        .and_then(|()| backup::write(BufWriter::new(&file), header, records))
        .and_then(|()| ringleader_storage::disk::sync_all(&file))
        .and_then(|()| Backup::open(BufReader::new(File::open(&unfinished)?))?.verify())
        .and_then(|()| fs::rename(&unfinished, path));
    if written.is_err() {
        // Ignore a failure to clean up, and report the original error.
        let _ = fs::remove_file(&unfinished);
    }
    written?;
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
    ringleader_storage::disk::sync_directory(directory.unwrap_or(Path::new(".")))
}
