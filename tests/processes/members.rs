//! Tests `ringleader members`: signed requests, and changes that are resumed or canceled.

use crate::cluster::{Cluster, eventually};
use serde_json::{Value, json};
use std::process::Stdio;

pub(crate) const KEYS: &str = "[default]\naws_access_key_id = A\naws_secret_access_key = right\n";

/// Returns the command line that sends a membership change to the first two nodes.
fn members(cluster: &Cluster, change: &str) -> String {
    let [first, second] = [0, 1].map(|id| cluster.endpoint(id));
    format!("members {change} --endpoint {first} --endpoint {second}")
}

/// Repeats a command until it succeeds, because there may be no leader yet.
fn until_done(cluster: &Cluster, line: &str) -> String {
    eventually(|| match cluster.run(line) {
        (0, said) => Ok(said),
        (_, said) => Err(said),
    })
}

/// Returns one field from the status of each group.
fn of_groups(status: &Value, field: &str) -> Vec<Value> {
    let others = status["groups"].as_array().into_iter().flatten();
    std::iter::once(status).chain(others).map(|it| it[field].clone()).collect()
}

#[test]
fn with_credentials_a_change_must_be_signed() {
    let settings = &format!("{}region = \"eu-west-3\"\nmembers = [0, 1]", crate::cluster::SIGNED);
    let cluster = Cluster::new(3, settings);
    std::fs::write(cluster.path("keys"), KEYS).unwrap();
    std::fs::write(cluster.path("wrong"), KEYS.replace("right", "wrong")).unwrap();
    let _nodes = [0, 1, 2].map(|id| cluster.start(id, &["--bootstrap"]));
    cluster.expect(&members(&cluster, "--add 2"), 2, "take only signed requests");
    for change in ["--add 2", "--add 1"] {
        let line = members(&cluster, &format!("{change} --credentials wrong"));
        cluster.expect(&line, 2, "InvalidSignature");
    }
    assert_eq!(cluster.status(0)["members"], json!([0, 1]));
    until_done(&cluster, &members(&cluster, "--add 2 --credentials keys"));
    let status = || cluster.status(2)["members"].clone();
    eventually(|| if status() == json!([0, 1, 2]) { Ok(()) } else { Err(status().to_string()) });
}

#[test]
fn a_change_that_reached_only_some_groups_is_resumed() {
    let cluster = Cluster::new(3, "groups = 3\nmembers = [0, 1]");
    let _nodes = [0, 1, 2].map(|id| cluster.start(id, &["--bootstrap"]));
    let add = |id| cluster.route(id, "POST /ringleader/members?add=2&group=0");
    eventually(|| add(0).or_else(|_| add(1)));
    let said = until_done(&cluster, &members(&cluster, "--add 2"));
    assert!(said.starts_with("done: already a member\n"), "{said}");
    // Node 2 leads no group, as if the leaders were on other machines.
    until_done(&cluster, &format!("members --add 2 --endpoint {}", cluster.endpoint(2)));
    eventually(|| {
        let all = of_groups(&cluster.status(2), "members");
        if all == vec![json!([0, 1, 2]); 3] { Ok(()) } else { Err(format!("{all:?}")) }
    });
}

#[test]
fn removing_a_learner_cancels_its_add() {
    let cluster = Cluster::new(4, "members = [0, 1]");
    let _nodes = [0, 1, 2].map(|id| cluster.start(id, &["--bootstrap"]));
    cluster.create_table("songs");
    // Node 3 never starts, so the command that adds it never finishes by itself.
    let mut adding = cluster.command();
    adding.args(members(&cluster, "--add 3").split(' ')).stderr(Stdio::null());
    let mut adding = adding.spawn().unwrap();
    let has_learner = |id| cluster.status(id)["learner"] == 3;
    eventually(|| if has_learner(0) || has_learner(1) { Ok(()) } else { Err("no learner".into()) });
    until_done(&cluster, &members(&cluster, "--remove 3"));
    assert!(!adding.wait().unwrap().success());
    until_done(&cluster, &members(&cluster, "--add 2"));
}
