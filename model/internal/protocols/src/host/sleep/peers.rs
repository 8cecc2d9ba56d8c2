//! Beats: the single heartbeat that a node sends to each node with which it shares a group, and the
//! tracking of the beats that it receives.

use crate::host::{GroupId, NodeId};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// The version of a node's state that a sleeping follower relies on. It changes when the leader's
/// node restarts, or when one of that node's leaders resigns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Stamp {
    /// A number that changes at each start of the node.
    pub(super) incarnation: u64,
    /// The number of times since that start that a replica has stopped leading after telling its
    /// followers to sleep.
    pub(super) resignations: u64,
}

/// The heartbeat of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Beat {
    pub(super) stamp: Stamp,
    /// The groups of the latest resignations, oldest first. Every beat repeats them, so beats need
    /// no acknowledgement.
    pub(super) resigned: Vec<GroupId>,
}

impl Beat {
    /// The sender's stamp.
    #[must_use]
    pub const fn stamp(&self) -> Stamp {
        self.stamp
    }
}

/// What a beat tells its receiver about the sender.
pub(super) enum News<'b> {
    /// The sender was silent or has restarted, or more of its leaders have resigned than the beat
    /// lists.
    Unknown,
    /// The sender's leaders of these groups have resigned. The list may be empty.
    Resigned(&'b [GroupId]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Peer {
    stamp: Stamp,
    /// The number of our own ticks since the peer's last beat. No ticks are counted while this node
    /// is paused.
    ticks: u32,
}

/// The nodes whose beats arrive. Every other node is *silent*.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Peers(BTreeMap<NodeId, Peer>);

impl Peers {
    /// The stamp of a node, unless it is silent.
    pub(super) fn stamp(&self, node: NodeId) -> Option<Stamp> {
        self.0.get(&node).map(|peer| peer.stamp)
    }

    pub(super) fn hears(&self, node: NodeId) -> bool {
        self.0.contains_key(&node)
    }

    pub(super) fn on_beat<'b>(&mut self, from: NodeId, beat: &'b Beat) -> News<'b> {
        let stamp = beat.stamp;
        let known = self.stamp(from).filter(|known| known.incarnation == stamp.incarnation);
        // A later beat may have overtaken this one.
        let latest = known.map_or(stamp, |known| known.max(stamp));
        self.0.insert(from, Peer { stamp: latest, ticks: 0 });
        let Some(known) = known else { return News::Unknown };
        let new = usize::try_from(latest.resignations - known.resignations).unwrap_or(usize::MAX);
        match beat.resigned.len().checked_sub(new) {
            Some(first) => News::Resigned(&beat.resigned[first..]),
            None => News::Unknown,
        }
    }

    /// Counts one beat interval, and returns the nodes that have now been silent for more than `limit`.
    pub(super) fn tick(&mut self, limit: u32) -> Vec<NodeId> {
        let mut silent = Vec::new();
        self.0.retain(|&node, peer| {
            peer.ticks += 1;
            silent.extend((peer.ticks > limit).then_some(node));
            peer.ticks <= limit
        });
        silent
    }
}
