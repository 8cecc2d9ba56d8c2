//! Runs of the cluster simulation.

use ringleader_sim::hosts::run_seed;
use std::collections::BTreeMap;

#[test]
fn a_cluster_splits_moves_and_heals_under_faults() {
    let mut counts = BTreeMap::<_, u64>::new();
    for seed in 0..8 {
        let report = run_seed(seed, 400, None);
        assert_eq!(report.violation, None, "seed {seed}");
        for (name, count) in report.counts {
            *counts.entry(name).or_default() += count;
        }
    }
    assert!(counts["partitions"] > 16, "{counts:?}");
    let reached = ["fetches", "log copies", "log reads", "snapshot parts", "replicas removed"];
    for name in reached.into_iter().chain(["redirects", "log replica adds", "unknown outcomes"]) {
        assert!(counts.contains_key(name), "no {name} in {counts:?}");
    }
}

#[test]
fn a_seed_determines_its_run() {
    assert_eq!(run_seed(3, 100, None), run_seed(3, 100, None));
}
