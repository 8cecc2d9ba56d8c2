//! Tracks the switches to on-demand mode during the last 24 hours, to enforce the daily limit on
//! them.
//!
//! The switches of all tables are listed in one value of the control plane. While the control plane
//! is unreachable, a switch is allowed and may go uncounted.

use super::{decode, encode};
use ringleader_cluster::control::{PutError, Registry};
use ringleader_item::TableId;
use ringleader_protocols::admission::billing::{SWITCHES_PER_DAY, next_switch_to_on_demand};

const KEY: &str = "admission/switches";

/// The maximum length of the list. If a day has more switches, the oldest are dropped early.
const LISTED_MAX: usize = 4_096;

/// The maximum number of attempts to write the list when other nodes write it concurrently.
const ATTEMPTS_MAX: usize = 8;

/// The table and the time of each switch, oldest first. Times are milliseconds since 1970.
type Switches = Vec<(TableId, u64)>;

fn cached(registry: &Registry) -> (u64, Switches) {
    let (version, bytes) = registry.value(KEY).unwrap_or_default();
    (version, decode(&bytes).unwrap_or_default())
}

/// Returns the earliest time at which a table may switch again, in milliseconds since 1970.
pub(super) async fn next(registry: &Registry, table: TableId) -> u64 {
    registry.refresh().await;
    let (_, all) = cached(registry);
    let mut latest_first = all.iter().rev().filter(|it| it.0 == table).map(|it| it.1);
    next_switch_to_on_demand(latest_first.nth(SWITCHES_PER_DAY - 1))
}

pub(super) async fn record(registry: &Registry, table: TableId, now_ms: u64) {
    for _ in 0..ATTEMPTS_MAX {
        let (version, mut all) = cached(registry);
        all.retain(|it| now_ms < next_switch_to_on_demand(Some(it.1)));
        all.push((table, now_ms));
        all.drain(..all.len().saturating_sub(LISTED_MAX));
        let written = registry.put(KEY, version, Some(encode(&all).to_vec())).await;
        if written != Err(PutError::Conflict) {
            return;
        }
    }
}
