//! Asks every node for its current state, so that the health report does not rely on the last
//! report of a node that has since stopped.

use super::{Monitor, Node};
use bytes::Bytes;
use ringleader_cluster::peer_service::PeerService;
use ringleader_cluster::service::notices::Condition;
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_group_state::NodeState;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::host::Host;
use ringleader_storage::store::Store;
use ringleader_system::task::concurrently;
use ringleader_system::{paced, paced_timeout};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long to wait for a node's answer before the node counts as silent.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// A follower lags if it takes longer than this to store what its leader has committed.
const LAG_MAX: Duration = Duration::from_secs(1);

/// A disk has stalled if one commit of the log, or one read of the store, takes this long.
const DISK_WAIT_MAX: Duration = Duration::from_secs(2);

/// The request body of a probe that an operator is waiting for. It makes the node run a new
/// rehearsal of its start.
const FRESH: &[u8] = b"fresh";

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A node's answer. It is sent as JSON, so that later releases can add fields.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a member of the JSON")]
pub(super) struct Probe {
    pub(super) store: u64,
    is_stopping: bool,
    /// Why the node is not ready.
    pub(super) not_ready: Option<String>,
    /// The followers that lag or are unreachable, in the groups that the node leads.
    pub(super) lagging: Vec<(NodeId, GroupId)>,
    pub(super) has_kv_failed: bool,
    pub(super) is_disk_stalled: bool,
    /// Whether the disk does not respond at all, so that the node contributes to no write.
    pub(super) is_disk_hung: bool,
    /// The nodes that this node reaches only through a relay.
    pub(super) broken_links: Vec<NodeId>,
    /// Whether the node is known to run no admission server.
    pub(super) lacks_admission: bool,
    pub(super) hint_bytes: u64,
    pub(super) disk: Option<Disk>,
    pub(super) notices: Vec<(Condition, String)>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Disk {
    size_bytes: u64,
    pub(super) free_bytes: u64,
    reserve_bytes: u64,
    pub(super) full: bool,
}

impl Disk {
    pub(super) fn is_low(self) -> bool {
        self.full || self.free_bytes / 2 < self.reserve_bytes
    }
}

pub(super) fn serve(monitor: &Rc<Monitor>) {
    let served = Rc::clone(monitor);
    monitor.node.serve(PeerService::HealthProbe.into(), move |_, request| {
        let monitor = Rc::clone(&served);
        Box::pin(async move {
            serde_json::to_vec(&answer(&monitor, request == FRESH).await)
                .expect("numbers and names are JSON")
                .into()
        })
    });
}

async fn answer(monitor: &Monitor, is_fresh: bool) -> Probe {
    let Monitor { node, kv, .. } = monitor;
    let rehearsing = async {
        if is_fresh {
            monitor.rehearsals.refresh().await;
        }
    };
    let (lagging, ()) = tokio::join!(biased; lagging(node), rehearsing);
    let impairments = node.impairments();
    Probe {
        lagging,
        store: node.store().map_or(0, Store::id),
        is_stopping: monitor.is_stopping.get(),
        not_ready: monitor.readiness().err(),
        has_kv_failed: kv.has_failed(),
        is_disk_stalled: impairments.is_disk_slow || impairments.disk_wait >= DISK_WAIT_MAX,
        is_disk_hung: impairments.disk_wait >= DISK_WAIT_MAX,
        broken_links: impairments.broken_links,
        lacks_admission: monitor.has_admission.get() == Some(false),
        hint_bytes: kv.hint_bytes(),
        notices: monitor.notices.current(),
        disk: node.disk_report().map(|it| Disk {
            size_bytes: it.space.total_bytes,
            free_bytes: it.space.free_bytes,
            reserve_bytes: it.reserve_bytes,
            full: it.is_full,
        }),
    }
}

/// A voter of a group that this node leads, and the commit index that it must reach.
struct Follower {
    node: NodeId,
    group: GroupId,
    slot: ReplicaId,
    commit: LogIndex,
}

impl Follower {
    fn all(host: &Host<NodeState>) -> Vec<Self> {
        let replicas = host.groups().filter_map(|it| Some((it, host.replica(it)?.group())));
        let led = replicas.filter(|(_, raft)| raft.is_leader());
        led.flat_map(|(group, raft)| {
            raft.voters().without(raft.id()).iter().filter_map(move |slot| {
                Some(Self { node: host.node_of(group, slot)?, group, slot, commit: raft.commit() })
            })
        })
        .collect()
    }

    fn has_caught_up(&self, host: &Host<NodeState>) -> bool {
        let progress = host.replica(self.group).and_then(|it| it.group().progress(self.slot));
        progress.is_some_and(|it| it.matched >= self.commit)
    }
}

/// Returns the followers that lag, in the groups that this node leads. Under load some follower is
/// always slightly behind, so each gets `LAG_MAX` to reach the current commit index.
async fn lagging(node: &Node) -> Vec<(NodeId, GroupId)> {
    let deadline = Instant::now() + paced(LAG_MAX);
    let mut behind = node.with_host(Follower::all).unwrap_or_default();
    loop {
        let is_reachable = |it: &Follower| node.is_reachable(it.node);
        node.with_host(|host| behind.retain(|it| !(is_reachable(it) && it.has_caught_up(host))));
        if Instant::now() >= deadline || !behind.iter().any(is_reachable) {
            return behind.iter().map(|it| (it.node, it.group)).collect();
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Probes the given nodes, and returns the answers of those that respond in time and are not
/// stopping.
pub(super) async fn all(
    node: &Node,
    asked: &BTreeSet<NodeId>,
    is_fresh: bool,
) -> BTreeMap<NodeId, Probe> {
    let call = |&to: &NodeId| {
        let node = node.clone();
        async move { Some((to, paced_timeout(TIMEOUT, one(&node, to, is_fresh)).await.ok()??)) }
    };
    let answers = concurrently(asked.iter().map(call).collect()).await;
    answers.into_iter().flatten().filter(|(_, probe)| !probe.is_stopping).collect()
}

async fn one(node: &Node, to: NodeId, is_fresh: bool) -> Option<Probe> {
    let request = Bytes::from_static(if is_fresh { FRESH } else { b"" });
    let answer = node.call(to, PeerService::HealthProbe.into(), request).await;
    serde_json::from_slice(&answer.ok()?).ok()
}
