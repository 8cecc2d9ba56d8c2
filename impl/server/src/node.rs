//! Puts a node together from its configuration and its store.

use crate::admission::Admission;
use crate::cluster;
use crate::config::Config;
use crate::config::tls::NodeTls;
use crate::control;
use crate::exit::Failure;
use crate::faults::Injected;
use crate::kv::Kv;
use crate::limits::SNAPSHOT_PART_BYTES;
use crate::random::Random;
use crate::service::groups::Groups;
use crate::service::router::Router;
use crate::service::{Service, cluster_settings, maintenance};
use crate::store::{REPAIR_ADVICE, Store};
use ringleader_api::Place;
use ringleader_core::host::{GroupId, NodeId};
use ringleader_node::{Cluster, Hosted, Node, NodeError, NodeOptions, Options, Running};
use ringleader_replica::Tuning;
use ringleader_replica::host::{Opener, States};
use ringleader_state::{Agenda, NodeState};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::spawn_local;

/// Starts the replicas and their background tasks. Returns what answers clients, and what must be polled
/// for as long as the node is to run. `joined` has the id and the peer address of a node that the
/// configuration's `replicas` do not list.
pub(crate) fn start(
    config: &Config,
    tuning: Tuning,
    joined: Option<(NodeId, String)>,
    store: Store,
    peers: TcpListener,
    faults: Option<Arc<Injected>>,
) -> Result<(Service, Running), Failure> {
    let options = Options {
        group: config.group(),
        peers: config.peers(),
        tls: config.peer_tls.as_ref().map(NodeTls::load).transpose()?,
        tuning,
        incarnation: Random::seeded().next(),
        skew: faults.as_ref().map(|it| it.skew.clone()),
        evidence: Some(config.data_dir.clone()),
    };
    let Store { wal, recovered, shared: shared_store, identity, space } = store;
    let cluster = Cluster::new(identity, config.peer_secret()?.as_deref());
    let mut options = NodeOptions::new(options, cluster.clone());
    if let Some((id, address)) = joined {
        options = options.joined(id, address);
    }
    let agenda = Agenda::default();
    let states =
        States::Stored { store: shared_store, home_groups: config.groups, open: opener(&agenda) };
    let (node, running) = Node::start(options, wal, &recovered, states, peers)
        .map_err(|error| failure(config, &error))?;
    node.watch_disks(space.reserves);
    spawn_local(cluster::store_changes(cluster.clone(), identity, config.data_dir.clone()));
    spawn_local(cluster::settle(node.clone(), homes(config, &node)));
    cluster_settings::serve(&node, config);
    let mut service = service(config, node, agenda, faults);
    service.kv = Kv::start(&service.node, &service.registry, config)?;
    spawn_tasks(&service);
    Ok((service, running))
}

/// What answers clients, in a node or in a stand-alone router.
pub(crate) fn service(
    config: &Config,
    node: Node<NodeState>,
    agenda: Agenda,
    faults: Option<Arc<Injected>>,
) -> Service {
    let index_lag = Duration::from_millis(config.index_lag_ms);
    let admission = Admission::new(config.admission, &config.admission_settings, &node);
    let registry = control::start(&node, config, admission.clone());
    let router = Router::new(node.clone(), config.groups, index_lag);
    router.set_directory(control::Directory::new(registry.clone()));
    Service {
        kv: Kv::forwarding(&node, &registry),
        registry,
        router,
        admission,
        groups: Groups::new(homes(config, &node)),
        cluster: node.cluster().clone(),
        node,
        agenda,
        place: Place { region: config.region.clone(), ..Place::default() },
        random: Random::seeded(),
        endpoint: config.api_address.to_string(),
        error_wording: config.error_wording,
        faults,
    }
}

fn homes(config: &Config, node: &Node<NodeState>) -> Vec<Hosted<NodeState>> {
    (0..config.groups).map(|group| node.group(GroupId(group.into()), &[])).collect()
}

/// Registers the services that peers call, and spawns the background tasks of every subsystem. The driver
/// has not run yet, so no call or message is missed.
fn spawn_tasks(service: &Service) {
    spawn_local(maintenance::run(service.router.clone(), service.agenda.clone()));
}

/// Opens the state machine of any group.
fn opener(agenda: &Agenda) -> Opener<NodeState> {
    let agenda = agenda.clone();
    Box::new(move |group, view| {
        Ok(NodeState::open(view, SNAPSHOT_PART_BYTES)?.with_agenda(group, agenda.clone()))
    })
}

/// How the program ends after this error of its node.
pub(crate) fn failure(config: &Config, error: &NodeError) -> Failure {
    let found = format!("storage {}: {error}", config.data_dir.display());
    let is_damage = matches!(error, NodeError::Recover(_));
    Failure::Storage(if is_damage { format!("{found}; {REPAIR_ADVICE}") } else { found })
}
