//! Asks the cluster whether it can do without a node's store, before a repair or a rejoin discards
//! that store.

use bytes::Bytes;
use ringleader_cluster::control::census::{Evidence, Groups};
use ringleader_cluster::control::messages::{Request, Response, decode};
use ringleader_cluster::control::{ASK_TIMEOUT, Registry};
use ringleader_cluster::peer_service::PeerService;
use ringleader_group_state::NodeState;
use ringleader_node::Node;
use ringleader_protocols::history::{Ground, may_discard};
use ringleader_protocols::host::NodeId;
use ringleader_system::task::concurrently;
use ringleader_system::while_connecting;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

/// How long a node may take to accept a connection and to answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The cluster's answer to whether it still needs the store of a stopped node.
pub(super) enum Need {
    /// Every group works without the store.
    None,
    /// The store must be kept, for the given reason.
    Kept(String),
}

/// Returns the id of a node's store, if the node answers.
pub(super) async fn probe(client: Node<NodeState>, node: NodeId) -> Option<(NodeId, u64)> {
    let asking = async {
        while !client.is_reachable(node) {
            sleep(POLL_INTERVAL).await;
        }
        client.call(node, PeerService::StoreId.into(), Bytes::new()).await.ok()
    };
    let answer = while_connecting(PROBE_TIMEOUT, asking).await??;
    Some((node, decode::<Option<u64>>(&answer)??))
}

/// Returns the groups that cannot work without `node`, or `None` if the control plane does not
/// answer.
async fn groups_in_need(registry: &Registry, node: NodeId) -> Option<Groups> {
    if !registry.refresh().await {
        return None;
    }
    let others = registry.nodes().into_iter().filter(|it| it.id != node);
    let probes =
        concurrently(others.map(|it| probe(registry.node().clone(), it.id)).collect()).await;
    let evidence = Evidence {
        full: BTreeSet::new(),
        prober: node,
        answered: probes.into_iter().flatten().collect(),
        lagging: BTreeSet::new(),
    };
    let Response::Census(mut census) =
        registry.ask(&Request::Census(evidence), ASK_TIMEOUT).await?
    else {
        return None;
    };
    Some(census.nodes.remove(&node).unwrap_or_default().needed_by)
}

/// Asks the cluster whether it needs the store of `node`, without retrying. `registry` must belong
/// to a client that has connected to the cluster.
pub(super) async fn need_of(registry: &Registry, node: NodeId) -> Need {
    let needed_by = groups_in_need(registry, node).await;
    match needed_by {
        _ if may_discard(Ground::Replaced {
            groups_in_need: needed_by.as_ref().map(|it| it.count),
        }) =>
        {
            Need::None
        }
        Some(groups) => {
            Need::Kept(format!("too few up-to-date replicas of {groups} answer without it"))
        }
        None => Need::Kept(
            "the control plane does not answer, so nobody can tell what needs it".to_owned(),
        ),
    }
}
