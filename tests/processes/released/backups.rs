//! Tests the data directories of feature level 4. `make_backup_fixture.py` describes them.

use super::{Read, compare, start_at, unpack};
use crate::cluster::{Cluster, eventually};
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
struct Recorded {
    settings: String,
    unix_s: i64,
    /// The recorded reads. The last read is a scan of the archived table.
    reads: Vec<Read>,
}

#[test]
fn journals_jobs_and_a_waiting_deletion_open_and_go_on() {
    let (directory, Recorded { settings, unix_s, mut reads }) = unpack("v4-backups");
    let cluster = Cluster::listed_in(directory, 4, &settings);
    let _nodes = start_at(&cluster, unix_s, &["--archive=data-0/archive"]);
    compare(&cluster, &reads);

    // The cluster was down at this time, so the restore can reach it only through the stored
    // journals.
    let restore = json!({"SourceTableName": "live", "TargetTableName": "copy", "RestoreDateTime": unix_s - 60});
    let mut scan = reads.pop().unwrap();
    scan.request["TableName"] = "copy".into();
    eventually(|| {
        let restored = cluster.ask(0, "RestoreTableToPointInTime", &restore);
        cluster.ask(0, "Scan", &scan.request).or(restored)
    });
    let system_backup = Read {
        operation: "ListBackups".to_owned(),
        request: json!({"BackupType": "SYSTEM"}),
        answer: json!({"BackupSummaries": [{"TableName": "deleted", "BackupStatus": "AVAILABLE"}]}),
    };
    compare(&cluster, &[scan, system_backup]);
}
