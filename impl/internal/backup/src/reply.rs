//! The replies of `/ringleader/backups` and the routes below it.

use ringleader_cluster::open_enum;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The reply of `/ringleader/backups`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupReport {
    pub tables: Vec<TableReport>,
    pub jobs: Vec<JobReport>,
}

/// The state of a table that is being archived.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TableReport {
    pub table: String,
    pub recovery_days: Option<u64>,
    /// The restorable windows, the earliest first.
    pub windows: Vec<WindowReport>,
    /// The cause of the gap in the recovery period, if there is a gap.
    pub gap: Option<String>,
    pub backlog_bytes: u64,
    pub error: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WindowReport {
    pub from: String,
    pub to: String,
}

open_enum! {
    pub enum JobState {
        Running = "running",
        Done = "done",
        Failed = "failed",
        Deleting = "deleting",
        /// `ringleader backup restore` has started no job for the table. No route reports this
        /// state.
        Skipped = "skipped",
    }
}

/// A job of the backup coordinator.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JobReport {
    pub id: String,
    pub kind: String,
    pub table: String,
    pub started: String,
    #[serde(flatten)]
    pub progress: JobProgress,
}

/// The members of a job's report that change while the job runs.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JobProgress {
    pub state: JobState,
    pub percent: u64,
    pub items: u64,
    pub(super) bytes: u64,
    /// The reason why the job has failed or has to wait.
    pub error: Option<String>,
}

/// The reply of `/ringleader/backups/create`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupStarted {
    pub id: String,
    pub arn: String,
    pub state: JobState,
}

/// The reply of `/ringleader/backups/restore`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreStarted {
    #[serde(flatten)]
    pub job: JobReport,
    pub source: Option<RestoreSource>,
    /// Whether an earlier request has started the job.
    pub earlier: bool,
}

/// The backup or series that a restore reads, and the table and the time that it restores.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreSource {
    pub id: String,
    pub table: String,
    pub time: String,
    /// The members that this release does not know, which `--json` passes on.
    #[serde(flatten)]
    unknown: Map<String, Value>,
}

impl RestoreSource {
    pub(super) fn new(id: String, table: String, time: String) -> Self {
        Self { id, table, time, unknown: Map::new() }
    }
}

/// The reply of `/ringleader/backups/kv/create`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KvBackupStep {
    pub id: String,
    pub state: JobState,
    pub percent: u64,
    pub items: u64,
    pub(super) bytes: u64,
    /// Whether some keys were read from too few owners to overlap with every write quorum.
    pub degraded: bool,
    /// The cursor for the next request, or `None` after the last step.
    pub cursor: Option<String>,
}

/// The reply of `/ringleader/backups/kv/restore`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct KvRestoreStep {
    pub state: JobState,
    pub error: Option<String>,
    pub percent: u64,
    pub items: u64,
    /// Whether an earlier request has already loaded a file.
    pub earlier: bool,
    pub source: Option<RestoreSource>,
    /// A note that the table's `n`, `r` or `w` differs from the backup's.
    pub note: Option<String>,
}
