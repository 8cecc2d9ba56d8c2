//! Puts a node together from its configuration and its store.

use crate::cluster;
use crate::config::Config;
use crate::config::tls::NodeTls;
use crate::exit::Failure;
use crate::faults::Injected;
use crate::random::Random;
use crate::service::groups::Groups;
use crate::service::{Service, maintenance};
use crate::store::{REPAIR_ADVICE, Store};
use ringleader_api::Place;
use ringleader_node::{Cluster, NodeError, Options, Running, Started};
use ringleader_replica::Tuning;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::spawn_local;

/// Starts the replicas and their background tasks. Returns what answers clients, and what must be polled
/// for as long as the node is to run.
pub(crate) fn start(
    config: &Config,
    tuning: Tuning,
    store: Store,
    peers: TcpListener,
    faults: Option<Arc<Injected>>,
) -> Result<(Service, Running), Failure> {
    let random = Random::seeded();
    let options = Options {
        group: config.group(),
        peers: config.peers(),
        tls: config.peer_tls.as_ref().map(NodeTls::load).transpose()?,
        tuning,
        incarnation: random.next(),
        skew: faults.as_ref().map(|it| it.skew.clone()),
        evidence: Some(config.data_dir.clone()),
    };
    let Store { wal, recovered, states, identity } = store;
    let cluster = Cluster::new(identity, config.peer_secret()?.as_deref());
    let Started { replicas, running } =
        ringleader_node::start_in_cluster(options, cluster.clone(), wal, &recovered, states, peers)
            .map_err(|error| failure(config, &error))?;
    spawn_local(cluster::store_changes(cluster.clone(), identity, config.data_dir.clone()));
    spawn_local(cluster::settle(cluster.clone(), replicas.clone()));
    let service = Service {
        groups: Groups::new(replicas),
        cluster,
        place: Place { region: config.region.clone(), ..Place::default() },
        random,
        endpoint: config.api_address.to_string(),
        error_wording: config.error_wording,
        index_lag: Duration::from_millis(config.index_lag_ms),
        faults,
    };
    let nodes = service.groups.nodes();
    for node in &nodes {
        let cluster = service.cluster.clone();
        spawn_local(maintenance::run(node.clone(), nodes.clone(), cluster, service.index_lag));
    }
    Ok((service, running))
}

/// How the program ends after this error of its node.
pub(crate) fn failure(config: &Config, error: &NodeError) -> Failure {
    let found = format!("storage {}: {error}", config.data_dir.display());
    let is_damage = matches!(error, NodeError::Recover(_));
    Failure::Storage(if is_damage { format!("{found}; {REPAIR_ADVICE}") } else { found })
}
