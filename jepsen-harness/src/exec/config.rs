//! The TOML file that describes a system.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use serde::Deserialize;

use super::workload::Workload;

/// The maximum number of nodes. It is limited because each pair of nodes has two links, and each
/// link needs a listening socket.
const NODES_MAX: usize = 25;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Config {
    #[serde(default = "one")]
    pub(super) nodes: usize,
    /// The default faults, for a run that specifies none.
    pub(super) faults: Option<String>,
    pub(super) node: Node,
    pub(super) client: Client,
    /// The level at which to check each workload, where it differs from the workload's default.
    #[serde(default)]
    pub(super) levels: BTreeMap<String, String>,
    /// Additional environment variables for every command.
    #[serde(default)]
    pub(super) env: BTreeMap<String, String>,
    /// The directory that contains the configuration file. Every command runs in it.
    #[serde(skip)]
    pub(super) directory: PathBuf,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Node {
    pub(super) setup: Option<String>,
    pub(super) start: String,
    pub(super) ready: Option<String>,
    /// A command that runs once, in node 0's environment, when all nodes are first ready.
    pub(super) init: Option<String>,
    pub(super) leader: Option<String>,
    pub(super) on_fault: Option<String>,
    pub(super) on_heal: Option<String>,
    #[serde(default = "thirty")]
    start_seconds: u16,
    /// How long a replica may lag behind after the load.
    #[serde(default = "ten")]
    pub(super) lag_seconds: u16,
    /// How many nodes must serve their clients after the last fault. The default is as many as
    /// served before the first fault.
    pub(super) serving: Option<usize>,
    #[serde(default)]
    pub(super) stop_signal: StopSignal,
    pub(super) ports: Option<Vec<u16>>,
    pub(super) peer_ports: Option<Vec<u16>>,
    /// Additional ports on which nodes reach each other, by name. If a list is empty, free ports
    /// are chosen.
    #[serde(default)]
    pub(super) more_peer_ports: BTreeMap<String, Vec<u16>>,
    #[serde(default)]
    pub(super) peers_use_client_port: bool,
    #[serde(default)]
    pub(super) shared_addresses: bool,
    /// A substring of the path of the node's log file, which identifies that file for the faults
    /// that damage it.
    pub(super) log_file: Option<String>,
    /// The user that runs the node's commands if the harness is root.
    pub(super) user: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Client {
    pub(super) command: String,
    pub(super) workloads: Vec<String>,
    #[serde(default = "ten")]
    pub(super) hang_seconds: u16,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum StopSignal {
    #[default]
    Term,
    Int,
    Quit,
}

impl From<StopSignal> for Signal {
    fn from(signal: StopSignal) -> Self {
        match signal {
            StopSignal::Term => Self::TERM,
            StopSignal::Int => Self::INT,
            StopSignal::Quit => Self::QUIT,
        }
    }
}

const fn one() -> usize {
    1
}

const fn ten() -> u16 {
    10
}

const fn thirty() -> u16 {
    30
}

impl Config {
    /// Reads and validates a configuration file. `env` holds additional variables, each as
    /// `NAME=VALUE`.
    pub(super) fn read(file: &Path, env: &[String]) -> Result<Self> {
        let mut config: Self = toml::from_str(&fs::read_to_string(file)?)?;
        config.directory = std::path::absolute(file)?.parent().context("it is no file")?.into();
        for variable in env {
            let (name, value) = variable
                .split_once('=')
                .with_context(|| format!("--env {variable} is not NAME=VALUE"))?;
            config.env.insert(name.to_owned(), value.to_owned());
        }
        config.validate()?;
        Ok(config)
    }

    /// Returns how long a node may take to become ready, which is also the time limit for any other
    /// command.
    pub(super) fn start_time(&self) -> Duration {
        Duration::from_secs(self.node.start_seconds.into())
    }

    fn validate(&self) -> Result<()> {
        let Self { nodes, node, client, .. } = self;
        ensure!((1..=NODES_MAX).contains(nodes), "nodes is {nodes}; expected 1 to {NODES_MAX}");
        ensure!(!node.start.trim().is_empty(), "node.start is empty");
        ensure!(!client.command.trim().is_empty(), "client.command is empty");
        ensure!(!client.workloads.is_empty(), "client.workloads is empty");
        ensure!(node.start_seconds > 0, "node.start_seconds is 0; expected at least 1");
        ensure!(
            !(node.peers_use_client_port && node.peer_ports.is_some()),
            "node.peer_ports has no effect with node.peers_use_client_port"
        );
        let mut taken = BTreeSet::from([0]);
        let main = [("ports", &node.ports), ("peer_ports", &node.peer_ports)];
        let main =
            main.into_iter().filter_map(|(name, ports)| Some((name.to_owned(), ports.as_ref()?)));
        let more = node.more_peer_ports.iter().filter(|(_, ports)| !ports.is_empty());
        for (name, ports) in
            main.chain(more.map(|(name, ports)| (format!("more_peer_ports.{name}"), ports)))
        {
            ensure!(
                ports.len() == *nodes,
                "node.{name} has {} ports for {nodes} nodes",
                ports.len()
            );
            if let Some(port) = ports.iter().find(|port| !taken.insert(**port)) {
                bail!("node.{name} has {port}; expected distinct ports from 1 to 65535");
            }
        }
        let is_word =
            |name: &&String| !name.is_empty() && name.chars().all(|it| it.is_ascii_lowercase());
        if let Some(name) =
            node.more_peer_ports.keys().find(|name| !is_word(name) || *name == "port")
        {
            bail!(
                "node.more_peer_ports has the name {name:?}; expected small letters, other than \"port\""
            );
        }
        if let Some(serving) = node.serving {
            ensure!(
                (1..=*nodes).contains(&serving),
                "node.serving is {serving}; expected 1 to {nodes}"
            );
        }
        for name in &client.workloads {
            Workload::named(name).context("client.workloads")?;
        }
        for (name, level) in &self.levels {
            ensure!(client.workloads.contains(name), "levels.{name} is not among client.workloads");
            Workload::named(name)?.claim(Some(level))?;
        }
        let is_name = |name: &&String| {
            !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_')
        };
        if let Some(name) = self.env.keys().find(|name| !is_name(name)) {
            bail!("{name:?} is not the name of an environment variable");
        }
        Ok(())
    }
}
