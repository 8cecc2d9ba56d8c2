//! The files in the directory of a `dev` cluster: its lock, its size and the configurations of its nodes.

use super::regions::Site;
use super::{Arguments, NODES, in_data, secret};
use clap::{Args as _, FromArgMatches as _};
use ringleader_cluster::store;
use ringleader_config::access::WhenFull;
use ringleader_config::admission::Settings;
use ringleader_config::agreed::{self, Agreed};
use ringleader_config::archive::Location;
use ringleader_config::origin::is_listed;
use ringleader_config::{Config, Flags, Replica};
use ringleader_system::exit::Failure;
use ringleader_system::limits::REPLICAS_MAX;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The environment variables that are hidden from the nodes. Each node needs its own values for
/// these settings, and a variable would override every node's configuration file with the same
/// value.
pub(super) const OWN_VARIABLES: [&str; 7] = [
    "RINGLEADER_ID",
    "RINGLEADER_DATA_DIR",
    "RINGLEADER_API_ADDRESS",
    "RINGLEADER_PEER_ADDRESS",
    "RINGLEADER_ADVERTISE_ADDRESS",
    "RINGLEADER_JOIN",
    "RINGLEADER_ZONE",
];

/// The zones to which nodes are assigned in round-robin order.
const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];

/// The election timeout and the heartbeat interval, in milliseconds, of a single-node stand-in.
/// They are short because the node waits for one election timeout at each start.
const ALONE_MS: (u64, u64) = (100, 50);

/// The contents of `cluster.toml`, which describes the cluster in a data directory. The file is
/// written once all nodes have started.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    /// The number of nodes in the cluster.
    nodes: u8,
}

/// Locks the directory against a second `dev`, which would write different ports into the files of
/// the running cluster. The lock is released when the process exits.
pub(super) fn lock(data: &Path) -> Result<fs::File, Failure> {
    let path = data.join("dev.lock");
    let file = fs::File::options().create(true).append(true).open(&path);
    let file = file.map_err(|error| in_data(&path, "open", error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => {
            Err(Failure::Configuration(format!("{} is in use by another dev", data.display())))
        }
        Err(fs::TryLockError::Error(error)) => Err(in_data(&path, "lock", error)),
    }
}

/// Returns whether the directory holds a cluster that has started before. Fails if that cluster has
/// a different number of nodes.
pub(super) fn known_cluster(data: &Path, nodes: u8) -> Result<bool, Failure> {
    let path = data.join("cluster.toml");
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(in_data(&path, "read", error)),
    };
    let found: Record = toml::from_str(&text)
        .map_err(|error| in_data(&path, "read", error.message().to_owned()))?;
    if found.nodes != nodes {
        let found = found.nodes;
        return Err(Failure::Configuration(format!(
            "{} holds a cluster of {found} nodes, not of {nodes}",
            data.display()
        )));
    }
    Ok(true)
}

pub(super) fn remember_cluster(data: &Path, nodes: u8) -> Result<(), Failure> {
    let path = data.join("cluster.toml");
    let text = toml::to_string(&Record { nodes }).expect("a number is TOML");
    fs::write(&path, text).map_err(|error| in_data(&path, "write", error))
}

/// Returns whether the cluster has yet to be founded. Fails if it has run before and all its stores
/// are gone, so that an empty cluster does not silently take its place.
pub(super) fn is_new(site: &Site, configs: &[Config], is_known: bool) -> Result<bool, Failure> {
    let is_empty = !configs.iter().any(|it| store::has_remains(&it.data_dir));
    if is_empty && is_known {
        return Err(Failure::Storage(format!(
            "storage {}: there is no store left; remove the directory to start a new cluster",
            site.data.display()
        )));
    }
    Ok(is_empty)
}

/// Reads the settings from the environment, except the variables in [`OWN_VARIABLES`].
pub(super) fn flags_of_environment() -> Result<Flags, Failure> {
    let command = Flags::augment_args(clap::Command::new("dev")).mut_args(|flag| {
        let is_own = flag.get_env().is_some_and(|name| OWN_VARIABLES.iter().any(|it| name == *it));
        if is_own { flag.env(None) } else { flag }
    });
    let flags = command.try_get_matches_from(["dev"]).and_then(|it| Flags::from_arg_matches(&it));
    flags.map_err(|it| Failure::Configuration(it.to_string()))
}

/// Writes the configuration of each node of one cluster.
pub(super) fn configurations(
    site: &Site,
    all: &[Site],
    arguments: &Arguments,
    nodes: u8,
) -> Result<Vec<Config>, Failure> {
    let Site { data, api, peers, .. } = site;
    let credentials = arguments.credentials.as_ref().map(std::path::absolute).transpose();
    let credentials = credentials.map_err(|error| in_data(data, "find", error))?;
    let peer_secret_file = credentials.as_ref().map(|_| secret(data, "peer.secret")).transpose()?;
    let access_secret_file =
        credentials.as_ref().map(|_| secret(data, "access.secret")).transpose()?;
    let data_dir = |number: u8| data.join(format!("node-{number}"));
    let has_listed_members = (0..nodes).any(|number| is_listed(&data_dir(number)));
    let named_archive = arguments.archive.as_ref().map(|it| site.archive(it));
    let archive = named_archive.clone().unwrap_or_else(|| Location::Folder(data.join("archive")));
    let mut buckets: Vec<_> = arguments.buckets.iter().map(ToString::to_string).collect();
    buckets.push(format!("*={}", data.join("buckets").display()));
    let key_file = arguments.encryption.key_file(data, named_archive.as_ref())?;
    let mut configs = Vec::new();
    for ((number, &api_address), &peer_address) in (0..nodes).zip(api).zip(peers) {
        let addresses = (api_address.into(), peer_address.into());
        let own = vec![Replica { id: 0, address: peer_address.to_string() }];
        let mut config = Config {
            join: peers.iter().map(ToString::to_string).collect(),
            copies: (!has_listed_members).then_some(nodes.min(NODES)),
            zone: Some(ZONES[usize::from(number) % ZONES.len()].to_owned()),
            archive: Some(archive.to_string()),
            buckets: buckets.clone(),
            s3_endpoint: arguments.s3.endpoint.clone(),
            s3_region: arguments.s3.region.clone(),
            split_bytes: arguments.split_bytes,
            split_load: arguments.split_load,
            heal_after: arguments.heal_after,
            region: arguments.region.clone(),
            credentials: credentials.clone(),
            access_secret_file: access_secret_file.clone(),
            peer_secret_file: peer_secret_file.clone(),
            insecure: arguments.insecure,
            allowed_origins: arguments.allowed_origins.clone(),
            error_wording: arguments.error_wording,
            index_lag_ms: arguments.index_lag_ms,
            ttl_delay: arguments.ttl_delay,
            machine_clock: true,
            // Nobody collects the log of a cluster for tests, and a test suite creates tables without end.
            audit_when_full: WhenFull::Drop,
            admission: arguments.admission,
            admission_settings: Settings::of_flags(&arguments.admission_setting)
                .map_err(Failure::Configuration)?,
            encryption_key_file: key_file.clone(),
            groups: arguments.groups,
            ..Config::new(0, data_dir(number), addresses, own)
        };
        if has_listed_members && usize::from(number) < REPLICAS_MAX {
            list_members(&mut config, number, peers);
        }
        if arguments.stands_in && nodes == 1 {
            (config.election_timeout_ms, config.heartbeat_interval_ms) = ALONE_MS;
        }
        if config.api_socket().is_err() {
            return Err(Failure::Configuration(format!(
                "--host {}: whoever reaches it could read and change all data; add --credentials, or accept that with --insecure",
                arguments.host
            )));
        }
        arguments.regions.connect(&mut config, site, all)?;
        config.check().map_err(Failure::Configuration)?;
        store::encryption::check_key(&config)?;
        let mut settings = toml::Table::try_from(&config).expect("a configuration is TOML");
        // The cluster assigns these to a node with seeds.
        settings.retain(|name, _| config.join.is_empty() || !["id", "replicas"].contains(&name));
        let (path, text) = (config_path(data, number), settings.to_string());
        fs::write(&path, text).map_err(|error| in_data(&path, "write", error))?;
        configs.push(config);
    }
    Ok(configs)
}

/// Configures one of the first nodes of a cluster that an earlier release founded with listed
/// members.
fn list_members(config: &mut Config, id: u8, peers: &[SocketAddr]) {
    let listed = (0..).zip(peers).take(REPLICAS_MAX);
    config.replicas = listed.map(|(id, it)| Replica { id, address: it.to_string() }).collect();
    config.members = (peers.len() > NODES.into()).then(|| (0..NODES).collect());
    (config.id, config.join) = (id, Vec::new());
}

/// Overwrites the stored cluster settings of a cluster that has run before with the values from the
/// flags.
pub(super) fn replace_settings(configs: &[Config]) -> Result<(), Failure> {
    let directories = || configs.iter().map(|it| &it.data_dir).filter(|it| store::exists(it));
    let copies = directories().filter_map(|it| Agreed::read(it).ok());
    let latest = copies.max_by_key(|it| it.generation).unwrap_or_default();
    let agreed = Agreed {
        // Add two, because the control plane may be one generation ahead of every node's copy.
        generation: latest.generation + 2,
        signatures: configs[0].credentials.is_some().then_some(true),
        encryption: directories().any(|it| Agreed::read(it).is_ok_and(|it| it.encryption)),
        values: configs[0].agreed_values(),
        ..latest
    };
    directories().try_for_each(|it| {
        store::write_durably(it, agreed::FILE, &agreed.to_json())
            .map_err(|error| in_data(it, "write", error))
    })
}

pub(super) fn config_path(data: &Path, id: u8) -> PathBuf {
    data.join(format!("node-{id}.toml"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_version_1_is_read() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("cluster.toml"), "nodes = 3\n").unwrap();
        assert!(matches!(known_cluster(directory.path(), 3), Ok(true)));
        assert!(known_cluster(directory.path(), 1).is_err());
    }
}
