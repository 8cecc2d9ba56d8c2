//! The settings that the control plane acts on, and their checks.

use super::Config;
use super::address::Address;
use ringleader_system::files;
use ringleader_system::limits::REPLICAS_MAX;
use std::path::Path;

/// The file in which a node keeps the id that it got when it joined.
pub const JOINED: &str = "joined.toml";

/// The maximum length of a zone's name, in bytes.
const ZONE_LENGTH_MAX: usize = 64;

const WEIGHT_MAX: u32 = 10_000;

/// The upper limit for `log_copies`. Two of the copies always hold the tables.
const LOG_COPIES_MAX: usize = REPLICAS_MAX - 2;

/// The lower limit for `split_bytes`. With less, a partition would split every few items.
const SPLIT_BYTES_MIN: u64 = 1024;

/// The upper limit for `heal_after`: one year. This keeps the planner's times far from overflow.
const HEAL_AFTER_MAX: u64 = 365 * 24 * 3600;

impl Config {
    pub(super) fn check_placement(&self) -> Result<(), String> {
        let is_name = |zone: &&String| {
            (1..=ZONE_LENGTH_MAX).contains(&zone.len()) && !zone.chars().any(char::is_control)
        };
        if let Some(zone) = self.zone.as_ref().filter(|it| !is_name(it)) {
            return Err(format!("zone: {zone:?} is no name of 1 to {ZONE_LENGTH_MAX} bytes"));
        }
        if self.weight > WEIGHT_MAX {
            return Err(format!("weight: {} is more than {WEIGHT_MAX}", self.weight));
        }
        if (1..SPLIT_BYTES_MIN).contains(&self.split_bytes) {
            let found = self.split_bytes;
            return Err(format!(
                "split_bytes: {found} is neither 0 nor at least {SPLIT_BYTES_MIN}"
            ));
        }
        if !(1..=HEAL_AFTER_MAX).contains(&self.heal_after) {
            let found = self.heal_after;
            return Err(format!(
                "heal_after: {found} is not between 1 and {HEAL_AFTER_MAX} seconds"
            ));
        }
        if let Some(found) = self.copies.filter(|&it| !(1..=REPLICAS_MAX).contains(&it.into())) {
            return Err(format!("copies: {found} is not between 1 and {REPLICAS_MAX}"));
        }
        if let Some(found) = self.log_copies.filter(|&it| usize::from(it) > LOG_COPIES_MAX) {
            return Err(format!("log_copies: {found} is more than {LOG_COPIES_MAX}"));
        }
        let own = self.advertised();
        if !self.join.is_empty() && own.parse().is_ok_and(|it: Address| it.is_wildcard()) {
            return Err(format!("advertise_address: other nodes cannot reach this one at {own}"));
        }
        Ok(())
    }

    /// Returns the address at which other nodes reach this node.
    pub fn advertised(&self) -> String {
        let listed = self.replicas.iter().find(|it| it.id == self.id);
        let own = self.advertise_address.as_ref().unwrap_or(&self.peer_address);
        listed.map_or_else(|| own.to_string(), |it| it.address.clone())
    }
}

/// Returns whether this is the data directory of a node that has joined its cluster.
pub fn has_joined(data_dir: &Path) -> bool {
    files().exists(&data_dir.join(JOINED))
}
