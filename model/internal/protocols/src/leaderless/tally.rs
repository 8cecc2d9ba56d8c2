//! Counts the replies to one phase of a request. Both the quorum register and Dynamo mode use it.

use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;

/// The distinct nodes that have replied, and how many are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Tally {
    needed: u8,
    counted: ReplicaSet,
}

impl Tally {
    /// A tally in which `counted` have already replied.
    pub(crate) fn new(needed: u8, counted: ReplicaSet) -> Self {
        Self { needed, counted }
    }

    /// Counts a node once, however often it replies.
    pub(crate) fn count(&mut self, node: ReplicaId) {
        self.counted = self.counted.with(node);
    }

    pub(crate) fn counted(self) -> ReplicaSet {
        self.counted
    }

    pub(crate) fn needed(self) -> u8 {
        self.needed
    }

    pub(crate) fn is_met(self) -> bool {
        self.counted.size() >= u32::from(self.needed)
    }
}
