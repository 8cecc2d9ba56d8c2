//! The nodes of a system that is described by commands, and the links between them.

use std::ffi::OsString;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::{Instant, timeout};

use super::Unusable;
use super::commands::Call;
use super::config::{Config, Disk, Network};
use super::faults::needs_library;
use super::peers::Peers;
use super::preload::Preload;
use super::process::{Process, tail};
use crate::cluster::namespaces::Namespaces;
use crate::cluster::ports;
use crate::nemesis::Fault;
use crate::nemesis::clock_and_disk::device::Device;
use crate::proxy::{Dialers, Link, Links};

/// The interval for polling a node that is not ready.
pub(super) const POLL: Duration = Duration::from_millis(50);
/// The time after which a `ready` or `leader` command is treated as having failed.
pub(super) const QUESTION_MAX: Duration = Duration::from_secs(5);

pub(super) type Variables = Vec<(String, OsString)>;

pub(super) struct Node {
    /// The command `start`, or the shell that runs it on another host. A service has none.
    pub(super) process: Option<Process>,
    /// Whether the node was started, and not killed or stopped since.
    pub(super) is_up: bool,
    /// How often the node was started.
    pub(super) starts: u32,
    pub(super) data: PathBuf,
    /// The directory that the harness has made for the node on another host.
    pub(super) remote_home: Option<String>,
    pub(super) device: Option<Device>,
    pub(super) preload: Option<Preload>,
    pub(super) log: PathBuf,
    pub(super) address: SocketAddr,
    pub(super) variables: Variables,
}

pub(super) struct Nodes<'a> {
    pub(super) config: &'a Config,
    pub(super) all: Vec<Node>,
    pub(super) links: Peers,
    pub(super) client_links: Option<Links>,
    pub(super) directory: PathBuf,
    pub(super) dialers: Dialers,
    /// The user and the group that run the nodes' commands, if they are not the harness's.
    pub(super) owner: Option<(u32, u32)>,
    /// The calls that take back the faults that are in effect, in the order of the faults.
    pub(super) undos: Vec<Call>,
    /// This field is last, so that the namespaces are removed after the nodes are killed.
    pub(super) namespaces: Option<Namespaces>,
}

impl<'a> Nodes<'a> {
    /// Prepares the ports, the links and the local directories. No command of the file runs yet.
    pub(super) async fn prepare(
        config: &'a Config,
        directory: &Path,
        faults: &[Fault],
    ) -> Result<Self> {
        let has_namespaces = config.node.network == Network::Namespaces;
        let namespaces = has_namespaces.then(|| Namespaces::make(config.nodes));
        let namespaces = namespaces.transpose().map_err(unusable)?;
        let (addresses, peers) = addresses(config, namespaces.as_ref())?;
        let dialers: Dialers = Arc::new(addresses.iter().map(|_| AtomicU32::new(0)).collect());
        let links = Peers::open(peers, &config.node, &dialers).await?;
        let mut client_links = None;
        if faults.iter().any(Fault::concerns_clients) {
            let links = Links::outside(&addresses).await;
            client_links = Some(links.context("cannot open a port for clients")?.opaque());
        }
        let owner = owner(config)?;
        let is_preloaded = faults.iter().flat_map(Fault::parts).any(|it| needs_library(it, config));
        let library = is_preloaded.then(|| Preload::compile(directory)).transpose()?;
        let mut all = Vec::new();
        for (id, address) in addresses.iter().copied().enumerate() {
            let log = directory.join(format!("node-{id}.log"));
            File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
            let mut variables = node_variables(id, &addresses);
            variables.extend(links.variables(id));
            if let Some(hosts) = &config.node.hosts {
                // `ssh` looks up keys and settings by the name, so it must not be resolved.
                variables.push(("NODE_HOST".into(), hosts[id].clone().into()));
            }
            let (mut data, mut device) = (directory.join(format!("data-{id}")), None);
            if config.node.shell.is_some() {
                data = remote_home(id).join("data");
            } else {
                device = make_data(&data, config.node.disk, owner)?;
            }
            variables.push(("DATA_DIR".into(), data.clone().into()));
            let preload =
                library.as_ref().map(|it| Preload::new(it, id, &data, owner)).transpose()?;
            let (process, is_up, starts, remote_home) = Default::default();
            all.push(Node {
                process,
                is_up,
                starts,
                data,
                remote_home,
                device,
                preload,
                log,
                address,
                variables,
            });
        }
        let (directory, undos) = (directory.to_owned(), Vec::new());
        Ok(Self { config, all, links, client_links, directory, dialers, owner, undos, namespaces })
    }

    /// Sets up and starts every node, waits until all are ready, and initializes the cluster.
    pub(super) async fn start(&mut self) -> Result<()> {
        let node = &self.config.node;
        for id in 0..self.all.len() {
            if node.shell.is_some() {
                let script = "mkdir \"${DATA_DIR%/*}\" \"$DATA_DIR\"";
                self.run(&Call::new("node.shell", script, id)).await?;
                self.all[id].remote_home =
                    self.all[id].data.parent().map(|it| it.display().to_string());
            }
            self.hook("setup", node.setup.as_deref(), id, "").await?;
        }
        self.start_stopped().await?;
        // Run `init` before waiting for a leader, because a cluster may have none until it is
        // initialized.
        self.hook("init", node.init.as_deref(), 0, "").await?;
        self.settle().await
    }

    /// Builds the command that runs a client of this node.
    pub(super) fn client(&self, node: usize) -> Command {
        let link = |id| self.client_links.as_ref().and_then(|links| links.get(id, id));
        let address = |(id, node): (usize, &Node)| link(id).map_or(node.address, Link::address);
        let addresses: Vec<SocketAddr> = self.all.iter().enumerate().map(address).collect();
        self.shell(&[], &self.config.client.command, &node_variables(node, &addresses))
    }

    /// Starts every node that is down, all at once, and waits until those are ready.
    pub(super) async fn start_stopped(&mut self) -> Result<()> {
        let stopped: Vec<usize> = (0..self.all.len()).filter(|id| !self.all[*id].is_up).collect();
        for id in &stopped {
            self.spawn(*id).await?;
        }
        for id in stopped {
            self.ready(id).await?;
        }
        Ok(())
    }

    /// Waits until a node is ready.
    pub(super) async fn ready(&mut self, id: usize) -> Result<()> {
        let deadline = Instant::now() + self.config.start_time();
        loop {
            let is_last = Instant::now() >= deadline;
            let is_ready = if let Some(script) = &self.config.node.ready {
                let call = Call { is_logged: is_last, ..Call::new("node.ready", script, id) };
                self.ask(call, QUESTION_MAX).await?
            } else {
                let connected = timeout(QUESTION_MAX, TcpStream::connect(self.all[id].address));
                connected.await.is_ok_and(|it| it.is_ok())
            };
            let node = &mut self.all[id];
            if let Some(status) = node.process.as_mut().and_then(Process::exit) {
                let hint = if status.success() {
                    ", but node.start must stay in the foreground, unless node.kill is given"
                } else {
                    ""
                };
                bail!("node {id} exited ({status}){hint}; {}", tail(&node.log));
            }
            if is_ready {
                return Ok(());
            }
            if is_last {
                let test = match self.config.node.ready {
                    Some(_) => "node.ready fails".to_owned(),
                    None => format!("nothing listens at {}", node.address),
                };
                let seconds = self.config.start_time().as_secs();
                bail!("node {id} is not ready after {seconds} s: {test}; {}", tail(&node.log));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until every node is ready and, if the system has one, there is a leader.
    pub(super) async fn settle(&mut self) -> Result<()> {
        for id in 0..self.all.len() {
            self.ready(id).await?;
        }
        self.leader().await.map(drop)
    }

    /// Returns the nodes, other than `except`, on which the command `leader` succeeds.
    pub(super) async fn claimants(&self, except: Option<usize>) -> Result<Vec<usize>> {
        let Some(script) = &self.config.node.leader else { return Ok(Vec::new()) };
        let asked = (0..self.all.len()).filter(|id| self.all[*id].is_up && Some(*id) != except);
        let calls: Vec<Call> =
            asked.map(|id| Call::new("node.leader", script, id).quiet()).collect();
        let answers = self.ask_all(&calls, QUESTION_MAX).await?;
        Ok(calls.iter().zip(answers).filter(|(_, leads)| *leads).map(|(it, _)| it.node).collect())
    }

    /// Waits until the command `leader` succeeds on some node, and returns that node. Returns `None`
    /// if there is no such command.
    pub(super) async fn leader(&self) -> Result<Option<usize>> {
        if self.config.node.leader.is_none() {
            return Ok(None);
        }
        let start = Instant::now();
        while start.elapsed() < self.config.start_time() {
            // A deposed leader may claim to lead for a while, so several claims get time to settle.
            let wait = QUESTION_MAX.min(self.config.start_time()) / 2;
            match self.claimants(None).await?[..] {
                [leader] => return Ok(Some(leader)),
                [first, ..] if start.elapsed() >= wait => return Ok(Some(first)),
                _ => tokio::time::sleep(POLL).await,
            }
        }
        bail!("node.leader succeeds on no node after {} s", self.config.start_time().as_secs())
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
fn unusable(error: anyhow::Error) -> Unusable {
    Unusable(format!("{error:#}"))
}

/// Returns a new name for the directory of a node on another host.
fn remote_home(id: usize) -> PathBuf {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
    format!("/var/tmp/jepsen-{now}-{}-{id}", std::process::id()).into()
}

/// Makes an empty data directory. Returns its device, if it is to have one.
fn make_data(data: &Path, disk: Disk, owner: Option<(u32, u32)>) -> Result<Option<Device>> {
    let context = || format!("cannot make {}", data.display());
    Device::remove_orphan(data).with_context(context)?;
    if data.exists() {
        fs::remove_dir_all(data).with_context(context)?;
    }
    fs::create_dir(data).with_context(context)?;
    let device =
        (disk == Disk::Loop).then(|| Device::attach(data)).transpose().map_err(unusable)?;
    std::os::unix::fs::chown(data, owner.map(|it| it.0), owner.map(|it| it.1))
        .with_context(context)?;
    // The empty directory must survive a power loss as it is now.
    File::open(data).and_then(|it| if device.is_some() { it.sync_all() } else { Ok(()) })?;
    Ok(device)
}

/// A list of port names, each with the address of that port on every node.
type Named = Vec<(String, Vec<SocketAddr>)>;

/// Returns the addresses on which each node listens for clients, and for its peers. The first peer
/// port has an empty name.
fn addresses(config: &Config, namespaces: Option<&Namespaces>) -> Result<(Vec<SocketAddr>, Named)> {
    let node = &config.node;
    let main = [&node.ports, &node.peer_ports].map(|it| ("", it.as_deref().unwrap_or_default()));
    let more = node.more_peer_ports.iter().map(|(name, ports)| (name.as_str(), ports.as_slice()));
    // Keep the configured ports bound until the free ones are found, so that no port is used twice.
    let (mut named, mut held) = (Named::new(), Vec::new());
    for (name, ports) in main.into_iter().chain(more) {
        let addresses: Vec<_> =
            ports.iter().map(|&it| SocketAddr::from((Ipv4Addr::LOCALHOST, it))).collect();
        for address in addresses.iter().filter(|_| node.has_proxies()) {
            let listener = TcpListener::bind(address);
            held.push(listener.map_err(|error| {
                Unusable(format!("cannot use port {}: {error}", address.port()))
            })?);
        }
        named.push((name.to_owned(), addresses));
    }
    let mut free = ports::free(named.len() * config.nodes)?.into_iter();
    for (_, addresses) in &mut named {
        addresses.extend(free.by_ref().take(config.nodes - addresses.len()));
    }
    for id in 0..config.nodes {
        let host = match (&node.hosts, namespaces) {
            (Some(hosts), _) => {
                let found = (hosts[id].as_str(), 0).to_socket_addrs().ok();
                let first = found.and_then(|all| all.min_by_key(SocketAddr::is_ipv6));
                first.ok_or_else(|| {
                    Unusable(format!("node.hosts: {:?} has no address", hosts[id]))
                })?
            }
            (None, Some(namespaces)) => namespaces.api(id),
            (None, None) => break,
        };
        for (_, addresses) in &mut named {
            addresses[id].set_ip(host.ip());
        }
    }
    let (_, clients) = named.remove(0);
    if node.peers_use_client_port {
        named[0].1.clone_from(&clients);
    }
    Ok((clients, named))
}

fn node_variables(id: usize, addresses: &[SocketAddr]) -> Variables {
    let own =
        [("NODE_ID", id), ("NODE_COUNT", addresses.len()), ("PORT", addresses[id].port().into())];
    let own = own.into_iter().map(|(name, number)| (name.to_owned(), number.to_string().into()));
    let host = |at: usize| OsString::from(addresses[at].ip().to_string());
    let hosts = (0..addresses.len()).map(|at| (format!("NODE_HOST_{at}"), host(at)));
    let own = own.chain(hosts).chain([("NODE_HOST".to_owned(), host(id))]);
    own.chain(list("PORT", "ADDRESSES", addresses)).collect()
}

/// Returns the environment variables `{one}_0`, `{one}_1` and so on with the ports, and `{all}`
/// with the comma-separated addresses.
pub(super) fn list(one: &str, all: &str, addresses: &[SocketAddr]) -> Variables {
    let joined = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
    let ports = addresses
        .iter()
        .enumerate()
        .map(|(id, it)| (format!("{one}_{id}"), it.port().to_string().into()));
    ports.chain([(all.to_owned(), joined.into())]).collect()
}

fn owner(config: &Config) -> Result<Option<(u32, u32)>> {
    let Some(user) = config.node.user.as_ref().filter(|_| rustix::process::geteuid().is_root())
    else {
        return Ok(None);
    };
    let number = |flag: &str| {
        let output = std::process::Command::new("id").args([flag, "--", user]).output().ok()?;
        String::from_utf8_lossy(&output.stdout).trim().parse().ok()
    };
    let owner = number("-u").zip(number("-g"));
    Ok(Some(
        owner
            .ok_or_else(|| Unusable(format!("node.user is {user:?}, but there is no such user")))?,
    ))
}
