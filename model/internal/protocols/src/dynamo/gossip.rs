//! Push-pull gossip of heartbeats, and failure suspicion.
//!
//! In each round, a node increments its own heartbeat counter and exchanges all counters with one
//! random peer. It suspects a peer whose counter has not increased for some rounds. No clock
//! readings are exchanged. Nodes are identified by their position in the layout's node list, which
//! is fixed within an epoch.
//!
//! Source: van Renesse, Minsky & Hayden, "A Gossip-Style Failure Detection Service", 1998.

use super::blob::pick;
use alloc::vec;
use alloc::vec::Vec;

/// One node's view of which nodes are alive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Gossip {
    /// This node's position, if it is in the list.
    own: Option<usize>,
    beats: Vec<u64>,
    /// For each node, the number of rounds since its heartbeat last increased, capped at `timeout`.
    silent: Vec<u8>,
    timeout: u8,
}

impl Gossip {
    /// Returns the number of rounds within which an update reaches all of `nodes` with 99%
    /// probability: ceil(log2 N) + 4.
    #[must_use]
    pub fn convergence_rounds(nodes: usize) -> u8 {
        u8::try_from(nodes.next_power_of_two().ilog2() + 4).unwrap_or(u8::MAX)
    }

    /// A view that suspects no node, and will suspect a node after `timeout` silent rounds.
    #[must_use]
    pub fn new(own: Option<usize>, nodes: usize, timeout: u8) -> Self {
        Self { own, beats: vec![0; nodes], silent: vec![0; nodes], timeout }
    }

    /// Copies what an earlier view knew about the node that was at `from` and is now at `to`.
    pub(super) fn inherit(&mut self, earlier: &Self, from: usize, to: usize) {
        self.beats[to] = earlier.beats[from];
        self.silent[to] = if earlier.suspects(from) { self.timeout } else { earlier.silent[from] };
    }

    /// Starts a round and returns the peer to send [`Gossip::beats`] to. Suspected peers are chosen
    /// like any other, which is how a healed network partition is noticed.
    pub fn round(&mut self, random: u64) -> Option<usize> {
        for silent in &mut self.silent {
            *silent = silent.saturating_add(1).min(self.timeout);
        }
        let Some(own) = self.own else {
            return (!self.beats.is_empty()).then(|| pick(random, self.beats.len()));
        };
        self.beats[own] = self.beats[own].saturating_add(1);
        self.silent[own] = 0;
        let others = self.beats.len() - 1;
        (others > 0).then(|| (own + 1 + pick(random, others)) % self.beats.len())
    }

    /// The highest known heartbeat of each node.
    #[must_use]
    pub fn beats(&self) -> &[u64] {
        &self.beats
    }

    /// Merges a peer's heartbeats by taking the maximum for each node. This is also how a node that
    /// restarted from 0 learns its old heartbeat, and continues above it.
    pub fn merge(&mut self, beats: &[u64]) {
        for ((known, silent), beat) in self.beats.iter_mut().zip(&mut self.silent).zip(beats) {
            if *beat > *known {
                (*known, *silent) = (*beat, 0);
            }
        }
    }

    /// Notes a message that came directly from a node.
    pub fn heard(&mut self, node: usize) {
        self.silent[node] = 0;
    }

    /// Whether a node seems to be down or unreachable.
    #[must_use]
    pub fn suspects(&self, node: usize) -> bool {
        self.silent[node] >= self.timeout
    }
}
