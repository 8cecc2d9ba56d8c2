//! `ringleader backup create`.

use super::cluster::Address;
use super::output::{Output, shown, warn};
use super::sources::label;
use ringleader_backup::reply::{BackupStarted, JobState, KvBackupStep};
use ringleader_cluster::reply;
use ringleader_system::exit::Failure;
use serde_json::json;

pub(super) const DEGRADED: &str =
    "the backup is degraded: it lacks any write or deletion that only absent nodes held";

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader backup create orders --name before-migration
  ringleader backup create --kv carts

The backup of a /kv table is a scan and not a snapshot, and it goes on only while this command runs.

Exit codes: 0 done, 1 the backup has failed, 2 refused or bad arguments, 3 no answer.")]
pub(super) struct Arguments {
    /// The table.
    #[arg(value_parser = super::name)]
    table: String,
    /// Back up a `/kv` table.
    #[arg(long)]
    kv: bool,
    /// Accept a backup of a `/kv` table that lacks the writes which only absent nodes hold.
    #[arg(long, requires = "kv")]
    allow_degraded: bool,
    /// The name of the backup.
    #[arg(long, default_value = "manual", value_parser = super::name)]
    name: String,
    #[command(flatten)]
    address: Address,
}

pub(super) async fn run(arguments: &Arguments, output: &Output) -> Result<bool, Failure> {
    let Arguments { table, kv, allow_degraded, name, address } = arguments;
    let (cluster, label) = (address.connect(output)?, label(*kv, table));
    let route = format!("{}/create?table={table}&name={name}", if *kv { "/kv" } else { "" });
    let mut job = if *kv {
        cluster.post::<KvBackupStep>(&route).await?
    } else {
        cluster.post::<BackupStarted>(&route).await?
    };
    if job.state == JobState::Failed {
        return Err(Failure::Configuration(shown(job.error)));
    }
    while let Some(cursor) = job.cursor.as_ref().filter(|_| *allow_degraded || !job.degraded) {
        output.job(&label, &job);
        job = cluster.post::<KvBackupStep>(&format!("{route}&cursor={cursor}")).await?;
    }
    if job.degraded && !allow_degraded {
        let reason = format!("{DEGRADED}; start those nodes, or add --allow-degraded");
        output.line(&format!("{label}: failed: {reason}"));
        output.document(&json!({ "version": 1, "state": JobState::Failed, "error": reason }));
        return Ok(false);
    }
    job = cluster.follow(&label, job).await?;
    if job.degraded {
        warn(DEGRADED);
    }
    let is_done = job.state == JobState::Done;
    output.line(&if is_done {
        format!("{label}: backup {} has {} items", shown(job.id), shown(job.items))
    } else {
        format!("{label}: failed: {}", shown(job.error))
    });
    output.document(&reply::document(&job.json));
    Ok(is_done)
}
