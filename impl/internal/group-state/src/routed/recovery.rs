//! Finishes the transactions whose coordinator has died. The leader of a group does that for the locks and
//! commit records that it holds. Taking over from a coordinator that is only slow is safe too.

use super::join::join_all;
use super::{Routing, Transaction};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::transaction::{Coordinator, Decision, TransactionId};
use ringleader_table::two_phase::Unfinished;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time after which an unfinished transaction is taken over. It is longer than an election
/// takes.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The maximum number of transactions that one group recovers concurrently.
const CONCURRENT_MAX: usize = 32;

/// The time at which a leader first saw each unfinished transaction of its group.
#[derive(Debug, Default)]
pub struct Watch(BTreeMap<TransactionId, Duration>);

impl Watch {
    /// Returns the transactions that have been unfinished for long enough to be taken over. `all`
    /// holds every unfinished transaction of the group, and `now` comes from a monotonic clock.
    pub fn stalled(
        &mut self,
        mut all: BTreeMap<TransactionId, Unfinished>,
        now: Duration,
    ) -> BTreeMap<TransactionId, Unfinished> {
        self.0.retain(|id, _| all.contains_key(id));
        all.retain(|id, _| *self.0.entry(*id).or_insert(now) + STALLED_AFTER <= now);
        all
    }
}

/// Finishes transactions that were found in `group`. Returns the outcome of each, or why it has to wait.
pub async fn recover<R: Routing>(
    router: &R,
    group: GroupId,
    stalled: BTreeMap<TransactionId, Unfinished>,
) -> Vec<Result<Decision, R::Error>> {
    let (mut stalled, mut outcomes) = (stalled.into_iter().peekable(), Vec::new());
    while stalled.peek().is_some() {
        let some = stalled.by_ref().take(CONCURRENT_MAX);
        outcomes.extend(join_all(some.map(|(id, it)| take_over(router, group, id, it))).await);
    }
    outcomes
}

async fn take_over<R: Routing>(
    router: &R,
    group: GroupId,
    id: TransactionId,
    Unfinished { items, is_committed, .. }: Unfinished,
) -> Result<Decision, R::Error> {
    let (coordinator, holder) =
        (Coordinator::recover(items.len(), is_committed), is_committed.then_some(group));
    let mut transaction =
        Transaction { id, items, token: None, coordinator, holder, earliest_ms: None };
    transaction.decide_and_finish(router).await?;
    transaction.forget(router).await;
    Ok(transaction.coordinator.decision().expect("it was decided before it was finished"))
}
