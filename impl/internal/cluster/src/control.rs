//! The control plane in a running node. Its decisions are made by [`ringleader_protocols::control`].
//!
//! | module | runs on | job |
//! |---|---|---|
//! | [`bootstrap`] | the leader of group 0 | creates the control group |
//! | [`leader`] | the leader of the control group | runs the planner and answers requests |
//! | [`census`] | the leader of the control group | sums up the health of all groups |
//! | [`agent`] | every node | reports the local replicas and executes the planner's steps |
//! | `registry` | every node and router | caches nodes, home groups and values; finds the leader |
//! | [`history`] | every node and router | provides the cluster's era and the findings of its checks |
//! | [`directory`] | every node and router | looks up partitions |

mod agent;
mod bootstrap;
pub mod census;
mod counting;
mod directory;
mod founding;
pub mod history;
mod leader;
pub mod messages;
mod registry;
mod spread;
mod thresholds;

pub use directory::Directory;
pub use registry::{ASK_TIMEOUT, PutError, Registry};

use ringleader_config::Config;
use ringleader_config::address::Address;
use ringleader_config::origin::founders;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_group_state::NodeState;
use ringleader_protocols::control::{Cut, Extent, NodeInfo, NodeRecord, Policy, RangeReport};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_system::task::{spawn, spawn_until_stopped};
use std::rc::Rc;
use std::time::Duration;
use thresholds::Thresholds;
use tokio::time::sleep;

type Node = ringleader_node::Node<NodeState>;

/// The longest interval between a node's reports to the control plane.
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// How often a router asks the control plane for changes to the list of nodes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// The interface through which admission control contributes to a node's reports.
pub trait LoadAdvisor {
    /// Returns the load of the partitions that this node leads, in percent of the node's capacity.
    fn load_percent(&self) -> u32;

    /// Returns whether a partition that this node leads should be split for heat.
    fn is_hot(&self, group: GroupId, extent: &Extent) -> bool;

    /// Returns where to split a partition next, if it covers more of its table than the table's
    /// provisioned throughput allows for one partition.
    fn planned_cut(&self, group: GroupId, extent: &Extent) -> Option<Cut>;

    /// If this node is overloaded, marks the busiest table of a home group to be detached into its
    /// own partition. The control plane can move only partitions.
    fn relieve(&self, group: GroupId, holdings: &mut [RangeReport]);
}

/// Creates the registry of a node or of a stand-alone router.
pub fn registry(node: &Node, config: &Config) -> Registry {
    let presumed = |store| presumed_nodes(node.id(), config, &node_info(config, store));
    let presumed = node.store().map_or_default(|it| presumed(it.id()));
    let registry = Registry::new(node.clone(), presumed);
    // A founder knows whether it waits for others, and listed members begin together.
    let is_newcomer = node.id() >= NodeId::FIRST_JOINED;
    registry.may_be_founding().set(is_newcomer || founders(&config.data_dir) > 1);
    registry
}

/// Starts the control plane's tasks on a node. A stand-alone router only keeps its registry up to date.
pub fn start(registry: &Registry, config: &Config, advisor: Option<Rc<dyn LoadAdvisor>>) {
    let node = registry.node();
    let Some(store) = node.store() else { return drop(spawn(keep_fresh(registry.clone()))) };
    let info = node_info(config, store.id());
    let splits = Thresholds {
        bytes: config.split_bytes,
        load: config.split_load,
        rebalance: config.rebalance,
    };
    let interval = (Duration::from_secs(config.heal_after) / 4).min(REPORT_INTERVAL_MAX);
    let mut policy = Policy::healing_after(Tick(config.heal_after.saturating_mul(1_000_000)));
    policy.home_groups = config.groups;
    // The local value applies until the cluster has recorded its settings.
    policy.home_copies = config.copies.unwrap_or(0);
    policy.log_copies = config.log_copies.unwrap_or(0);
    policy.rebalance = config.rebalance;
    let configured = config.replicas.iter().map(|it| it.id).chain(config.log_replicas.clone());
    policy.configured = configured.map(ReplicaId).collect();
    spawn_until_stopped(node, Box::pin(bootstrap::run(registry.clone())));
    spawn_until_stopped(node, Box::pin(bootstrap::watch(node.clone())));
    spawn_until_stopped(
        node,
        Box::pin(leader::run(registry.clone(), policy, founders(&config.data_dir))),
    );
    let counting = counting::Counting::new(node, config);
    let agent = agent::run(registry.clone(), info, splits, counting, interval, advisor);
    spawn_until_stopped(node, Box::pin(agent));
}

/// Refreshes a router's registry periodically. Nodes do not need this, because they learn of
/// changes from the answers to their reports.
async fn keep_fresh(registry: Registry) {
    loop {
        // Reapply the cached addresses, because a node that the router has connected to in the
        // meantime may have told it about nodes that were removed.
        if registry.refresh().await {
            registry.restore_addresses();
        }
        sleep(REFRESH_INTERVAL).await;
    }
}

/// Returns the description of this node that is sent to the control plane.
pub fn node_info(config: &Config, store: u64) -> NodeInfo {
    let mut info = NodeInfo::new(store, config.zone.as_deref().unwrap_or_default());
    info.weight = if config.log_replicas.contains(&config.id) { 0 } else { config.weight };
    info.peer_address = config.advertised();
    info.api_address = match (&config.api_address, info.peer_address.rsplit_once(':')) {
        // A node that listens on all addresses is reached at the host that its peers use.
        (Address::Ip(bound), Some((host, _))) if bound.ip().is_unspecified() => {
            format!("{host}:{}", bound.port())
        }
        (address, _) => address.to_string(),
    };
    info
}

/// Returns records for the nodes in the configuration. They are used until the control plane has
/// sent its own records for those nodes.
fn presumed_nodes(own: NodeId, config: &Config, info: &NodeInfo) -> Vec<NodeRecord> {
    let others = config.peers().into_iter().map(|(id, address)| {
        let mut info = NodeInfo::new(0, "");
        info.peer_address = address;
        if config.log_replicas.contains(&id.0) {
            info.weight = 0;
        }
        NodeRecord::new(id.into(), info)
    });
    others.chain([NodeRecord::new(own, info.clone())]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_listens_everywhere_reports_its_advertised_host() {
        for (bound, reported) in
            [("0.0.0.0:80", "db:80"), ("[::]:80", "db:80"), ("[::1]:80", "[::1]:80")]
        {
            let addresses = (bound.parse().unwrap(), "db:70".parse().unwrap());
            let config = Config::new(0, "data".into(), addresses, Vec::new());
            assert_eq!(node_info(&config, 1).api_address, reported);
        }
    }
}
