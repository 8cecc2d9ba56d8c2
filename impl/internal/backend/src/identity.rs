//! Assigns the cluster's id, raises its feature level, and keeps both in the store.
//!
//! The leader of group 0 proposes a log entry for the id, and another once every member runs a release
//! that supports a higher level. The other nodes learn the result by applying it, or from a peer.
//!
//! A node never runs below [`FeatureLevel::OLDEST`], even if its directory is older. It needs no
//! entry for that level, because it exchanges nothing with a release that lacks it.

use ringleader_cluster::control::Registry;
use ringleader_cluster::store;
use ringleader_group_state::NodeState;
use ringleader_node::{Cluster, Hosted};
use ringleader_protocols::control;
use ringleader_protocols::host::NodeId;
use ringleader_replica::Role;
use ringleader_system::limits::{IDENTITY_POLL_INTERVAL, IDENTITY_RETRY_DELAY};
use ringleader_system::{Random, Work, blocking};
use ringleader_wire::cluster::{ClusterId, FeatureLevel, Identity};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::sleep;

/// How long a leader waits for routers to connect before it raises the feature level. This is
/// several times what a router takes to reconnect.
const ROUTER_CONNECTION_MAX: Duration = Duration::from_secs(2);

/// Runs until the cluster has an id and the highest level that this release supports.
pub(crate) async fn settle(registry: Registry, first: Hosted<NodeState>) {
    let (node, cluster) = (registry.node(), registry.node().cluster());
    while !cluster.is_settled() {
        let known = cluster.identity();
        // Most features need the id, so it does not wait for the members that hold the level back.
        if first.handle.status().role == Role::Leader
            && (known.cluster.is_none() || may_raise(&registry).await)
        {
            let identity = match known.cluster {
                None => Identity::new(Some(ClusterId::from_bytes(Random::secret())), known.level),
                id => Identity::new(id, FeatureLevel::SUPPORTED),
            };
            let entry = ringleader_group_state::cluster::raise(identity);
            // Ignore the outcome. The read below shows what was actually applied.
            first.handle.write(entry).await;
        }
        if let Some(Ok(recorded)) = first.reader.read_eventual(NodeState::identity)
            && !cluster.learn(recorded)
        {
            tracing::error!(?recorded, "the log belongs to another cluster than node.toml");
            return;
        }
        // Wake the store, because the identity record may have to be read from disk first.
        node.wake_store();
        sleep(IDENTITY_POLL_INTERVAL).await;
    }
}

/// Returns the identity that a starting node announces to its peers.
///
/// A founder's new store has the highest feature level. If that founder has rejoined as a new node,
/// however, its cluster may still have nodes of an older release, so it announces the oldest level.
pub(crate) fn at_start(stored: Identity, has_joined: bool) -> Identity {
    let is_new = has_joined && stored.cluster.is_none();
    if is_new { Identity::new(None, FeatureLevel::OLDEST) } else { stored }
}

async fn may_raise(registry: &Registry) -> bool {
    let node = registry.node();
    // The control plane has no records of routers. Give them time to connect, in case this leader
    // has only just started.
    let all_support = || {
        let mut records = registry.nodes();
        records.retain(|it| it.state != control::NodeState::Removed && it.info.store != 0);
        let mut connected = BTreeMap::from_iter(node.supported_levels());
        connected.insert(node.id(), FeatureLevel::SUPPORTED);
        is_supported(FeatureLevel::SUPPORTED, records.iter().map(|it| it.id), &connected)
    };
    let was_supported = all_support();
    sleep(ROUTER_CONNECTION_MAX).await;
    was_supported && registry.refresh().await && all_support()
}

/// Returns whether `level` may be used: every member that has ever run is connected, and every
/// connected node and router supports it. `connected` includes this node.
fn is_supported(
    level: FeatureLevel,
    mut members: impl Iterator<Item = NodeId>,
    connected: &BTreeMap<NodeId, FeatureLevel>,
) -> bool {
    members.all(|it| connected.contains_key(&it)) && connected.values().all(|&it| it >= level)
}

/// Writes each change of the identity to the store, for as long as the node runs. A node that stops
/// before the write learns the change again after its restart.
pub(crate) async fn store_changes(cluster: Cluster, mut stored: Identity, data_dir: PathBuf) {
    let mut changes = cluster.changes();
    while let Ok(identity) = changes.wait_for(|it| *it != stored).await.map(|it| *it) {
        let data_dir = data_dir.clone();
        match blocking(Work::Write, move || store::record(&data_dir, identity)).await {
            Ok(()) => {
                let id = identity.cluster.map(|it| it.to_string());
                tracing::info!(id, feature_level = %identity.level, "cluster identity");
                stored = identity;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot store the cluster's identity");
                sleep(IDENTITY_RETRY_DELAY).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_level_waits_for_every_member_and_every_connected_router() {
        let allows = |connected: &[(u64, u32)]| {
            let connected = connected.iter().map(|it| (NodeId(it.0), FeatureLevel::new(it.1)));
            is_supported(FeatureLevel::new(9), (0..2).map(NodeId), &connected.collect())
        };
        assert!(allows(&[(0, 9), (1, 9)]));
        assert!(!allows(&[(0, 9)]), "a member is down");
        assert!(!allows(&[(0, 9), (1, 8)]), "a member is not upgraded");
        assert!(!allows(&[(0, 9), (1, 9), (1 << 63, 8)]), "a router is not upgraded");
    }
}
