//! Fuzz tests for configuration files. Each file must either be refused with a reason, or yield a
//! configuration with which a replica can start.

use super::Config;
use super::tests::GOOD;
use crate::Flags;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use ringleader_core::ids::Tick;
use ringleader_core::machine::{Effects, Machine, Recovered};
use ringleader_system::exit::Failure;
use ringleader_wire::recording::Replicated;
use std::collections::BTreeMap;

const SETTINGS: &str = "id data_dir api_address peer_address election_timeout_ms \
    heartbeat_interval_ms checkpoint_bytes cache_bytes memory_bytes engine region credentials lease members groups \
    peer_secret_file allowed_origins error_wording index_lag_ms \
    join advertise_address zone weight split_bytes split_load heal_after rebalance \
    log_replicas api_tls peer_tls replicas";

/// Test values of every TOML type, including numbers at the limits of the settings and of their
/// integer types.
const VALUES: &str = r#"-1 0 1 2 63 64 255 256 60000 65536 1073741824 4294967296
    9223372036854775807 9223372036854775808 18446744073709551615 1.5 nan false 2020-01-01
    "" "\u0000" "é" "." "[::1]:1" [] [0] [63] [64] [0,1,2,3,4,5,6,7,8] [[]] {}
    [{id=1,address=""}] {certificate="",key=""} {certificate=".",key=".",authority="."}"#;

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

/// Returns a valid configuration file with these settings replaced.
fn changed(settings: &BTreeMap<&str, &str>) -> String {
    let mut rest: toml::Table = GOOD.parse().unwrap();
    rest.retain(|name, _| !settings.contains_key(name));
    let lines: Vec<_> = settings.iter().map(|(name, value)| format!("{name} = {value}")).collect();
    format!("{}\n{rest}", lines.join("\n"))
}

/// Loads a file, checks that the result is consistent, and returns whether the file was accepted.
fn check(bytes: &[u8]) -> bool {
    let file = tempfile::NamedTempFile::new().unwrap();
    let load = |bytes: &[u8]| {
        std::fs::write(file.path(), bytes).unwrap();
        Config::load(file.path(), &Flags::default())
    };
    match load(bytes) {
        Ok(config) => {
            assert_eq!(load(toml::to_string(&config).unwrap().as_bytes()).unwrap(), config);
            let effects = &mut Effects::new();
            drop(Replicated::recover(&config.group(), Recovered::default(), Tick(0), effects));
            true
        }
        Err(failure) => {
            assert!(matches!(failure, Failure::Configuration(reason) if !reason.is_empty()));
            false
        }
    }
}

#[test]
fn every_setting_with_every_odd_value() {
    let mut accepted = 0;
    for setting in words(SETTINGS) {
        for value in words(VALUES) {
            println!("{setting} = {value}");
            accepted += usize::from(check(changed(&[(setting, value)].into()).as_bytes()));
        }
    }
    assert!(accepted >= 30, "only {accepted} got past the checks");
}

#[test]
fn deep_nesting_does_not_exhaust_the_stack() {
    for opening in ["[", "{a="] {
        assert!(!check(format!("id = {}", opening.repeat(50_000)).as_bytes()));
    }
    assert!(!check(format!("{}a = 1", "a.".repeat(50_000)).as_bytes()));
}

proptest! {
    #[test]
    fn several_odd_values(
        settings in btree_map(select(words(SETTINGS)), select(words(VALUES)), 2..4),
    ) {
        check(changed(&settings).as_bytes());
    }

    #[test]
    fn damaged_bytes(
        edits in vec((0..GOOD.len(), prop_oneof![b' '..=b'~', any::<u8>()]), 1..4),
        length in 0..4 * GOOD.len(),
    ) {
        let mut bytes = GOOD.as_bytes().to_vec();
        for (at, byte) in edits {
            bytes[at] = byte;
        }
        bytes.truncate(length);
        check(&bytes);
    }
}
