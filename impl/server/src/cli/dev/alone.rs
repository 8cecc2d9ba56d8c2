//! The data directory of one `ringleader local` database. It has the same layout as that of
//! `dev --single`, so either command can open it.

use super::files::{
    config_path, configurations, flags_of_environment, is_new, known_cluster, lock,
    remember_cluster, replace_settings,
};
use super::regions::Site;
use super::{Arguments, in_data};
use crate::cli::init::mark_founder;
use ringleader_config::Config;
use ringleader_system::exit::Failure;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The cap on `checkpoint_bytes`. It is lower than a server's setting, because many databases share
/// the machine's memory.
const CHECKPOINT_BYTES: usize = 4 << 20;

/// A locked directory, with the configuration of its only node.
pub(in crate::cli) struct Alone {
    pub(in crate::cli) config: Config,
    /// Whether the node has no store yet.
    pub(in crate::cli) is_first: bool,
    data: PathBuf,
    is_known: bool,
    _lock: fs::File,
}

impl Alone {
    /// Creates or reopens the directory `data`, locks it, and configures a node with the given API
    /// and peer addresses.
    pub(in crate::cli) fn prepare(
        data: PathBuf,
        (api, peers): (SocketAddr, SocketAddr),
        allowed_origins: Vec<String>,
    ) -> Result<Self, Failure> {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            arguments: Arguments,
        }
        let line = ["dev", "--single", "--region=ddblocal", "--stand-in"];
        let usual = <Line as clap::Parser>::parse_from(line).arguments;
        let arguments = Arguments { data, allowed_origins, ..usual };
        let data = &arguments.data;
        let data = std::path::absolute(data).map_err(|error| in_data(data, "find", error))?;
        fs::create_dir_all(&data).map_err(|error| in_data(&data, "create", error))?;
        let (lock, is_known) = (lock(&data)?, known_cluster(&data, 1)?);
        let site = Site { region: None, data, api: vec![api], peers: vec![peers] };
        let configs = configurations(&site, &[], &arguments, 1)?;
        replace_settings(&configs)?;
        let is_first = is_new(&site, &configs, is_known)?;
        if is_first {
            mark_founder(&configs[0].data_dir, 1)?;
        }
        let mut config = Config::load(&config_path(&site.data, 0), &flags_of_environment()?)?;
        config.checkpoint_bytes = config.checkpoint_bytes.min(CHECKPOINT_BYTES);
        Ok(Self { config, is_first, data: site.data, is_known, _lock: lock })
    }

    /// Records that the node has started, so that a later start does not replace a missing store
    /// with an empty one.
    pub(in crate::cli) fn remember(&self) -> Result<(), Failure> {
        if self.is_known { Ok(()) } else { remember_cluster(&self.data, 1) }
    }
}
