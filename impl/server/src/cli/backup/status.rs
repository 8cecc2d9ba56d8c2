//! `ringleader backup status`.

use super::cluster::{Address, list};
use super::output::{Output, text};
use hyper::Method;
use ringleader_platform::exit::Failure;
use serde_json::{Value, json};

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
    let (tables, jobs) = (list(&report["tables"]), list(&report["jobs"]));
    let rows: Vec<_> = tables.iter().flat_map(rows_of).collect();
    let columns = ["table", "recovery_days", "from", "to", "backlog_bytes", "gap", "error"];
    output.table(&rows, &columns, "no table is being archived");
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

/// Returns a row for each restorable window of a table, the latest first. The first row also has the table's state, and
/// exists even without a window.
fn rows_of(table: &Value) -> Vec<Value> {
    let windows = list(&table["windows"]);
    let mut rows = vec![table.clone()];
    rows.resize(windows.len().max(1), json!({ "table": table["table"] }));
    for (row, window) in rows.iter_mut().zip(windows.iter().rev()) {
        (row["from"], row["to"]) = (window["from"].clone(), window["to"].clone());
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_window_has_a_row() {
        let shown = |windows| -> Vec<_> {
            let rows = rows_of(&json!({ "table": "songs", "windows": windows, "gap": "clocks" }));
            let line =
                |row: &Value| ["table", "from", "to", "gap"].map(|it| text(&row[it])).join(" ");
            rows.iter().map(line).collect()
        };
        assert_eq!(shown(json!([])), ["songs - - clocks"]);
        let two = json!([{ "from": "1", "to": "2" }, { "from": "3", "to": "4" }]);
        assert_eq!(shown(two), ["songs 3 4 clocks", "songs 1 2 -"]);
    }
}
