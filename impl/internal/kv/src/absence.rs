//! Decides which silent nodes are taken out of the ring, and when they are given up together with
//! their data.

use ringleader_config::Config;
use ringleader_protocols::control::Health;
use ringleader_protocols::dynamo::Layout;
use ringleader_protocols::host::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long a drained node must be silent before it is given up, provided that all its keys have
/// another copy.
const DRAINED_SILENCE: Duration = Duration::from_secs(10);

/// This node's observations of the other nodes' absences since it started.
pub(super) struct Absences {
    abandon_after: Duration,
    suspected_since: BTreeMap<NodeId, Instant>,
    /// The nodes that were seen running during their drain. For these nodes, the drain does not
    /// mean that the operator has declared them lost.
    drained_alive: BTreeSet<NodeId>,
}

impl Absences {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            abandon_after: Duration::from_secs(config.kv_abandon_after),
            suspected_since: BTreeMap::new(),
            drained_alive: BTreeSet::new(),
        }
    }

    pub(super) fn note_suspected(&mut self, suspected: &[NodeId]) {
        self.suspected_since.retain(|node, _| suspected.contains(node));
        for node in suspected {
            self.suspected_since.entry(*node).or_insert_with(Instant::now);
        }
    }

    pub(super) fn note_draining(&mut self, draining: &[NodeId], answers: impl Fn(&NodeId) -> bool) {
        self.drained_alive.retain(|node| draining.contains(node));
        self.drained_alive.extend(draining.iter().copied().filter(answers));
    }

    /// Returns the nodes to give up. `down` holds the nodes that do not report to the control
    /// plane.
    ///
    /// Only a drained node is given up. Any other may return with writes that no other node has, and
    /// only an operator can know that it will not.
    pub(super) fn overdue(
        &self,
        layout: &Layout,
        draining: &[NodeId],
        down: &BTreeMap<NodeId, Health>,
    ) -> Vec<NodeId> {
        let suspected: Vec<NodeId> = self.suspected_since.keys().copied().collect();
        let is_overdue = |node: &NodeId| {
            let silence = self.suspected_since[node].elapsed();
            let is_dead = down.get(node) == Some(&Health::Dead);
            let is_replaced = layout.ring.member(*node).is_none() && layout.leaving.contains(node);
            let is_lost = is_dead || down.contains_key(node) && !self.drained_alive.contains(node);
            let has_copies = || is_replaced || layout.has_other_copies(&suspected);
            silence >= self.abandon_after || is_lost && silence >= DRAINED_SILENCE && has_copies()
        };
        suspected.iter().copied().filter(|it| draining.contains(it)).filter(is_overdue).collect()
    }
}

/// Returns the nodes that should own no keys because they are down. A new control leader at first
/// reports a dead node as only silent, so a silent node that has already left the ring is kept out
/// too.
pub(super) fn absent(layout: &Layout, down: &BTreeMap<NodeId, Health>) -> Vec<NodeId> {
    let ring = layout.next.as_ref().unwrap_or(&layout.ring);
    let is_absent = |node: &NodeId| down[node] == Health::Dead || ring.member(*node).is_none();
    down.keys().copied().filter(is_absent).collect()
}
