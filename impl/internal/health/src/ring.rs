//! Assesses the ring of Dynamo mode, based on which of its nodes answer.

use ringleader_cluster::control::census::takes_storage;
use ringleader_protocols::control::NodeRecord;
use ringleader_protocols::dynamo::{Layout, Ring, Table};
use ringleader_protocols::host::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;

const MOVING: &str = "the ring of Dynamo mode is moving keys";

pub(super) struct RingHealth {
    layout: Arc<Layout>,
    /// The nodes that serve Dynamo mode, with the ids of their stores.
    stores: BTreeMap<NodeId, u64>,
    /// The nodes that own keys or are handing them off. A silent node that was replaced is not among them.
    pub(super) nodes: Vec<NodeId>,
}

/// Formats a list of nodes, as in `node 1` or `nodes 1, 2`.
pub(super) fn named(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}

impl RingHealth {
    pub(super) fn new(layout: Arc<Layout>, stores: BTreeMap<NodeId, u64>) -> Self {
        let mut nodes = if layout.tables.is_empty() { Vec::new() } else { layout.nodes() };
        let owns =
            |node| layout.next.iter().chain([&layout.ring]).any(|it| it.member(node).is_some());
        nodes.retain(|&it| owns(it) || stores.contains_key(&it));
        Self { layout, stores, nodes }
    }

    pub(super) fn tables(&self) -> usize {
        self.layout.tables.len()
    }

    pub(super) fn down(&self) -> Vec<NodeId> {
        self.nodes.iter().copied().filter(|it| !self.stores.contains_key(it)).collect()
    }

    /// Returns the silent nodes that have left the ring, and may still return with their data.
    pub(super) fn absent(&self) -> Vec<NodeId> {
        let leaving = self.layout.leaving.iter().copied();
        leaving.filter(|it| self.tables() > 0 && !self.nodes.contains(it)).collect()
    }

    pub(super) fn is_transferring(&self) -> bool {
        self.tables() > 0 && self.layout.next.is_some()
    }

    /// Returns whether a node answers and has the store that `ring` expects of it.
    fn serves(&self, ring: &Ring, node: NodeId) -> bool {
        let both = ring.member(node).zip(self.stores.get(&node));
        both.is_some_and(|(member, &store)| [0, store].contains(&member.store))
    }

    /// Returns whether some keys have fewer working owners than their table requires.
    pub(super) fn is_short(&self) -> bool {
        let Layout { ring, lost, tables, .. } = &*self.layout;
        let is_whole =
            lost.is_empty() && ring.members().iter().all(|it| self.serves(ring, it.node));
        tables.iter().any(|table| !is_whole || usize::from(table.n) > ring.members().len())
    }

    /// Returns a table in which some keys lack the table's default quorum. If `stopped` is given,
    /// assumes that this node is down and considers only the keys that it owns.
    pub(super) fn table_without_quorum(&self, stopped: Option<NodeId>) -> Option<&Table> {
        let Layout { ring, next, lost, tables, .. } = &*self.layout;
        let lacks = |ring: &Ring, lost: &[NodeId], (n, quorum): (u8, u8)| {
            ring.tokens().any(|(slot, _)| {
                let mut owners = ring.preference_list(slot, n.into());
                owners.retain(|it| !lost.contains(it));
                let up = owners.iter().filter(|&&it| Some(it) != stopped && self.serves(ring, it));
                stopped.map_or(!owners.is_empty(), |it| owners.contains(&it))
                    && up.count() < usize::from(quorum)
            })
        };
        if stopped.is_none() && !self.is_short() && self.down().is_empty() {
            return None;
        }
        let mut known = BTreeMap::new();
        tables.iter().find(|table| {
            *known.entry((table.n, table.r.max(table.w))).or_insert_with_key(|&sizes| {
                lacks(ring, lost, sizes) || next.as_ref().is_some_and(|it| lacks(it, &[], sizes))
            })
        })
    }

    /// Returns how many more nodes the ring can lose before some keys lack their default quorum.
    /// Assumes the worst case, in which all nodes that are down own the same keys.
    pub(super) fn tolerated_losses(&self) -> usize {
        let Layout { ring, tables, .. } = &*self.layout;
        let down = ring.members().iter().filter(|it| !self.serves(ring, it.node)).count();
        let of_table = |it: &Table| {
            let owners = usize::from(it.n).min(ring.members().len());
            owners.saturating_sub(down + usize::from(it.r.max(it.w)))
        };
        tables.iter().map(of_table).min().unwrap_or(usize::MAX)
    }

    /// Returns the reason why the ring needs a node at the moment, or `None` if the node can be
    /// stopped.
    pub(super) fn reason_to_keep(&self, node: NodeId, hint_bytes: u64) -> Option<String> {
        if !self.nodes.contains(&node) {
            None
        } else if let Some(Table { name, n, r, w, .. }) = self.table_without_quorum(Some(node)) {
            Some(format!("keys of /kv/{name} (n = {n}, r = {r}, w = {w}) would have no quorum"))
        } else if self.is_transferring() || self.layout.leaving.contains(&node) {
            Some(MOVING.to_owned())
        } else {
            // Ignore the hints while any node is down, because hints for that node cannot be
            // delivered however long the operator waits.
            (hint_bytes > 0 && self.down().is_empty())
                .then(|| format!("node {node} has {hint_bytes} bytes of hints to deliver"))
        }
    }

    /// Describes what a node with a new store is still waiting for from the ring, if anything.
    pub(super) fn awaited_by(&self, node: &NodeRecord) -> Option<String> {
        let has_keys = self.layout.lost.is_empty() && self.serves(&self.layout.ring, node.id);
        (self.tables() > 0 && takes_storage(node) && !has_keys).then(|| self.progress())
    }

    /// Returns the reason why a draining node is still in the ring, or `None` if it has left.
    pub(super) fn drain_obstacle(
        &self,
        node: NodeId,
        records: &BTreeMap<NodeId, NodeRecord>,
    ) -> Option<String> {
        let left = records.values().filter(|it| takes_storage(it) && self.nodes.contains(&it.id));
        let left = left.count();
        let too_wide = self.layout.tables.iter().find(|it| usize::from(it.n) > left);
        self.layout.nodes().contains(&node).then(|| match too_wide {
            Some(Table { name, n, .. }) => format!(
                "/kv/{name} has n = {n}, but the ring of Dynamo mode would have {left} nodes; add a \
                 node or delete the table"
            ),
            None if self.stores.contains_key(&node) => self.progress(),
            None => waits_for(&[node]),
        })
    }

    /// Describes the state of the current change to the ring.
    pub(super) fn progress(&self) -> String {
        let mut down = self.layout.nodes();
        down.retain(|it| !self.stores.contains_key(it) && !self.layout.leaving.contains(it));
        if down.is_empty() { MOVING.to_owned() } else { waits_for(&down) }
    }
}

fn waits_for(down: &[NodeId]) -> String {
    format!("the ring of Dynamo mode waits for {} to answer or to be given up", named(down))
}
