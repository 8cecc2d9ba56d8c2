//! `ringleader debug validate`: merges the full flight recordings of a cluster's nodes, and checks
//! them against the assumptions of the models and the invariants that the models prove.
//!
//! No check compares the clocks of two nodes. Each node's own events are in order, and the checks
//! across nodes do not depend on order, so the recordings can be read one after another.
//!
//! | module | holds |
//! |---|---|
//! | `report` | the checks, and what they have found |
//! | `group` | what all replicas of a group must agree on |
//! | `replica` | one replica's disk, rebuilt from its writes, and the checks of its events |
//! | `join` | the processes of each node, and the messages between nodes |

mod group;
mod join;
mod replica;
mod report;
#[cfg(test)]
mod tests;

use join::Join;
use report::{Report, Verdict};
use ringleader_system::exit::Failure;
use ringleader_wire::full_recording::{EXTENSION, Header, Reader};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Check the full flight recordings of a cluster against the models' rules.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "A node with the setting `flight_dir` writes one recording there for each of its starts. Stop the \
nodes, and pass the recordings of all of them.

Examples:
  ringleader serve --config node-0.toml --flight-dir flights
  ringleader debug validate flights
  ringleader debug validate --json from-db0 from-db1 from-db2

Exit codes: 0 every check holds, 1 one is violated, 2 a file cannot be read, 3 void: the recordings are
incomplete, or nothing was committed."
)]
pub(crate) struct Arguments {
    /// Recordings, or directories that hold them.
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<PathBuf>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let report = validate(&arguments.paths)?;
    let text = if arguments.json { format!("{}\n", report.document()) } else { report.to_string() };
    match io::stdout().write_all(text.as_bytes()) {
        // A closed pipe only means that the reader has stopped reading.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            return Err(Failure::Configuration(format!("cannot write: {error}")));
        }
        Ok(()) | Err(_) => {}
    }
    Ok(ExitCode::from(match report.conclusion().0 {
        Verdict::Holds => 0,
        Verdict::Violated => 1,
        Verdict::Void => 3,
    }))
}

fn validate(paths: &[PathBuf]) -> Result<Report, Failure> {
    let mut ordered = BTreeMap::new();
    for file in files_in(paths)? {
        let (Header { node, process, .. }, _) = open(&file)?;
        if let Some(other) = ordered.insert((node, process), file.clone()) {
            let text = format!("{} is also process {process} of node {node}", other.display());
            return Err(unusable(&file, &text));
        }
    }
    let mut join = Join::default();
    for file in ordered.values() {
        let (header, mut reader) = open(file)?;
        join.begin(header);
        while let Some(turn) = reader.turn().map_err(|error| unusable(file, &error))? {
            join.turn(turn).map_err(|error| unusable(file, &error))?;
        }
    }
    Ok(join.finish())
}

fn files_in(paths: &[PathBuf]) -> Result<Vec<PathBuf>, Failure> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let before = files.len();
        for entry in fs::read_dir(path).map_err(|error| unusable(path, &error))? {
            let file = entry.map_err(|error| unusable(path, &error))?.path();
            files.extend(file.extension().is_some_and(|it| it == EXTENSION).then_some(file));
        }
        if files.len() == before {
            return Err(unusable(path, &format!("no file in it ends in .{EXTENSION}")));
        }
    }
    Ok(files)
}

fn open(path: &Path) -> Result<(Header, Reader<BufReader<File>>), Failure> {
    let file = File::open(path).map_err(|error| unusable(path, &error))?;
    Reader::open(BufReader::new(file)).map_err(|error| unusable(path, &error))
}

fn unusable(path: &Path, error: &dyn Display) -> Failure {
    Failure::Configuration(format!("{}: {error}", path.display()))
}
