//! Decides whether a `dev` cluster is encrypted, and with which key.

use super::in_data;
use ringleader_archive::keys::{DEV_KEY_FILE, dev_key_file};
use ringleader_cluster::store;
use ringleader_config::archive::Location;
use ringleader_system::exit::Failure;
use ringleader_system::new_secret;
use std::path::{Path, PathBuf};
use std::{env, io};

#[derive(Debug, clap::Args)]
pub(super) struct Encryption {
    /// Encrypt all data with the master key in this file: 64 hexadecimal digits [default for a new cluster
    /// without --archive: a generated key in DIR/encryption.key].
    #[arg(long, value_name = "FILE", env = "RINGLEADER_ENCRYPTION_KEY_FILE")]
    encryption_key_file: Option<PathBuf>,
    /// Do not encrypt a new cluster. It then uses the LSM engine, which is faster on large tables.
    #[arg(long, conflicts_with = "encryption_key_file")]
    no_encryption: bool,
}

impl Encryption {
    /// Returns the key file of the cluster in `data`, or `None` if the cluster is not encrypted.
    /// May generate a key for a new cluster.
    pub(super) fn key_file(
        &self,
        data: &Path,
        archive: Option<&Location>,
    ) -> Result<Option<PathBuf>, Failure> {
        if let Some(file) = &self.encryption_key_file {
            return std::path::absolute(file).map(Some).map_err(|it| in_data(file, "find", it));
        }
        if self.no_encryption {
            return Ok(None);
        }
        let own = data.join(DEV_KEY_FILE);
        let is_new =
            !data.join("cluster.toml").exists() && !store::has_remains(&data.join("node-0"));
        if is_new && !own.exists() {
            create(data, archive).map_err(|it| in_data(&own, "create", it))?;
        }
        Ok(own.exists().then_some(own))
    }
}

fn create(data: &Path, archive: Option<&Location>) -> io::Result<()> {
    let text = match archive.and_then(dev_key_file) {
        _ if env::var("RINGLEADER_ENGINE").is_ok_and(|it| it == "lsm") => return Ok(()),
        Some(of_archive) => ringleader_system::read_text(&of_archive)?,
        // Do not generate a key if the archive is elsewhere. Those backups must outlive this
        // directory, and a generated key would be lost with it.
        None if archive.is_some() || env::var_os("RINGLEADER_ARCHIVE").is_some() => return Ok(()),
        None => new_secret()?.map(|byte| format!("{byte:02x}")).concat() + "\n",
    };
    store::write_durably(data, DEV_KEY_FILE, &text)
}
