//! A leader's work on change records: delivering them to global indexes, and trimming old ones.
//!
//! Nothing here is remembered between steps. Each step reads what the group has committed, and every command
//! may be repeated, so a step can end anywhere and a deposed leader does no harm.

use super::encoding::{self, not_understood};
use super::router::{Key, Router, Target, concurrently};
use super::streams::read_log;
use crate::workers;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_core::changes::Handover;
use ringleader_core::host::GroupId;
use ringleader_item::TableName;
use ringleader_node::Outcome;
use ringleader_state::NodeState;
use ringleader_table::changes::{Answer, Batch, Delivery, Found, IndexId, Operation, Read, Work};
use ringleader_table::v3;

/// Steps after which a group goes to the back of the queue.
const STEPS_MAX: usize = 256;

/// Index partitions that one group writes to at the same time.
const FAN_OUT_MAX: usize = 32;

fn is_trim_due(state: &NodeState, now_unix_ms: u64) -> bool {
    state.tables().trim_due_unix_ms().is_some_and(|due| due <= now_unix_ms)
}

/// Whether [`work`] has something to do in a group.
pub(super) fn is_due(router: &Router, group: GroupId, now_unix_ms: u64) -> bool {
    let look =
        |state: &NodeState| state.tables().has_index_work() || is_trim_due(state, now_unix_ms);
    router.node().reader(group).read_eventual(look) == Some(true)
}

/// Works until the group has to wait for something. The agenda then names it again.
pub(super) async fn work(router: Router, group: GroupId) {
    for _ in 0..STEPS_MAX {
        if router.node().leader(group) != Some(router.node().id()) {
            return;
        }
        match step(&router, group).await {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => {
                let cause = error.message();
                return tracing::debug!(group = group.0, cause, "change records have to wait");
            }
        }
    }
}

/// False if nothing could be done.
async fn step(router: &Router, group: GroupId) -> Result<bool, ApiError> {
    let (node, encoder) = (router.node(), router.encoder());
    let now_unix_ms = encoder.now_unix_ms();
    let trims = node.reader(group).read_eventual(|it| is_trim_due(it, now_unix_ms)) == Some(true);
    if trims {
        propose(router, group, Operation::Trim).await?;
    }
    let lag_ms = u64::from(encoder.index_lag_ms());
    let until_unix_ms = if lag_ms == 0 { u64::MAX } else { now_unix_ms.saturating_sub(lag_ms) };
    let read = encoder.read(&v3::Read::Changes(Read::Work { until_unix_ms }))?;
    let Outcome::Done(found) = node.read_eventual(group, &[], read).await else { return Ok(false) };
    let length = found.len();
    let found = workers::run(length, move || encoding::found(&found)).await?;
    let v3::Found::Changes(Found::Work(Some(mut work))) = found else { return Ok(trims) };

    let takes_over = match work.handover {
        Some(handover) => take_over(router, group, &work, handover).await?,
        None => false,
    };
    let advances = work.batch.is_some() || work.can_backfill;
    if advances {
        let delivered = match work.batch.take() {
            Some(batch) => deliver(router, &work.name, batch, length).await?,
            None => 0,
        };
        propose(router, group, Operation::Advance { table: work.table, delivered }).await?;
    }
    for index in &work.filled {
        report(router, group, &work, index).await?;
    }
    Ok(trims || takes_over || advances)
}

async fn propose(router: &Router, group: GroupId, operation: Operation) -> Result<(), ApiError> {
    let entry = router.encoder().command(v3::Operation::Changes(operation))?;
    match router.node().write_here(group, entry).await {
        Outcome::Done(_) => Ok(()),
        Outcome::Unknown => Err(ApiError::outcome_unknown()),
        Outcome::Refused(because) => Err(encoding::refused(because)),
    }
}

/// Lets the right half of a split begin to deliver, if its parent has delivered all that came before.
async fn take_over(
    router: &Router,
    group: GroupId,
    work: &Work,
    handover: Handover,
) -> Result<bool, ApiError> {
    let (table, token) = (work.table, handover.parent);
    let found = read_log(router, (&work.name, table), token, Read::Log { table, token }).await?;
    let Found::Log(parent) = found else { return Err(not_understood()) };
    if !parent.has_delivered(handover.end) {
        return Ok(false);
    }
    propose(router, group, Operation::TakeOver { table, parent }).await.map(|()| true)
}

/// Has a batch of about `bytes` applied in every index partition that it concerns. Returns its end.
async fn deliver(
    router: &Router,
    table: &TableName,
    batch: Batch,
    bytes: usize,
) -> Result<u64, ApiError> {
    let end = batch.end();
    let mut parts = Vec::new();
    for delivery in workers::run(bytes, move || batch.into_deliveries()).await {
        let ranges = router.cached_ranges(table, Some(&delivery.index.name));
        parts.extend(
            ranges
                .into_iter()
                .map(|range| delivery.part(range))
                .filter(|it| !it.updates.is_empty()),
        );
    }
    while !parts.is_empty() {
        let some = parts.drain(parts.len().saturating_sub(FAN_OUT_MAX)..);
        let sending = some.map(|part| deliver_part(router.clone(), table.clone(), part));
        concurrently(sending.collect()).await.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(end)
}

/// Delivers to what was one index partition when the map was cached.
async fn deliver_part(
    router: Router,
    table: TableName,
    mut part: Delivery,
) -> Result<(), ApiError> {
    while !part.updates.is_empty() {
        let key = Key::Token(part.covered.first());
        let target = Target { table: &table, index: Some(&part.index.name), key };
        let operation = v3::Operation::Changes(Operation::Deliver(part.clone()));
        let v3::Answer::Changes(Answer::Delivered(owned)) =
            router.write_at(&target, &operation).await?
        else {
            // The index is deleted and this partition will hear of it, or the map is that of an earlier index.
            router.revalidate(&table).await;
            let message = format!("no partition of the index {} took the updates", part.index.name);
            return Err(ApiError::new(ErrorKind::ServiceUnavailable, message));
        };
        let (_, rest) = part.covered.without(owned);
        let Some(rest) = rest else { break };
        part = part.part(rest);
    }
    Ok(())
}

/// Tells the home group that this partition has backfilled an index.
async fn report(
    router: &Router,
    group: GroupId,
    work: &Work,
    index: &IndexId,
) -> Result<(), ApiError> {
    let filled =
        v3::Operation::Changes(Operation::Filled { index: index.clone(), range: work.range });
    router.write_in(router.home(&work.name), filled).await?.ok_or_else(not_understood)?;
    propose(router, group, Operation::Reported(index.clone())).await
}
