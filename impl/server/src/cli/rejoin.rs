//! Turns a node that has lost acknowledged data into a new node with a new id. There are three
//! steps:
//!
//! 1. When a peer detects the loss, the node writes the marker `DATA_DIR/forgotten.toml` and
//!    restarts.
//! 2. While the marker exists, the node never opens its old store. It waits until no group needs
//!    that store, joins the cluster as a new node, and only then moves the store to
//!    `DATA_DIR/damaged-N`.
//! 3. Once the node runs with its new id, it drains the old id and removes the marker.
//!
//! Each step can be repeated after a crash.

use super::copies;
use super::discard::{self, Need};
use super::join;
use ringleader_backend::epoch;
use ringleader_cluster::control::messages::{Request, Response};
use ringleader_cluster::control::{ASK_TIMEOUT, Registry};
use ringleader_cluster::store;
use ringleader_config::Config;
use ringleader_config::origin::FOUNDED;
use ringleader_group_state::NodeState;
use ringleader_node::Node;
use ringleader_protocols::control::Refusal;
use ringleader_protocols::host::NodeId;
use ringleader_system::exit::Failure;
use ringleader_system::files;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long a new founder may run without a cluster id before it checks whether its cluster already
/// exists.
const FOUNDING_TIME: Duration = Duration::from_secs(5);

/// The contents of the marker file, `forgotten.toml`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Forgotten {
    /// The id that the node gives up.
    node: u64,
    /// The addresses of the node's peers.
    seeds: Vec<String>,
    /// Whether the node has joined again and stored its new id in the data directory.
    has_joined: bool,
    /// Whether the store had no cluster id yet, as is the case after a wipe.
    #[serde(default)]
    is_empty: bool,
}

fn unusable(data_dir: &Path, error: impl Display) -> Failure {
    Failure::Storage(format!("storage {}: {}: {error}", data_dir.display(), store::FORGOTTEN))
}

/// Waits until this node is found to have lost data, and returns the peer that provided the
/// evidence.
pub(super) async fn contradicted(config: &Config, node: &Node<NodeState>) -> NodeId {
    tokio::select! {
        biased;
        peer = node.contradicted() => peer,
        Some(peer) = Box::pin(find_earlier_store(config, node)) => peer,
    }
}

/// Detects that this founder runs on a copy from before its store had a cluster id, by asking the
/// control plane whether it ran with another store. If so, returns a reachable peer.
///
/// The usual data-loss detection fails once all other nodes in the founder's `replicas` have new
/// ids, because no peer accepts the founder as a node. It can still connect as a client.
async fn find_earlier_store(config: &Config, node: &Node<NodeState>) -> Option<NodeId> {
    let (store, address) = (node.store()?.id(), config.advertised());
    let is_new = || node.cluster().identity().cluster.is_none();
    loop {
        sleep(FOUNDING_TIME).await;
        if !is_new() {
            return None;
        }
        let seeds: Vec<_> = config.peers().into_values().collect();
        let client = join::client(config, &seeds).ok()?;
        let registry = Registry::new(client.clone(), Vec::new());
        registry.refresh().await;
        let peer = client.peers().into_iter().find(|&it| client.is_reachable(it));
        client.stop().await;
        let own = registry.nodes().into_iter().find(|it| it.id == node.id()).map(|it| it.info);
        let has_run = own.is_some_and(|it| it.peer_address == address && it.store != store);
        if has_run && is_new() && peer.is_some() {
            return peer;
        }
    }
}

impl Forgotten {
    /// Performs step 1: writes the marker. `by` is the peer that detected the loss.
    pub(super) fn note(config: &Config, node: &Node<NodeState>, by: NodeId) -> Result<(), Failure> {
        tracing::error!(witness = by.0, "this node has forgotten data, and joins as a new node");
        let others = node.peers().into_iter().filter(|&it| it != by);
        let seeds = [by].into_iter().chain(others).filter_map(|it| node.address(it)).collect();
        let is_empty = store::identity(&config.data_dir).is_none_or(|it| it.cluster.is_none());
        Self { node: node.id().0, seeds, has_joined: false, is_empty }.write(&config.data_dir)
    }

    fn write(&self, data_dir: &Path) -> Result<(), Failure> {
        let text = toml::to_string(self).expect("numbers and names are TOML");
        store::write_durably(data_dir, store::FORGOTTEN, &text).map_err(|it| unusable(data_dir, it))
    }

    fn read(data_dir: &Path) -> Result<Option<Self>, Failure> {
        let path = data_dir.join(store::FORGOTTEN);
        if !files().exists(&path) {
            return Ok(None);
        }
        let text = files().read_text(&path).map_err(|it| unusable(data_dir, it))?;
        toml::from_str(&text).map(Some).map_err(|it| unusable(data_dir, it.message()))
    }

    /// Performs step 1 for a founder whose store has no cluster id although one of its seeds is in
    /// a cluster.
    ///
    /// No node can have joined a founder that has no cluster id. The store must therefore be an old
    /// copy, and starting on it would found a second cluster. The usual data-loss detection cannot
    /// catch this, because the store knows no peers.
    async fn note_unsettled_founder(config: &Config) -> Result<(), Failure> {
        let data_dir = &config.data_dir;
        let is_unsettled = store::identity(data_dir).is_some_and(|it| it.cluster.is_none());
        let seeds: Vec<_> =
            config.join.iter().filter(|it| **it != config.advertised()).cloned().collect();
        if !is_unsettled || seeds.is_empty() || !files().exists(&data_dir.join(FOUNDED)) {
            return Ok(());
        }
        let client = join::client(config, &seeds)?;
        let has_cluster = client.connected(ASK_TIMEOUT).await.is_ok();
        client.stop().await;
        let Some(node) = store::configured_id(data_dir).filter(|_| has_cluster) else {
            return Ok(());
        };
        tracing::error!("this node has forgotten data, and joins as a new node");
        Self { node, seeds, has_joined: false, is_empty: false }.write(data_dir)
    }

    /// Performs step 2 if there is a marker, and returns the marker for step 3.
    pub(super) async fn rejoin(config: &Config) -> Result<Option<Self>, Failure> {
        if Self::read(&config.data_dir)?.is_none() {
            Box::pin(Self::note_unsettled_founder(config)).await?;
        }
        let mut note = Self::read(&config.data_dir)?;
        let Some(pending) = note.as_mut().filter(|it| !it.has_joined) else { return Ok(note) };
        let seeds = [&pending.seeds[..], &config.join].concat();
        let joining = async {
            pending.await_release(config, &seeds).await?;
            join::ask(config, &seeds).await
        };
        let joined = joining.await.map_err(|failure| {
            let Failure::NoAnswer(why) = failure else { return failure };
            Failure::NoAnswer(format!(
                "node {} has forgotten data, so it must join as a new node: {why}. If the others have \
                 lost their majority for good, see `ringleader recover` and its `--keep-store`",
                pending.node
            ))
        })?;
        if let Some(kept) = store::aside::set_aside(config)? {
            tracing::warn!(directory = %kept.display(), "kept the outdated store");
        }
        joined.write(&config.data_dir)?;
        pending.has_joined = true;
        pending.write(&config.data_dir)?;
        Ok(note)
    }

    /// Waits until the cluster can do without the store.
    async fn await_release(&self, config: &Config, seeds: &[String]) -> Result<(), Failure> {
        let (node, mut wait) = (NodeId(self.node), join::Wait::new(config));
        loop {
            let client = join::client(config, seeds)?;
            let registry = Registry::new(client.clone(), Vec::new());
            let need = match client.connected(ASK_TIMEOUT).await {
                Ok(_) => discard::need_of(&registry, node).await,
                Err(why) => Need::Kept(why),
            };
            let elsewhere = client.address(node).filter(|it| *it != config.advertised());
            let is_copy =
                elsewhere.is_some() && discard::probe(client.clone(), node).await.is_some();
            client.stop().await;
            match need {
                _ if is_copy => {
                    return Err(copies::refusal(config, node, &elsewhere.unwrap_or_default()));
                }
                // A wiped node has no data that the cluster could need.
                _ if self.is_empty => return Ok(()),
                Need::None => return Ok(()),
                Need::Kept(why) => {
                    let why = format!("its store stays, because {why}");
                    if !wait.goes_on(&why) {
                        return Err(Failure::NoAnswer(why));
                    }
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Performs step 3: drains the old id and removes the marker.
    ///
    /// The old id is not drained if the control plane records another address for it. This node may
    /// then be a copy of a node that still has all its data.
    pub(super) async fn drain(self, registry: Registry, data_dir: PathBuf, address: String) {
        let node = NodeId(self.node);
        while !registry.refresh().await {
            sleep(RETRY_DELAY).await;
        }
        let recorded =
            registry.nodes().into_iter().find(|it| it.id == node).map(|it| it.info.peer_address);
        let elsewhere = recorded.filter(|it| !it.is_empty() && *it != address);
        if let Some(address) = &elsewhere {
            tracing::warn!(
                "node {node} was at {address}; if it is gone for good, run `ringleader drain --node {node}`"
            );
        }
        // A control plane of an earlier release gives a joined node its old id again, and that id
        // must not be drained.
        while node != registry.node().id() && elsewhere.is_none() {
            match registry.ask(&Request::Drain { node, cancel: false }, ASK_TIMEOUT).await {
                Some(Response::Done | Response::Refused(Refusal::UnknownNode(_))) => break,
                _ => sleep(RETRY_DELAY).await,
            }
        }
        // Ignore a failure: a leftover marker only causes this step to be repeated.
        let _ = files().remove_file(&data_dir.join(store::FORGOTTEN));
    }

    /// Makes the peers accept the outdated store as it is, instead of performing step 2.
    pub(super) async fn overrule(config: &Config) -> Result<(), Failure> {
        let data_dir = &config.data_dir;
        let note = Self::read(data_dir)?.filter(|it| !it.has_joined && store::exists(data_dir));
        let Some(Self { node, seeds, .. }) = note else {
            return Err(Failure::Configuration(format!(
                "--keep-store: {} holds no store that its peers have refused",
                data_dir.display()
            )));
        };
        let client = join::client(config, &[&seeds[..], &config.join].concat())?;
        store::aside::keep(data_dir, epoch::ask(client, NodeId(node)).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_version_1_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let stored = "node = 2\nseeds = [\"db-0:7000\"]\nhas_joined = false\nis_empty = true\n";
        std::fs::write(directory.path().join("forgotten.toml"), stored).unwrap();
        let note = Forgotten::read(directory.path()).unwrap().unwrap();
        assert_eq!((note.node, note.has_joined, note.is_empty), (2, false, true));
        assert_eq!(note.seeds, ["db-0:7000"]);
    }
}
