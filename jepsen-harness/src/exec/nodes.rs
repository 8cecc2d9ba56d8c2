//! The nodes of a system that is described by commands, and the links between them.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::{Instant, timeout};

use super::Unusable;
use super::config::Config;
use super::peers::Peers;
use super::preload::Preload;
use super::process::{Process, tail};
use crate::cluster::ports;
use crate::nemesis::Fault;
use crate::proxy::{Dialers, Link, Links};

/// The interval for polling a node that is not ready.
const POLL: Duration = Duration::from_millis(50);
/// The time after which a `ready` or `leader` command is treated as having failed.
const QUESTION_MAX: Duration = Duration::from_secs(5);

pub(super) type Variables = Vec<(String, OsString)>;

pub(super) struct Node {
    pub(super) process: Option<Process>,
    pub(super) data: PathBuf,
    pub(super) preload: Option<Preload>,
    pub(super) log: PathBuf,
    address: SocketAddr,
    variables: Variables,
}

pub(super) struct Nodes<'a> {
    pub(super) config: &'a Config,
    pub(super) all: Vec<Node>,
    pub(super) links: Peers,
    pub(super) client_links: Option<Links>,
    pub(super) directory: PathBuf,
    dialers: Dialers,
    /// The user and the group that run the nodes' commands, if they are not the harness's.
    owner: Option<(u32, u32)>,
}

impl<'a> Nodes<'a> {
    /// Sets up and starts every node, waits until all are ready, and initializes the cluster.
    pub(super) async fn start(
        config: &'a Config,
        directory: &Path,
        faults: &[Fault],
    ) -> Result<Self> {
        let (addresses, peers) = addresses(config)?;
        let dialers: Dialers = Arc::new(addresses.iter().map(|_| AtomicU32::new(0)).collect());
        let links = Peers::open(peers, config.node.shared_addresses, &dialers).await?;
        let mut client_links = None;
        if faults.iter().any(Fault::concerns_clients) {
            let links = Links::outside(&addresses).await;
            client_links = Some(links.context("cannot open a port for clients")?.opaque());
        }
        let owner = owner(config)?;
        let library = faults
            .iter()
            .any(Fault::is_injected)
            .then(|| Preload::compile(directory))
            .transpose()?;
        let mut all = Vec::new();
        for (id, address) in addresses.iter().copied().enumerate() {
            let (data, log) =
                (directory.join(format!("data-{id}")), directory.join(format!("node-{id}.log")));
            let make = || {
                if data.exists() {
                    fs::remove_dir_all(&data)?;
                }
                fs::create_dir(&data)?;
                File::create(&log)?;
                std::os::unix::fs::chown(&data, owner.map(|it| it.0), owner.map(|it| it.1))
            };
            make().with_context(|| format!("cannot make {}", data.display()))?;
            let mut variables = node_variables(id, &addresses);
            variables.extend(links.variables(id));
            variables.push(("DATA_DIR".into(), data.clone().into()));
            let preload =
                library.as_ref().map(|it| Preload::new(it, id, &data, owner)).transpose()?;
            all.push(Node { process: None, data, preload, log, address, variables });
        }
        let directory = directory.to_owned();
        let mut nodes = Self { config, all, links, client_links, directory, dialers, owner };
        for id in 0..config.nodes {
            nodes.hook("setup", config.node.setup.as_deref(), id, "").await?;
        }
        nodes.start_stopped().await?;
        // Run `init` before waiting for a leader, because a cluster may have none until it is
        // initialized.
        nodes.hook("init", config.node.init.as_deref(), 0, "").await?;
        nodes.settle().await?;
        Ok(nodes)
    }

    fn shell(&self, script: &str, variables: &Variables) -> Command {
        let mut command = Command::new("sh");
        command.arg("-c").arg(script).current_dir(&self.config.directory).stdin(Stdio::null());
        command.envs(&self.config.env).envs(variables.iter().cloned());
        command
    }

    /// Builds a shell command in the environment of node `id`. If `logged` is given, the output is
    /// appended to the node's log under that heading.
    fn command(&self, script: &str, id: usize, logged: Option<&str>) -> Result<Command> {
        let node = &self.all[id];
        let mut command = self.shell(script, &node.variables);
        if let Some((user, group)) = self.owner {
            command.uid(user).gid(group);
        }
        if let Some(name) = logged {
            let log = OpenOptions::new().append(true).open(&node.log);
            let mut log = log.with_context(|| format!("cannot write {}", node.log.display()))?;
            writeln!(log, "--- {name} of node {id}")?;
            command.stdout(log.try_clone()?).stderr(log);
        } else {
            command.stdout(Stdio::null()).stderr(Stdio::null());
        }
        Ok(command)
    }

    /// Builds the command that runs a client of this node.
    pub(super) fn client(&self, node: usize) -> Command {
        let link = |id| self.client_links.as_ref().and_then(|links| links.get(id, id));
        let address = |(id, node): (usize, &Node)| link(id).map_or(node.address, Link::address);
        let addresses: Vec<SocketAddr> = self.all.iter().enumerate().map(address).collect();
        self.shell(&self.config.client.command, &node_variables(node, &addresses))
    }

    /// Runs a hook from the configuration, if it is set. Returns an error if the hook fails or
    /// times out.
    pub(super) async fn hook(
        &self,
        name: &str,
        script: Option<&str>,
        id: usize,
        fault: &str,
    ) -> Result<()> {
        let Some(script) = script else { return Ok(()) };
        let mut command = self.command(script, id, Some(name))?;
        let mut process = Process::spawn(command.env("FAULT", fault)).context("cannot start sh")?;
        let outcome = match timeout(self.config.start_time(), process.child.wait()).await {
            Ok(Ok(status)) if status.success() => return Ok(()),
            Ok(status) => format!("failed ({})", status?),
            Err(_) => format!("did not finish within {} s", self.config.start_time().as_secs()),
        };
        Err(Unusable(format!("node.{name} {outcome} for node {id}; {}", tail(&self.all[id].log)))
            .into())
    }

    /// Runs a command for node `id`, and returns whether it succeeds within `QUESTION_MAX`.
    async fn ask(&self, script: &str, id: usize, logged: Option<&str>) -> Result<bool> {
        let mut process =
            Process::spawn(&mut self.command(script, id, logged)?).context("cannot start sh")?;
        let status = timeout(QUESTION_MAX, process.child.wait()).await;
        Ok(status.ok().transpose()?.is_some_and(|status| status.success()))
    }

    pub(super) fn spawn(&mut self, id: usize) -> Result<()> {
        let mut command = self.command(&self.config.node.start, id, Some("start"))?;
        self.all[id].preload.iter().for_each(|preload| preload.apply(&mut command));
        let process = Process::spawn_watched(&mut command)
            .with_context(|| format!("cannot start node {id}"))?;
        self.dialers[id].store(process.id(), Ordering::Relaxed);
        self.all[id].process = Some(process);
        Ok(())
    }

    /// Starts every node that is down, all at once, and waits until those are ready.
    pub(super) async fn start_stopped(&mut self) -> Result<()> {
        let stopped: Vec<usize> =
            (0..self.all.len()).filter(|id| self.all[*id].process.is_none()).collect();
        stopped.iter().try_for_each(|id| self.spawn(*id))?;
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
            let is_ready = match &self.config.node.ready {
                Some(script) => self.ask(script, id, is_last.then_some("ready")).await?,
                None => TcpStream::connect(self.all[id].address).await.is_ok(),
            };
            let node = &mut self.all[id];
            if let Some(status) = node.process.as_mut().and_then(Process::exit) {
                let hint = if status.success() {
                    ", but node.start must stay in the foreground"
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

    /// Waits until the `leader` command succeeds on some node, and returns that node. Returns node
    /// 0 if there is no `leader` command.
    pub(super) async fn leader(&self) -> Result<usize> {
        let Some(script) = &self.config.node.leader else { return Ok(0) };
        let deadline = Instant::now() + self.config.start_time();
        while Instant::now() < deadline {
            for id in (0..self.all.len()).filter(|id| self.all[*id].process.is_some()) {
                if self.ask(script, id, None).await? {
                    return Ok(id);
                }
            }
            tokio::time::sleep(POLL).await;
        }
        bail!("node.leader succeeds on no node after {} s", self.config.start_time().as_secs())
    }

    /// Kills these nodes together, and returns how many processes they had.
    pub(super) async fn kill(&mut self, victims: &[usize]) -> Result<usize> {
        let mut dying: Vec<Process> =
            victims.iter().filter_map(|id| self.all[*id].process.take()).collect();
        let count = dying.iter_mut().map(Process::kill).sum();
        for process in &mut dying {
            if !process.ended(self.config.start_time()).await {
                bail!("a node outlived SIGKILL by {} s", self.config.start_time().as_secs());
            }
        }
        for id in victims {
            self.ensure_down(*id).await?;
        }
        Ok(count)
    }

    /// Checks that a node has stopped listening after its processes ended. Otherwise its server
    /// runs outside those processes, and faults would not reach it.
    async fn ensure_down(&self, id: usize) -> Result<()> {
        let address = self.all[id].address;
        if let Ok(Err(_)) = timeout(QUESTION_MAX, TcpStream::connect(address)).await {
            return Ok(());
        }
        Err(Unusable(format!(
            "node {id} still listens at {address} after its processes ended; node.start must run the \
             server itself, and not through a daemon such as Docker or systemd"
        ))
        .into())
    }

    /// Asks a node to stop, and waits until it has.
    pub(super) async fn terminate(&mut self, id: usize) -> Result<()> {
        let Some(mut process) = self.all[id].process.take() else { return Ok(()) };
        process.signal_group(self.config.node.stop_signal.into());
        if !process.ended(self.config.start_time()).await {
            let seconds = self.config.start_time().as_secs();
            bail!("node {id} did not stop within {seconds} s of node.stop_signal");
        }
        self.ensure_down(id).await
    }

    /// Stops every node, and kills any that do not stop in time.
    pub(super) async fn stop(mut self) {
        let mut processes: Vec<Process> =
            self.all.iter_mut().filter_map(|it| it.process.take()).collect();
        for process in &mut processes {
            process.signal_group(self.config.node.stop_signal.into());
        }
        let deadline = Instant::now() + QUESTION_MAX;
        for process in &mut processes {
            if !process.ended(deadline.saturating_duration_since(Instant::now())).await {
                process.kill();
                process.ended(QUESTION_MAX).await;
            }
        }
    }
}

/// A list of port names, each with the address of that port on every node.
type Named = Vec<(String, Vec<SocketAddr>)>;

/// Returns the addresses on which each node listens for clients, and for its peers. The first peer
/// port has an empty name.
fn addresses(config: &Config) -> Result<(Vec<SocketAddr>, Named)> {
    let node = &config.node;
    let main = [&node.ports, &node.peer_ports].map(|it| ("", it.as_deref().unwrap_or_default()));
    let more = node.more_peer_ports.iter().map(|(name, ports)| (name.as_str(), ports.as_slice()));
    // Keep the configured ports bound until the free ones are found, so that no port is used twice.
    let (mut named, mut held) = (Named::new(), Vec::new());
    for (name, ports) in main.into_iter().chain(more) {
        let addresses: Vec<_> =
            ports.iter().map(|&it| SocketAddr::from((Ipv4Addr::LOCALHOST, it))).collect();
        for address in &addresses {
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
