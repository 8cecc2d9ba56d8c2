//! `ringleader repair`: a new store for a node that is stopped, from the leaders of its groups.

use crate::config::Config;
use crate::config::flags::Flags;
use crate::config::tls::NodeTls;
use crate::exit::Failure;
use crate::limits::SNAPSHOT_PART_BYTES;
use crate::store::{Renewal, Store};
use crate::system::process::{create_private_files, print, print_progress};
use crate::system::{Listener, Random};
use ringleader_core::group::SnapshotMark;
use ringleader_core::ids::ReplicaId;
use ringleader_node::repair::{RepairError, fetch_in_cluster, identity_of};
use ringleader_node::{Cluster, PeerTls};
use ringleader_replica::group_commit::write_group;
use ringleader_replica::repair::{restore, restore_log};
use ringleader_state::NodeState;
use ringleader_wire::cluster::{FeatureLevel, Identity};
use ringleader_wire::frame::{GroupNumber, Hello, Incarnation, Layout};
use std::fmt::Display;
use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;

/// Wait before the peers are asked again: an election.
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// How often a long copy says how far it is.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Rebuild a node's damaged or lost store from its peers.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  ringleader repair --config node-2.toml && ringleader serve --config node-2.toml

The node must be stopped, and a majority of its group must run without it. It keeps its id.
Its keys of Dynamo mode are copied from the old store, as far as that can be read.
The old store is not deleted: once the copy is complete, it moves to DATA_DIR/damaged-N.
A repair that was interrupted can be run again.
Exit codes: 0 repaired, 2 configuration, 3 no peer gave a copy, 4 storage.")]
pub(crate) struct Arguments {
    /// The node's configuration, in TOML.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// For how long to ask again while no peer gives a copy.
    #[arg(long, value_name = "SECONDS", default_value_t = 30)]
    wait: u64,
    #[command(flatten)]
    flags: Flags,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let config = load(&arguments.config, &arguments.flags)?;
    create_private_files();
    super::serve::runtime()?.block_on(repair(&config, Duration::from_secs(arguments.wait)))
}

/// The configuration of a node that can be repaired.
pub(super) fn load(path: &Path, flags: &Flags) -> Result<Config, Failure> {
    let config = Config::load(path, flags)?;
    if crate::config::placement::has_joined(&config.data_dir) {
        return Err(Failure::Configuration(format!(
            "a node that has joined needs no repair: empty {} and start it with --join, and it gets new replicas. Keys of Dynamo mode without a copy on another node are lost that way: if the node still runs, drain it first",
            config.data_dir.display()
        )));
    }
    Ok(config)
}

/// Replaces the store. It asks the peers again for `wait` while none gives a copy.
pub(super) async fn repair(config: &Config, wait: Duration) -> Result<(), Failure> {
    let tls = config.peer_tls.as_ref().map(NodeTls::load).transpose()?;
    let secret = config.peer_secret()?;
    // A node whose directory was taken from under it holds no lock that we could see, but its port.
    let address = config.peer_address.resolve("peer_address")?;
    let _port = Listener::bind(address).await.map_err(|error| {
        Failure::Configuration(format!("peer_address {address}: {error}: stop the node first"))
    })?;
    let mut renewal = Renewal::begin(config)?;
    let identity = renewal.old_identity.unwrap_or(Identity::new(None, FeatureLevel::FIRST));
    let peers = Peers {
        config,
        tls,
        cluster: Cluster::new(identity, secret.as_deref()),
        incarnation: Incarnation(Random::seeded().next()),
        wait,
    };
    let shared = renewal.store.shared.clone();
    let filled = {
        let mut filling = pin!(peers.fill(&mut renewal.store));
        poll_fn(|context| shared.blocking(|| filling.as_mut().poll(context))).await
    };
    drop(shared);
    let salvaged = match filled.and_then(|()| renewal.salvage()) {
        Ok(salvaged) => salvaged,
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
    match renewal.finish()? {
        Some(kept) if salvaged.is_complete => {
            print(&format!("the old store is in {}; nothing needs it", kept.display()));
        }
        Some(kept) => print(&format!(
            "the old store is in {}. Parts of it cannot be read: if they held keys of Dynamo mode, those \
             without a copy on another node are lost",
            kept.display()
        )),
        None => {}
    }
    print(&format!("node {} is repaired: start it without --bootstrap", config.id));
    Ok(())
}

fn in_storage(config: &Config, error: impl Display) -> Failure {
    Failure::Storage(format!("storage {}: {error}", config.data_dir.display()))
}

/// Those who can be asked.
struct Peers<'c> {
    config: &'c Config,
    tls: Option<PeerTls>,
    cluster: Cluster,
    incarnation: Incarnation,
    /// For how long to ask again.
    wait: Duration,
}

impl Peers<'_> {
    /// Gives an empty store the state of each home group, and a log that begins with it. The control plane
    /// sees the new store id, and restores this node's replicas of partitions.
    async fn fill(&self, store: &mut Store) -> Result<(), Failure> {
        for group in 0..self.config.groups {
            let records = if self.config.log_replicas.contains(&self.config.id) {
                restore_log(self.copy(group, None).await?)
            } else {
                let state = NodeState::open(store.shared.view(group.into()), SNAPSHOT_PART_BYTES);
                let mut state = state.map_err(|it| in_storage(self.config, it))?;
                let mark = self.copy(group, Some(&mut state)).await?;
                restore(&mut state, mark).map_err(|it| in_storage(self.config, it))?
            };
            let written = write_group(&mut store.wal, group.into(), &records);
            written.map_err(|it| in_storage(self.config, it))?;
        }
        store.identity = self.cluster.identity();
        Ok(())
    }

    fn hello(&self, to: ReplicaId) -> Hello {
        Hello { from: ReplicaId(self.config.id), to, incarnation: self.incarnation }
    }

    /// Whether it is clear which cluster to copy from. A store that has lost its cluster id takes the one
    /// on which two peers agree, so that one wrong address cannot fetch another cluster's tables.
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

    /// Asks one after another, until one has given a whole copy of a group's state.
    async fn copy(
        &self,
        group: u32,
        mut state: Option<&mut NodeState>,
    ) -> Result<SnapshotMark, Failure> {
        let layout =
            Layout { groups: self.config.groups, first_members: self.config.group().voters };
        let begun = Instant::now();
        loop {
            let mut said = vec![format!(
                "group {group}: no peer gave a copy; a majority must run without this node, \
                 and for a log replica every member with tables"
            )];
            let is_known = self.know_cluster(&mut said).await?;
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
                        return Ok(mark);
                    }
                    Err(RepairError::State(error)) => return Err(in_storage(self.config, error)),
                    Err(error @ RepairError::Differs(_)) => {
                        return Err(Failure::Configuration(format!("node {} {error}", to.0)));
                    }
                    Err(error) => said.push(format!("node {} at {address}: {error}", to.0)),
                }
            }
            if begun.elapsed() >= self.wait {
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
