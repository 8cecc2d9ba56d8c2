//! Keeps the ring in step with the node registry.
//!
//! The node with the lowest id that gossip does not suspect does this. Two nodes may both believe that
//! they are that node, which is harmless: the layout changes only by compare-and-set.

use super::Kv;
use super::catalog::hold;
use super::local::Local;
use bytes::Bytes;
use ringleader_core::dynamo::Layout;
use ringleader_core::host::NodeId;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(500);

/// A node that is being drained and stays silent for `abandon_after` is given up, with its data.
pub(super) async fn run(kv: Kv, local: Rc<Local>, abandon_after: Duration) {
    let mut changes = kv.registry.changes();
    let mut silent_since = BTreeMap::<NodeId, Instant>::new();
    loop {
        let (version, Some(layout)) = kv.stored_layout() else {
            if changes.changed().await.is_err() {
                return;
            }
            continue;
        };
        local.adopt(layout.clone());
        let suspects = |node: &NodeId| local.driver.borrow().peer().suspects(*node);
        let nodes = layout.nodes();
        if nodes.iter().find(|node| !suspects(node)).is_none_or(|first| *first == kv.node.id()) {
            // No await lies between reading the layout and the registry, so both are of one revision.
            let (active, mut draining) = kv.wanted_nodes(&layout);
            let gone: Vec<NodeId> =
                draining.iter().copied().filter(|it| !nodes.contains(it)).collect();
            draining.retain(|&node| !has_lost_data(&kv, &layout, node));
            silent_since.retain(|node, _| suspects(node));
            draining.retain(|node| {
                !suspects(node)
                    || silent_since.entry(*node).or_insert_with(Instant::now).elapsed()
                        < abandon_after
            });
            let next = match layout.reconcile(&active, &draining) {
                None if layout.next.is_some() || !layout.leaving.is_empty() => {
                    layout.advance(&kv.poll(&nodes, Bytes::new()).await)
                }
                next => next,
            };
            if let Some(next) = next {
                publish(&kv, &local, version, next).await;
            }
            for name in gone.into_iter().map(hold) {
                if let Some((version, _)) = kv.registry.value(&name) {
                    // The next round tries again.
                    let _ = kv.registry.put(&name, version, None).await;
                }
            }
        } else {
            silent_since.clear();
        }
        sleep(INTERVAL).await;
    }
}

/// Whether a node has another store than the ring names. If it is being drained, nobody can copy from it.
fn has_lost_data(kv: &Kv, layout: &Layout, node: NodeId) -> bool {
    let named = layout.ring.member(node).map_or(0, |it| it.store);
    let store = kv.registry.nodes().iter().find(|it| it.id == node).map_or(0, |it| it.info.store);
    named != 0 && store != 0 && named != store && !layout.lost.contains(&node)
}

async fn publish(kv: &Kv, local: &Local, version: u64, layout: Layout) {
    let (epoch, nodes, lost) = (layout.epoch, layout.nodes().len(), layout.lost.len());
    let transferring = layout.next.is_some();
    match kv.publish(local, version, layout).await {
        Ok(()) => tracing::info!(epoch, nodes, lost, transferring, "changed the ring"),
        Err(error) => tracing::debug!(%error, "could not change the ring"),
    }
}
