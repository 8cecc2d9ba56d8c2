//! Detects a node that has forgotten data: one that starts from an old copy of its disk, or from an empty one.
//!
//! Every vote, acknowledgement and dot rests on a record in the node's log. A *run* is one process of a node.
//!
//! 1. Before a node connects, it adds its run to the [`Runs`] on its disk, with the end of its log.
//! 2. Each connection begins with a [`Greeting`]: the sender's runs, and its [`Mark`] of the receiver.
//! 3. Ahead of any other message the sender says how far its log is durable, and the receiver raises its mark.
//! 4. A node whose runs do not cover a mark has forgotten data.
//!
//! Invariants:
//! * `WITNESS-1` a node takes no message from a peer that has forgotten what it told this node.
//! * `WITNESS-2` a node takes part in nothing until each peer has greeted it or is unreachable, and never again
//!   once a greeting shows that it has forgotten data.
//! * `WITNESS-3` a node with all its data is never taken for one that has forgotten some.

use super::NodeId;
use alloc::collections::{BTreeMap, BTreeSet};

pub use crate::history::{Mark, Runs};

/// The first message on a connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Greeting {
    runs: Runs,
    /// What the sender remembers of the receiver.
    mark: Option<Mark>,
}

impl Greeting {
    /// The id of the sender's run. A node that has never had room to store one has none.
    #[must_use]
    pub fn run(&self) -> Option<u64> {
        self.runs.mark(0).map(|it| it.run)
    }
}

/// One node's part: it checks itself against its peers' marks, and them against its own.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Witness {
    runs: Runs,
    end: u64,
    marks: BTreeMap<NodeId, Mark>,
    /// The peers that have neither greeted this run nor proved unreachable.
    awaited: BTreeSet<NodeId>,
    contradicted_by: Option<NodeId>,
}

impl Witness {
    /// The state of a node that has just started, with a log that ends at `end`.
    #[must_use]
    pub fn new(runs: Runs, end: u64, marks: BTreeMap<NodeId, Mark>, peers: &[NodeId]) -> Self {
        Self { runs, end, marks, awaited: peers.iter().copied().collect(), contradicted_by: None }
    }

    /// Whether this node may send, receive and serve anything but greetings (`WITNESS-2`).
    #[must_use]
    pub fn may_take_part(&self) -> bool {
        self.awaited.is_empty() && self.contradicted_by.is_none()
    }

    /// The peer that has shown that this node has forgotten data.
    #[must_use]
    pub fn contradicted_by(&self) -> Option<NodeId> {
        self.contradicted_by
    }

    /// The marks of the peers. They may be stored late: an older mark only detects less.
    #[must_use]
    pub fn marks(&self) -> &BTreeMap<NodeId, Mark> {
        &self.marks
    }

    /// An epoch with which this node accepts a new log of a peer (`WITNESS-3`). The time also orders that log after
    /// those that only other nodes have seen.
    #[must_use]
    pub fn next_epoch(&self, of: NodeId, unix_ms: u64) -> u64 {
        unix_ms.max(self.marks.get(&of).map_or(0, |it| it.epoch.saturating_add(1)))
    }

    /// The first message for a peer.
    #[must_use]
    pub fn greeting(&self, to: NodeId) -> Greeting {
        Greeting { runs: self.runs.clone(), mark: self.marks.get(&to).copied() }
    }

    /// Returns whether the other messages on this connection may be taken (`WITNESS-1`).
    pub fn on_greeting(&mut self, from: NodeId, greeting: &Greeting) -> bool {
        self.awaited.remove(&from);
        if greeting.mark.is_some_and(|it| !self.runs.covers(self.end, it)) {
            self.contradicted_by.get_or_insert(from);
        }
        let (known, epoch) = (self.marks.get(&from), greeting.runs.epoch);
        // A position on another connection may have overtaken the greeting, so only the sender checks its log's end.
        if known.is_some_and(|&it| !greeting.runs.covers(u64::MAX, it)) {
            return false;
        }
        let position = known.filter(|it| it.epoch == epoch).map_or(0, |it| it.position);
        self.marks.extend(greeting.runs.mark(position).map(|mark| (from, mark)));
        true
    }

    /// A run of a peer says that its log is durable up to a position.
    pub fn on_position(&mut self, from: NodeId, run: u64, position: u64) {
        if let Some(mark) = self.marks.get_mut(&from).filter(|it| it.run == run) {
            mark.position = mark.position.max(position);
        }
    }

    /// This node's log is durable up to a position.
    pub fn on_durable(&mut self, position: u64) {
        self.end = self.end.max(position);
    }

    /// Stops waiting for a peer that is unreachable, or runs a release without greetings.
    pub fn give_up_on(&mut self, peer: NodeId) {
        self.awaited.remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greeting_may_arrive_after_a_later_position() {
        let (mut runs, node) = (Runs::default(), NodeId(1));
        runs.begin(7, 0);
        let greeting = Witness::new(runs, 0, BTreeMap::new(), &[]).greeting(NodeId(0));
        let mut peer = Witness::new(Runs::default(), 0, BTreeMap::new(), &[]);
        assert!(peer.on_greeting(node, &greeting));
        peer.on_position(node, 7, 100);
        assert!(peer.on_greeting(node, &greeting));
    }
}
