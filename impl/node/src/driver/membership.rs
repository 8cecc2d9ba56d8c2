//! Handles requests that change a group rather than its data: peer lists, membership changes and
//! leadership transfers. These requests go only to the local replica and are never forwarded. A
//! follower replies with the id of the leader.

use super::Driver;
use super::requests::Number;
use crate::error::NodeError;
use crate::outcome::ChangeOutcome;
use ringleader_core::group::Change;
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_protocols::host::replica_health::ReplicaHealth;
use ringleader_protocols::host::{GroupId, NodeId, PeerList};
use ringleader_replica::host::{AssignRefusal, Host};
use ringleader_replica::{Event, Outcome as ReplicaOutcome, Replica, ReplicatedState, Role};
use ringleader_wire::peer::PeerFrame;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The open requests to change a group. Errors in sending a reply are ignored, because the caller
/// may have stopped waiting.
#[derive(Debug, Default)]
pub(super) struct Changes {
    assignments: BTreeMap<Number, oneshot::Sender<Result<(), AssignRefusal>>>,
    replies: BTreeMap<Number, oneshot::Sender<ChangeOutcome>>,
    /// The target node of each group's leadership transfer. Dropping the sender ends the caller's
    /// wait.
    hand_overs: BTreeMap<GroupId, (NodeId, oneshot::Sender<()>)>,
}

impl Changes {
    pub(super) fn assigned(&mut self, number: Number, result: Result<(), AssignRefusal>) {
        if let Some(reply) = self.assignments.remove(&number) {
            let _ = reply.send(result);
        }
    }

    pub(super) fn ended(&mut self, number: Number, outcome: ReplicaOutcome) {
        if let Some(reply) = self.replies.remove(&number) {
            let has_started = outcome == ReplicaOutcome::GivesWay;
            let _ = reply.send(if has_started { ChangeOutcome::Done } else { outcome.into() });
        }
    }

    pub(super) fn link_broke(&mut self, peer: NodeId) {
        self.hand_overs.retain(|_, (to, _)| *to != peer);
    }
}

impl<S: ReplicatedState + 'static> Driver<S> {
    pub(super) fn begin_assign(
        &mut self,
        group: GroupId,
        peer_list: PeerList,
        create: bool,
        reply: oneshot::Sender<Result<(), AssignRefusal>>,
    ) -> Result<(), NodeError> {
        assert!(self.disk.is_some(), "a client holds no replicas");
        let number = self.requests.next();
        self.changes.assignments.insert(number, reply);
        self.step(|host, now| host.assign(now, RequestId(number), group, peer_list, create))
    }

    pub(super) fn begin_change(
        &mut self,
        group: GroupId,
        change: Change,
        reply: oneshot::Sender<ChangeOutcome>,
    ) -> Result<(), NodeError> {
        self.ask_local(group, |id| Event::Change { id, change }, reply)
    }

    pub(super) fn begin_transfer(
        &mut self,
        group: GroupId,
        to: ReplicaId,
        reply: oneshot::Sender<ChangeOutcome>,
    ) -> Result<(), NodeError> {
        tracing::debug!(group = group.0, to = to.0, "transferring leadership");
        self.ask_local(group, |id| Event::Transfer { id, to }, reply)
    }

    fn ask_local(
        &mut self,
        group: GroupId,
        event: impl FnOnce(RequestId) -> Event,
        reply: oneshot::Sender<ChangeOutcome>,
    ) -> Result<(), NodeError> {
        let number = self.requests.next();
        self.changes.replies.insert(number, reply);
        if !self.step(|host, now| host.request(now, group, event(RequestId(number))))? {
            self.changes.ended(number, ReplicaOutcome::NotLeader { leader: None });
        }
        Ok(())
    }

    /// Starts a leadership transfer to the reachable peer that has the most of the log. Healthy
    /// peers are preferred over all others.
    pub(super) fn begin_hand_over(
        &mut self,
        group: GroupId,
        done: oneshot::Sender<()>,
    ) -> Result<(), NodeError> {
        let best = |host: &Host<S>| {
            let raft = host.replica(group)?.group();
            let peers = raft.members().storage_voters().iter().filter_map(|slot| {
                let node = host.node_of(group, slot).filter(|&node| self.network.is_up(node))?;
                let is_fit =
                    self.network.replica_health(node).is_some_and(ReplicaHealth::may_take_over);
                Some(((is_fit, raft.progress(slot)?.matched), slot, node))
            });
            peers.max()
        };
        let Some((_, to, node)) = self.local.with_host(best).flatten() else { return Ok(()) };
        self.changes.hand_overs.insert(group, (node, done));
        if group <= GroupId::CONTROL {
            tracing::info!(group = group.0, to = node.0, "handing over");
        }
        // Discard this reply, which reports only that the transfer has begun. The caller waits on
        // `done` for its end.
        self.begin_transfer(group, to, oneshot::channel().0)
    }

    /// Notifies a candidate if it has been removed from the group. Raft itself does not do this, so
    /// a replica that missed the entry that removed it would keep campaigning and answering
    /// eventual reads forever.
    pub(super) fn tell_if_removed(&self, node: NodeId, group: GroupId, slot: ReplicaId) {
        let removal = |replica: &Replica<S>| {
            let (raft, index) = (replica.group(), replica.group().members_index());
            (!raft.voters().contains(slot) && index <= raft.commit()).then_some(index)
        };
        if let Some(Some(index)) = self.local.with_replica(group, removal)
            && let Some(link) = self.network.link(node)
        {
            link.push(&PeerFrame::Removed(group, index));
        }
    }

    /// Handles the report that a local replica has started, has been removed, or has a new role,
    /// leader or configuration.
    pub(super) fn on_changed(&mut self, group: GroupId) {
        let status = self.local.with_replica(group, Replica::status);
        if status.is_none_or(|it| it.role != Role::Leader) {
            self.changes.hand_overs.remove(&group);
        }
        let leader = self.local.with_host(|host| host.leader(group)).flatten();
        match status.map(|it| (it.term.0, leader.map(|it| it.0), it.role)) {
            Some((term, leader, role)) if group <= GroupId::CONTROL => {
                tracing::info!(term, leader, ?role, group = group.0, "role");
            }
            // Log at debug level, because a node may hold thousands of partitions.
            Some((term, leader, role)) => {
                tracing::debug!(term, leader, ?role, group = group.0, "role");
            }
            None => {
                self.local.set_removed(group, None);
                tracing::info!(group = group.0, "removed a replica");
            }
        }
        self.local.report_change(group);
    }
}
