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
    /// Its replicas, one of each group.
    pub replicas: Vec<Hosted<S>>,
    /// To be polled for as long as it is to run.
    pub running: Running,
}

/// Starts a node from what its disk holds: a replica for each state, in as many groups of the same nodes.
/// They share the log, the links and the thread; a node that leads one group need not lead another. Its
/// tasks live on the current `LocalSet`.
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

/// Starts a node as [`start`] does, but one that knows its cluster: it refuses nodes of other clusters,
/// and nodes without the cluster's secret.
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
