//! In the steady state a step of the replication group allocates nothing.

use crate::cluster::{BATCH, Cluster};
use ringleader_core::ids::LogIndex;

#[test]
fn committing_allocates_nothing_once_the_buffers_have_grown() {
    let batch = |round: u64| (round * BATCH..(round + 1) * BATCH).collect::<Vec<_>>();
    let mut cluster = Cluster::start();
    let mut allocations = |batches: Vec<Vec<u64>>| {
        let commit = || batches.into_iter().for_each(|commands| cluster.commit(commands));
        allocation_counter::measure(commit).count_total
    };
    assert!(allocations((0..10).map(batch).collect()) > 0, "nothing is counted");
    assert_eq!(allocations((10..1_000).map(batch).collect()), 0);
    assert_eq!(cluster.applied[0], LogIndex(1_000 * BATCH + 1));
}
