//! Serves `GET /ringleader/kv`, which describes the ring and this node's part in it. It shows no
//! keys or values.

use super::Kv;
use super::membership::waits_for;
use serde::Serialize;

/// The reply of `/ringleader/kv`.
#[derive(Serialize)]
struct KvStatus {
    /// The node that answers.
    node: u64,
    epoch: u64,
    transferring: bool,
    nodes: Vec<RingNode>,
    /// The leaving nodes that are down and no longer in the ring. They are not in `nodes`.
    absent: Vec<u64>,
    /// The nodes that are down, and that a change of the ring waits for.
    waits_for: Vec<u64>,
    tables: Vec<TableRoot>,
    hint_bytes: u64,
    hints_received: u64,
    repair_bytes: u64,
    repaired_keys: u64,
    open_requests: usize,
    dropped_messages: u64,
}

#[derive(Serialize)]
struct RingNode {
    id: u64,
    state: &'static str,
    share: f64,
    suspected: bool,
}

#[derive(Serialize)]
struct TableRoot {
    id: u64,
    merkle_root: String,
}

impl Kv {
    /// Returns the status, or `None` on a router.
    pub fn status(&self) -> Option<impl Serialize + use<>> {
        let driver = self.local.as_ref()?.driver.borrow();
        let (peer, stats) = (driver.peer(), driver.stats());
        let layout = peer.layout();
        let shares = layout.ring.shares(1);
        let is_down = |node| peer.suspects(node) || !self.node.is_reachable(node);
        let (absent, nodes): (Vec<_>, Vec<_>) = layout.nodes().into_iter().partition(|&it| {
            is_down(it) && layout.leaving.contains(&it) && layout.ring.member(it).is_none()
        });
        let awaited = nodes.iter().filter(|&&it| is_down(it) && waits_for(layout, it));
        let nodes = nodes.iter().copied().map(|node| {
            let role =
                match (layout.ring.member(node), layout.next.as_ref().map(|it| it.member(node))) {
                    (Some(_), None | Some(Some(_))) if !layout.lost.contains(&node) => "member",
                    (_, Some(Some(_))) => "joining",
                    _ => "leaving",
                };
            let share = shares.get(&node).copied().unwrap_or_default();
            RingNode { id: node.0, state: role, share, suspected: peer.suspects(node) }
        });
        let roots = layout.tables.iter().map(|table| TableRoot {
            id: table.id,
            merkle_root: format!("{:016x}", peer.root(table.id)),
        });
        Some(KvStatus {
            node: self.node.id().0,
            epoch: layout.epoch,
            transferring: layout.next.is_some(),
            nodes: nodes.collect(),
            absent: absent.iter().map(|it| it.0).collect(),
            waits_for: awaited.map(|it| it.0).collect(),
            tables: roots.collect(),
            hint_bytes: peer.hint_bytes(),
            hints_received: stats.hints_received,
            repair_bytes: stats.repair_bytes,
            repaired_keys: stats.repaired,
            open_requests: peer.open_requests(),
            dropped_messages: stats.dropped,
        })
    }
}
