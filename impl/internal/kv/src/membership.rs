//! Keeps the ring's membership in sync with the node registry.
//!
//! The reachable node with the lowest id does this work. Two nodes may both consider themselves
//! that node, which is harmless because the layout changes only by compare-and-set.

use super::Kv;
use super::absence::{self, Absences};
use super::catalog::hold;
use super::local::Local;
use bytes::Bytes;
use ringleader_dynamo::codec;
use ringleader_protocols::control::Health;
use ringleader_protocols::dynamo::{Layout, Member, Progress};
use ringleader_protocols::host::NodeId;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_millis(500);

struct Membership {
    kv: Kv,
    local: Rc<Local>,
    absences: Absences,
    /// The epoch in which this node last warned that a transfer is waiting for a node that is down.
    warned: u64,
}

pub(super) async fn run(kv: Kv, local: Rc<Local>, absences: Absences) {
    let mut changes = kv.registry.changes();
    while kv.stored_layout().1.is_none() && local.layout().epoch == 0 {
        if changes.changed().await.is_err() {
            return;
        }
    }
    let mut membership = Membership { kv, local, absences, warned: 0 };
    loop {
        membership.round().await;
        sleep(INTERVAL).await;
    }
}

impl Membership {
    async fn round(&mut self) {
        let stored = self.kv.stored_layout().1.unwrap_or_default();
        self.local.adopt(stored.clone());
        if stored != self.local.layout() {
            return self.restore_layout().await;
        }
        self.prepare_return(&stored);
        let suspects = |node: &NodeId| self.local.driver.borrow().peer().suspects(*node);
        let (suspected, heard): (Vec<_>, Vec<_>) = stored.nodes().into_iter().partition(suspects);
        self.absences.note_suspected(&suspected);
        let node = &self.kv.node;
        if heard.into_iter().find(|it| node.is_reachable(*it)).is_none_or(|it| it == node.id())
            && let Some(health) = self.kv.node_health().await
        {
            self.maintain(&health).await;
        }
    }

    /// Publishes this node's layout again if the control plane has lost it. That can happen when
    /// the control group is recovered from a minority.
    async fn restore_layout(&self) {
        let own = self.local.layout();
        if !self.kv.refresh(&self.local).await {
            return;
        }
        let (version, stored) = self.kv.stored_layout();
        if stored.map_or(version == 0, |it| it.epoch <= own.epoch && it != own) {
            let mut layout = Layout::clone(&own);
            layout.epoch += 1;
            layout.next_since = layout.epoch;
            publish(&self.kv, &self.local, version, layout).await;
        }
    }

    /// Starts deleting this node's keys if the ring has given the node up and now wants it back.
    /// Until then, the node keeps its keys.
    fn prepare_return(&self, layout: &Layout) {
        let must_discard = self.local.driver.borrow().peer().is_given_up()
            && self.kv.wanted_nodes(layout).0.iter().any(|it| it.node == self.kv.node.id());
        if !self.local.is_discarding.replace(must_discard) && must_discard {
            tracing::warn!("the ring gave this node up; deleting its outdated /kv keys");
        }
    }

    async fn maintain(&mut self, health: &BTreeMap<NodeId, Health>) {
        let kv = &self.kv;
        // There is no await between reading the layout and reading the registry, so both have the
        // same revision.
        let (version, Some(layout)) = kv.stored_layout() else { return };
        let (mut active, mut draining) = kv.wanted_nodes(&layout);
        let nodes = layout.nodes();
        let mut drained = draining.clone();
        drained.retain(|it| !nodes.contains(it) && layout.ring.member(*it).is_none());
        draining.retain(|&node| !has_lost_data(kv, &layout, node));

        let reports = self.reports(&layout, &active).await;
        let registered = active.iter().map(|it| it.node).chain(draining.iter().copied());
        let mut down: BTreeMap<_, _> =
            registered.map(|it| (it, health.get(&it).copied().unwrap_or_default())).collect();
        down.retain(|node, it| {
            *it == Health::Dead || *it != Health::Live && !reports.contains_key(node)
        });
        self.absences.note_draining(&draining, |node| reports.contains_key(node));
        for node in self.absences.overdue(&layout, &draining, &down) {
            active.retain(|it| it.node != node);
            draining.retain(|it| *it != node);
            down.remove(&node);
        }
        let absent = absence::absent(&layout, &down);
        let next = layout.heal((&active, &draining), &absent, &reports);
        if let Some(next) = next.or_else(|| layout.advance(&reports)) {
            publish(kv, &self.local, version, next).await;
        } else if let Some(node) = absent.iter().find(|it| waits_for(&layout, **it))
            && std::mem::replace(&mut self.warned, layout.epoch) != layout.epoch
        {
            tracing::warn!(
                node = node.0,
                "the ring cannot do without a node that is down; start it, or drain it to give up its keys"
            );
        }
        for name in drained.into_iter().map(hold) {
            if let Some((version, _)) = kv.registry.value(&name) {
                // If this fails, the next round tries again.
                let _ = kv.registry.put(&name, version, None).await;
            }
        }
    }

    /// Collects the progress of the nodes on which the next layout depends.
    async fn reports(&self, layout: &Layout, active: &[Member]) -> BTreeMap<NodeId, Progress> {
        let nodes = layout.nodes();
        let mut entering: Vec<_> = active.iter().map(|it| it.node).collect();
        entering.retain(|it| !nodes.contains(it) && self.kv.node.is_reachable(*it));
        let mut changing = if layout.next.is_some() { nodes } else { layout.leaving.clone() };
        changing.retain(|it| !self.local.driver.borrow().peer().suspects(*it));
        let mut reports = self.kv.poll(&changing, Bytes::new()).await;
        if !entering.is_empty() {
            reports.extend(self.kv.poll(&entering, codec::encode(layout).into()).await);
        }
        reports
    }
}

/// Returns whether a transfer is in progress that cannot finish without `node`.
pub(super) fn waits_for(layout: &Layout, node: NodeId) -> bool {
    layout.next.is_some() && layout.nodes().contains(&node) && !layout.leaving.contains(&node)
}

/// Returns whether a node's store differs from the one that the ring expects. If such a node is
/// being drained, it has no data for the others to copy.
fn has_lost_data(kv: &Kv, layout: &Layout, node: NodeId) -> bool {
    let named = layout.ring.member(node).map_or(0, |it| it.store);
    let store = kv.registry.nodes().iter().find(|it| it.id == node).map_or(0, |it| it.info.store);
    named != 0 && store != 0 && named != store && !layout.lost.contains(&node)
}

async fn publish(kv: &Kv, local: &Local, version: u64, layout: Layout) {
    let (epoch, nodes, lost) = (layout.epoch, layout.nodes().len(), layout.lost.len());
    let transferring = layout.next.is_some();
    match kv.publish(local, version, layout).await {
        Ok(_) => tracing::info!(epoch, nodes, lost, transferring, "changed the ring"),
        Err(error) => tracing::debug!(%error, "could not change the ring"),
    }
}
