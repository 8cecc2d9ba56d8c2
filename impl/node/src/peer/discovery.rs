//! Finds peers that have changed their addresses, without the control plane.
//!
//! While a peer is unreachable, a node or client contacts its seeds and the other addresses that it
//! knows. At each address it asks which node listens there, and which addresses that node knows. It
//! replaces a peer's address only with an address at which that peer has just answered. A node
//! announces its own address on each link that it opens, so it is enough for one of two nodes to
//! find the other.

use super::cluster::Cluster;
use super::handshake::HandshakeError;
use super::network::Network;
use super::seeds::{self, Target, Welcome};
use crate::limits::RECONNECT_DELAY_MAX;
use crate::tasks::LocalBoxFuture;
use ringleader_protocols::host::NodeId;
use ringleader_wire::cluster::Rejection;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The longest pause between two searches. The pause doubles after each search while the same peers
/// stay unreachable.
const DELAY_MAX: Duration = Duration::from_secs(8);

/// The longest pause while no peer is reachable.
const ISOLATED_DELAY_MAX: Duration = Duration::from_secs(1);

/// The size of the random samples that one search takes from the seeds, from the addresses of each
/// name, and from the unreachable peers.
const SAMPLE: usize = 8;

/// The maximum number of failures that an error message lists.
const FAILURES_MAX: usize = 4;

/// Returns the peer address of a node from the address of another of its ports.
pub(crate) type PortLookup = fn(String, Cluster) -> LocalBoxFuture<Option<String>>;

/// Searches for peers at startup, and then whenever a peer is unreachable.
pub(crate) async fn discover(network: Rc<Network>, seeds: Vec<String>) {
    let Some(cluster) = network.cluster().cloned() else { return };
    // Wait for the cluster id first. A node must not take it from a seed, because the seed may
    // belong to another cluster.
    while !network.is_client() && cluster.identity().cluster.is_none() {
        cluster.changed_from(cluster.identity()).await;
    }
    let (mut missed, mut delay, mut due) = (Vec::new(), RECONNECT_DELAY_MAX, Instant::now());
    loop {
        let (up, down): (Vec<_>, Vec<_>) =
            network.peers().into_iter().partition(|&peer| network.is_up(peer));
        if down.iter().any(|peer| !missed.contains(peer)) {
            (delay, due) = (RECONNECT_DELAY_MAX, Instant::now());
        }
        if (up.is_empty() || !down.is_empty()) && Instant::now() >= due {
            let delay_max = if up.is_empty() { ISOLATED_DELAY_MAX } else { DELAY_MAX };
            let peers = sample(down.clone(), SAMPLE).into_iter().chain(sample(up, 2));
            let known = peers.filter_map(|peer| network.address(peer));
            let names = sample(seeds.clone(), SAMPLE).into_iter().chain(known).collect();
            Search::run(&network, &cluster, names).await;
            (due, delay) = (Instant::now() + delay, (delay * 2).min(delay_max));
        }
        network.awaits_search.set(false);
        missed = down;
        sleep(RECONNECT_DELAY_MAX).await;
    }
}

fn sample<T>(mut items: Vec<T>, count: usize) -> Vec<T> {
    if items.len() > count {
        items.sort_by_cached_key(|_| seeds::random());
        items.truncate(count);
    }
    items
}

/// Runs tasks concurrently, so that an unresponsive address does not delay the others.
async fn all(tasks: impl Iterator<Item = impl Future<Output = ()> + 'static>) {
    let mut running = JoinSet::new();
    for task in tasks {
        running.spawn_local::<LocalBoxFuture<()>>(Box::pin(task));
    }
    running.join_all().await;
}

/// One round of the search for peers.
struct Search {
    network: Rc<Network>,
    cluster: Cluster,
    /// The addresses that nodes have reported for other nodes. Each is checked once.
    reported: RefCell<BTreeSet<(NodeId, String)>>,
    /// The failures of this search, ordered so that misconfigurations come first.
    failures: RefCell<BTreeSet<(bool, String)>>,
}

impl Search {
    async fn run(network: &Rc<Network>, cluster: &Cluster, names: BTreeSet<String>) {
        let (network, cluster) = (Rc::clone(network), cluster.clone());
        let (reported, failures) = Default::default();
        let search = Rc::new(Self { network, cluster, reported, failures });
        all(names.into_iter().map(|name| Rc::clone(&search).ask_name(name))).await;
    }

    async fn ask_name(self: Rc<Self>, name: String) {
        match Target::resolve(&name).await {
            Ok(targets) => {
                all(sample(targets, SAMPLE).into_iter().map(|it| Rc::clone(&self).ask(it))).await;
            }
            Err(error) => self.note_failure(&name, &error.into()),
        }
    }

    async fn ask(self: Rc<Self>, mut target: Target) {
        let mut answer = self.identify(&target).await;
        if answer.as_ref().is_err_and(may_be_another_port)
            && let Some(lookup) = self.network.port_lookup.get()
        {
            if let Some(address) = lookup(target.to_string(), self.cluster.clone()).await {
                target = Target::named(&address);
                answer = self.identify(&target).await;
            } else if matches!(answer, Err(HandshakeError::Frame(_))) {
                answer = Err(HandshakeError::OtherPort);
            }
        }
        let Welcome { node, mut known } = match answer {
            Ok(welcome) => welcome,
            Err(error) => return self.note_failure(&target.to_string(), &error),
        };
        // Prefer the address that the node announces: it may be a stable name, and it is the name
        // in the node's certificate.
        let announced = known.iter().find(|it| it.0 == node).map(|it| it.1.clone());
        for address in announced.into_iter().chain([target.to_string(), target.name.clone()]) {
            if self.is_missing(node)
                && (Target::named(&address) == target || self.answers_at(node, &address).await)
            {
                self.adopt(node, address);
                break;
            }
        }
        self.network.on_welcome(known.clone());
        known.retain(|report @ (other, address)| {
            *other != node
                && self.is_missing(*other)
                && self.network.address(*other).as_ref() != Some(address)
                && self.reported.borrow_mut().insert(report.clone())
        });
        all(sample(known, SAMPLE).into_iter().map(|it| Rc::clone(&self).check(it))).await;
    }

    async fn check(self: Rc<Self>, (node, address): (NodeId, String)) {
        if self.answers_at(node, &address).await {
            self.adopt(node, address);
        }
    }

    fn is_missing(&self, node: NodeId) -> bool {
        node != self.network.id() && !self.network.is_up(node)
    }

    fn adopt(&self, node: NodeId, address: String) {
        if self.is_missing(node) {
            if self.network.address(node).is_some_and(|old| old != address) {
                tracing::info!(peer = node.0, %address, "found a peer at another address");
            }
            self.network.learn(node, address);
        }
    }

    async fn identify(&self, target: &Target) -> Result<Welcome, HandshakeError> {
        seeds::identify(&self.cluster, self.network.peers.tls.as_ref(), target).await
    }

    async fn answers_at(&self, node: NodeId, address: &str) -> bool {
        self.identify(&Target::named(address)).await.is_ok_and(|it| it.node == node)
    }

    fn note_failure(&self, address: &str, error: &HandshakeError) {
        let mut failures = self.failures.borrow_mut();
        let failure = if matches!(error, HandshakeError::Rejected(_, Rejection::Unsettled)) {
            format!("{address}: the node waits for `ringleader init`, or {error}")
        } else {
            format!("{address}: {error}")
        };
        failures.insert((!error.is_misconfiguration(), failure));
        let first: Vec<_> = failures.iter().take(FAILURES_MAX).map(|it| it.1.as_str()).collect();
        self.network.last_failure.replace(Some(first.join("; ")));
    }
}

/// Returns whether the error suggests that something listens at the address but does not speak the
/// peer protocol.
fn may_be_another_port(error: &HandshakeError) -> bool {
    use ErrorKind::{ConnectionRefused, NotFound, TimedOut};
    if let HandshakeError::Io(error) = error {
        return !matches!(error.kind(), ConnectionRefused | NotFound | TimedOut);
    }
    !matches!(error, HandshakeError::Rejected(..))
}
