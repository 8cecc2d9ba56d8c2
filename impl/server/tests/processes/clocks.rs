//! One node whose time of day is a year off.

use crate::cluster::{Cluster, eventually};
use serde_json::json;
use std::time::{SystemTime, UNIX_EPOCH};

const YEAR_MS: i64 = 365 * 86_400_000;

fn set_clock(cluster: &Cluster, id: usize, number: u64, offset_ms: i64) {
    let text = format!("number = {number}\nclock.wall_offset_ms = {offset_ms}\n");
    std::fs::write(cluster.path("clock.new"), text).unwrap();
    std::fs::rename(cluster.path("clock.new"), cluster.path(format!("clock-{id}.toml"))).unwrap();
}

#[test]
fn a_wrong_clock_dates_no_record_and_expires_no_item() {
    let cluster = Cluster::new(3, "election_timeout_ms = 1000");
    let start = |id, offset_ms| {
        set_clock(&cluster, id, 1, offset_ms);
        cluster.start(id, &["--bootstrap", "--inject-faults", &format!("clock-{id}.toml")])
    };
    let _nodes = [start(0, 0), start(1, 0)];
    cluster.create_table("events");
    let stream = json!({"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"});
    let _ = cluster.ask(
        0,
        "UpdateTable",
        &json!({"TableName": "events", "StreamSpecification": stream}),
    );
    let expiry = json!({"Enabled": true, "AttributeName": "until"});
    let _ = cluster.ask(
        0,
        "UpdateTimeToLive",
        &json!({"TableName": "events", "TimeToLiveSpecification": expiry}),
    );
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let put = |id: usize, name: String| {
        let item = json!({"id": {"S": name}, "until": {"N": (now_s + 86_400).to_string()}});
        cluster.call(id, "PutItem", &json!({"TableName": "events", "Item": item}));
    };

    let _last = start(2, YEAR_MS);
    put(2, "wrong from the start".to_owned());
    // Each node in turn, so also the leader.
    for id in [2, 1, 0] {
        for (number, offset_ms) in [(2, -YEAR_MS), (3, YEAR_MS), (4, 0)] {
            set_clock(&cluster, id, number, offset_ms);
            eventually(|| {
                let status = cluster.status(id);
                (status["faults"]["number"] == number).then_some(()).ok_or(status.to_string())
            });
            put(id, format!("{id} {number}"));
        }
    }
    let table = cluster.call(0, "DescribeTable", &json!({"TableName": "events"}));
    assert_eq!(table["Table"]["ItemCount"], 10);
    let records = cluster.stream_records(0, &table["Table"]["LatestStreamArn"]);
    let times: Vec<_> =
        records.iter().map(|it| it["ApproximateCreationDateTime"].as_u64().unwrap()).collect();
    assert!(times.len() == 10 && times.iter().all(|it| it.abs_diff(now_s) < 3_600), "{times:?}");
}

#[test]
fn two_nodes_that_disagree_about_the_time_take_no_write_until_a_third_settles_it() {
    let cluster = Cluster::new(3, "election_timeout_ms = 1000");
    set_clock(&cluster, 0, 1, -YEAR_MS);
    let _behind = cluster.start(0, &["--bootstrap", "--inject-faults", "clock-0.toml"]);
    let _right = cluster.start(1, &["--bootstrap"]);
    let put = json!({"TableName": "events", "Item": {"id": {"S": "a"}}});
    eventually(|| match cluster.ask(1, "PutItem", &put) {
        Err(error) if error.contains("the clocks of the running nodes disagree") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    let _third = cluster.start(2, &["--bootstrap"]);
    cluster.create_table("events");
    cluster.call(1, "PutItem", &put);
}

#[test]
fn a_wrong_clock_prolongs_no_right_on_a_front_end_thread() {
    let cluster = Cluster::new(3, "election_timeout_ms = 1000\nfrontend_threads = 1");
    let _nodes = [0, 1].map(|id| cluster.start(id, &["--bootstrap"]));
    cluster.create_table("events");
    let arn = "arn:aws:dynamodb:local:000000000000:table/events";
    let ended = UNIX_EPOCH.elapsed().unwrap().as_secs() - 60;
    let policy = json!({"Statement": {
        "Effect": "Deny", "Principal": "*", "Action": "dynamodb:GetItem", "Resource": arn,
        "Condition": {"NumericGreaterThan": {"aws:EpochTime": ended}},
    }});
    cluster.call(
        0,
        "PutResourcePolicy",
        &json!({"ResourceArn": arn, "Policy": policy.to_string()}),
    );
    set_clock(&cluster, 2, 1, -YEAR_MS);
    let _behind = cluster.start(2, &["--bootstrap", "--inject-faults", "clock-2.toml"]);
    let key = json!({"id": {"S": "a"}});
    cluster.call(2, "PutItem", &json!({"TableName": "events", "Item": key}));
    for _ in 0..5 {
        eventually(|| {
            let get = json!({"TableName": "events", "Key": key});
            let refused = cluster.ask(2, "GetItem", &get).unwrap_err();
            refused.contains("explicit deny").then_some(()).ok_or(refused)
        });
    }
}
