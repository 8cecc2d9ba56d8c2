//! The TOML file that describes a system.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use rustix::process::Signal;
use serde::Deserialize;

use super::traffic::OwnWorkload;
use super::workload::Workload;
use crate::nemesis::Nemesis;
use crate::nemesis::catalog::{self, Commands, Harm};
use crate::nemesis::schedule::FaultOrder;

/// The maximum number of nodes. It is limited because each pair of nodes has two links, and each
/// link needs a listening socket.
const NODES_MAX: usize = 25;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Config {
    #[serde(default = "one")]
    pub(super) nodes: usize,
    /// The default faults, for a run that specifies none.
    pub(super) faults: Option<FaultList>,
    pub(super) fault_order: Option<FaultOrder>,
    /// The user's own faults, by name.
    #[serde(default)]
    pub(super) fault: BTreeMap<String, OwnFault>,
    /// The user's own workloads, by name.
    #[serde(default)]
    pub(super) workload: BTreeMap<String, OwnWorkload>,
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
#[serde(untagged, expecting = "expected an array of faults, or a string as for --faults")]
pub(super) enum FaultList {
    Joined(String),
    Each(Vec<String>),
}

impl FaultList {
    /// Returns the list as `--faults` spells it.
    pub(super) fn text(&self) -> String {
        match self {
            Self::Joined(text) => text.clone(),
            Self::Each(faults) if faults.is_empty() => "none".to_owned(),
            Self::Each(faults) => faults.join(","),
        }
    }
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
    pub(super) failover_seconds: Option<u16>,
    /// The name or the address of each node's host, if the nodes are not on this machine's loopback.
    pub(super) hosts: Option<Vec<String>>,
    /// A local command that opens a shell on the node's host, and passes its standard input on.
    pub(super) shell: Option<String>,
    /// If this command is given, the node is a service that `start` only launches.
    pub(super) kill: Option<String>,
    pub(super) stop: Option<String>,
    pub(super) pause: Option<String>,
    pub(super) resume: Option<String>,
    /// The commands that drop the node's packets to another node, let them pass again, and test that.
    pub(super) cut: Option<String>,
    pub(super) uncut: Option<String>,
    pub(super) reaches: Option<String>,
    #[serde(default)]
    pub(super) network: Network,
    #[serde(default)]
    pub(super) disk: Disk,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Network {
    #[default]
    Proxies,
    Namespaces,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Disk {
    #[default]
    Directory,
    /// Each data directory is a file system on a loop device, whose power can be cut.
    Loop,
}

impl Node {
    /// Returns whether the nodes share this machine's loopback, where proxies link them.
    pub(super) fn has_proxies(&self) -> bool {
        self.hosts.is_none() && self.network == Network::Proxies
    }

    /// Returns whether the harness runs the servers as its own processes, and thus has their files.
    pub(super) const fn is_local(&self) -> bool {
        self.shell.is_none() && self.kill.is_none()
    }

    /// Refuses the settings that would have no effect, or that lack another.
    fn validate_place(&self, nodes: usize) -> Result<()> {
        if let Some(hosts) = &self.hosts {
            ensure!(hosts.len() == nodes, "node.hosts has {} hosts for {nodes} nodes", hosts.len());
        }
        let (is_service, has_namespaces) =
            (self.kill.is_some(), self.network == Network::Namespaces);
        let can_probe = has_namespaces || self.shell.is_some() || self.reaches.is_some();
        let has_cuts = self.cut.is_some() || has_namespaces;
        let rules = [
            (self.stop.is_some() && !is_service, "node.stop needs node.kill"),
            (self.pause.is_some() && !is_service, "node.pause needs node.kill"),
            (
                self.pause.is_some() != self.resume.is_some(),
                "node.pause and node.resume go together",
            ),
            (self.pause.is_some() && self.ready.is_none(), "node.pause needs node.ready"),
            (self.cut.is_some() != self.uncut.is_some(), "node.cut and node.uncut go together"),
            (self.cut.is_some() && self.has_proxies(), "node.cut needs node.hosts"),
            (self.cut.is_some() && !can_probe, "node.cut needs node.shell or node.reaches"),
            (self.reaches.is_some() && !has_cuts, "node.reaches needs node.cut"),
            (
                has_namespaces && (self.hosts.is_some() || self.shell.is_some()),
                "node.network = \"namespaces\" excludes node.hosts and node.shell",
            ),
            (
                self.disk == Disk::Loop && self.shell.is_some(),
                "node.disk = \"loop\" excludes node.shell",
            ),
            (
                self.user.is_some() && self.shell.is_some(),
                "node.user has no effect with node.shell; name the user in that command",
            ),
            (
                self.shared_addresses && !(self.has_proxies() && self.is_local()),
                "node.shared_addresses is only for local processes that are linked by proxies",
            ),
        ];
        rules.iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, rule)| bail!(*rule))
    }
}

/// A table `[fault.NAME]`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OwnFault {
    pub(super) inject: String,
    pub(super) heal: Option<String>,
    /// A command that succeeds while the fault is in effect.
    pub(super) check: Option<String>,
    target: Option<String>,
    #[serde(default)]
    kill: bool,
    #[serde(default)]
    failover: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Client {
    pub(super) command: String,
    #[serde(default)]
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
    /// `NAME=VALUE`. The result is never freed, so that the names in it can stand beside those of the
    /// built-in faults and workloads.
    pub(super) fn read(file: &Path, env: &[String]) -> Result<&'static Self> {
        let mut config: Self = toml::from_str(&fs::read_to_string(file)?)?;
        config.directory = std::path::absolute(file)?.parent().context("it is no file")?.into();
        for variable in env {
            let (name, value) = variable
                .split_once('=')
                .with_context(|| format!("--env {variable} is not NAME=VALUE"))?;
            config.env.insert(name.to_owned(), value.to_owned());
        }
        let unlisted = config.workload.keys().filter(|it| !config.client.workloads.contains(it));
        config.client.workloads.extend(unlisted.cloned().collect::<Vec<_>>());
        let config = Box::leak(Box::new(config));
        config.validate()?;
        Ok(config)
    }

    /// Returns the user's own faults as nemeses.
    pub(super) fn nemeses(&'static self) -> Result<Vec<&'static Nemesis>> {
        let nemesis = |(name, fault): (&'static String, &OwnFault)| {
            let victim = fault.target.as_deref().unwrap_or("any").parse();
            let victim = victim.map_err(|error| anyhow!("fault.{name}.target: {error}"))?;
            let (kills, fails_over, is_checked) =
                (fault.kill, fault.failover, fault.check.is_some());
            let harm = Harm::Commands(Commands { kills, fails_over, is_checked });
            Ok(&*Box::leak(Box::new(Nemesis { name, victim, harm, does: "", measured: "" })))
        };
        self.fault.iter().map(nemesis).collect()
    }

    /// Checks the names of the user's own faults and workloads, and the requests of the latter.
    fn validate_own(&self) -> Result<()> {
        let faults = self.fault.keys().map(|it| ("fault", it, catalog::named(it).is_some()));
        let is_ready = |name: &String| Workload::ALL.iter().any(|it| it.name == name);
        let workloads = self.workload.keys().map(|it| ("workload", it, is_ready(it)));
        for (table, name, is_taken) in faults.chain(workloads) {
            let is_fit = |it: char| it.is_ascii_alphanumeric() || "-_".contains(it);
            ensure!(
                !name.is_empty() && name.chars().all(is_fit),
                "the {table} {name:?} must have a name of letters, digits, - and _"
            );
            let is_taken = is_taken || ["all", "none"].contains(&name.as_str());
            ensure!(!is_taken, "{table}.{name} has a name that the harness uses; choose another");
        }
        for (name, workload) in &self.workload {
            workload.validate().with_context(|| format!("workload.{name}"))?;
        }
        Ok(())
    }

    /// Returns how long a node may take to become ready, which is also the time limit for any other
    /// command.
    pub(super) fn start_time(&self) -> Duration {
        Duration::from_secs(self.node.start_seconds.into())
    }

    fn validate(&'static self) -> Result<()> {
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
        node.validate_place(*nodes)?;
        self.validate_own()?;
        let mut taken = BTreeSet::new();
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
            // Nodes on different hosts may use the same port.
            let host = |id: usize| match &node.hosts {
                Some(hosts) => hosts[id].clone(),
                None => {
                    if node.has_proxies() {
                        String::new()
                    } else {
                        id.to_string()
                    }
                }
            };
            let mut ports = ports.iter().enumerate();
            if let Some((_, port)) =
                ports.find(|(id, port)| **port == 0 || !taken.insert((host(*id), **port)))
            {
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
            Workload::named(name, self).context("client.workloads")?;
        }
        for (name, level) in &self.levels {
            ensure!(client.workloads.contains(name), "levels.{name} is not among client.workloads");
            Workload::named(name, self)?.claim(Some(level), self)?;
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
