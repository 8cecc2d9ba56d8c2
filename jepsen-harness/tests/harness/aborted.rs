//! Tests that a run that cannot start is void, and that its JSON and JUnit reports say so.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::thread;

use serde_json::Value;

/// Runs `jepsen`, asserts that it reports a void run, and returns its JSON document.
fn assert_void(arguments: &[&str]) -> Value {
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_jepsen"))
        .args(arguments)
        .args(["--json", "--junit", "verdicts.xml", "--out", "run"])
        .current_dir(directory.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(3), "{}", String::from_utf8_lossy(&output.stderr));
    let junit = fs::read_to_string(directory.path().join("verdicts.xml")).unwrap();
    assert!(junit.contains("errors=\"1\""), "{junit}");
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(document["verdict"], "void");
    document
}

#[test]
#[ignore = "slow"]
fn an_external_server_that_never_answers_is_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    thread::spawn(move || listener.incoming().for_each(drop));
    // Omit `--faults`, to check that the default works for an external server.
    let document = assert_void(&["run", "--target", "dynamodb", "--endpoint", &endpoint]);
    assert!(document["error"].is_string(), "{document}");
}

#[test]
fn a_node_in_dynamo_mode_that_does_not_start_is_reported() {
    let document = assert_void(&["kv", "--server", env!("CARGO_BIN_EXE_verify")]);
    assert_eq!(document["parts"][0]["part"], "the run");
}
