//! Trace validation: the nodes write full flight recordings, and `ringleader debug validate` joins and
//! checks them.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result};
use serde::Deserialize;
use tokio::process::Command;

use crate::verdict::{Row, Verdict, grouped};

const PART: &str = "traces: the joined recordings obey the models";

/// The directory for the recordings. It is outside the data directories, so that disk faults do not
/// affect it.
pub(crate) const DIRECTORY: &str = "flights";

/// The output of `ringleader debug validate --json`.
#[derive(Deserialize)]
struct Document {
    verdict: String,
    summary: String,
    nodes: u64,
    processes: u64,
    events: u64,
}

/// Returns the configuration line that makes a node write full flight recordings.
pub(crate) fn setting(run: &Path) -> String {
    let directory = toml::Value::from(run.join(DIRECTORY).to_string_lossy().into_owned());
    format!("flight_dir = {directory}\n")
}

/// Removes the recordings of a run, and no other file.
pub(crate) fn remove_recordings(run: &Path) -> io::Result<()> {
    let directory = run.join(DIRECTORY);
    if !directory.is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "recording") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Validates the recordings of nodes that have stopped.
pub(crate) async fn row(server: &Path, run: &Path) -> Row {
    let validated = validate(server, run).await;
    validated.map_or_else(|error| Row::new(PART, Verdict::Void, format!("{error:#}")), judge)
}

async fn validate(server: &Path, run: &Path) -> Result<Document> {
    let mut command = Command::new(server);
    command.args(["debug", "validate", "--json", "--"]).arg(run.join(DIRECTORY));
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.with_context(|| format!("cannot start {}", server.display()))?;
    serde_json::from_slice(&output.stdout).ok().with_context(|| {
        let said = String::from_utf8_lossy(&output.stderr);
        format!("`validate` ended with {} and no verdict: {}", output.status, said.trim())
    })
}

fn judge(document: Document) -> Row {
    let Document { verdict, summary, nodes, processes, events } = document;
    match verdict.as_str() {
        "holds" => {
            let (events, restarts) = (grouped(events), processes.saturating_sub(nodes));
            let detail = format!(
                "durable before sent, and Raft's invariants; {events} events of {nodes} nodes, restarts: {restarts}"
            );
            Row::new(PART, Verdict::Holds, detail)
        }
        "violated" => Row::new(PART, Verdict::Violated, summary),
        _ => Row::new(PART, Verdict::Void, summary),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_verdict_that_holds_passes() {
        let row = |verdict: &str| {
            let (verdict, summary) = (verdict.to_owned(), "why".to_owned());
            judge(Document { verdict, summary, nodes: 3, processes: 5, events: 1_234 })
        };
        assert_eq!(row("holds").verdict, Verdict::Holds);
        assert!(row("holds").detail.ends_with("1,234 events of 3 nodes, restarts: 2"));
        assert_eq!(row("violated"), Row::new(PART, Verdict::Violated, "why"));
        assert_eq!(row("void"), Row::new(PART, Verdict::Void, "why"));
    }

    #[tokio::test]
    async fn a_program_without_a_verdict_voids_the_run() {
        let row = row(Path::new("/bin/false"), Path::new("run")).await;
        assert!(row.verdict == Verdict::Void && row.detail.contains("no verdict"), "{row:?}");
    }
}
