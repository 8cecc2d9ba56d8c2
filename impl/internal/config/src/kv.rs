//! The bounds of the settings of Dynamo mode.

use super::Config;

pub(super) fn check(config: &Config) -> Result<(), String> {
    let Config { kv_timeout_ms: timeout, kv_repair_rate: rate, kv_tombstone_grace: grace, .. } =
        *config;
    if !(100..=9_000).contains(&timeout) {
        Err(format!("kv_timeout_ms: {timeout} is not from 100 to 9000"))
    } else if rate < 1_024 {
        Err(format!("kv_repair_rate: {rate} is below 1024 bytes a second"))
    } else if grace.saturating_mul(1_000) < 2 * timeout {
        Err(format!("kv_tombstone_grace: {grace} s is less than twice kv_timeout_ms"))
    } else {
        Ok(())
    }
}
