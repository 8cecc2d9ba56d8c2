//! The size and load thresholds at which a partition splits.

use ringleader_protocols::load::SplitPolicy;

/// For how long a partition must be beyond the load threshold before it splits.
const SUSTAIN_MS: u64 = 10_000;

/// The default load threshold, in requests per second: about half the puts that one leader can take.
const LOAD: u64 = 20_000;

/// The usual number of replicas. In a cluster of up to this many nodes, every node applies every
/// write, so splitting for load is off by default.
pub(super) const REPLICAS: usize = 3;

/// The settings `split_bytes`, `split_load` and `rebalance`. 0 turns a threshold off.
#[derive(Clone, Copy, Debug)]
pub(super) struct Thresholds {
    pub(super) bytes: u64,
    pub(super) load: Option<u64>,
    pub(super) rebalance: bool,
}

impl Thresholds {
    /// Returns whether small tables leave their home group when nodes are added.
    pub(super) fn spreads(self) -> bool {
        self.rebalance && self.bytes > 0
    }

    /// Returns the split policy for a cluster in which `nodes` nodes can hold data.
    pub(super) fn policy(self, nodes: usize) -> SplitPolicy {
        let limit = |setting: u64| if setting == 0 { u64::MAX } else { setting };
        let load = self.load.unwrap_or(if nodes > REPLICAS { LOAD } else { 0 });
        SplitPolicy::new(limit(self.bytes), limit(load), SUSTAIN_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_splits_by_default_only_where_a_half_can_move_away() {
        let rate = |load, nodes| {
            Thresholds { bytes: 0, load, rebalance: true }.policy(nodes).requests_per_second
        };
        assert_eq!([rate(None, 3), rate(None, 4)], [u64::MAX, LOAD]);
        assert_eq!([rate(Some(7), 3), rate(Some(0), 4)], [7, u64::MAX]);
    }
}
