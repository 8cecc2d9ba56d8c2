//! Runs a write transaction that spans several groups: makes the attempts, and builds the client's
//! answer.

use super::{Schemas, by_table};
use crate::clock::unix_ms;
use crate::service::Service;
use ringleader_api::{ApiAnswer, ApiError};
use ringleader_group_state::routed::{Ended, Transaction};
use ringleader_item::{CancellationReason, Refusal, TransactPart, TransactWrite};
use ringleader_protocols::transaction::TransactionId;
use ringleader_system::task::spawn;
use ringleader_table::partition::Schema;
use ringleader_table::two_phase;
use tokio::sync::oneshot;

/// The maximum number of attempts. A transaction that the groups keep asking to restart is canceled
/// after this many.
const ATTEMPTS_MAX: usize = 5;

impl Service {
    pub(super) async fn write_in_two_phases(
        &self,
        write: TransactWrite,
        fingerprint: u128,
    ) -> Result<ApiAnswer, ApiError> {
        let (mut transaction_floor, mut age) = (0_u64, Schemas::Likely);
        for _ in 0..ATTEMPTS_MAX {
            let schemas = self.schemas(write.parts.iter().map(TransactPart::table), age).await?;
            let keys: Vec<_> = schemas.into_iter().map(without_indexes).collect();
            let number = unix_ms().saturating_mul(1_000).max(transaction_floor.saturating_add(1));
            let id = TransactionId::new(number, self.random.next());
            let ended = match Transaction::begin(id, &write, fingerprint, &keys) {
                Ok(transaction) => self.attempt(transaction, write.clone()).await,
                Err(_) if age == Schemas::Likely => Ok(Ended::Again(transaction_floor)),
                Err(refusal) => Err(refusal.into()),
            };
            match ended {
                Ok(Ended::Committed(consumed, collections)) => {
                    let consumed = by_table(consumed);
                    return Ok(ApiAnswer::TransactWriteItems { collections, consumed });
                }
                Ok(Ended::Repeated) => return self.answer_repeated(&write).await,
                Ok(Ended::Again(number)) => (transaction_floor, age) = (number, Schemas::Current),
                Ok(_) => return Err(ApiError::outcome_unknown()),
                Err(error) if error.is_invalid_request() => {
                    return Err(self.first_error(&write).await.unwrap_or(error));
                }
                Err(error) => return Err(error),
            }
        }
        let reasons = vec![CancellationReason::TransactionConflict; write.parts.len()];
        Err(Refusal::TransactionCancelled(reasons).into())
    }

    async fn attempt(
        &self,
        mut transaction: Transaction,
        write: TransactWrite,
    ) -> Result<Ended, ApiError> {
        let (router, (report, ended)) = (self.router.clone(), oneshot::channel());
        // Run in a separate task, so that the locks are released even if the client disconnects.
        spawn(async move {
            drop(report.send(transaction.run(&router, &write).await));
            drop(write);
            transaction.forget(&router).await;
        });
        ended.await.map_err(|_| ApiError::outcome_unknown())?
    }

    /// Returns the error that a single group would report for the whole request before it evaluates
    /// any part.
    async fn first_error(&self, write: &TransactWrite) -> Option<ApiError> {
        let names = write.parts.iter().map(TransactPart::table);
        let schemas = self.schemas(names, Schemas::Current).await.ok()?;
        two_phase::locate(write, &schemas).err().map(ApiError::from)
    }
}

/// Removes the indexes from a schema. The groups validate index keys themselves, against their own
/// schemas, and only after they have checked the request token.
fn without_indexes(mut schema: Schema) -> Schema {
    schema.description.definition.global_indexes.clear();
    schema.description.definition.local_indexes.clear();
    schema
}
