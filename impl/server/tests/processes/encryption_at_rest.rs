//! Encryption at rest: conversion, wrong keys, rotation, repair, and the stored format.

use crate::cluster::{Cluster, eventually};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const SETTINGS: &str = "archive = \"archive\"\nflight_dir = \"flights\"";
const WITH_KEY: &str = "--encryption-key-file=key";

/// Writes a key file with one key for each digit.
fn set_keys(cluster: &Cluster, digits: &str) {
    let lines = digits.chars().map(|it| it.to_string().repeat(64) + "\r\n");
    fs::write(cluster.path("key"), lines.collect::<String>()).unwrap();
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |path: PathBuf| {
        if path.is_dir() { files(&path) } else { [(path.clone(), fs::read(path).unwrap())].into() }
    };
    fs::read_dir(directory).unwrap().flat_map(|it| read(it.unwrap().path())).collect()
}

/// The names of the files that hold a planted key or value.
fn readable(directory: &Path) -> String {
    let grep = Command::new("grep").args(["-rlaF", "planted"]).arg(directory).output().unwrap();
    assert!(matches!(grep.status.code(), Some(0 | 1)), "{grep:?}");
    String::from_utf8(grep.stdout).unwrap()
}

fn create_tables(cluster: &Cluster, kv_settings: &str) {
    cluster.create_table("orders");
    eventually(|| cluster.route_with(0, "PUT /kv/carts", kv_settings));
}

fn plant(cluster: &Cluster, id: usize, number: usize) {
    let item = json!({"id": {"S": format!("planted-{number}")}, "text": {"S": "planted"}});
    cluster.call(id, "PutItem", &json!({"TableName": "orders", "Item": item}));
    eventually(|| cluster.route_with(id, &format!("PUT /kv/carts/planted-{number}"), "planted"));
}

fn assert_planted(cluster: &Cluster, count: usize) {
    let scan = json!({"TableName": "orders", "ConsistentRead": true});
    assert_eq!(cluster.call(0, "Scan", &scan)["Count"], count);
    for number in 0..count {
        let found = eventually(|| cluster.route(0, &format!("GET /kv/carts/planted-{number}")));
        assert_eq!(found["values"][0], "cGxhbnRlZA==");
    }
}

fn backup(cluster: &Cluster, id: usize, action: &str, words: &str) {
    cluster.expect(&format!("backup {action} --endpoint {}", cluster.endpoint(id)), 0, words);
}

/// One stopped node with master key 1. `make_encrypted_fixture.py` describes it.
fn with_fixture() -> Cluster {
    let cluster = Cluster::new(1, SETTINGS);
    let fixture =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/fixtures/encrypted-v1.tar.gz");
    let tar = Command::new("tar").arg("-xzmf").arg(fixture).current_dir(cluster.path("")).status();
    assert!(tar.unwrap().success());
    set_keys(&cluster, "1");
    cluster
}

#[test]
fn a_cluster_is_encrypted_one_node_at_a_time_and_can_be_repaired() {
    let cluster = Cluster::new(3, SETTINGS);
    let nodes = [(0, "lsm"), (1, "btree"), (2, "lsm")]
        .map(|(id, engine)| cluster.start(id, &["--bootstrap", "--engine", engine]));
    create_tables(&cluster, r#"{"r": 2, "w": 2}"#);
    plant(&cluster, 0, 0);
    set_keys(&cluster, "1");
    let mut encrypted = Vec::new();
    for (id, node) in nodes.into_iter().enumerate() {
        node.stop();
        assert_ne!(readable(&cluster.path(format!("data-{id}"))), "");
        plant(&cluster, (id + 1) % 3, id + 1);
        encrypted.push(cluster.start(id, &[WITH_KEY]));
        if id == 0 {
            assert_planted(&cluster, 2);
            backup(&cluster, 0, "create --kv carts", "has 2 items");
            // Node 1 has no key yet.
            backup(
                &cluster,
                1,
                &format!("restore --archive archive --table carts --as copy {WITH_KEY}"),
                "",
            );
            cluster.route(1, "GET /kv/copy/planted-1").unwrap();
        }
    }
    backup(&cluster, 0, "create orders", "has 4 items");
    drop(encrypted.pop());
    cluster.expect("repair --config 2.toml", 2, "is encrypted");
    cluster.expect(
        &format!("repair --config 2.toml {WITH_KEY}"),
        0,
        "keys and hints of the old store",
    );
    encrypted.push(cluster.start(2, &[WITH_KEY]));
    assert_planted(&cluster, 4);
    drop(encrypted);
    assert_eq!(readable(&cluster.path("")), "");
}

#[test]
fn a_single_node_keeps_its_data_and_no_readable_file() {
    let cluster = Cluster::new(1, "");
    let node = cluster.start(0, &["--bootstrap"]);
    create_tables(&cluster, r#"{"n": 1, "r": 1, "w": 1}"#);
    plant(&cluster, 0, 0);
    node.stop();
    let node = cluster.start(0, &[]);
    plant(&cluster, 0, 1);
    drop(node);
    set_keys(&cluster, "1");
    fs::write(cluster.path("data-0/group-0-1.flight"), "planted").unwrap();
    fs::create_dir_all(cluster.path("data-0/damaged-2/store.lsm")).unwrap();
    cluster.expect(
        &format!("serve --config 0.toml {WITH_KEY}"),
        2,
        "damaged-2 holds an earlier store",
    );
    fs::remove_dir_all(cluster.path("data-0/damaged-2")).unwrap();
    let node = cluster.start(0, &[WITH_KEY]);
    assert_planted(&cluster, 2);
    drop(node);
    assert_eq!(readable(&cluster.path("")), "");
}

#[test]
fn a_wrong_or_missing_key_is_named_and_changes_nothing() {
    let cluster = with_fixture();
    set_keys(&cluster, "2");
    fs::write(cluster.path("short"), "11").unwrap();
    let before = files(&cluster.path(""));
    for (line, code) in [
        ("serve --config 0.toml", 2),
        ("repair --config 0.toml", 2),
        ("config --config 0.toml", 2),
        ("flight data-0/group-0-1.flight", 2),
        ("backup verify --archive archive", 4),
    ] {
        cluster.expect(line, code, "--encryption-key-file");
        cluster.expect(&format!("{line} {WITH_KEY}"), code, "holds the wrong key");
        cluster.expect(&format!("{line} --encryption-key-file short"), 2, "line 1 has 2 digits");
        cluster.expect(&format!("{line} --encryption-key-file absent"), 2, "absent: No such file");
    }
    cluster.expect(&format!("backup rotate-key --archive archive {WITH_KEY}"), 4, "wrong key");
    cluster.expect(
        &format!("serve --config 0.toml --engine lsm {WITH_KEY}"),
        2,
        "cannot be encrypted",
    );
    assert!(files(&cluster.path("")) == before);
}

#[test]
fn the_stored_format_opens_and_its_master_key_rotates() {
    let cluster = with_fixture();
    let backups = || ["backups", "kv"].map(|it| files(&cluster.path("archive").join(it)));
    let before = backups();
    set_keys(&cluster, "21");
    drop(cluster.start(0, &[WITH_KEY]));
    cluster.expect(
        &format!("backup rotate-key --archive archive {WITH_KEY}"),
        0,
        "wraps every data key",
    );
    assert!(backups() == before);

    set_keys(&cluster, "1");
    cluster.expect(&format!("serve --config 0.toml {WITH_KEY}"), 2, "wrong key");
    cluster.expect(&format!("backup list --archive archive {WITH_KEY}"), 4, "wrong key");

    set_keys(&cluster, "2");
    // Only the build that wrote a recording is sure to replay it.
    let (_, said) = cluster.run(&format!("flight data-0/group-0-1.flight --last 0 {WITH_KEY}"));
    assert!(!said.contains("encrypted") && !said.contains("authentication"), "{said}");
    cluster.expect(&format!("backup copy --archive archive --to copy {WITH_KEY}"), 0, "0 damaged");
    cluster.expect("backup list --archive copy", 4, "encrypted");
    let _node = cluster.start(0, &[WITH_KEY]);
    assert_planted(&cluster, 2);

    let new = Cluster::new(1, SETTINGS);
    fs::rename(cluster.path("copy"), new.path("archive")).unwrap();
    set_keys(&new, "2");
    let _new_node = new.start(0, &["--bootstrap", WITH_KEY]);
    backup(&new, 0, &format!("restore --archive archive {WITH_KEY}"), "");
    assert_planted(&new, 1);
}

#[test]
fn a_lost_disk_is_not_replaced_without_the_key_that_a_table_was_promised() {
    let cluster = Cluster::new(3, SETTINGS);
    set_keys(&cluster, "1");
    let [_first, _second, third] =
        [0, 1, 2].map(|id| cluster.start(id, &["--bootstrap", WITH_KEY]));
    cluster.create_table("orders");
    cluster.call(
        0,
        "UpdateTable",
        &json!({"TableName": "orders", "SSESpecification": {"Enabled": true}}),
    );
    third.stop();
    fs::remove_dir_all(cluster.path("data-2")).unwrap();
    eventually(|| cluster.route(0, "GET /ringleader/cluster"));
    cluster.expect("repair --config 2.toml", 2, "encryption_key_file");
}
