//! Superseded ways to start a node, with a fixed set of groups. [`Node::start`] replaces them.

use crate::client::Hosted;
use crate::error::NodeError;
use crate::node::Node;
use crate::peer::Cluster;
use crate::start::{NodeOptions, Options, Running, start_node};
use ringleader_replica::ReplicatedState;
use ringleader_replica::host::States;
use ringleader_storage::wal::{Recovered, Wal};
use tokio::net::TcpListener;

/// A node that was started.
pub struct Started<S: ReplicatedState> {
    /// The node's replicas, one for each group.
    pub replicas: Vec<Hosted<S>>,
    /// The future that runs the node. It must be polled for as long as the node is to run.
    pub running: Running,
}

/// Starts a node from the contents of its disk. Each of `states` becomes the replica of a separate
/// group, and all groups have the same member nodes. The replicas share the log, the links and the
/// thread, but each group elects its own leader. The node's tasks run on the current `LocalSet`.
///
/// # Errors
/// When the disk does not hold the state of a replica, or no thread can be started.
///
/// # Panics
/// Outside of a `LocalSet` of a tokio runtime with I/O and time.
pub fn start<S: ReplicatedState + 'static>(
    options: Options,
    wal: Wal,
    recovered: &Recovered,
    states: Vec<S>,
    listener: TcpListener,
) -> Result<Started<S>, NodeError> {
    start_node(
        (options, None, None),
        (None, None),
        (wal, recovered),
        States::Fixed(states),
        listener.into(),
    )
    .map(started)
}

/// Like [`start`], but also takes the cluster's identity, so that the node refuses peers that
/// belong to another cluster or lack the cluster's secret.
///
/// # Errors
/// As for [`start`].
///
/// # Panics
/// As for [`start`].
pub fn start_in_cluster<S: ReplicatedState + 'static>(
    options: Options,
    cluster: Cluster,
    wal: Wal,
    recovered: &Recovered,
    states: Vec<S>,
    listener: TcpListener,
) -> Result<Started<S>, NodeError> {
    let options = NodeOptions::new(options, cluster);
    Node::start(options, wal, recovered, States::Fixed(states), listener).map(started)
}

fn started<S: ReplicatedState + 'static>((node, running): (Node<S>, Running)) -> Started<S> {
    let replicas = node.groups().into_iter().map(|group| node.group(group, &[])).collect();
    Started { replicas, running }
}
