//! A node's part in a recovery: it stores the attempt, fences the lost nodes, and answers the
//! coordinator.
//!
//! While an attempt is open, the node runs no planner and executes no orders, even after a restart.
//! The reason is that the control plane's state may be outdated until the coordinator has rebuilt
//! it.
//!
//! A node with an outdated store keeps out of its groups until a recovery has chosen a history. It
//! may hold other entries, or even another partition, under the same ids as its peers, and Raft would
//! mix the two.

use super::coordinator::{self, VALUE};
use super::messages::RangeReports;
use super::messages::{Attempt, NodeFacts, Order, Progress, Replica, Request, Response, Stage};
use super::{Node, fenced};
use crate::control::Registry;
use crate::control::messages::{decode, encode};
use crate::peer_service::PeerService;
use crate::router::Router;
use crate::service::notices::{Condition, Notice, Notices};
use crate::store::aside;
use bytes::Bytes;
use ringleader_config::Config;
use ringleader_group_state::{NodeState, codec};
use ringleader_node::Outcome;
use ringleader_protocols::history::{Creations, Era};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::host::{Host, WriteFilter};
use ringleader_storage::store::View;
use ringleader_system::task::{concurrently, spawn_until_stopped};
use ringleader_system::{Work, blocking, files, paced_timeout};
use ringleader_table::Tables;
use ringleader_table::request::Operation;
use ringleader_wire::Command;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// The key of the store's record of the last [`Attempt`].
const RECORD: &[u8] = b"crecovery";

/// How long a node that is named as lost must fail to answer a probe.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1500);

/// The size at which a page of replicas is cut off.
const PAGE_BYTES: usize = 1 << 20;

const PAGE_RECORDS: usize = 4096;

struct Participant {
    node: Node,
    registry: Registry,
    router: Router,
    attempt: RefCell<Attempt>,
    progress: RefCell<Progress>,
    data_dir: PathBuf,
    /// The fields of `RangeReports` that follow from the configuration.
    holdings: RangeReports,
    /// The notice that asks the operator for a recovery, while the node runs with an outdated
    /// store.
    outdated: RefCell<Option<Notice>>,
}

/// Starts the participant on a node or a stand-alone router, and restores the stored fence. Call
/// this before the node's driver runs.
pub fn start(registry: &Registry, router: &Router, config: &Config, notices: &Notices) {
    let node = registry.node();
    let is_outdated = node.store().is_some() && files().exists(&config.data_dir.join(aside::KEPT));
    let message =
        "it has an outdated store that an operator has kept, and waits for `ringleader recover`";
    let holdings = RangeReports {
        has_archive: config.archive.is_some(),
        has_regions: config.other_regions().is_ok_and(|it| !it.is_empty()),
        ..RangeReports::default()
    };
    let participant = Rc::new(Participant {
        node: node.clone(),
        registry: registry.clone(),
        router: router.clone(),
        attempt: RefCell::default(),
        progress: RefCell::default(),
        data_dir: config.data_dir.clone(),
        holdings,
        outdated: RefCell::new(
            is_outdated.then(|| notices.post(Condition::StoreKept, message.to_owned())),
        ),
    });
    spawn_until_stopped(node, Box::pin(Rc::clone(&participant).follow_control_plane()));
    let Some(store) = node.store() else { return };
    if let Some(attempt) = store.record(RECORD).and_then(|it| decode(&it)) {
        participant.adopt(attempt);
    }
    node.set_isolated(is_outdated);
    fenced::listen(node, config.data_dir.clone());
    node.serve(PeerService::Recovery.into(), move |from, request| {
        let participant = Rc::clone(&participant);
        Box::pin(async move {
            let Some(request) = decode(&request) else { return Bytes::new() };
            encode(&participant.answer(from, request).await)
        })
    });
}

impl Participant {
    /// Adopts each finished recovery that the control plane reports. This is how routers, new nodes
    /// and survivors that missed the end of a recovery learn which nodes are fenced.
    async fn follow_control_plane(self: Rc<Self>) {
        let (mut changes, mut era) = (self.registry.changes(), self.registry.era());
        loop {
            if std::mem::replace(&mut era, self.registry.era()) != self.registry.era() {
                self.router.forget_all();
            }
            self.router.enter_era(era);
            if let Some(recovery) = self.registry.value(VALUE).and_then(|it| decode(&it.1)) {
                self.adopt(Attempt { recovery, ..Attempt::default() });
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Applies and stores an attempt, unless this node already has the same or a later state.
    fn adopt(&self, attempt: Attempt) {
        let rank = |it: &Attempt| {
            (it.recovery.number, !it.is_open, it.rewound.len(), it.recovery.fenced.len())
        };
        if rank(&attempt) <= rank(&self.attempt.borrow()) {
            return;
        }
        if attempt.is_open && !self.attempt.borrow().is_open {
            tracing::warn!(
                "a recovery has begun; the control plane is paused until `ringleader recover` has finished"
            );
        }
        self.node.fence_nodes(&attempt.recovery.fenced, PeerService::Fenced.into());
        self.node.set_recovering(attempt.is_open.then(|| write_filter(attempt.rewound.clone())));
        self.router.enter_era(Era(attempt.recovery.number));
        // Clear the router's cache, which may list partitions that no survivor has heard of.
        self.router.forget_all();
        if let Some(store) = self.node.store() {
            store.set_record(RECORD, Some(&encode(&attempt)));
            store.request_flush();
            self.node.wake_store();
        }
        self.attempt.replace(attempt);
    }

    async fn answer(self: Rc<Self>, from: NodeId, request: Request) -> Result<Response, String> {
        let (node, id) = (&self.node, self.node.id());
        let is_open = self.attempt.borrow().is_open;
        match request {
            Request::Begin(order) if from == id => self.begin(order),
            Request::Progress => return Ok(Response::Progress(self.progress.borrow().clone())),
            Request::Node(lost) => return Ok(Response::Node(Box::new(self.facts(lost).await))),
            Request::Replicas(first) => {
                return node
                    .with_host(|host| replicas(host, first))
                    .ok_or(format!("node {id} is stopping"));
            }
            Request::Records(first) => {
                return self
                    .records(first)
                    .await
                    .ok_or(format!("node {id} cannot read the control group"));
            }
            Request::Creations => {
                return node.with_host(creations).ok_or(format!("node {id} is stopping"));
            }
            Request::Holdings => {
                let (is_outdated, set_aside) =
                    (self.outdated.borrow().is_some(), aside::list(&self.data_dir));
                return Ok(Response::Holdings(RangeReports {
                    is_outdated,
                    set_aside,
                    ..self.holdings.clone()
                }));
            }
            Request::Store(attempt) => self.store(attempt).await?,
            Request::Force(group, force) if is_open => node.force(group, force).await,
            Request::Recreate(group, version) if is_open => node.recreate(group, version).await,
            Request::Peers(group, peers) if is_open => {
                let assigned = node.assign(group, peers, false).await;
                assigned
                    .map_err(|it| format!("node {id} refuses the peers of group {group}: {it}"))?;
            }
            Request::Write(group, entry) if is_open => {
                let Outcome::Done(answer) = node.write_here(group, entry).await else {
                    return Err(format!("group {group} has not committed an entry on node {id}"));
                };
                return Ok(Response::Written(answer));
            }
            Request::Begin(_)
            | Request::Force(..)
            | Request::Recreate(..)
            | Request::Peers(..)
            | Request::Write(..) => {
                return Err(format!("node {id} takes no part in this recovery"));
            }
        }
        Ok(Response::Done)
    }

    fn begin(self: &Rc<Self>, order: Order) {
        if self.progress.borrow().state == Stage::Running {
            return;
        }
        self.progress.replace(Progress { state: Stage::Running, ..Progress::default() });
        let this = Rc::clone(self);
        let running = async move { coordinator::run(&this.node, &order, &this.progress).await };
        spawn_until_stopped(&self.node, Box::pin(running));
    }

    async fn store(&self, attempt: Attempt) -> Result<(), String> {
        let is_repeated = self.attempt.borrow().recovery.number == attempt.recovery.number;
        self.adopt(attempt.clone());
        if *self.attempt.borrow() != attempt {
            return Err(format!("node {} takes part in another recovery", self.node.id()));
        }
        let Some(store) = self.node.store() else { return Ok(()) };
        store.request_flush();
        let version = store.version();
        while store.durable_version() < version {
            self.node.store_progress().await;
        }
        // Remove the marker of the outdated store. The durable attempt has taken over its role, by
        // listing the groups that the store may have rewound. The coordinator repeats the attempt
        // once it has deleted the replicas of the other history.
        if attempt.is_open && is_repeated && self.outdated.borrow().is_some() {
            let data_dir = self.data_dir.clone();
            let removed =
                blocking(Work::Write, move || aside::remove(&data_dir, aside::KEPT)).await;
            removed.map_err(|error| {
                format!("node {} cannot remove {}: {error}", self.node.id(), aside::KEPT)
            })?;
            self.outdated.take();
            self.node.set_isolated(false);
        }
        Ok(())
    }

    async fn facts(&self, lost: BTreeSet<NodeId>) -> NodeFacts {
        // Only an answer shows that a node is alive, because a connection to a machine that has
        // lost power stays open.
        let probe = |other| {
            let node = self.node.clone();
            async move {
                let call = node.call(other, PeerService::StoreId.into(), Bytes::new());
                paced_timeout(PROBE_TIMEOUT, call).await.ok()?.ok().map(|_| other)
            }
        };
        let answering = concurrently(lost.into_iter().map(probe).collect()).await;
        NodeFacts {
            attempt: self.attempt.borrow().clone(),
            cache: self.registry.cached(),
            homes: self.router.homes().collect(),
            peers: self.node.peers(),
            answering: answering.into_iter().flatten().collect(),
            is_coordinator: self.progress.borrow().state == Stage::Running,
        }
    }

    async fn records(&self, first: usize) -> Option<Response> {
        loop {
            match self
                .node
                .reader(GroupId::CONTROL)
                .read_eventual(|it| it.tables().control_records())?
            {
                Ok(all) => {
                    let page = all.iter().skip(first).take(PAGE_RECORDS).map(|it| decode(&it.1));
                    return page.collect::<Option<_>>().map(Response::Records);
                }
                Err(error) if Tables::<View>::is_pending(&error) => {
                    self.node.store_progress().await;
                }
                Err(_) => return None,
            }
        }
    }
}

/// Returns the filter that blocks client writes to the rewound groups.
///
/// A rewound group may own tokens that belong to another group. It therefore accepts only the
/// recovery's own entries, and the background work that a detach waits for.
fn write_filter(rewound: BTreeSet<GroupId>) -> WriteFilter {
    Box::new(move |group, entry: &Command| {
        !rewound.contains(&group)
            || codec::decode_command(entry.as_bytes()).ok().is_none_or(|it| {
                matches!(
                    it.operation,
                    Operation::Partition(_)
                        | Operation::Propagate { .. }
                        | Operation::Advance { .. }
                )
            })
    })
}

fn replicas(host: &Host<NodeState>, first: GroupId) -> Response {
    let mut groups = host.groups().filter(|&it| it >= first);
    let (mut replicas, mut bytes) = (Vec::new(), 0);
    while bytes < PAGE_BYTES
        && let Some(group) = groups.next()
    {
        let replica = describe(host, group);
        bytes += encode(&replica).len();
        replicas.extend(replica);
    }
    Response::Replicas { replicas, next: groups.next(), is_changing: host.is_registry_changing() }
}

fn creations(host: &Host<NodeState>) -> Response {
    let homes = host.groups().filter(|it| it.is_home()).filter_map(|home| {
        Some((home, host.replica(home)?.readable_eventually()?.tables().creations().clone()))
    });
    Response::Creations(homes.collect())
}

fn describe(host: &Host<NodeState>, group: GroupId) -> Option<Replica> {
    let replica = host.replica(group)?;
    let (raft, applied) = (replica.group(), replica.status().applied);
    let tables = replica.readable_eventually().map(NodeState::tables);
    let is_current =
        raft.log().term_at(applied) == Some(raft.term()) && raft.members_index() <= applied;
    Some(Replica {
        group,
        raft: host.survivor(group)?,
        is_settled_leader: raft.is_leader() && is_current && tables.is_some(),
        last_child: tables.and_then(Tables::last_child),
        parts: tables.map_or_default(Tables::parts),
        creations: Creations::default(),
    })
}
