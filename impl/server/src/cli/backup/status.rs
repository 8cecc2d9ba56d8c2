//! `ringleader backup status`.

use super::cluster::{Address, list};
use super::output::{Output, text};
use crate::exit::Failure;
use hyper::Method;
use serde_json::Value;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader backup status
  ringleader backup status --endpoint http://127.0.0.1:8001 --json

Exit codes: 0 done, 1 an error holds up a table or a job, 2 refused or bad arguments, 3 no answer.")]
pub(super) struct Arguments {
    #[command(flatten)]
    address: Address,
}

pub(super) fn run(arguments: &Arguments, output: &Output) -> Result<bool, Failure> {
    let report = match arguments.address.connect(output)?.send(Method::GET, "")? {
        (200, report) => report,
        (400, refusal) => return Err(Failure::Configuration(text(&refusal["reason"]))),
        (_, refusal) => return Err(Failure::NoAnswer(text(&refusal["reason"]))),
    };
    let (mut tables, jobs) = (list(&report["tables"]).to_vec(), list(&report["jobs"]));
    for table in &mut tables {
        let mut latest = list(&table["windows"]).last().cloned().unwrap_or_default();
        (table["from"], table["to"]) = (latest["from"].take(), latest["to"].take());
    }
    let columns = ["table", "recovery_days", "from", "to", "backlog_bytes", "gap", "error"];
    output.table(&tables, &columns, "no table is being archived");
    output.line("");
    output.table(
        jobs,
        &["table", "kind", "state", "started", "percent", "items", "id", "error"],
        "there are no jobs",
    );
    output.document(&report);
    let is_held_up = |it: &Value| it["error"].is_string() && it["state"] != "failed";
    Ok(!tables.iter().chain(jobs).any(is_held_up))
}
