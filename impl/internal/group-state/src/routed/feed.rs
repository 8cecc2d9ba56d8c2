//! Delivers the change records of a table partition to its global indexes.
//!
//! This module keeps no state between steps. Each step starts from what the group has committed,
//! and every command is safe to repeat. A step can therefore be interrupted anywhere, and a deposed
//! leader does no harm.

use super::join::join_all;
use super::{Failure, Routing};
use ringleader_item::{TableId, TableName};
use ringleader_protocols::changes::Handover;
use ringleader_protocols::keyspace::range::Token;
use ringleader_table::changes::{Batch, ChangesAnswer, Delivery, Found, Operation, Read, Work};
use ringleader_table::request;

/// The maximum number of index partitions that one group writes to concurrently.
const FAN_OUT_MAX: usize = 32;

/// The services that the leader of a table partition provides for feeding indexes, in addition to a
/// router of type `R`.
pub trait Leader<R: Routing> {
    /// Proposes an operation in the partition, and waits until it is committed.
    fn propose(&self, operation: Operation) -> impl Future<Output = Result<(), R::Error>>;

    /// Performs a strong read at the group that holds the change records for `token`.
    fn read_log(
        &self,
        table: (&TableName, TableId),
        token: Token,
        read: Read,
    ) -> impl Future<Output = Result<Found, R::Error>>;

    /// Runs [`Batch::into_deliveries`], which may take a long time.
    fn deliveries(&self, batch: Batch) -> impl Future<Output = Vec<Delivery>>;
}

/// Performs the work that [`Read::Work`] returned. Returns false if the partition has to wait for
/// something.
///
/// # Errors
/// When a group fails. The step may be repeated.
pub async fn feed_indexes<R: Routing>(
    router: &R,
    leader: &impl Leader<R>,
    mut work: Work,
) -> Result<bool, R::Error> {
    let takes_over = match work.handover {
        Some(handover) => take_over(leader, &work, handover).await?,
        None => false,
    };
    let advances = work.batch.is_some() || work.can_backfill;
    if advances {
        let mut delivered = 0;
        if let Some(batch) = work.batch.take() {
            delivered = batch.end();
            deliver(router, &work.name, leader.deliveries(batch).await).await?;
        }
        leader.propose(Operation::Advance { table: work.table, delivered }).await?;
    }
    // Report to the home group which indexes this partition has backfilled.
    for index in work.filled {
        let filled = Operation::Filled { index: index.clone(), range: work.range };
        let answer =
            router.write(router.home(&work.name), request::Operation::Changes(filled)).await?;
        answer.ok_or_else(|| R::error(Failure::NotUnderstood))?;
        leader.propose(Operation::Reported(index)).await?;
    }
    Ok(takes_over || advances)
}

/// Lets the right half of a split start delivering, if its parent has delivered all records from
/// before the split. Returns whether it has started.
async fn take_over<R: Routing>(
    leader: &impl Leader<R>,
    work: &Work,
    handover: Handover,
) -> Result<bool, R::Error> {
    let (table, token) = (work.table, handover.parent);
    let found = leader.read_log((&work.name, table), token, Read::Log { table, token }).await?;
    let Found::Log(parent) = found else { return Err(R::error(Failure::NotUnderstood)) };
    if !parent.has_delivered(handover.end) {
        return Ok(false);
    }
    leader.propose(Operation::TakeOver { table, parent }).await.map(|()| true)
}

/// Applies the deliveries in every index partition that they concern.
async fn deliver<R: Routing>(
    router: &R,
    table: &TableName,
    deliveries: Vec<Delivery>,
) -> Result<(), R::Error> {
    let mut parts = Vec::new();
    for delivery in deliveries {
        let ranges = router.index_ranges(table, &delivery.index.name).into_iter();
        parts.extend(ranges.map(|range| delivery.part(range)).filter(|it| !it.updates.is_empty()));
    }
    while !parts.is_empty() {
        let some = parts.drain(parts.len().saturating_sub(FAN_OUT_MAX)..);
        let sent = join_all(some.map(|part| deliver_part(router, table, part))).await;
        sent.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

/// Delivers the updates for one index partition of the cached map. If that partition has split
/// since, continues with the rest of its range.
async fn deliver_part<R: Routing>(
    router: &R,
    table: &TableName,
    mut part: Delivery,
) -> Result<(), R::Error> {
    while !part.updates.is_empty() {
        let target = (table, Some(&part.index.name), part.covered.first());
        let operation = request::Operation::Changes(Operation::Deliver(part.clone()));
        let request::TableAnswer::Changes(ChangesAnswer::Delivered(owned)) =
            router.write_at(target, &operation).await?
        else {
            // Either the index was deleted and this partition has yet to learn of it, or the cached
            // map belongs to an earlier index.
            router.check_map(table).await;
            return Err(R::error(Failure::StaleMap(format!("the index {}", part.index.name))));
        };
        let (_, rest) = part.covered.without(owned);
        let Some(rest) = rest else { break };
        part = part.part(rest);
    }
    Ok(())
}
