//! Keeps a copy of a data directory from starting while the node that it was copied from runs.
//!
//! Both would have the same id, and the peers would take whichever of them has written less for outdated. A copy
//! cannot be told from a node that has moved, except by asking at the address of the last start.

use super::join::Joined;
use ringleader_cluster::store;
use ringleader_core::host::NodeId;
use ringleader_node::founding::node_at;
use ringleader_platform::config::Config;
use ringleader_platform::config::tls::NodeTls;
use ringleader_platform::exit::Failure;
use ringleader_platform::system::files;

/// The file with the peer address of the last start.
const FILE: &str = "address.txt";

/// The error for a directory whose node runs at another place.
pub(super) fn refusal(config: &Config, node: NodeId, address: &str) -> Failure {
    Failure::Configuration(format!(
        "{} is a copy of the directory of node {node}, which runs at {address}; a new node needs an empty data_dir \
         and an address of its own",
        config.data_dir.display()
    ))
}

/// Returns the error if the node of this directory answers already. Call it before the peer port is open.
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

/// Records the address of this start.
pub(super) fn note_address(config: &Config) {
    let address = config.advertised();
    if files().read_text(&config.data_dir.join(FILE)).ok().as_ref() != Some(&address)
        && let Err(error) = store::write_durably(&config.data_dir, FILE, &address)
    {
        tracing::warn!(%error, "cannot write {FILE}");
    }
}
