//! A write transaction over several groups: the prepares, and the client's answer.

use super::commit::Transaction;
use crate::service::batch::add_up;
use crate::service::encoding::not_understood;
use crate::service::{Service, unix_ms};
use ringleader_api::{Answer as ApiAnswer, ApiError, ErrorKind};
use ringleader_core::transaction::{Coordinator, Decision, Parts, Step, TransactionId};
use ringleader_item::{
    CancellationReason, Consumed, Get, Item, ItemCollection, Refusal, ReturnCapacity, TableName,
    TransactGet, TransactPart, TransactWrite,
};
use ringleader_table::partition::Schema;
use ringleader_table::two_phase::{self, Answer, Operation};
use std::collections::BTreeMap;
use tokio::task::spawn_local;

/// Attempts after which a transaction that groups ask to begin again is refused.
const ATTEMPTS_MAX: usize = 4;

/// The answers to the prepares of one attempt.
#[derive(Default)]
struct Votes {
    consumed: BTreeMap<TableName, Consumed>,
    collections: BTreeMap<TableName, Vec<ItemCollection>>,
    /// By part. Empty unless a part is cancelled.
    reasons: BTreeMap<usize, CancellationReason>,
    is_repeated: bool,
    /// The next attempt needs a number above this.
    again: Option<u64>,
    error: Option<ApiError>,
}

impl Votes {
    /// Returns whether the parts are locked.
    fn add(&mut self, parts: Parts, answer: Result<Answer, ApiError>) -> bool {
        match answer {
            Ok(Answer::Prepared(consumed, collections)) => {
                add_up(&mut self.consumed, consumed);
                for (table, some) in collections {
                    self.collections.entry(table).or_default().extend(some);
                }
                return true;
            }
            Ok(Answer::Cancelled(reasons)) => self.reasons.extend(parts.iter().zip(reasons)),
            Ok(Answer::Repeated) => self.is_repeated = true,
            Ok(Answer::BelowFloor(floor)) => self.again = Some(floor.0),
            Ok(Answer::OtherTable) => self.again = self.again.or(Some(0)),
            Ok(_) => self.error = Some(not_understood()),
            // The primary's group knows the request token, so its error comes first.
            Err(error) if self.error.is_none() || parts.contains(0) => self.error = Some(error),
            Err(_) => {}
        }
        false
    }
}

fn cancelled(count: usize, mut reason: impl FnMut(usize) -> CancellationReason) -> ApiError {
    Refusal::TransactionCancelled((0..count).map(&mut reason).collect()).into()
}

impl Service {
    pub(super) async fn write_in_two_phases(
        &self,
        write: TransactWrite,
        fingerprint: u128,
    ) -> Result<ApiAnswer, ApiError> {
        let count = write.parts.len();
        let mut floor = None;
        for _ in 0..ATTEMPTS_MAX {
            let schemas =
                self.schemas(write.parts.iter().map(TransactPart::table), floor.is_some()).await?;
            let number =
                (unix_ms().saturating_mul(1_000)).max(floor.unwrap_or(0_u64).saturating_add(1));
            let transaction = Transaction {
                router: self.router.clone(),
                id: TransactionId::new(number, self.random.next()),
                items: two_phase::locate(&write, &schemas)?,
                token: write.token.clone().map(|token| (token, fingerprint)),
                coordinator: Coordinator::begin(count),
                unix_ms: 0,
            };
            // A task of its own releases the locks even if the client hangs up.
            let attempt = spawn_local(attempt(transaction, write.clone())).await;
            let (decision, mut votes) = attempt.map_err(|_| ApiError::outcome_unknown())??;
            if decision == Decision::Commit {
                let Votes { consumed, collections, .. } = votes;
                return Ok(ApiAnswer::TransactWriteItems {
                    collections,
                    consumed: consumed.into_values().collect(),
                });
            }
            if votes.is_repeated {
                return self.repeated(&write, &schemas).await;
            }
            if let Some(error) = votes.error {
                return Err(error);
            }
            floor = votes.again;
            if floor.is_none() && !votes.reasons.is_empty() {
                return Err(cancelled(count, |part| {
                    votes.reasons.remove(&part).unwrap_or(CancellationReason::None)
                }));
            }
            // Otherwise recovery has aborted a slow attempt.
            floor = floor.or(Some(0));
        }
        Err(cancelled(count, |_| CancellationReason::TransactionConflict))
    }

    /// The answer to a request whose transaction has committed before: it costs what reading its items costs.
    async fn repeated(
        &self,
        write: &TransactWrite,
        schemas: &[Schema],
    ) -> Result<ApiAnswer, ApiError> {
        let get = |part: &TransactPart| Get {
            table: part.table().clone(),
            key: key_attributes(part, schemas),
            consistent_read: true,
            projection: None,
            capacity: ReturnCapacity::None,
        };
        let consumed = if write.capacity == ReturnCapacity::None {
            Vec::new()
        } else {
            let gets = TransactGet {
                gets: write.parts.iter().map(get).collect(),
                capacity: write.capacity,
            };
            // The transaction has committed, whatever becomes of this read.
            self.read_in_two_rounds(&gets).await.map(|(_, consumed)| consumed).unwrap_or_default()
        };
        Ok(ApiAnswer::TransactWriteItems { collections: BTreeMap::new(), consumed })
    }
}

fn key_attributes(part: &TransactPart, schemas: &[Schema]) -> Item {
    let TransactPart::Put(put) = part else { return part.key().cloned().unwrap_or_default() };
    let mut definitions = schemas.iter().map(|schema| &schema.description.definition);
    let keys = definitions.find(|it| it.name == put.table).map(|it| &it.key_schema);
    let attributes =
        keys.into_iter().flat_map(|it| [Some(&it.partition), it.sort.as_ref()]).flatten();
    attributes.filter_map(|it| Some((it.name.clone(), put.item.get(&it.name)?))).collect()
}

/// Runs one attempt to its end. An error means that the outcome is unknown.
async fn attempt(
    mut transaction: Transaction,
    write: TransactWrite,
) -> Result<(Decision, Votes), ApiError> {
    let mut votes = Votes::default();
    if let Step::Prepare(all) = transaction.coordinator.step() {
        let prepare = |parts: Parts| Operation::Prepare {
            transaction: transaction.id,
            primary: transaction.items[0].clone(),
            write: TransactWrite {
                parts: parts.iter().map(|part| write.parts[part].clone()).collect(),
                token: None,
                capacity: write.capacity,
                metrics: write.metrics,
            },
            items: transaction.items_of(parts),
            token: transaction.token.clone(),
        };
        for (parts, answer) in transaction.send(all, prepare).await {
            transaction.coordinator.prepared(parts, votes.add(parts, answer));
        }
    }
    let ended = transaction.decide_and_finish(None).await;
    let decision = match (transaction.coordinator.decision(), ended) {
        // Recovery releases the locks that are left.
        (Some(Decision::Abort), _) => Decision::Abort,
        // A client that hears of a commit must find it in every query and scan, so all parts must be finished.
        (Some(decision), Ok(Ok(()))) => decision,
        (None, Ok(Err(_))) => {
            return Err(ApiError::new(ErrorKind::ResourceNotFound, "Requested resource not found"));
        }
        _ => return Err(ApiError::outcome_unknown()),
    };
    spawn_local(async move { transaction.forget(None).await });
    Ok((decision, votes))
}
