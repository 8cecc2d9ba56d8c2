//! Tests the harness against three real server processes, with real disks and sockets.
//!
//! For a longer version of these tests, run
//! `cargo jepsen run --faults kill-all --seconds 6 --repeat 20`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use jepsen_harness::binaries::{SERVER, find};
use jepsen_harness::cluster::Reads;
use jepsen_harness::nemesis::catalog;
use jepsen_harness::outcome::Outcome;
use jepsen_harness::run::{Plan, run};
use jepsen_harness::verdict::{Verdict, table};
use jepsen_harness::workload::{Kind, Load, Size, Target};
use tempfile::TempDir;

/// The server to test: the program in `RINGLEADER` if that is set, and otherwise the server from
/// the same build as this test.
static NODE: LazyLock<PathBuf> = LazyLock::new(|| {
    std::env::var_os("RINGLEADER").map_or_else(|| find(&[SERVER]).unwrap().remove(0), PathBuf::from)
});

/// Injects these faults, one per 3.5-second slot, and asserts that every check holds.
async fn survives(names: &str, seed: u64) {
    survives_with(names, seed, &|text| eprintln!("{text}")).await;
}

async fn survives_with(names: &str, seed: u64, progress: &dyn Fn(&str)) -> Outcome {
    let faults = catalog::faults(names).unwrap();
    let directory = TempDir::new().unwrap();
    let seconds = 4 * faults.len() as u64;
    let plan = Plan {
        server: NODE.clone(),
        directory: directory.path().to_owned(),
        load_time: Duration::from_secs(seconds),
        reads: Reads::ReadIndex,
        faults_min: faults.len(),
        faults,
        seed,
        load: Load { clients: 12, rate: 1_000, timeout: Duration::from_secs(1) },
        workloads: vec![Kind::Item],
        target: Target::Dynamo,
        size: Size { keys: 8, operations_per_key: 200 },
        endpoints: Vec::new(),
    };
    let outcome = run(&plan, progress).await.unwrap();
    assert_eq!(
        outcome.verdict(),
        Verdict::Holds,
        "once more: cargo jepsen run --faults {names} --seconds {seconds} --seed {seed} --rate 1000 \
         --operations-per-key 200\n{}\n{}",
        table(&outcome.rows),
        outcome.counterexamples().into_iter().map(|one| one.1).collect::<String>(),
    );
    outcome
}

#[tokio::test]
#[ignore = "slow"]
async fn all_three_killed_at_once_under_load_lose_nothing_acknowledged() {
    for seed in [1, 2] {
        survives("kill-all", seed).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_killed_node_comes_back_and_a_leader_that_is_cut_off_serves_nothing_stale() {
    survives("kill,isolate-leader", 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_fault_that_begins_late_is_still_held() {
    // The delay simulates a long search for the leader.
    let delay = |text: &str| {
        if text.starts_with("fault: ") {
            std::thread::sleep(Duration::from_secs(2));
        }
    };
    let outcome = survives_with("isolate-leader", 1, &delay).await;
    let held = Duration::from_nanos(outcome.faults[0].end_ns - outcome.faults[0].struck_ns);
    assert!(held > Duration::from_millis(300), "{held:?}");
}
