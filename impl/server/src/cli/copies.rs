//! Prevents a node from starting on a copy of another node's data directory while the original node
//! is running.
//!
//! The two nodes would have the same id, and their peers would treat the one that has written less
//! as outdated. A copied directory looks the same as the directory of a node that has moved. The
//! only way to tell them apart is to check whether the node still answers at the address of its
//! last start.

use super::join::Joined;
use ringleader_cluster::store;
use ringleader_config::Config;
use ringleader_config::tls::NodeTls;
use ringleader_node::founding::node_at;
use ringleader_protocols::host::NodeId;
use ringleader_system::exit::Failure;
use ringleader_system::files;

/// The file in the data directory that records the node's peer address at its last start.
const FILE: &str = "address.txt";

/// Returns the error for a data directory whose node is already running at another address.
pub(super) fn refusal(config: &Config, node: NodeId, address: &str) -> Failure {
    Failure::Configuration(format!(
        "{} is a copy of the directory of node {node}, which runs at {address}; a new node needs an empty data_dir \
         and an address of its own",
        config.data_dir.display()
    ))
}

/// Returns an error if the node that owns this data directory is already running. Call this before
/// opening the peer port.
pub(super) async fn find_original(config: &Config) -> Option<Failure> {
    let identity = store::identity(&config.data_dir).filter(|it| it.cluster.is_some())?;
    let own = NodeId(Joined::read(config).ok()?.map_or(config.id.into(), |it| it.node));
    let address =
        files().read_text(&config.data_dir.join(FILE)).unwrap_or_else(|_| config.advertised());
    let tls = config.peer_tls.as_ref().map(NodeTls::load).transpose().ok()?;
    let cluster = config.cluster(identity).ok()?;
    let found = node_at(&address, &cluster, tls.as_ref()).await;
    (found == Some(own)).then(|| refusal(config, own, &address))
}

/// Records the peer address with which the node is starting.
pub(super) fn note_address(config: &Config) {
    let address = config.advertised();
    if files().read_text(&config.data_dir.join(FILE)).ok().as_ref() != Some(&address)
        && let Err(error) = store::write_durably(&config.data_dir, FILE, &address)
    {
        tracing::warn!(%error, "cannot write {FILE}");
    }
}
