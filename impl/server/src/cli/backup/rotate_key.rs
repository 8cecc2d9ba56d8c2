//! `ringleader backup rotate-key`.

use super::output::Output;
use super::sources::unusable;
use ringleader_archive::Archive;
use ringleader_config::archive::{Location, S3};
use ringleader_system::MasterKeys;
use ringleader_system::exit::Failure;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  ringleader backup rotate-key --archive s3://backups/prod --encryption-key-file master.key

Run it after every node has restarted with the new key. It rewrites only the archive's data keys.
Afterwards the new key opens every backup, and the earlier keys open none.

Exit codes: 0 done, 2 bad arguments, 4 the archive cannot be used, or needs a key that the file lacks.")]
pub(super) struct Arguments {
    /// The archive: a folder or `s3://BUCKET/PREFIX`.
    #[arg(long, value_name = "LOCATION", env = "RINGLEADER_ARCHIVE")]
    archive: Location,
    #[command(flatten)]
    s3: S3,
    /// The new master key on the first line, and the earlier ones below it.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_ENCRYPTION_KEY_FILE")]
    encryption_key_file: PathBuf,
}

pub(super) async fn run(arguments: &Arguments, output: &Output) -> Result<bool, Failure> {
    let keys =
        MasterKeys::read(Some(&arguments.encryption_key_file)).map_err(Failure::Configuration)?;
    let master = keys.as_ref().expect("a file is named").current().id().to_string();
    let archive =
        Archive::open(&arguments.archive, &arguments.s3).map_err(Failure::Configuration)?;
    let count = archive.with_keys(keys).rotate().await.map_err(|it| unusable(&it))?;
    output.line(&format!("the master key {master} wraps every data key of the archive ({count})"));
    output.document(&json!({ "version": 1, "master_key": master, "data_keys": count }));
    Ok(true)
}
