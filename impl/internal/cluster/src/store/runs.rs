//! The file `runs.json`, which lists the latest starts (*runs*) of a node. Its peers use them to
//! tell the node's directory from an old copy.

use super::{Directory, REPAIR_ADVICE, write_durably};
use ringleader_protocols::history::Runs;
use ringleader_system::exit::Failure;
use ringleader_system::{Random, files};
use std::io::{self, ErrorKind};
use std::path::Path;

pub(super) const FILE: &str = "runs.json";

/// Reads the runs. A missing file, as in a directory of an earlier release, counts as no runs.
pub(super) fn read(data_dir: &Path) -> Result<Runs, Failure> {
    let directory = Directory(data_dir);
    match files().read(&data_dir.join(FILE)) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map_err(|it| directory.failed(FILE, format!("is damaged: {it}; {REPAIR_ADVICE}"))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Runs::default()),
        Err(error) => Err(directory.failed("read runs.json:", error)),
    }
}

fn write(data_dir: &Path, runs: &Runs) -> io::Result<()> {
    write_durably(data_dir, FILE, &serde_json::to_string(runs)?)
}

/// Records a new run whose log initially ends at `end`. If the disk is full, the previous run
/// continues instead.
pub fn begin(data_dir: &Path, end: u64) -> Result<Runs, Failure> {
    let mut runs = read(data_dir)?;
    runs.begin(Random::seeded().next(), end);
    let written = write(data_dir, &runs).or_else(|error| {
        let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        if is_full { files().sync_directory(data_dir) } else { Err(error) }
    });
    written.map_err(|it| Directory(data_dir).failed("write runs.json:", it))?;
    read(data_dir)
}

/// Records that the log in the directory `new` is a legitimate replacement for the one in `old`, so
/// that the peers accept it.
pub fn renew(old: &Path, new: &Path, epoch: u64) -> Result<(), Failure> {
    let runs = read(old).unwrap_or_default().renewed(epoch);
    write(new, &runs).map_err(|it| Directory(new).failed("write runs.json:", it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_adds_its_run_to_a_file_of_version_1() {
        let directory = tempfile::tempdir().unwrap();
        let (path, stored) =
            (directory.path().join(FILE), r#"{"epoch":5,"first":2,"latest":[{"id":7,"start":9}"#);
        std::fs::write(&path, format!("{stored}]}}")).unwrap();
        begin(directory.path(), 11).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.starts_with(stored) && text.ends_with(r#""start":11}]}"#), "{text}");

        std::fs::write(&path, stored).unwrap();
        assert!(
            begin(directory.path(), 11).unwrap_err().to_string().contains("runs.json is damaged")
        );
    }
}
