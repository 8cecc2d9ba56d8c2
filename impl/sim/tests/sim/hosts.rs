//! Runs of the cluster simulation.

use ringleader_sim::hosts::run_seed;
use std::collections::BTreeMap;

#[test]
fn a_cluster_splits_moves_and_heals_under_faults() {
    let mut counts = BTreeMap::<_, u64>::new();
    let mut most = counts.clone();
    for seed in 0..16 {
        let report = run_seed(seed, 400, None);
        assert_eq!(report.violation, None, "seed {seed}");
        for (name, count) in report.counts {
            *counts.entry(name).or_default() += count;
            let most = most.entry(name).or_default();
            *most = count.max(*most);
        }
    }
    assert!(counts["partitions"] > 32, "{counts:?}");
    let reached = ["fetches", "log copies", "log reads", "snapshot parts", "replicas removed"];
    for name in reached.into_iter().chain(["redirects", "log replica adds", "unknown outcomes"]) {
        assert!(counts.contains_key(name), "no {name} in {counts:?}");
    }
    let ends = ["committed", "cancelled", "recovered: commit", "recovered: abort"];
    for end in ends.into_iter().chain(["in one group", "recognised by their token"]) {
        assert!(counts.contains_key(&*format!("transactions {end}")), "none {end} in {counts:?}");
    }
    let reached = ["coordinator crashes", "read transactions across groups", "waits for a lock"];
    for name in reached.into_iter().chain([
        "outages after a fork",
        "index batches",
        "index batches interrupted",
    ]) {
        assert!(counts.contains_key(name), "no {name} in {counts:?}");
    }
    assert!(most["stream shards"] > 2 && most["index partitions"] > 1, "{most:?}");
}

#[test]
fn a_seed_determines_its_run() {
    assert_eq!(run_seed(3, 100, None), run_seed(3, 100, None));
}

/// One member of a new partition misses the fork, another is lost, and no planner stays for long.
#[test]
fn a_partition_without_a_majority_gets_its_missing_replica_soon() {
    assert_eq!(run_seed(700_117, 400, None).violation, None);
}
