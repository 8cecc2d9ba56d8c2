//! Hosts that repair a replica whose disk was wiped, by the rules of the core's `repair`.
//!
//! Real hosts use a separate connection for repairs. In the model, the request and the repair
//! snapshot travel on the same network as Raft's messages, and are marked by term 0, which never
//! has a leader.

use super::{GroupProtocol, always, sometimes};
use crate::protocols::history::Value;
use ringleader_core::group::{Fence, Group, Message, SnapshotMark, invariant};
use ringleader_core::ids::{LogIndex, ReplicaId, Term};
use ringleader_core::machine::Machine;
use ringleader_core::quorum::ReplicaSet;
use ringleader_world::node::{Node, Outbox};
use ringleader_world::protocol::{Concern, Property};

const OF_HOSTS: Term = Term(0);
const ASKS: Message<Value> = Message::Staged { term: OF_HOSTS, end: LogIndex::ZERO, parts: 0 };

/// The fate of a replica whose disk was wiped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AfterLoss {
    /// The replica never returns.
    Gone,
    /// The replica asks its peers for a repair snapshot, and restarts from it.
    Repaired,
}

/// A pending request for a repair snapshot: the replica that asked, and the fence that the snapshot
/// must pass.
pub(super) type SnapshotTransfer = Option<(ReplicaId, Fence)>;

/// Sends a request for a repair snapshot to every peer of a replica whose disk was wiped.
pub(super) fn ask(protocol: &GroupProtocol, id: ReplicaId, out: &mut Outbox<GroupProtocol>) {
    let peers = ReplicaSet::first(protocol.replicas).without(id);
    out.sends.extend(peers.iter().map(|peer| (peer, ASKS)));
}

/// Returns the recipient and the mark of the repair snapshot that this host is ready to send, if
/// any.
pub(super) fn offer(
    protocol: &GroupProtocol,
    node: &Node<GroupProtocol>,
) -> Option<(ReplicaId, SnapshotMark)> {
    let (to, fence) = node.host.snapshot_transfer?;
    let may_repair = !protocol.log_only().contains(to) || node.machine.may_repair_a_log(fence);
    Some((to, node.machine.repair_mark(fence, node.host.applied).filter(|_| may_repair)?))
}

/// Sends the pending repair snapshot, in a single part.
pub(super) fn send_repair_snapshot(
    protocol: &GroupProtocol,
    node: &mut Node<GroupProtocol>,
    out: &mut Outbox<GroupProtocol>,
) {
    let (to, mark) = offer(protocol, node).expect("there is something to give");
    let content = node.host.storage.commands().to_vec();
    node.host.snapshot_transfer = None;
    out.sends
        .push((to, Message::SnapshotPart { term: OF_HOSTS, mark, part: 0, last: true, content }));
}

/// Handles a repair message from another host. Returns false for any other message.
pub(super) fn hear(
    protocol: &GroupProtocol,
    node: &mut Node<GroupProtocol>,
    (from, message): (ReplicaId, &Message<Value>),
    out: &mut Outbox<GroupProtocol>,
) -> bool {
    if *message == ASKS {
        let fresh = node.machine.fence().map(|fence| (from, fence));
        node.host.snapshot_transfer = node.host.snapshot_transfer.or(fresh);
        return true;
    }
    let Message::SnapshotPart { term: OF_HOSTS, mark, content, .. } = message else { return false };
    if node.host.storage.is_wiped() {
        for write in Group::repair_writes(*mark) {
            Group::fold(&mut node.disk, &write);
        }
        let has_state = !node.machine.is_log_replica();
        let (upto, state) =
            if has_state { (mark.end.index, &content[..]) } else { (LogIndex::ZERO, &[][..]) };
        node.host.storage.restore(upto, state);
        *node = node.clone().crash(protocol, out);
        if let Err(broken) = invariant::replica_is_sound(&node.machine) {
            out.violate(broken);
        }
    }
    true
}

/// Returns whether a replica may still lose its disk and be repaired, and so forget some of what it
/// knows. No message to such a replica is obsolete.
pub(super) fn may_forget(protocol: &GroupProtocol, node: &Node<GroupProtocol>) -> bool {
    let is_mortal = protocol.mortal & 1 << node.id.0 != 0;
    protocol.after_loss == AfterLoss::Repaired && is_mortal && !node.host.storage.is_repaired()
}

/// Classifies the messages that repairs exempt from the usual rules. Returns `None` for all others.
pub(super) fn concerns(
    protocol: &GroupProtocol,
    message: &Message<Value>,
    to: &Node<GroupProtocol>,
) -> Option<Concern> {
    (may_forget(protocol, to) || *message == ASKS).then_some(Concern::Acts)
}

/// Describes a repair message, for diagrams. Returns `None` for any other message.
pub(super) fn describe(message: &Message<Value>) -> Option<String> {
    if let Message::SnapshotPart { term: OF_HOSTS, mark, .. } = message {
        return Some(format!("a copy up to {}", super::describe::describe_end(&mark.end)));
    }
    (*message == ASKS).then(|| "asks for a copy".to_owned())
}

/// Returns the additional properties of models with repairs.
pub(super) fn properties() -> Vec<Property<GroupProtocol>> {
    vec![
        always("REPAIR-1", |protocol, it| {
            let voters = protocol.first_voters();
            let log = |id: ReplicaId| &it.nodes[usize::from(id.0)].disk.log;
            it.nodes.iter().any(|node| node.host.storage.is_wiped())
                || invariant::committed_are_durable(&it.ghost.committed, voters, log)
        }),
        sometimes("a repaired replica leads", |_, it| {
            it.nodes.iter().any(|node| node.host.storage.is_repaired() && node.machine.is_leader())
        }),
    ]
}
