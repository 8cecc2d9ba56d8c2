//! Tests of loading and validating a configuration.

use super::*;

pub(super) const GOOD: &str = r#"
    id = 1
    data_dir = "data/1"
    api_address = "127.0.0.1:8001"
    peer_address = "127.0.0.1:7001"
    [[replicas]]
    id = 0
    address = "127.0.0.1:7000"
    [[replicas]]
    id = 1
    address = "127.0.0.1:7001"
"#;

#[test]
fn the_default_timing_is_that_of_the_core() {
    let group = load(GOOD).unwrap().group();
    assert_eq!(group, group::Config::new(group.id, group.voters));
}

fn load(text: &str) -> Result<Config, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    Config::load(&path, &Flags::default()).map_err(|failure| {
        let prefix = format!("configuration {}: ", path.display());
        failure.to_string().strip_prefix(&prefix).unwrap().to_owned()
    })
}

#[test]
fn a_file_is_a_configuration_with_defaults() {
    let config = load(GOOD).unwrap();
    assert_eq!((config.election_timeout_ms, config.heartbeat_interval_ms), (300, 50));
    assert_eq!(config.peers().into_keys().collect::<Vec<_>>(), [ReplicaId(0)]);
    let group = config.group();
    assert_eq!(group.voters.size(), 2);
    assert!(group.timing.lease.is_none());
    let group = load(&format!("lease = true\n{GOOD}")).unwrap().group();
    // A follower's promise not to elect another leader expires before the follower's own election
    // timer fires.
    let lease = group.timing.lease.unwrap();
    assert_eq!((lease.span, lease.wait()), (Tick(200_000), Tick(244_445)));
    assert!(lease.wait() < group.election_timeout);
}

#[test]
fn every_node_waits_out_the_lease_of_any_other() {
    let settings = [
        "lease = true\nelection_timeout_ms = 100",
        "lease = true\nelection_timeout_ms = 60000",
        "",
    ];
    let all = settings.map(|it| load(&format!("{it}\n{GOOD}")).unwrap().timing());
    let longest = all.iter().filter_map(|it| Some(it.lease?.wait())).max();
    assert_eq!(all.map(|it| it.promise), [longest; 3]);
}

#[test]
fn a_replica_that_is_no_first_member_waits() {
    let config = load(&format!("members = [0]\n{GOOD}")).unwrap();
    assert!(!config.group().voters.contains(ReplicaId(1)));
    assert_eq!(config.peers().into_keys().collect::<Vec<_>>(), [ReplicaId(0)]);
}

#[test]
fn what_is_wrong_is_named() {
    let check = |from: &str, to: &str, expected: &str| {
        assert_eq!(load(&GOOD.replace(from, to)).unwrap_err(), expected);
    };
    check("id = 1\n    data", "id = 2\n    data", "id: 2 is not among the replicas");
    check("id = 0", "id = 1", "replicas: an id occurs twice");
    check("id = 0", "id = 64", "replicas: id 64 is not below 64");
    check("7000", "7001", "replicas: 0 and 1 have the same address 127.0.0.1:7001");
    check(":7000", "", "replicas: the address \"127.0.0.1\" of 0 is not HOST:PORT");
    check("8001", "7001", "api_address: 127.0.0.1:7001 is the peer_address too");
    check("data/1", "", "data_dir: it is empty");
    check("8001", "0", "api_address: port 0 would be another one at each start");
    let with = |line: &str| load(&format!("{line}\n{GOOD}")).unwrap_err();
    let unknown = "dat: unknown field: found `dat`, expected `one of `id`, `data_dir`, ";
    assert!(with("dat = 3").starts_with(unknown));
    assert!(with("memory_bytes = 512").starts_with("memory_bytes: 512 is below"));
    assert!(with("compaction_percent = 0").starts_with("compaction_percent: 0 is not"));
    assert!(with("engine = \"rocks\"").contains("`lsm` or `btree`"));
    assert!(with("region = \"\"").starts_with("region: \"\" is no name"));
    assert!(with("allowed_origins = [\"https://a.example/\"]").starts_with("allowed_origins: "));
    let members = format!("members = []\n{GOOD}");
    assert_eq!(load(&members).unwrap_err(), "members: the list is empty");
    let logs = |ids| load(&format!("log_replicas = {ids}\n{GOOD}")).unwrap_err();
    assert_eq!(logs("[0, 1]"), "log_replicas: no member is left to hold the tables");
    assert_eq!(logs("[64]"), "log_replicas: id 64 is not below 64");
    assert_eq!(with("log_copies = 6"), "log_copies: 6 is more than 5");
    assert!(load("data_dir = \"data\"").unwrap_err().starts_with("join: name the peer addresses"));
    let slow = format!("heartbeat_interval_ms = 200\n{GOOD}");
    let expected = "election_timeout_ms: 300 is less than two heartbeats of 200 ms";
    assert_eq!(load(&slow).unwrap_err(), expected);
    let malformed = with("\naws_secret_access_key = pasted-secret");
    assert!(malformed.contains("line 2") && !malformed.contains("pasted"), "{malformed}");
    let regions = "regions = ['west=http://w.example:1']\nreplication_secret_file = 'secret'";
    assert!(with(regions).contains("would carry items in the clear"));
}
