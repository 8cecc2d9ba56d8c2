//! A leader's background task that finishes the stalled transactions of its group.

use crate::router::Router;
use ringleader_group_state::routed::{Watch, recover};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::transaction::TransactionId;
use ringleader_table::two_phase::Unfinished;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the unfinished transactions of a group, if this node leads the group and there are any.
fn unfinished(router: &Router, group: GroupId) -> Option<BTreeMap<TransactionId, Unfinished>> {
    let node = router.node();
    let all = node.reader(group).read_eventual(|state| state.tables().unfinished_transactions())?;
    (node.leader(group) == Some(node.id()) && !all.is_empty()).then_some(all)
}

/// Finishes stalled transactions, for as long as this node leads the group and the group has
/// unfinished ones.
pub(crate) async fn run(router: Router, group: GroupId) {
    let (mut watch, start) = (Watch::default(), Instant::now());
    while let Some(all) = unfinished(&router, group) {
        for outcome in recover(&router, group, watch.stalled(all, start.elapsed())).await {
            match outcome {
                Ok(decision) => {
                    tracing::info!(group = group.0, ?decision, "finished a stalled transaction");
                }
                Err(error) => {
                    tracing::debug!(group = group.0, %error, "cannot finish a transaction yet");
                }
            }
        }
        sleep(LOOK_INTERVAL).await;
    }
}
