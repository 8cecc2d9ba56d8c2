//! `ringleader repair`: builds a new store for a stopped node by copying from the leaders of its
//! groups.
//!
//! The command copies only the home groups that still have their listed members. The control plane
//! notices that the store is new, and replaces all other replicas of the node.

use super::discard::{self, Need};
use super::first_key;
use super::join::{self, Joined};
use super::rejoin::Forgotten;
use ringleader_backend::{cluster_settings, epoch};
use ringleader_cluster::control::Registry;
use ringleader_cluster::store::{self, Renewal, Store};
use ringleader_config::Config;
use ringleader_config::Flags;
use ringleader_config::origin::FOUNDED;
use ringleader_config::tls::NodeTls;
use ringleader_core::group::SnapshotMark;
use ringleader_core::ids::ReplicaId;
use ringleader_group_state::NodeState;
use ringleader_node::repair::{RepairError, fetch_in_cluster, identity_of};
use ringleader_node::{Cluster, Node, PeerTls};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::group_commit::write_group;
use ringleader_replica::host::give_up_configured;
use ringleader_replica::repair::{restore, restore_log};
use ringleader_system::exit::Failure;
use ringleader_system::limits::SNAPSHOT_PART_BYTES;
use ringleader_system::process::{ReturnToOwner, create_private_files, print, print_progress};
use ringleader_system::{Listener, Random, files, while_connecting};
use ringleader_wire::cluster::{FeatureLevel, Identity, Rejection};
use ringleader_wire::frame::{GroupNumber, Hello, Incarnation, Layout};
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;
use tokio::task::LocalSet;
use tokio::time::Instant;

/// The pause before the peers are asked again. It is about the length of an election.
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// How long one attempt waits for the control plane.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a long copy reports its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Rebuild a node's damaged or lost store from its peers.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  ringleader repair --config node-2.toml && ringleader serve --config node-2.toml

The node must be stopped, and a majority of its group must run without it. It keeps its id.
Its keys of Dynamo mode are copied from the old store, as far as that can be read.
The old store is not deleted: once the copy is complete, it moves to DATA_DIR/damaged-N.
A sound store stays while any group needs it. Run as root, it leaves its files to the owner of DATA_DIR.
A repair that was interrupted can be run again.
Exit codes: 0 repaired, 2 configuration, 3 no peer gave a copy or the store is needed, 4 storage.")]
pub(crate) struct Arguments {
    /// The node's configuration, in TOML.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// How long to keep retrying while no peer provides a copy.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    wait: u64,
    #[command(flatten)]
    flags: Flags,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let config = load(&arguments.config, &arguments.flags)?;
    on_store(&config, repair(&config, Duration::from_secs(arguments.wait)))
}

/// Prepares a stopped node to run on an outdated store. With `name`, that is the store that was set
/// aside under this name. Otherwise it is the current store, which the peers have refused.
pub(super) fn use_outdated_store(
    path: &Path,
    flags: &Flags,
    name: Option<&Path>,
) -> Result<(), Failure> {
    if let Some(name) = name {
        let config = Config::load(path, flags)?;
        return on_store(&config, use_store(&config, name));
    }
    let config = load(path, flags)?;
    on_store(&config, keep_store(&config))
}

/// Runs `work`, which creates files in the node's data directory. The files are private, and end up
/// owned by the directory's owner.
fn on_store(
    config: &Config,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let _owner = ReturnToOwner::of(&config.data_dir);
    create_private_files();
    LocalSet::new().block_on(&super::serve::runtime()?, work)
}

/// The instruction that is printed after a node has been prepared to use an outdated store.
const RECOVER_ADVICE: &str = "start the node, and then run `ringleader recover`";

/// Makes the peers accept a store that they have refused.
async fn keep_store(config: &Config) -> Result<(), Failure> {
    let _port = hold_port(config).await?;
    Forgotten::overrule(config).await?;
    print(&format!(
        "the peers will accept this store, and what it has forgotten may be lost: {RECOVER_ADVICE}"
    ));
    Ok(())
}

/// Puts back a store that was set aside.
async fn use_store(config: &Config, name: &Path) -> Result<(), Failure> {
    ringleader_cluster::recovery::refuse_if_fenced(&config.data_dir)?;
    let (aside, _port) = (store::aside::find(config, name)?, hold_port(config).await?);
    let joined = Joined::read(&Config { data_dir: aside.clone(), ..config.clone() })?;
    let mut seeds: Vec<_> = config.peers().into_values().chain(config.join.clone()).collect();
    seeds.extend(joined.iter().chain(&Joined::read(config)?).flat_map(Joined::seeds));
    let id = joined.map(|it| it.node).or_else(|| store::configured_id(&aside)).unwrap_or_default();
    let epoch = epoch::ask(join::client(config, &seeds)?, NodeId(id)).await;
    if let Some(replaced) = store::aside::put_back(config, &aside, epoch)? {
        print(&format!("the store that the node had is in {}", replaced.display()));
    }
    print(&format!("node {id} has a copy of the store in {}: {RECOVER_ADVICE}", aside.display()));
    Ok(())
}

/// Loads the node's configuration, and fails if the node cannot be repaired.
pub(super) fn load(path: &Path, flags: &Flags) -> Result<Config, Failure> {
    let config = Config::load(path, flags)?;
    store::encryption::check_key(&config)?;
    ringleader_cluster::recovery::refuse_if_fenced(&config.data_dir)?;
    match Joined::read(&config)? {
        Some(joined) => Ok(Config { groups: joined.groups, ..config }),
        None if !config.join.is_empty() && !store::has_remains(&config.data_dir) => {
            Err(Failure::Configuration(format!(
                "{} holds no node, so there is nothing to repair: start it, and it joins as a new node",
                config.data_dir.display()
            )))
        }
        // A configuration with `join` falls back to the values of a single founder if the directory
        // has no record of the node's identity. Those values may be wrong for this node.
        None if !config.join.is_empty()
            && config.replicas.len() == 1
            && !store::exists(&config.data_dir)
            && !files().exists(&config.data_dir.join(FOUNDED)) =>
        {
            Err(Failure::Configuration(format!(
                "{} no longer says which node it is: repair it with `id` and `replicas` and without `join`",
                config.data_dir.display()
            )))
        }
        None => Ok(config),
    }
}

/// Binds the node's peer port, to make sure that the node is not running. The directory's lock is
/// not enough: a node whose directory was removed while it runs holds no visible lock, but still
/// holds its port.
async fn hold_port(config: &Config) -> Result<Listener, Failure> {
    let address = config.peer_address.resolve("peer_address")?;
    Listener::bind(address).await.map_err(|error| {
        Failure::Configuration(format!("peer_address {address}: {error}: stop the node first"))
    })
}

/// Replaces the node's store with a copy from its peers. Retries for up to `wait` while no peer
/// provides a copy.
pub(super) async fn repair(config: &Config, wait: Duration) -> Result<(), Failure> {
    let tls = config.peer_tls.as_ref().map(NodeTls::load).transpose()?;
    let _port = hold_port(config).await?;
    let joined = Joined::read(config)?;
    let id = NodeId(joined.as_ref().map_or(config.id.into(), |it| it.node));
    let mut seeds: Vec<_> = config.peers().into_values().collect();
    for seed in &config.join {
        let found = join::peer_address(seed.clone(), join::outsider(config)?.0).await;
        seeds.push(found.unwrap_or_else(|| seed.clone()));
    }
    seeds.extend(joined.iter().flat_map(Joined::seeds));
    let mut renewal = Renewal::begin(config)?;
    let identity = renewal.old_identity.unwrap_or(Identity::new(None, FeatureLevel::OLDEST));
    // Use the stored addresses only if the cluster's id is known, because an old address could lead
    // to another cluster.
    let stored = if identity.cluster.is_some() { renewal.old_addresses() } else { Vec::new() };
    seeds.extend(stored.iter().cloned());
    let config = &join::locate_founders(config, identity, stored).await?;
    let peers = Peers {
        config,
        id,
        seeds,
        control: OnceCell::new(),
        tls,
        cluster: config.cluster(identity)?,
        incarnation: Incarnation(Random::seeded().next()),
        wait,
    };
    let shared = renewal.store.shared.clone();
    let filled = {
        let mut filling = pin!(peers.fill(&mut renewal.store));
        poll_fn(|context| shared.blocking(|| filling.as_mut().poll(context))).await
    };
    drop(shared);
    let checked = async {
        filled?;
        let salvaged = renewal.salvage()?;
        let need = peers.await_release(renewal.replaces_sound_store(&salvaged)).await?;
        // Copy the control plane's registry into the new store. Without this cache, the node would
        // accept no request, not even a recovery, until it has reached a peer.
        peers.registry()?.copy_to(&renewal.store.shared);
        renewal.store.shared.flush().map_err(|it| in_storage(config, it))?;
        Ok((need, salvaged))
    };
    let (need, salvaged) = match checked.await {
        Ok(checked) => checked,
        Err(failure) => {
            renewal.abandon();
            return Err(failure);
        }
    };
    if salvaged.records > 0 {
        print_progress(&format!(
            "Dynamo mode: kept {} keys and hints of the old store",
            salvaged.records
        ));
    }
    let cluster = config.cluster(peers.cluster.identity())?;
    let client = Node::client(peers.seeds.clone(), cluster, peers.tls.clone());
    match renewal.finish(epoch::ask(client, id).await)? {
        Some(kept) if salvaged.is_complete => {
            let remark = if matches!(need, Need::None) { "; nothing needs it" } else { "" };
            print(&format!("the old store is in {}{remark}", kept.display()));
        }
        Some(kept) => print(&format!(
            "the old store is in {}. Parts of it cannot be read: if they held keys of Dynamo mode, those \
             without a copy on another node are lost",
            kept.display()
        )),
        None => {}
    }
    if let Need::Kept(why) = need {
        print(&format!(
            "the old store was damaged or lost, and {why}: bring back the other nodes, or see `ringleader recover`"
        ));
    }
    if let Err(obstacle) = store::encryption::check_old_stores(config) {
        print(&format!("before the node can start: {obstacle}"));
    }
    print(&format!("node {id} is repaired: start it"));
    let nodes = peers.control.get().map_or_default(Registry::nodes);
    if nodes
        .iter()
        .any(|it| it.id == id && it.state != ringleader_protocols::control::NodeState::Active)
    {
        print(&format!(
            "it was drained, so it gets replicas only after `ringleader drain --cancel --node {id}`"
        ));
    }
    Ok(())
}

fn in_storage(config: &Config, error: impl Display) -> Failure {
    Failure::Storage(format!("storage {}: {error}", config.data_dir.display()))
}

/// The means to reach the peers from which a repair copies.
struct Peers<'c> {
    config: &'c Config,
    id: NodeId,
    /// The addresses through which the control plane is found, if the repair needs it.
    seeds: Vec<String>,
    control: OnceCell<Registry>,
    tls: Option<PeerTls>,
    cluster: Cluster,
    incarnation: Incarnation,
    /// How long to keep retrying.
    wait: Duration,
}

impl Peers<'_> {
    /// Fills an empty store. Each home group that is copied gets its state, and a log that starts
    /// at that state.
    async fn fill(&self, store: &mut Store) -> Result<(), Failure> {
        let failed = |error: &dyn Display| in_storage(self.config, error);
        for group in 0..self.config.groups {
            let records = if self.config.log_replicas.contains(&self.config.id) {
                self.copy(group, None).await?.map(restore_log)
            } else {
                let state = NodeState::open(store.shared.view(group.into()), SNAPSHOT_PART_BYTES);
                let mut state = state.map_err(|it| failed(&it))?;
                let mark = self.copy(group, Some(&mut state)).await?;
                mark.map(|mark| restore(&mut state, mark)).transpose().map_err(|it| failed(&it))?
            };
            if let Some(records) = records {
                write_group(&mut store.wal, group.into(), &records).map_err(|it| failed(&it))?;
            } else {
                give_up_configured(&store.shared, GroupId(group.into()))
                    .map_err(|it| failed(&it))?;
                // Store the control plane's list of nodes, because none of the nodes in the
                // configuration may still exist.
                self.control.get().inspect(|it| it.copy_to(&store.shared));
                store.shared.set_record(ringleader_health::NEW_STORE, Some(&[]));
                store.shared.flush().map_err(|it| failed(&it))?;
            }
        }
        store.identity = self.cluster.identity();
        Ok(())
    }

    fn registry(&self) -> Result<&Registry, Failure> {
        let cluster = self.config.cluster(self.cluster.identity())?;
        let registry = self.control.get_or_init(|| {
            Registry::new(Node::client(self.seeds.clone(), cluster, self.tls.clone()), Vec::new())
        });
        Ok(registry)
    }

    /// Asks whether the cluster still needs the old store. If that store is sound, waits until it
    /// is not needed, and fails after `wait`. If it is damaged, returns the first answer.
    async fn await_release(&self, is_sound: bool) -> Result<Need, Failure> {
        let begun = Instant::now();
        loop {
            match discard::need_of(self.registry()?, self.id).await {
                Need::Kept(why) if is_sound && begun.elapsed() >= self.wait => {
                    return Err(Failure::NoAnswer(format!(
                        "the store seems sound and stays, because {why}. Bring back the other nodes first; if they \
                         are gone for good, start this node as it is, and see `ringleader recover`"
                    )));
                }
                Need::Kept(_) if is_sound => tokio::time::sleep(RETRY_DELAY).await,
                need @ (Need::None | Need::Kept(_)) => return Ok(need),
            }
        }
    }

    /// Checks that this node has the cluster's master key, and fails if it does not. Returns
    /// `false` if no peer has reported the cluster's encryption settings.
    async fn check_encryption(&self, said: &mut Vec<String>) -> Result<bool, Failure> {
        let node = self.registry()?.node();
        let asking = async {
            cluster_settings::ask(node, node.connected(CONTROL_TIMEOUT).await.ok()?).await
        };
        let Some(settings) = while_connecting(CONTROL_TIMEOUT, asking).await.flatten() else {
            said.push("no peer has said whether the cluster is encrypted".to_owned());
            return Ok(false);
        };
        settings.check_encryption(self.config)?;
        first_key::check_new_store(self.config, node, Some(self.id), &settings.report).await?;
        Ok(true)
    }

    /// Adds a line to `said` for each peer that cannot be reached or belongs to another cluster,
    /// with the cause.
    async fn explain_silence(&self, said: &mut Vec<String>) {
        let own = self.cluster.identity().cluster;
        for (to, address) in self.config.peers() {
            let peer = (address.as_str(), self.tls.as_ref());
            let cause = match identity_of(&self.cluster, peer, self.hello(to)).await {
                Ok(it) if it.cluster.is_some() && it.cluster != own => {
                    Rejection::Foreign.to_string()
                }
                Ok(_) => continue,
                Err(error) => error.to_string(),
            };
            said.push(format!("node {} at {address}: {cause}", to.0));
        }
    }

    /// Returns whether the control plane is running and manages this node's replica of the home
    /// group, so that the repair need not copy it.
    async fn is_left_to_control_plane(&self, home: u32) -> Result<bool, Failure> {
        let registry = self.registry()?;
        if while_connecting(CONTROL_TIMEOUT, registry.refresh()).await != Some(true) {
            return Ok(false);
        }
        // A store that has lost its cluster id adopts the id of a cluster that lists this node at
        // this address.
        let address = self.config.advertised();
        let is_own = self.cluster.identity().cluster.is_some()
            || registry
                .nodes()
                .iter()
                .any(|it| it.id == self.id && it.info.peer_address == address);
        let is_managed = self.id.configured().is_none()
            || registry.group(GroupId(home.into())).is_some_and(|it| it.is_managed());
        Ok(is_own && is_managed && self.cluster.learn(registry.node().cluster().identity()))
    }

    fn hello(&self, to: ReplicaId) -> Hello {
        Hello { from: ReplicaId(self.config.id), to, incarnation: self.incarnation }
    }

    /// Determines which cluster to copy from, and returns whether that is known. A store that has
    /// lost its cluster id adopts the id on which two peers agree, so that a single wrong address
    /// cannot fetch another cluster's tables.
    async fn know_cluster(&self, said: &mut Vec<String>) -> Result<bool, Failure> {
        if self.cluster.identity().cluster.is_some() {
            return Ok(true);
        }
        let peers = self.config.peers();
        let mut answers: Vec<(u8, Identity)> = Vec::new();
        for (&to, address) in &peers {
            match identity_of(&self.cluster, (address, self.tls.as_ref()), self.hello(to)).await {
                Ok(identity) => answers.push((to.0, identity)),
                Err(error) => said.push(format!("node {} at {address}: {error}", to.0)),
            }
        }
        if answers.iter().any(|(_, it)| it.cluster.is_some()) {
            answers.retain(|(_, it)| it.cluster.is_some());
        }
        let Some(&(first, identity)) = answers.first() else { return Ok(false) };
        if let Some((other, _)) = answers.iter().find(|(_, it)| it.cluster != identity.cluster) {
            return Err(Failure::Configuration(format!(
                "nodes {first} and {other} belong to different clusters: check their addresses in \
                 `replicas`"
            )));
        }
        Ok(answers.len() >= peers.len().min(2) && self.cluster.learn(identity))
    }

    /// Asks the peers in turn until one has provided a complete copy of a group's state. Returns
    /// `None` if the control plane manages the replica, so that no copy is needed.
    async fn copy(
        &self,
        group: u32,
        mut state: Option<&mut NodeState>,
    ) -> Result<Option<SnapshotMark>, Failure> {
        let layout =
            Layout { groups: self.config.groups, first_members: self.config.group().voters };
        let begun = Instant::now();
        loop {
            let mut said = vec![format!(
                "group {group}: no peer gave a copy; a majority must run without this node, \
                 and for a log replica every member with tables"
            )];
            let is_known =
                self.know_cluster(&mut said).await? && self.check_encryption(&mut said).await?;
            for (to, address) in self.config.peers().into_iter().filter(|_| is_known) {
                let peer = (address.as_str(), self.tls.as_ref());
                let question = (self.hello(to), GroupNumber(group), layout);
                let state = state.as_deref_mut();
                match fetch_in_cluster(&self.cluster, peer, question, state, progress(group)).await
                {
                    Ok(mark) => {
                        let (peer, upto) = (to.0, mark.end.index.0);
                        print_progress(&format!(
                            "group {group}: copied from node {peer}, up to entry {upto}"
                        ));
                        return Ok(Some(mark));
                    }
                    Err(RepairError::State(error)) => return Err(in_storage(self.config, error)),
                    Err(error @ RepairError::Differs(_)) => {
                        return Err(Failure::Configuration(format!("node {} {error}", to.0)));
                    }
                    Err(error) => said.push(format!("node {} at {address}: {error}", to.0)),
                }
            }
            if self.is_left_to_control_plane(group).await? {
                print_progress(&format!("group {group}: left to the control plane"));
                return Ok(None);
            }
            if begun.elapsed() >= self.wait {
                if !is_known && self.cluster.identity().cluster.is_some() {
                    self.explain_silence(&mut said).await;
                }
                // A node that has joined asks only the control plane, so the message does not name
                // any peer yet. List the seeds.
                if self.id.configured().is_none() {
                    let seeds: BTreeSet<_> = self.seeds.iter().collect();
                    let line = |it| format!("{it}: no answer from this cluster's control plane");
                    said.extend(seeds.into_iter().map(line));
                }
                return Err(Failure::NoAnswer(said.join("\n  ")));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

fn progress(group: u32) -> impl FnMut(usize) {
    let mut said = Instant::now();
    move |bytes| {
        if said.elapsed() >= PROGRESS_INTERVAL {
            said = Instant::now();
            print_progress(&format!("group {group}: {} MiB so far", bytes >> 20));
        }
    }
}
