//! Finishes the transactions whose coordinator has died. The leader of a group does that for the locks and
//! commit records that it holds. Taking over from a coordinator that is only slow is safe too.

use super::commit::{PrimaryGone, Transaction};
use crate::service::router::{Router, concurrently};
use ringleader_core::host::GroupId;
use ringleader_core::transaction::{Coordinator, Decision, Parts, TransactionId};
use ringleader_table::two_phase::Unfinished;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A transaction that stays unfinished for this long is taken over: longer than an election.
const STALLED_AFTER: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// If the primary's table is deleted, a group that holds a commit record has this long to finish the other
/// parts. Then they are aborted.
const PRIMARY_GONE_MAX: Duration = Duration::from_secs(30);
/// Transactions that one group recovers at a time.
const CONCURRENT_MAX: usize = 32;

/// The unfinished transactions of a group, if this node leads it and there are any.
fn unfinished(router: &Router, group: GroupId) -> Option<BTreeMap<TransactionId, Unfinished>> {
    let node = router.node();
    let all = node.reader(group).read_eventual(|state| state.tables().unfinished_transactions())?;
    (node.leader(group) == Some(node.id()) && !all.is_empty()).then_some(all)
}

/// Runs while this node leads the group, and the group has unfinished transactions.
pub(crate) async fn run(router: Router, group: GroupId) {
    let mut first_seen: BTreeMap<TransactionId, Instant> = BTreeMap::new();
    while let Some(all) = unfinished(&router, group) {
        first_seen.retain(|id, _| all.contains_key(id));
        let ages = all
            .into_iter()
            .map(|(id, it)| (id, it, first_seen.entry(id).or_insert_with(Instant::now).elapsed()));
        let mut stalled: Vec<_> = ages.filter(|(.., age)| *age >= STALLED_AFTER).collect();
        while !stalled.is_empty() {
            let some = stalled.drain(..stalled.len().min(CONCURRENT_MAX));
            concurrently(
                some.map(|(id, it, age)| recover(router.clone(), group, id, it, age)).collect(),
            )
            .await;
        }
        sleep(LOOK_INTERVAL).await;
    }
}

async fn recover(
    router: Router,
    group: GroupId,
    id: TransactionId,
    found: Unfinished,
    age: Duration,
) {
    let Unfinished { items, is_committed, .. } = found;
    let (coordinator, holder) =
        (Coordinator::recover(items.len(), is_committed), is_committed.then_some(group));
    let mut transaction = Transaction { router, id, items, token: None, coordinator, unix_ms: 0 };
    let mut ended = transaction.decide_and_finish(holder).await;
    if matches!(ended, Ok(Err(PrimaryGone))) && age >= PRIMARY_GONE_MAX {
        transaction.coordinator.decided(Decision::Abort, Parts::from_iter([0]));
        ended = transaction.decide_and_finish(holder).await;
    }
    match ended {
        Ok(Ok(())) => {
            let decision = transaction.coordinator.decision();
            tracing::info!(group = group.0, ?decision, "finished a stalled transaction");
            transaction.forget(holder).await;
        }
        Ok(Err(PrimaryGone)) => {}
        Err(error) => tracing::debug!(group = group.0, %error, "cannot finish a transaction yet"),
    }
}
