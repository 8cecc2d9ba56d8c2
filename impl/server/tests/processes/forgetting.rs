//! Nodes that start from an old copy of their directory, or from an empty one.

use crate::cluster::{Cluster, Node, eventually, until};
use serde_json::json;
use std::fs;
use std::process::Command;

fn copy(cluster: &Cluster, from: &str, to: &str) {
    let _ = fs::remove_dir_all(cluster.path(to));
    let copied = Command::new("cp").arg("-a").args([from, to].map(|it| cluster.path(it))).status();
    assert!(copied.unwrap().success());
}

/// Node 2 has acknowledged an item that node 1 lacks, and now has an older directory. Only node 0 runs.
fn with_old_copy() -> (Cluster, Node) {
    let cluster = Cluster::new(3, "election_timeout_ms = 1000");
    let [first, second, third] = [0, 1, 2].map(|id| cluster.start(id, &["--bootstrap"]));
    cluster.create_table("songs");
    eventually(|| cluster.route(2, "GET /ringleader/partitions"));
    third.stop();
    copy(&cluster, "data-2", "old");
    second.stop();
    let third = cluster.start(2, &[]);
    cluster.call(0, "PutItem", &json!({"TableName": "songs", "Item": {"id": {"S": "a"}}}));
    drop(third);
    copy(&cluster, "old", "data-2");
    (cluster, first)
}

#[test]
#[ignore = "slow"]
fn an_old_copy_becomes_a_new_node_and_any_node_can_be_repaired_afterwards() {
    let (cluster, first) = with_old_copy();
    // The evidence outlasts a restart.
    first.stop();
    let [first, _second, third] = [0, 1, 2].map(|id| cluster.start(id, &[]));
    until(|| cluster.route(2, "GET /ringleader/status").is_ok_and(|it| it["id"] == 64));
    assert!(cluster.path("data-2/damaged-1/node.toml").exists());
    let nodes = || cluster.route(1, "GET /ringleader/cluster");
    until(|| nodes().is_ok_and(|it| it["nodes"][2]["state"] == "removed"));

    let mut repaired = Vec::new();
    for (place, node, id) in [(0, first, 0), (2, third, 64)] {
        eventually(|| cluster.route(place, "GET /ringleader/safe-to-stop"));
        drop(node);
        let scan = json!({"TableName": "songs", "ConsistentRead": true});
        assert_eq!(cluster.call(1, "Scan", &scan)["Count"], 1);
        fs::remove_dir_all(cluster.path(format!("data-{place}/log"))).unwrap();
        let line = format!("repair --config {place}.toml");
        cluster.expect(&line, 0, &format!("node {id} is repaired"));
        repaired.push(cluster.start(place, &[]));
        until(|| cluster.text(place, "GET /readyz").starts_with("HTTP/1.1 200"));
        assert_eq!(cluster.status(place)["id"], id);
    }
}

#[test]
#[ignore = "slow"]
fn without_a_majority_an_old_copy_keeps_its_store_until_the_operator_decides() {
    let (cluster, _first) = with_old_copy();
    let keep = "repair --config 2.toml --keep-store";
    cluster.expect(keep, 2, "holds no store that its peers have refused");
    let mut refused = cluster.command().args(["serve", "--config", "2.toml"]).spawn().unwrap();
    until(|| cluster.path("data-2/forgotten.toml").exists());
    let scan = json!({"TableName": "songs", "ConsistentRead": true});
    let without_majority = cluster.ask(0, "DeleteTable", &json!({"TableName": "absent"}));
    refused.kill().unwrap();
    refused.wait().unwrap();
    assert!(without_majority.unwrap_err().contains("HTTP/1.1 50"));

    cluster.expect(keep, 0, "may be lost");
    let _third = cluster.start(2, &[]);
    assert_eq!(cluster.call(2, "Scan", &scan)["Count"], 1);
    assert_eq!(cluster.status(2)["id"], 2);
}
