//! One attempt of a write transaction over several groups: the prepares, and the result for its client.

use super::{Failure, Routing, Transaction};
use ringleader_item::{
    CancellationReason, Consumed, ItemCollection, Refusal, TableName, TransactWrite,
};
use ringleader_protocols::transaction::{Coordinator, Decision, Parts, Step, TransactionId};
use ringleader_table::partition::Schema;
use ringleader_table::two_phase::{self, Operation, TwoPhaseAnswer};
use std::collections::BTreeMap;

/// The result of an attempt that was not canceled and did not fail.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ended {
    /// The transaction committed. Holds the capacity consumed in each group, and the item
    /// collections.
    Committed(Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>),
    /// A request with the same token has already committed. Its items may still be locked, so do a
    /// strong read of each item before answering the client.
    Repeated,
    /// The attempt had no effect. The next attempt needs fresh schemas, and a transaction number
    /// above this value.
    Again(u64),
}

/// The answers to the prepares of one attempt.
struct Votes<R: Routing> {
    consumed: Vec<Consumed>,
    collections: BTreeMap<TableName, Vec<ItemCollection>>,
    /// The cancellation reasons, by part. Empty unless a part is canceled.
    reasons: BTreeMap<usize, CancellationReason>,
    is_repeated: bool,
    /// If set, the transaction must be retried with a number above this value.
    again: Option<u64>,
    error: Option<R::Error>,
}

impl<R: Routing> Votes<R> {
    fn new() -> Self {
        let (consumed, collections, reasons) = Default::default();
        Self { consumed, collections, reasons, is_repeated: false, again: None, error: None }
    }

    /// Records the answer to a prepare. Returns whether its parts are now locked.
    fn add(&mut self, parts: Parts, answer: Result<TwoPhaseAnswer, R::Error>) -> bool {
        match answer {
            Ok(
                TwoPhaseAnswer::Prepared(consumed, collections)
                | TwoPhaseAnswer::PreparedAt(consumed, collections, _),
            ) => {
                self.consumed.extend(consumed);
                for (table, some) in collections {
                    self.collections.entry(table).or_default().extend(some);
                }
                return true;
            }
            Ok(TwoPhaseAnswer::Cancelled(reasons)) => {
                self.reasons.extend(parts.iter().zip(reasons));
            }
            Ok(TwoPhaseAnswer::Repeated) => self.is_repeated = true,
            Ok(TwoPhaseAnswer::BelowFloor(floor)) => self.again = Some(floor.0),
            Ok(TwoPhaseAnswer::OtherTable) => self.again = self.again.or(Some(0)),
            Ok(_) => self.error = Some(R::error(Failure::NotUnderstood)),
            // The primary's group checks the request token, so its error takes precedence.
            Err(error) if self.error.is_none() || parts.contains(0) => self.error = Some(error),
            Err(_) => {}
        }
        false
    }

    /// Returns the result of an aborted transaction that has `count` parts.
    fn aborted(mut self, count: usize) -> Result<Ended, R::Error> {
        if self.is_repeated {
            return Ok(Ended::Repeated);
        }
        if let Some(error) = self.error {
            return Err(error);
        }
        if self.again.is_some() || self.reasons.is_empty() {
            // If no part was refused, then recovery aborted a slow attempt or the primary's table
            // is gone.
            return Ok(Ended::Again(self.again.unwrap_or(0)));
        }
        let reason = |part| self.reasons.remove(&part).unwrap_or(CancellationReason::None);
        Err(two_phase::cancel((0..count).map(reason)).into())
    }
}

impl Transaction {
    /// Starts a new attempt of a request with this fingerprint. `schemas` holds the schemas of the
    /// request's tables.
    ///
    /// # Errors
    /// When the request is invalid.
    pub fn begin(
        id: TransactionId,
        write: &TransactWrite,
        fingerprint: u128,
        schemas: &[Schema],
    ) -> Result<Self, Refusal> {
        Ok(Self {
            id,
            items: two_phase::locate(write, schemas)?,
            token: write.token.clone().map(|token| (token, fingerprint)),
            coordinator: Coordinator::begin(write.parts.len()),
            holder: None,
            earliest_ms: None,
        })
    }

    /// Runs the attempt of `write` until its client can be answered. Call [`Transaction::forget`] afterwards.
    ///
    /// # Errors
    /// When the transaction is canceled or refused, or its outcome is unknown.
    pub async fn run<R: Routing>(
        &mut self,
        router: &R,
        write: &TransactWrite,
    ) -> Result<Ended, R::Error> {
        let mut votes = Votes::<R>::new();
        if let Step::Prepare(all) = self.coordinator.step() {
            let prepare = |parts: Parts| Operation::Prepare {
                transaction: self.id,
                primary: self.items[0].clone(),
                write: TransactWrite {
                    parts: parts.iter().map(|part| write.parts[part].clone()).collect(),
                    token: None,
                    capacity: write.capacity,
                    metrics: write.metrics,
                },
                items: self.items_of(parts),
                token: self.token.clone(),
            };
            for (parts, answer) in self.send(router, all, prepare).await {
                if let Ok(TwoPhaseAnswer::PreparedAt(.., earliest_ms)) = answer {
                    self.earliest_ms = self.earliest_ms.max(Some(earliest_ms));
                }
                self.coordinator.prepared(parts, votes.add(parts, answer));
            }
        }
        let ended = self.decide_and_finish(router).await;
        match (self.coordinator.decision(), ended) {
            // Recovery releases the locks that are left.
            (Some(Decision::Abort), _) => votes.aborted(self.items.len()),
            // Once a client is told of a commit, every query and scan must show it, so all parts
            // must be finished first.
            (Some(_), Ok(())) => Ok(Ended::Committed(votes.consumed, votes.collections)),
            (None, Err(error)) if R::is_table_missing(&error) => Err(error),
            _ => Err(R::error(Failure::OutcomeUnknown)),
        }
    }
}
