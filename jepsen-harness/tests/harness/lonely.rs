//! Tests that the harness reports a violation for a cluster that is known to be broken, because its
//! nodes never replicate (`examples/lonely.rs`).

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use jepsen_harness::cluster::Reads;
use jepsen_harness::nemesis::catalog;
use jepsen_harness::run::{Plan, run};
use jepsen_harness::verdict::Verdict;
use jepsen_harness::workload::{Kind, Load, Size, Target};
use tempfile::TempDir;

/// Returns the path of the example that cargo built with this test: `target/debug/examples/lonely`.
pub(crate) fn lonely() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_verify")).with_file_name("examples/lonely")
}

fn plan(directory: PathBuf, faults: &str, seconds: u64) -> Plan {
    let faults = catalog::faults(faults).unwrap();
    Plan {
        server: lonely(),
        directory,
        load_time: Duration::from_secs(seconds),
        reads: Reads::ReadIndex,
        faults_min: faults.len(),
        faults,
        seed: 1,
        load: Load { clients: 12, rate: 500, timeout: Duration::from_millis(500) },
        workloads: vec![Kind::Item],
        target: Target::Dynamo,
        size: Size { keys: 4, operations_per_key: 200 },
        endpoints: Vec::new(),
    }
}

#[tokio::test]
async fn nodes_that_never_replicate_produce_an_invalid_history() {
    let directory = TempDir::new().unwrap();
    // Run one slot of the schedule: an undisturbed start, a kill of all nodes, and a recovery.
    let plan = plan(directory.path().to_owned(), "kill-all", 4);
    let outcome = run(&plan, &|_| {}).await.unwrap();

    let verdict_of = |part: &str| {
        let row = outcome.rows.iter().find(|row| row.part == part);
        row.unwrap_or_else(|| panic!("no row {part} in {:?}", outcome.rows)).verdict
    };
    assert_eq!(verdict_of("history is linearizable"), Verdict::Violated);
    assert_eq!(verdict_of("operations"), Verdict::Holds);
    assert_eq!(verdict_of("faults had an effect"), Verdict::Holds);
    assert_eq!(verdict_of("final reads after the heal"), Verdict::Holds);
    assert!(outcome.rows.iter().all(|row| !row.detail.contains("halted")));
    assert!(outcome.counterexamples()[0].1.contains("process"));
    assert_eq!(outcome.faults.len(), 1);
    assert!(outcome.counts.acknowledged >= 100, "{:?}", outcome.counts);
    // Every node was killed and restarted, so its log shows two starts.
    for node in 0..3 {
        let log = std::fs::read_to_string(directory.path().join(format!("node-{node}.log")));
        assert_eq!(log.unwrap().matches("starts").count(), 2);
    }
}

#[tokio::test]
async fn a_halted_replica_is_a_violation_even_after_a_restart() {
    let directory = TempDir::new().unwrap();
    let log = directory.path().join("node-1.log");
    let log_a_halt = move |_: &str| {
        if let Ok(mut log) = OpenOptions::new().append(true).open(&log) {
            log.write_all(b"ERROR this replica has stopped: an invariant is broken group=2\n")
                .unwrap();
        }
    };
    let outcome =
        run(&plan(directory.path().to_owned(), "kill-all", 4), &log_a_halt).await.unwrap();

    let row = outcome.rows.iter().find(|row| row.part == "nodes behave").unwrap();
    assert_eq!(row.verdict, Verdict::Violated);
    let expected = "a replica of node 1 halted: an invariant is broken group=2";
    assert!(row.detail.starts_with(expected), "{}", row.detail);
}
