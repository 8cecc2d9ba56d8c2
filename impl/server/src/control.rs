//! The control plane in a running node. Its decisions are made by [`ringleader_core::control`].
//!
//! | module | runs on | job |
//! |---|---|---|
//! | [`birth`] | the leader of group 0 | creates the control group |
//! | [`leader`] | the leader of the control group | runs the planner and answers requests |
//! | [`agent`] | every node | reports the local replicas and takes the planner's steps |
//! | [`registry`] | every node and router | caches nodes, home groups and values; finds the leader |
//! | [`directory`] | every node and router | looks up partitions |

mod agent;
mod birth;
mod directory;
mod leader;
pub(crate) mod messages;
mod registry;
mod thresholds;

pub(crate) use directory::Directory;
pub(crate) use registry::{PATIENCE, PutError, Registry};

use crate::admission::Admission;
use crate::config::Config;
use ringleader_core::control::{NodeInfo, NodeRecord, Policy};
use ringleader_core::host::NodeId;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_state::NodeState;
use std::rc::Rc;
use std::time::Duration;
use thresholds::Thresholds;
use tokio::task::spawn_local;

type Node = ringleader_node::Node<NodeState>;

/// A node reports at least this often.
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Starts the control plane's tasks on a node. A stand-alone router only compares its clock.
pub(crate) fn start(node: &Node, config: &Config, admission: Option<Rc<Admission>>) -> Registry {
    crate::clock::start(node);
    let Some(store) = node.store() else { return Registry::new(node.clone(), Vec::new()) };
    let info = node_info(config, store.id());
    let registry = Registry::new(node.clone(), presumed_nodes(node.id(), config, &info));
    let splits = Thresholds { bytes: config.split_bytes, load: config.split_load };
    let interval = (Duration::from_secs(config.heal_after) / 4).min(REPORT_INTERVAL_MAX);
    let mut policy = Policy::healing_after(Tick(config.heal_after.saturating_mul(1_000_000)));
    policy.home_groups = config.groups;
    policy.rebalance = config.rebalance;
    let configured = config.replicas.iter().map(|it| it.id).chain(config.log_replicas.clone());
    policy.configured = configured.map(ReplicaId).collect();
    run(node, birth::run(registry.clone()));
    run(node, leader::run(node.clone(), policy));
    run(node, agent::run(registry.clone(), info, splits, interval, admission));
    registry
}

/// Runs a task until it ends or the node stops.
fn run(node: &Node, task: impl Future<Output = ()> + 'static) {
    let node = node.clone();
    spawn_local(async move {
        tokio::select! {
            () = task => {}
            () = node.stopped() => {}
        }
    });
}

/// What this node says about itself.
pub(crate) fn node_info(config: &Config, store: u64) -> NodeInfo {
    let mut info = NodeInfo::new(store, config.zone.as_deref().unwrap_or_default());
    info.weight = if config.log_replicas.contains(&config.id) { 0 } else { config.weight };
    info.peer_address = config.advertised();
    info.api_address = config.api_address.to_string();
    info
}

/// The nodes that the configuration names. They stand in for records that the control plane has not sent.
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
