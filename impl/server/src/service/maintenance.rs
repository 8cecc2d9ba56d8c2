//! The leader's background work: propagating the outbox to global indexes, advancing backfills and
//! deletions, and removing expired items. The state machine says what is next, and this has it committed.
//! Whoever proposes, and however often, the commands have no effect beyond what is due.

use super::encoding::{self, Encoder};
use super::unix_ms;
use crate::limits::MAINTENANCE_INTERVAL;
use ringleader_node::{Cluster, Handle};
use ringleader_replica::Role;
use ringleader_table::v2;
use std::time::Duration;
use tokio::time::sleep;

/// Proposes what is due in the group of `node`, for ever.
pub(crate) async fn run(node: Handle, cluster: Cluster, index_lag: Duration) {
    loop {
        let leads = node.status().role == Role::Leader;
        let encoder = Encoder::new(&cluster, index_lag);
        let worked = leads && step(&node, encoder).await;
        if !worked {
            sleep(MAINTENANCE_INTERVAL).await;
        }
    }
}

/// Has the next command committed. False if there was nothing to do, or it did not work.
async fn step(node: &Handle, encoder: Encoder) -> bool {
    let Ok(query) = encoder.read(&v2::Read::Maintenance { now_unix_ms: unix_ms() }) else {
        return false;
    };
    let found = encoding::found(node.read_eventual(query).await);
    let Ok(v2::Found::Maintenance(Some(operation))) = found else { return false };
    propose(node, encoder, operation).await
}

async fn propose(node: &Handle, encoder: Encoder, operation: v2::Operation) -> bool {
    let Ok(entry) = encoder.command(operation) else { return false };
    encoding::applied(node.write(entry).await).is_ok()
}
