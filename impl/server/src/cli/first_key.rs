//! Keeps a node from encrypting its store with another master key than its peers have.
//!
//! A conversion cannot be undone, and a node that was stopped before the cluster recorded its key has not stored that
//! record. So such a node asks the peers that its seeds lead to. If none answers, it converts,
//! because all nodes may be starting together.

use super::join::Joined;
use ringleader_cluster::settings::Report;
use ringleader_cluster::store;
use ringleader_core::host::NodeId;
use ringleader_frontend::node::cluster_settings;
use ringleader_node::Node;
use ringleader_platform::config::Config;
use ringleader_platform::config::tls::NodeTls;
use ringleader_platform::exit::Failure;
use ringleader_platform::system::task::concurrently;
use ringleader_platform::system::while_connecting;
use ringleader_state::NodeState;
use std::time::Duration;
use tokio::time::sleep;

/// How long a start waits for the first connection, and then for the answers.
const WAIT_MAX: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Fails if the store is about to be converted, and the peers show that the key is wrong. It writes nothing.
pub(super) async fn check_conversion(config: &Config) -> Result<(), Failure> {
    if !store::encryption::has_unconfirmed_key(config) {
        return Ok(());
    }
    let joined = Joined::read(config)?;
    let mut seeds: Vec<_> = config.peers().into_values().chain(config.join.clone()).collect();
    seeds.extend(joined.iter().flat_map(Joined::seeds));
    // Without the cluster's id, a wrong seed could lead to another cluster.
    let identity = store::identity(&config.data_dir).filter(|it| it.cluster.is_some());
    let Some(identity) = identity.filter(|_| !seeds.is_empty()) else { return Ok(()) };
    let tls = config.peer_tls.as_ref().map(NodeTls::load).transpose()?;
    let client = Node::client(seeds, config.cluster(identity)?, tls);
    client.set_port_lookup(super::join::peer_address);
    let own = NodeId(joined.map_or(config.id.into(), |it| it.node));
    let is_connected = client.connected(WAIT_MAX).await.is_ok();
    let checked = if is_connected { compare(config, &client, Some(own)).await } else { Ok(()) };
    client.stop().await;
    checked
}

/// Makes the same check before a join or a repair, if the peer that has sent `report` knows of no recorded key.
pub(super) async fn check_new_store(
    config: &Config,
    client: &Node<NodeState>,
    own: Option<NodeId>,
    report: &Report,
) -> Result<(), Failure> {
    if report.agreed.master_key.is_none() && store::encryption::has_unconfirmed_key(config) {
        compare(config, client, own).await?;
    }
    Ok(())
}

async fn compare(
    config: &Config,
    client: &Node<NodeState>,
    own: Option<NodeId>,
) -> Result<(), Failure> {
    let peers = client.peers().into_iter().filter(|&it| Some(it) != own);
    let answers = concurrently(peers.map(|it| ask(client.clone(), it)).collect()).await;
    let reports: Vec<_> = answers.into_iter().flatten().collect();
    Report::check_first_key(&reports, config).map_err(Failure::Configuration)
}

async fn ask(client: Node<NodeState>, peer: NodeId) -> Option<Report> {
    let asking = async {
        while !client.is_reachable(peer) {
            sleep(POLL_INTERVAL).await;
        }
        cluster_settings::ask(&client, peer).await
    };
    Some(while_connecting(WAIT_MAX, asking).await??.report)
}
