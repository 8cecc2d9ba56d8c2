//! Decides whether this node or router is ready.
//!
//! After it starts, a node is not ready until it holds the data that it should. From then on it is
//! ready as long as it can serve requests, so that the failure of one node does not take the others
//! out of a load balancer.

use super::reply::ControlPlane;
use super::survey::is_quorum;
use super::{Monitor, probe};
use ringleader_cluster::control::census::Groups;
use ringleader_core::ids::LogIndex;
use ringleader_core::quorum::Quorum;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::Role;
use ringleader_storage::store::Store;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The key of an empty record that marks a store as new. It exists from the store's first start
/// until the store has received its replicas.
pub const NEW_STORE: &[u8] = b"cnew";

/// The pause between two checks grows from `PAUSE_MIN` to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long a request waits for a node that is about to become ready. It is short because external
/// readiness probes often time out after a second.
const ANSWER_DELAY_MAX: Duration = Duration::from_millis(500);

/// A node whose disk has not answered for this long is not ready, because its replicas fall behind.
const DISK_HUNG: Duration = Duration::from_secs(10);

/// The longest election through which a ready node stays ready.
const ELECTION_MAX: Duration = Duration::from_secs(5);

/// How long after startup a replica without a leader can delay readiness. The delay is limited
/// because the replica's group may have removed it.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(30);

impl Monitor {
    /// Marks the store as new if it has never heard from the control plane. The flush that makes
    /// the registry's cache durable also includes this record, so a restart cannot make a new store
    /// look old.
    pub(super) fn mark_new_store(&self) {
        if let Some(store) = self.node.store()
            && self.registry.revision() == 0
        {
            store.set_record(NEW_STORE, Some(&[]));
        }
    }

    /// Checks whether the node is ready, after a short wait if it is still starting. The error says
    /// why it is not ready.
    pub async fn await_readiness(&self) -> Result<(), String> {
        if self.awaited.borrow().is_some() {
            // Ignore a timeout: `readiness` then reports what the node is waiting for.
            let _ = timeout(ANSWER_DELAY_MAX, self.started.notified()).await;
        }
        self.readiness()
    }

    pub(super) fn readiness(&self) -> Result<(), String> {
        if self.is_stopping.get() {
            return Err("the node is stopping".to_owned());
        }
        if self.node.impairments().disk_wait >= DISK_HUNG {
            return Err("the disk of this node hangs".to_owned());
        }
        if self.lacks_admission_server() {
            return Err("this router throttles requests, and no node does; restart it to use the cluster's settings".to_owned());
        }
        self.can_serve()?;
        self.awaited.borrow().clone().map_or(Ok(()), Err)
    }

    /// Returns whether this is a router that throttles requests although no node runs an admission
    /// server. Its requests would never get tokens.
    fn lacks_admission_server(&self) -> bool {
        let latest = self.latest.borrow();
        let mut probes = latest.iter().flat_map(|it| it.probes.values()).peekable();
        self.has_admission.get() == Some(true)
            && probes.peek().is_some()
            && probes.all(|it| it.lacks_admission)
    }

    /// Checks that every home group has a leader to which this server could send requests.
    fn can_serve(&self) -> Result<(), String> {
        let served = self.homes.iter().try_for_each(|&home| self.can_serve_home(home));
        served.map_err(|reason| match self.node.outdated_peer() {
            Some(peer) => format!("{reason}; {peer}"),
            None => reason,
        })
    }

    fn can_serve_home(&self, home: GroupId) -> Result<(), String> {
        let (node, members, latest) = (&self.node, self.members(home), self.latest.borrow());
        // Consult the last survey too, because a node that hangs keeps its connections open and so
        // looks reachable.
        let is_up = |it: NodeId| {
            node.is_reachable(it) && latest.as_ref().is_none_or(|all| !all.silent.contains(&it))
        };
        let can_commit = is_quorum(Quorum::Commit, &members, is_up);
        let can_elect = can_commit && is_quorum(Quorum::Election, &members, is_up);
        let is_electing = self.had_leaders.get().is_some_and(|it| it.elapsed() < ELECTION_MAX);
        let was_available = latest.as_ref().is_some_and(|it| it.census.available.contains(&home));
        let reason = match node.report(home).map(|it| it.status) {
            _ if can_commit && !members.contains(&node.id()) => return Ok(()),
            Some(it) if it.role == Role::Halted => {
                "the replica has stopped: an invariant is broken"
            }
            Some(it) if it.is_of_another_kind => {
                "log_replicas: its group takes it for the other kind; drain it, and let an empty node join"
            }
            Some(it) if it.leader.is_some() || can_elect && is_electing => return Ok(()),
            Some(_) => "no leader is known",
            None if can_commit || members.is_empty() && was_available => return Ok(()),
            None => "no majority of a home group is reachable",
        };
        Err(reason.to_owned())
    }

    pub(super) async fn track_readiness(self: Rc<Self>) {
        let started = Instant::now();
        while let Err(reason) = self.check_start(started).await {
            self.awaited.replace(Some(reason));
            sleep((started.elapsed() / 20).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
        self.awaited.take();
        self.started.notify_waiters();
        tracing::info!("ready for requests");
        loop {
            let voting = self.homes.iter().filter_map(|&it| self.node.report(it));
            if voting.filter(|it| it.status.voters.contains(it.slot)).all(|it| it.leader.is_some())
            {
                self.had_leaders.set(Some(Instant::now()));
            }
            sleep(PAUSE_MAX).await;
        }
    }

    async fn check_start(&self, started: Instant) -> Result<(), String> {
        self.can_serve()?;
        let Some(store) = self.node.store() else { return Ok(()) };
        self.registry.check_founded()?;
        if store.record(NEW_STORE).is_some() {
            self.check_copies(store).await?;
            store.set_record(NEW_STORE, None);
            let version = store.version();
            store.request_flush();
            while store.durable_version() < version {
                self.node.store_progress().await;
            }
        }
        self.check_replicas(started).await
    }

    /// Checks that a new store has received all the data that it should hold.
    async fn check_copies(&self, store: &Store) -> Result<(), String> {
        let survey = self.survey().await;
        let own = survey.records.get(&self.node.id()).filter(|it| it.info.store == store.id());
        let awaited = match own.filter(|_| survey.control_plane == ControlPlane::Up) {
            None => Some("it waits for the control plane".to_owned()),
            Some(own) => {
                let groups = survey.census.awaited.after("copies are missing of");
                groups.or_else(|| survey.ring.awaited_by(own))
            }
        };
        awaited.map_or(Ok(()), |it| Err(format!("the node has a new store, and {it}")))
    }

    /// Checks that the local voters have stored and applied everything that their leaders had
    /// committed when the check began.
    async fn check_replicas(&self, started: Instant) -> Result<(), String> {
        let node = &self.node;
        let replicas = || node.groups().into_iter().filter_map(|it| Some((it, node.report(it)?)));
        let probes = probe::all(node, &self.known_nodes(), false).await;
        let lagging = probes.values().flat_map(|it| &it.lagging);
        let mut behind: BTreeSet<GroupId> =
            lagging.filter(|it| it.0 == node.id()).map(|it| it.1).collect();
        let mut unapplied = BTreeMap::<GroupId, LogIndex>::new();
        for (group, replica) in replicas().filter(|(_, it)| it.status.voters.contains(it.slot)) {
            let (status, peers) = (replica.status, replica.roster.unwrap_or_default());
            let voters = status.voters.iter().filter_map(|it| Some(peers.in_slot(it)?.node));
            let may_elect = started.elapsed() < LEADER_WAIT_MAX
                && is_quorum(Quorum::Election, &voters.collect::<Vec<_>>(), |it| {
                    probes.contains_key(&it)
                });
            if replica.leader.map_or(may_elect, |it| !probes.contains_key(&it)) {
                behind.insert(group);
            } else if status.role != Role::Halted && !status.log_replicas.contains(replica.slot) {
                unapplied.insert(group, status.commit);
            }
        }
        let deadline = Instant::now() + PAUSE_MAX;
        loop {
            unapplied.retain(|&group, commit| {
                node.report(group).is_some_and(|it| it.status.applied < *commit)
            });
            if unapplied.is_empty() || Instant::now() >= deadline {
                break;
            }
            sleep(PAUSE_MIN).await;
        }
        behind.extend(unapplied.into_keys());
        let mut groups = Groups::default();
        for group in behind {
            groups.add(group, None);
        }
        groups.after("the node is catching up with").map_or(Ok(()), Err)
    }
}
