//! Runs of whole servers. `.ci/run sim` runs many more seeds.

use ringleader_sim::server::{Plan, Preset, rare_events, run};
use std::collections::BTreeSet;

#[test]
#[ignore = "slow"]
fn a_seed_determines_every_packet_and_answer() {
    let reports = [3, 4].map(|seed| {
        let plan = Plan::of_seed(seed, 60, Preset::All);
        let report = run(&plan, None);
        assert_eq!(report.violation, None, "seed {seed}");
        assert_eq!(report, run(&plan, Some(|_| {})), "seed {seed}, with a log");
        report
    });
    assert_ne!(reports[0].digest, reports[1].digest);
}

#[test]
fn the_preset_hosts_runs_transactions_on_a_table_that_splits() {
    let report = run(&Plan::of_seed(1, 100, Preset::Hosts), None);
    assert_eq!(report.violation, None);
    for event in ["partitions: splits of a table", "entry: two-phase commit"] {
        assert!(report.counts.contains_key(event), "no {event:?} in {:?}", report.counts);
    }
}

/// Compares the workload with the reference pages. Other tests check those pages against the
/// running server.
#[test]
fn every_served_operation_is_in_the_workload() {
    let reference = |name: &str| {
        let path = format!("{}/../../docs/database/{name}", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(path).unwrap()
    };
    let (api, streams) = (reference("api-support.md"), reference("streams.md"));
    let is_served = |row: &&str| row.contains("` | yes |") || row.contains("` | feature off |");
    let of_streams = streams.split("## Operations").nth(1).unwrap().split("| Error |").next();
    let rows = api.lines().filter(is_served).chain(of_streams.unwrap().lines());
    let names = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    let mut served: BTreeSet<_> = names.map(str::to_owned).collect();
    let kv: serde_json::Value = serde_json::from_str(&reference("kv-openapi.json")).unwrap();
    for (path, methods) in kv["paths"].as_object().unwrap() {
        let methods =
            ["get", "put", "post", "delete"].into_iter().filter(|it| methods.get(it).is_some());
        served.extend(
            methods
                .filter(|_| path.starts_with("/kv"))
                .map(|it| format!("{} {path}", it.to_uppercase())),
        );
    }
    assert!(served.len() >= 55, "{served:?}");
    let used: Vec<_> = rare_events().filter_map(|it| it.strip_prefix("request: ")).collect();
    served.retain(|operation| !used.contains(&operation.as_str()));
    assert_eq!(served, BTreeSet::new(), "the workload lacks these operations");
}

#[test]
fn regions_converge_and_their_run_repeats_exactly() {
    let plan = Plan::of_seed(5, 20, Preset::Regions);
    let report = run(&plan, None);
    assert_eq!(report.violation, None);
    assert_eq!(report.counts["check: equal regions"], 1);
    assert_eq!(report, run(&plan, None));
}

#[test]
fn an_encrypted_run_is_searched_and_repeats_exactly() {
    let plan = Plan::of_seed(1, 40, Preset::Hosts).encrypted();
    let report = run(&plan, None);
    assert_eq!(report.violation, None);
    assert!(report.counts["check: no planted text on a disk"] >= 3);
    assert_eq!(report, run(&plan, None));
}
