//! Transactions. If all items are in one group, a transaction is a single log entry or a single
//! read. Otherwise it uses two-phase commit or several rounds of reads, which are implemented in
//! [`routed`].

pub(super) mod recovery;
mod repeated;
mod write;

use super::batch::add_up;
use super::{Service, all_written, fingerprint};
use crate::clock::unix_ms;
use crate::router::encoding::{self, not_understood};
use crate::router::size;
use crate::router::{Consistency, Key, Retries, Target};
use ringleader_api::{ApiAnswer, ApiError, ErrorKind};
use ringleader_group_state::routed;
use ringleader_item::{
    Consumed, ConsumedKind, Get, PackedItem, ReturnCapacity, TableName, TransactGet, TransactPart,
    TransactWrite,
};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::Token;
use ringleader_system::task::concurrently;
use ringleader_system::workers;
use ringleader_table::partition::Schema;
use ringleader_table::request::{Found, Operation, Read};
use ringleader_table::two_phase;
use std::collections::{BTreeMap, BTreeSet};

/// How recent the schemas of a transaction must be.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Schemas {
    /// Possibly stale schemas, which suffice to locate the items. The groups check the rest.
    Likely,
    /// Current schemas, which are needed to refuse a transaction.
    Current,
}

impl Service {
    pub(super) async fn transact_get(&self, gets: TransactGet) -> Result<ApiAnswer, ApiError> {
        let targets: Vec<_> = gets.gets.iter().map(target_of_get).collect();
        let mut retries = Retries::default();
        while let Some(group) = self.only_group(&targets) {
            let read = Read::Moment(gets.clone());
            match self.router.read_in(group, &read, Consistency::Strong).await {
                Ok(Some(Found::Moment { items, consumed })) => {
                    return Ok(ApiAnswer::TransactGetItems { items, consumed });
                }
                Ok(Some(_)) => return Err(not_understood()),
                Ok(None) => retries.redirected(&self.router).await?,
                // An item is locked, so fall back to reading in rounds.
                Err(error) if error.kind() == ErrorKind::TransactionConflict => break,
                Err(error) => return Err(error),
            }
        }
        let (items, consumed) = Box::pin(self.read_in_rounds(&gets)).await?;
        Ok(ApiAnswer::TransactGetItems { items, consumed })
    }

    pub(super) async fn transact_write(&self, write: TransactWrite) -> Result<ApiAnswer, ApiError> {
        self.router.await_clock().await?;
        let bytes = size::of_transaction(&write);
        let (write, fingerprint) = workers::run(bytes, move || with_fingerprint(write)).await?;
        let targets: Vec<_> = write.parts.iter().map(target_of).collect();
        // A group that knows the token answers without looking at the items, although it may own
        // only the first of them. Only the consumed capacity distinguishes such a repeat from a new
        // transaction, so request it even if the client did not.
        let may_span = write.token.is_some() && write.parts.len() > 1;
        let hides_cost = may_span && write.capacity == ReturnCapacity::None;
        let capacity = if hides_cost { ReturnCapacity::Total } else { write.capacity };
        let mut retries = Retries::default();
        while let Some(group) = self.only_group(&targets) {
            let sent = TransactWrite { capacity, ..write.clone() };
            let command = Operation::Transact { write: sent, fingerprint, now_unix_ms: unix_ms() };
            let answer = match self.router.write_in(group, command).await {
                // A group that no longer owns the first item validates the request without knowing
                // its token. Refresh the map, and accept the error only if the group is still the
                // owner.
                Err(error) if write.token.is_some() && error.is_invalid_request() => {
                    let Target { table, key, .. } = targets[0];
                    self.router.current_schema(table, key).await?;
                    if self.router.group_of(&targets[0]) == group {
                        return Err(error);
                    }
                    None
                }
                answer => answer?,
            };
            if let Some(answer) = answer {
                let (mut consumed, collections) = all_written(answer)?;
                if may_span && consumed.iter().any(|it| it.kind == ConsumedKind::TransactionRead) {
                    return Box::pin(self.answer_repeated(&write)).await;
                }
                consumed.retain(|_| !hides_cost);
                return Ok(ApiAnswer::TransactWriteItems { collections, consumed });
            }
            retries.redirected(&self.router).await?;
        }
        Box::pin(self.write_in_two_phases(write, fingerprint)).await
    }

    async fn read_in_rounds(
        &self,
        gets: &TransactGet,
    ) -> Result<(Vec<Option<PackedItem>>, Vec<Consumed>), ApiError> {
        let names = || gets.gets.iter().map(|get| &get.table);
        let check = async |age| -> Result<(), ApiError> {
            Ok(two_phase::check_reads(gets, &self.schemas(names(), age).await?)?)
        };
        match check(Schemas::Likely).await {
            Err(error) if error.status() < 500 => check(Schemas::Current).await?,
            checked => checked?,
        }
        match routed::read_in_two_rounds(&self.router, gets).await {
            Ok((items, consumed)) => Ok((items, by_table(consumed))),
            // Each group has seen only its own share of the request, so prefer the error from
            // checking the whole request.
            Err(error) if error.is_invalid_request() => {
                check(Schemas::Current).await.and(Err(error))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the group that owns all items of a transaction, if the cached map says that there is
    /// one.
    fn only_group(&self, targets: &[Target<'_>]) -> Option<GroupId> {
        let mut groups = targets.iter().map(|target| self.router.group_of(target));
        let first = groups.next().unwrap_or_default();
        groups.all(|group| group == first).then_some(first)
    }

    /// Reads the schemas of some tables concurrently. As a side effect, the router learns where the
    /// tables are.
    async fn schemas(
        &self,
        names: impl Iterator<Item = &TableName>,
        age: Schemas,
    ) -> Result<Vec<Schema>, ApiError> {
        let reading = names.collect::<BTreeSet<_>>().into_iter().cloned().map(|name| {
            let router = self.router.clone();
            async move {
                match age {
                    Schemas::Likely => router.likely_schema(&name).await,
                    Schemas::Current => router.current_schema(&name, Key::Token(Token(0))).await,
                }
            }
        });
        concurrently(reading.collect()).await.into_iter().collect()
    }
}

/// Sums the capacity that a transaction has consumed in each group, by table.
fn by_table(consumed: Vec<Consumed>) -> Vec<Consumed> {
    let mut sums = BTreeMap::new();
    add_up(&mut sums, consumed);
    sums.into_values().collect()
}

/// Returns the item that a part of a transaction works on.
fn target_of(part: &TransactPart) -> Target<'_> {
    let key = match part {
        TransactPart::Put(put) => Key::Item(&put.item),
        TransactPart::Check(check) => Key::Attributes(&check.key),
        TransactPart::Delete(delete) => Key::Attributes(&delete.key),
        TransactPart::Update(update) => Key::Attributes(&update.key),
    };
    Target::new(part.table(), key)
}

fn target_of_get(get: &Get) -> Target<'_> {
    Target::new(&get.table, Key::Attributes(&get.key))
}

/// Returns the transaction together with a fingerprint of its contents. The fingerprint ignores
/// whether the consumed capacity is to be returned. Its computation must never change, because
/// stored request tokens contain fingerprints.
fn with_fingerprint(mut write: TransactWrite) -> Result<(TransactWrite, u128), ApiError> {
    let capacity = std::mem::replace(&mut write.capacity, ReturnCapacity::None);
    let fingerprint = fingerprint(&encoding::bytes(&write)?);
    write.capacity = capacity;
    Ok((write, fingerprint))
}
