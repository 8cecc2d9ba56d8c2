//! A write transaction over several groups: its attempts, and the client's answer.

use super::by_table;
use crate::service::{Service, unix_ms};
use ringleader_api::{Answer as ApiAnswer, ApiError};
use ringleader_core::transaction::TransactionId;
use ringleader_item::{
    CancellationReason, Get, Item, Refusal, ReturnCapacity, TransactGet, TransactPart,
    TransactWrite,
};
use ringleader_state::routed::{Ended, Transaction};
use ringleader_table::partition::Schema;
use std::collections::BTreeMap;
use tokio::task::spawn_local;

/// Attempts after which a transaction that groups ask to begin again is refused.
const ATTEMPTS_MAX: usize = 4;

impl Service {
    pub(super) async fn write_in_two_phases(
        &self,
        write: TransactWrite,
        fingerprint: u128,
    ) -> Result<ApiAnswer, ApiError> {
        let mut floor = None;
        for _ in 0..ATTEMPTS_MAX {
            let schemas =
                self.schemas(write.parts.iter().map(TransactPart::table), floor.is_some()).await?;
            let number =
                (unix_ms().saturating_mul(1_000)).max(floor.unwrap_or(0_u64).saturating_add(1));
            let id = TransactionId::new(number, self.random.next());
            let mut transaction = Transaction::begin(id, &write, fingerprint, &schemas)?;
            let (router, request) = (self.router.clone(), write.clone());
            // A task of its own releases the locks even if the client hangs up.
            let attempt = spawn_local(async move {
                let ended = transaction.run(&router, &request).await;
                spawn_local(async move { transaction.forget(&router).await });
                ended
            });
            match attempt.await.map_err(|_| ApiError::outcome_unknown())?? {
                Ended::Committed(consumed, collections) => {
                    let consumed = by_table(consumed);
                    return Ok(ApiAnswer::TransactWriteItems { collections, consumed });
                }
                Ended::Repeated => return self.repeated(&write, &schemas).await,
                Ended::Again(number) => floor = Some(number),
                _ => return Err(ApiError::outcome_unknown()),
            }
        }
        let reasons = vec![CancellationReason::TransactionConflict; write.parts.len()];
        Err(Refusal::TransactionCancelled(reasons).into())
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
