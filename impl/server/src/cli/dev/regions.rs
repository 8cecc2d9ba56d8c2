//! Chooses the directories of the clusters that one `dev` command runs: either a single cluster, or
//! one for each region.

use super::{Arguments, ports, secret};
use ringleader_config::Config;
use ringleader_config::archive::Location;
use ringleader_config::regions::check_name;
use ringleader_system::exit::Failure;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

const REGIONS_MAX: usize = 8;

/// The file with the secret that the regions share. Its presence also marks a directory whose
/// subdirectories are regions.
const SECRET_FILE: &str = "regions.secret";

#[derive(Debug, clap::Args)]
pub(super) struct Regions {
    /// Run a cluster for each of these regions, for global tables. Each takes the next ports, and the folder DIR/NAME.
    #[arg(id = "regions", long = "regions", value_name = "NAME,...", value_delimiter = ',')]
    #[arg(conflicts_with = "region")]
    names: Vec<String>,
    /// Delay messages between regions by this time in each direction, to test an application.
    #[arg(long, value_name = "MS", requires = "regions", conflicts_with = "region")]
    replication_delay_ms: Option<u64>,
}

/// The directory and the addresses of one cluster.
pub(super) struct Site {
    /// The name of the region, or `None` without `--regions`.
    pub(super) region: Option<String>,
    pub(super) data: PathBuf,
    pub(super) api: Vec<SocketAddr>,
    pub(super) peers: Vec<SocketAddr>,
}

impl Site {
    /// Returns the name of one of this site's nodes, for use in messages.
    pub(super) fn node(&self, id: impl std::fmt::Display) -> String {
        self.region.as_ref().map_or_else(|| format!("node {id}"), |it| format!("{it} node {id}"))
    }

    /// Returns this site's location within the archive given by `--archive`. Each region gets its
    /// own folder or prefix.
    pub(super) fn archive(&self, all: &Location) -> Location {
        match (&self.region, all.clone()) {
            (None, all) => all,
            (Some(name), Location::Folder(folder)) => Location::Folder(folder.join(name)),
            (Some(name), Location::S3 { bucket, prefix }) => {
                let prefix = format!("{prefix}/{name}").trim_start_matches('/').to_owned();
                Location::S3 { bucket, prefix }
            }
        }
    }
}

impl Regions {
    fn check(&self, data: &Path) -> Result<(), String> {
        for (at, name) in self.names.iter().enumerate() {
            check_name(name).map_err(|it| format!("--regions: {it}"))?;
            if self.names[..at].iter().any(|it| it.eq_ignore_ascii_case(name)) {
                return Err(format!("--regions: {name} is named twice"));
            }
        }
        let holds =
            |what| Err(format!("{} holds {what}, or choose another --data", data.display()));
        match self.names.len() {
            0 if data.join(SECRET_FILE).exists() => holds("regions: name them with --regions"),
            1.. if data.join("cluster.toml").exists() => holds("a single cluster: omit --regions"),
            0..=REGIONS_MAX => Ok(()),
            _ => Err(format!("--regions: there are more than {REGIONS_MAX}")),
        }
    }

    /// Sets the node's region in `config`, and adds the endpoints of all regions.
    pub(super) fn connect(
        &self,
        config: &mut Config,
        site: &Site,
        all: &[Site],
    ) -> Result<(), Failure> {
        let (Some(region), Some(data)) = (&site.region, site.data.parent()) else { return Ok(()) };
        config.region.clone_from(region);
        for (name, site) in self.names.iter().zip(all) {
            config.regions.extend(
                site.api.iter().map(|it| format!("{name}=http://{}", ports::reachable(*it))),
            );
        }
        config.replication_delay_ms = self.replication_delay_ms.unwrap_or(0);
        config.replication_secret_file = Some(data.join(SECRET_FILE));
        // Validate the configuration first, so that a failed start does not mark the directory as
        // holding regions.
        config.check().map_err(Failure::Configuration)?;
        secret(data, SECRET_FILE).map(drop)
    }
}

pub(super) fn sites(data: &Path, arguments: &Arguments, nodes: u8) -> Result<Vec<Site>, Failure> {
    arguments.regions.check(data).map_err(Failure::Configuration)?;
    let names = &arguments.regions.names;
    let count =
        u16::from(nodes) * u16::try_from(names.len().max(1)).expect("there are few regions");
    let [api, peers] = ports::choose(arguments, count)?;
    let ports = api.chunks(nodes.into()).zip(peers.chunks(nodes.into()));
    let sites = ports.enumerate().map(|(at, (api, peers))| Site {
        region: names.get(at).cloned(),
        data: names.get(at).map_or_else(|| data.to_owned(), |it| data.join(it)),
        api: api.to_vec(),
        peers: peers.to_vec(),
    });
    Ok(sites.collect())
}
