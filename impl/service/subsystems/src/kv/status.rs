//! Serves `GET /ringleader/kv`, which describes the ring and this node's part in it. It shows no
//! keys or values.

use super::Kv;
use super::membership::waits_for;
use serde_json::{Value, json};

impl Kv {
    /// Returns the status as JSON, or `None` on a router.
    pub fn status(&self) -> Option<Value> {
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
            json!({"id": node.0, "state": role, "share": share, "suspected": peer.suspects(node)})
        });
        let roots = layout.tables.iter().map(
            |table| json!({"id": table.id, "merkle_root": format!("{:016x}", peer.root(table.id))}),
        );
        Some(json!({
            "version": 1,
            "node": self.node.id().0,
            "epoch": layout.epoch,
            "transferring": layout.next.is_some(),
            "nodes": nodes.collect::<Value>(),
            "absent": absent.iter().map(|it| it.0).collect::<Value>(),
            "waits_for": awaited.map(|it| it.0).collect::<Value>(),
            "tables": roots.collect::<Value>(),
            "hint_bytes": peer.hint_bytes(),
            "hints_received": stats.hints_received,
            "repair_bytes": stats.repair_bytes,
            "repaired_keys": stats.repaired,
            "open_requests": peer.open_requests(),
            "dropped_messages": stats.dropped,
        }))
    }
}
