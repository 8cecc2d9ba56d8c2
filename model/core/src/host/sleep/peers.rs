//! Beats: the one heartbeat that a node sends to each of its neighbors, and what a node concludes from them.

use crate::host::{GroupId, NodeId};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// Everything that a sleeping follower relies on about its leader's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Stamp {
    /// Differs after each start of the node.
    pub(super) incarnation: u64,
    /// How often a replica that had told followers to sleep has stopped leading, since that start.
    pub(super) resignations: u64,
}

/// The heartbeat of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Beat {
    pub(super) stamp: Stamp,
    /// The groups of the latest resignations, oldest first. Every beat repeats them, so none needs an
    /// acknowledgement.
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
    /// It was silent or has restarted, or more of its leaders have resigned than the beat lists.
    Unknown,
    /// Its leaders of these groups, if any, have resigned.
    Resigned(&'b [GroupId]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Peer {
    stamp: Stamp,
    /// Our own ticks since its last beat. A node that is paused counts none.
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
