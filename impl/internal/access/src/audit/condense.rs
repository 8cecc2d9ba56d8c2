//! Selects the records to keep when an old log file is condensed, so that a flood of requests does
//! not erase the important ones.

use serde::Deserialize;
use std::collections::BTreeMap;

/// An author counts as quiet if its records take at most `1 / QUIET_ONE_IN` of the file.
const QUIET_ONE_IN: usize = 16;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Line {
    user_identity: Identity,
    event_name: String,
    management_event: bool,
    read_only: bool,
    error_code: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Identity {
    #[serde(rename = "type")]
    kind: String,
    arn: String,
}

impl Line {
    /// Returns whether the request has neither changed anything nor read any data, because it was
    /// denied or only asked for a description or a list.
    fn is_routine(&self) -> bool {
        // A batch of statements runs those that are not denied.
        let may_have_run = self.event_name == "BatchExecuteStatement";
        let is_denied = self.error_code.as_deref() == Some("AccessDenied") && !may_have_run;
        let is_of_stranger = self.user_identity.kind == "Unknown";
        self.management_event && self.read_only || is_denied || is_of_stranger
    }
}

/// Returns whether a line is the record of a request that has neither changed anything nor read any
/// data.
pub(super) fn is_routine(line: &[u8]) -> bool {
    serde_json::from_slice(line).is_ok_and(|it: Line| it.is_routine())
}

/// Returns the lines of a file that are not [routine](is_routine).
pub(super) fn without_routine(file: &[u8]) -> Vec<u8> {
    let lines = file.split_inclusive(|it| *it == b'\n');
    lines.filter(|it| !is_routine(it)).collect::<Vec<_>>().concat()
}

/// Returns a selection of a file's lines that is smaller than `bytes_max`. It keeps the records of
/// quiet authors, and the records of changes to a table's definition or to the cluster. If those do
/// not fit, it tries only the changes, then only the quiet authors, and then only the changes by
/// quiet authors.
pub(super) fn condense(file: &[u8], bytes_max: u64) -> Vec<u8> {
    let lines = file.split_inclusive(|it| *it == b'\n');
    let events: Vec<(&[u8], Line)> =
        lines.map(|it| (it, serde_json::from_slice(it).unwrap_or_default())).collect();
    let mut bytes = BTreeMap::<&str, usize>::new();
    for (line, event) in &events {
        *bytes.entry(&event.user_identity.arn).or_default() += line.len();
    }
    let is_quiet = |it: &Line| bytes[&*it.user_identity.arn] <= file.len() / QUIET_ONE_IN;
    let is_change = |it: &Line| it.management_event && !it.read_only && it.error_code.is_none();
    let rules: [&dyn Fn(&Line) -> bool; 4] =
        [&|it| is_quiet(it) || is_change(it), &is_change, &is_quiet, &|it| {
            is_quiet(it) && is_change(it)
        }];
    let kept = rules.into_iter().map(|keeps| {
        events.iter().filter(|it| keeps(&it.1)).map(|it| it.0).collect::<Vec<_>>().concat()
    });
    kept.into_iter().find(|it| (it.len() as u64) < bytes_max).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use crate::audit::files::Files;
    use ringleader_config::access::WhenFull;
    use ringleader_storage::disk::{Disk, SimulatedDisk};
    use std::sync::Arc;

    fn line(user: &str, event: &str) -> String {
        let is_read = event.starts_with("List");
        format!(
            r#"{{"userIdentity":{{"arn":"{user}"}},"eventName":"{event}","managementEvent":true,"readOnly":{is_read}}}"#
        ) + "\n"
    }

    #[test]
    fn a_flood_erases_neither_quiet_users_nor_its_own_changes() {
        let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
        let mut files = Files::open(Arc::clone(&disk), 1 << 20, WhenFull::Drop).unwrap();
        let kept = [line("quiet", "ListBackups"), line("loud", "DeleteTable")].concat();
        let mut dropped = files.append(kept.as_bytes()).unwrap();
        for _ in 0..50 {
            dropped += files.append(line("loud", "ListTables").repeat(1_000).as_bytes()).unwrap();
            assert!(files.bytes() <= 1 << 20);
        }
        let first = disk.open("audit-00000001.jsonl").unwrap();
        let mut bytes = vec![0; kept.len()];
        first.read_at(0, &mut bytes).unwrap();
        assert_eq!((first.length().unwrap(), &bytes[..]), (kept.len() as u64, kept.as_bytes()));
        assert!(dropped > 35_000, "{dropped}");
    }
}
