//! `ringleader backup create`.

use super::cluster::Address;
use super::output::{Output, text, warn};
use super::sources::label;
use hyper::Method;
use ringleader_platform::exit::Failure;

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
    /// The name of the backup.
    #[arg(long, default_value = "manual", value_parser = super::name)]
    name: String,
    #[command(flatten)]
    address: Address,
}

pub(super) async fn run(arguments: &Arguments, output: &Output) -> Result<bool, Failure> {
    let Arguments { table, kv, name, address } = arguments;
    let (cluster, label) = (address.connect(output)?, label(*kv, table));
    let route = format!("{}/create?table={table}&name={name}", if *kv { "/kv" } else { "" });
    let mut job = cluster.ask(Method::POST, &route).await?;
    if job["state"] == "failed" {
        return Err(Failure::Configuration(text(&job["error"])));
    }
    while let Some(cursor) = job["cursor"].as_str() {
        output.job(&label, &job);
        job = cluster.ask(Method::POST, &format!("{route}&cursor={cursor}")).await?;
    }
    job = cluster.follow(&label, job).await?;
    if job["degraded"] == true {
        warn(DEGRADED);
    }
    let is_done = job["state"] == "done";
    output.line(&if is_done {
        format!("{label}: backup {} has {} items", text(&job["id"]), job["items"])
    } else {
        format!("{label}: failed: {}", text(&job["error"]))
    });
    job["version"] = 1.into();
    output.document(&job);
    Ok(is_done)
}
