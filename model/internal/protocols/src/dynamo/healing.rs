//! Ring changes while nodes are down, and the return of those nodes.
//!
//! An *absent* node, one that is down, leaves the ring like a node that is drained. The range
//! transfer skips it if the other owners hold every acknowledged write. The node stays in
//! [`Layout::leaving`], which stops tombstone collection, so it may safely return with its data.
//!
//! A node that was *given up* has been removed from the layout completely. It may hold values whose
//! tombstones have been collected, so it must delete all its data before it rejoins the ring.

use super::handoff::batch;
use super::layout::{Layout, Progress};
use super::peer::{Io, Peer};
use super::ring::Member;
use super::storage::Pending;
use super::table::{Guarantee, Table};
use crate::host::NodeId;
use alloc::collections::{BTreeMap, BTreeSet};
use core::ops::Bound;

/// The maximum number of batches of records that one step deletes.
const DISCARD_BATCHES: usize = 8;

/// Returns how many owners of a key a transfer may skip. Skipped owners may still be running behind
/// a network partition, so they must be too few to form a write quorum or a read quorum.
fn tolerance(table: &Table) -> usize {
    usize::from(if table.guarantee(table.quorums()) == Guarantee::Eventual {
        table.n / 2
    } else {
        table.r.min(table.w).saturating_sub(1)
    })
}

impl Layout {
    /// Returns the next layout like [`Layout::reconcile`], for a cluster in which some active or
    /// draining nodes are `absent`. A node that is not in the layout is added only once it reports
    /// that it holds no data.
    #[must_use]
    pub fn heal(
        &self,
        (active, draining): (&[Member], &[NodeId]),
        absent: &[NodeId],
        reports: &BTreeMap<NodeId, Progress>,
    ) -> Option<Self> {
        let nodes = self.nodes();
        let is_empty =
            |node| reports.get(&node).is_some_and(|it| it.epoch == self.epoch && it.handed_off);
        let mut owners = active.to_vec();
        owners.retain(|it| !absent.contains(&it.node));
        owners.retain(|it| nodes.contains(&it.node) || is_empty(it.node));
        // If the ring cannot spare all departing nodes, the absent nodes leave first.
        let departing = [absent, draining].concat();
        let mut layout = self.reconcile(&owners, &departing).unwrap_or_else(|| self.successor());
        layout.choose_skipped(absent);
        (layout != self.successor()).then_some(layout)
    }

    /// Returns whether `node` is an owner in the current ring that the transfer does not copy from.
    pub(super) fn skips(&self, node: NodeId) -> bool {
        self.leaving.contains(&node) && self.is_source(node)
    }

    fn is_source(&self, node: NodeId) -> bool {
        self.ring.member(node).is_some() && !self.lost.contains(&node)
    }

    fn choose_skipped(&mut self, absent: &[NodeId]) {
        let Some(next) = &self.next else { return };
        let mut skipped = absent.to_vec();
        skipped.retain(|node| self.is_source(*node) && next.member(*node).is_none());
        if !skipped.is_empty() && !self.can_spare(&skipped) {
            skipped.clear();
        }
        let mut needed = self.leaving.clone();
        needed.retain(|node| self.is_source(*node) && !skipped.contains(node));
        if !needed.is_empty() {
            // Some skipped nodes are needed as sources again, so the new owners must plan their
            // pulls again.
            self.next_since = self.epoch;
            self.leaving.retain(|node| !needed.contains(node));
        }
        skipped.retain(|node| !self.leaving.contains(node));
        self.leaving.extend(skipped);
    }

    /// Whether every table keeps its guarantee if the transfer does not copy from these nodes.
    fn can_spare(&self, nodes: &[NodeId]) -> bool {
        self.survives(nodes, tolerance)
    }

    /// Returns whether every key that these nodes own has at least one other owner.
    #[must_use]
    pub fn has_other_copies(&self, nodes: &[NodeId]) -> bool {
        self.survives(nodes, |table| table.n.into())
    }

    /// Returns whether, without these nodes, each of their ranges keeps at least one owner and
    /// lacks at most `limit` owners.
    fn survives(&self, nodes: &[NodeId], limit: fn(&Table) -> usize) -> bool {
        // A table that was created during the transfer needs no check, because all its writes went
        // to both rings.
        let older = self.tables.iter().filter(|it| self.next.is_none() || it.id < self.next_since);
        let limits: BTreeSet<_> = older.map(|table| (table.n, limit(table))).collect();
        limits.into_iter().all(|(n, limit)| {
            self.ring.tokens().all(|(slot, _)| {
                let owners = self.ring.preference_list(slot, n.into());
                let is_missing = |it: &&NodeId| nodes.contains(it) || self.lost.contains(it);
                let missing = owners.iter().filter(is_missing).count();
                !owners.iter().any(|it| nodes.contains(it))
                    || (missing < owners.len() && missing <= limit)
            })
        })
    }
}

impl Peer {
    /// Returns whether this node was given up: it still holds keys, but its layout does not list
    /// it.
    #[must_use]
    pub fn is_given_up(&self) -> bool {
        let holds_keys = !self.trees.0.is_empty() || self.counters.hint_bytes > 0;
        holds_keys && self.layout.epoch > 0 && !self.nodes.contains(&self.config.node)
    }

    /// Deletes some records on a node that was given up. The actor counter is kept, so that no dot
    /// is issued twice.
    pub(super) fn discard(&mut self, io: &mut Io) -> Result<(), Pending> {
        for _ in 0..DISCARD_BATCHES {
            if !self.is_given_up() {
                break;
            }
            // The scan reaches the replicas first, and deleting them also empties the tombstone
            // index.
            let start = self.discarded.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
            let records = batch(start, |_| true, io)?;
            self.discarded = records.last().map(|(place, _)| place.clone());
            for (place, record) in records {
                self.replace(place, Some(&record), None, io);
            }
        }
        Ok(())
    }
}
