//! `serve --join`: a node that no configuration lists asks a running cluster for its id.
//!
//! The answer is kept in `DATA_DIR/joined.toml`, which is written before the store is made. A joined node's
//! replicas are tied to the id of its store, so it may always begin again with an empty directory.

use super::endpoint;
use crate::config::Config;
use crate::config::placement::JOINED as FILE;
use crate::config::tls::NodeTls;
use crate::control::messages::{Request, Response};
use crate::control::{self, Registry};
use crate::exit::Failure;
use crate::node::cluster_settings;
use crate::store;
use crate::system::files;
use ringleader_core::control::Refusal;
use ringleader_core::host::NodeId;
use ringleader_node::{Cluster, Node};
use ringleader_state::NodeState;
use ringleader_wire::cluster::{FeatureLevel, Identity};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a node tries to join. The cluster may be starting too.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// How long one attempt waits for a connection, and then for an answer.
const ATTEMPT: Duration = Duration::from_secs(3);

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// What the cluster returned to a node when it joined.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Joined {
    pub(super) node: u64,
    /// The number of home groups.
    pub(super) groups: u32,
    cluster: String,
    /// The other nodes at that time.
    peers: Vec<(u64, String)>,
    /// The cluster's settings at that time. They are this node's defaults.
    settings: toml::Table,
}

impl Joined {
    /// The id that the data directory holds, or a new one if the configuration asks to join. `None` for a
    /// node that the configuration lists.
    pub(super) async fn obtain(config: &Config) -> Result<Option<Self>, Failure> {
        let path = config.data_dir.join(FILE);
        let unusable = |error: &dyn std::fmt::Display| {
            Failure::Storage(format!("storage {}: {error}", path.display()))
        };
        match files().read_text(&path) {
            Ok(text) => {
                return toml::from_str(&text).map(Some).map_err(|it| unusable(&it.message()));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if config.join.is_some() => return Err(unusable(&error)),
            // Opening the store says what is wrong with the directory.
            Err(_) => {}
        }
        let Some(seed) = &config.join else { return Ok(None) };
        if store::exists(&config.data_dir) {
            return Err(Failure::Configuration(format!(
                "join: {} holds the store of a node that did not join; a new node needs an empty data_dir",
                config.data_dir.display()
            )));
        }
        // Before the cluster hears of a node that could not start.
        files().create_directories(&config.data_dir).map_err(|error| unusable(&error))?;
        let joined = ask(config, seed).await?;
        let text = toml::to_string(&joined).expect("numbers and names are TOML");
        store::write_durably(&config.data_dir, FILE, &text).map_err(|error| unusable(&error))?;
        tracing::info!(id = joined.node, "joined the cluster");
        Ok(Some(joined))
    }

    /// Tells a node that has just started about its cluster.
    pub(super) fn introduce(self, node: &Node<NodeState>) -> Result<(), Failure> {
        let id = self.cluster.parse().ok();
        if id.is_none() || !node.cluster().learn(Identity::new(id, FeatureLevel::THIRD)) {
            return Err(Failure::Storage(format!("{FILE} and node.toml name different clusters")));
        }
        // The store's addresses are newer.
        if node.peers().is_empty() {
            for (peer, address) in self.peers {
                node.set_address(NodeId(peer), address);
            }
        }
        Ok(())
    }
}

async fn ask(config: &Config, seed: &str) -> Result<Joined, Failure> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        let unknown = Identity::new(None, FeatureLevel::FIRST);
        let cluster = Cluster::new(unknown, config.peer_secret()?.as_deref());
        let tls = config.peer_tls.as_ref().map(NodeTls::load).transpose()?;
        let failure = match peer_address(seed).await {
            Ok(address) => {
                let client = Node::client(vec![address], cluster, tls);
                let answer = attempt(config, &client).await;
                client.stop().await;
                match answer {
                    Ok(joined) => return Ok(joined),
                    Err(failure) => failure,
                }
            }
            Err(error) => Failure::NoAnswer(error.to_string()),
        };
        let is_late = Instant::now() >= deadline;
        match failure {
            Failure::NoAnswer(why) if is_late => {
                return Err(Failure::NoAnswer(format!("cannot join {seed}: {why}")));
            }
            Failure::NoAnswer(why) => tracing::warn!(seed, why, "cannot join yet"),
            failure @ (Failure::Configuration(_) | Failure::Storage(_)) => return Err(failure),
        }
        sleep(RETRY_DELAY).await;
    }
}

/// The peer address of the node whose API or peer address this is.
async fn peer_address(seed: &str) -> io::Result<String> {
    match endpoint::plain_status(seed).await {
        Ok(status) => status["peer_address"].as_str().map(str::to_owned).ok_or_else(|| {
            io::Error::other("it names no peer address: it is a router, or of an older release")
        }),
        Err(error) if seed.contains("://") => Err(error),
        Err(_) => Ok(seed.to_owned()),
    }
}

/// The other nodes. A new control plane has not heard from the founders yet, so the seed's peers count too.
fn with_known_peers(
    client: &Node<NodeState>,
    own: NodeId,
    registered: Vec<(NodeId, String)>,
) -> Vec<(u64, String)> {
    let known = client.peers().into_iter().filter_map(|it| Some((it, client.address(it)?)));
    let all: BTreeMap<_, _> = known.chain(registered).filter(|it| it.0 != own).collect();
    all.into_iter().map(|(id, address)| (id.0, address)).collect()
}

async fn attempt(config: &Config, client: &Node<NodeState>) -> Result<Joined, Failure> {
    let peer = client.connected(ATTEMPT).await.map_err(Failure::NoAnswer)?;
    let Some(shared) = cluster_settings::ask(client, peer).await else {
        return Err(Failure::NoAnswer("the node does not report its settings".to_owned()));
    };
    if shared.requires_signatures && config.credentials.is_none() {
        return Err(Failure::Configuration(
            "credentials: the cluster requires signed requests, so this node needs the setting too"
                .to_owned(),
        ));
    }
    let registry = Registry::new(client.clone(), Vec::new());
    // The store's id makes the request repeatable, also after a restart.
    let info = control::node_info(config, store::reserve_id(&config.data_dir)?);
    let answer = registry.ask(&Request::Join(info), ATTEMPT).await;
    match (answer, client.cluster().identity().cluster) {
        (Some(Response::Joined { node, home_groups, peers }), Some(cluster)) => Ok(Joined {
            node: node.0,
            groups: home_groups,
            cluster: cluster.to_string(),
            peers: with_known_peers(client, node, peers),
            settings: shared.inherited,
        }),
        (Some(Response::Refused(refusal @ Refusal::AddressInUse(other))), _) => {
            // A joined node that has just lost its store gets its id back once it counts as silent.
            Err(if other.configured().is_some() {
                Failure::Configuration(format!("join: {refusal}; drain it first, or use `repair`"))
            } else {
                Failure::NoAnswer(refusal.to_string())
            })
        }
        _ => Err(Failure::NoAnswer(
            "the control plane does not answer; it needs a majority and feature level 3".to_owned(),
        )),
    }
}
