//! Prevents a node from encrypting its store with a master key that differs from that of its peers.
//!
//! Converting a store to encrypted form cannot be undone. The cluster records which master key it
//! uses, but a node that was stopped before that happened has no copy of the record. Such a node
//! therefore asks the peers that it can reach through its seeds. If no peer answers, the node
//! converts its store anyway, because all nodes may be starting at the same time.

use super::join::Joined;
use ringleader_backend::cluster_settings;
use ringleader_cluster::settings::Report;
use ringleader_cluster::store;
use ringleader_config::Config;
use ringleader_config::tls::NodeTls;
use ringleader_group_state::NodeState;
use ringleader_node::Node;
use ringleader_protocols::host::NodeId;
use ringleader_system::exit::Failure;
use ringleader_system::task::concurrently;
use ringleader_system::while_connecting;
use std::time::Duration;
use tokio::time::sleep;

/// How long a starting node waits for the first connection, and then again for the answers.
const WAIT_MAX: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Fails if the store is about to be encrypted and the peers' reports show that the key is wrong.
/// This function writes nothing.
pub(super) async fn check_conversion(config: &Config) -> Result<(), Failure> {
    if !store::encryption::has_unconfirmed_key(config) {
        return Ok(());
    }
    let joined = Joined::read(config)?;
    let mut seeds: Vec<_> = config.peers().into_values().chain(config.join.clone()).collect();
    seeds.extend(joined.iter().flat_map(Joined::seeds));
    // Skip the check if the cluster's id is unknown, because a wrong seed could then lead to
    // another cluster.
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

/// Compares this node's key with those of its peers before a join or a repair creates a store. The
/// comparison is needed only if the peer that sent `report` has no record of the cluster's key.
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
