//! Transactions. If all items lie in one group, a transaction is one log entry or one read. Otherwise it takes
//! two-phase commit, or two rounds of reads, which are in [`routed`].

pub(super) mod recovery;
mod write;

use super::batch::add_up;
use super::encoding::{self, not_understood};
use super::router::{Consistency, Key, Retries, Target};
use super::{Service, all_written, fingerprint, size, unix_ms};
use crate::workers;
use ringleader_api::{Answer, ApiError};
use ringleader_core::host::GroupId;
use ringleader_item::{
    Consumed, Get, PackedItem, ReturnCapacity, TableName, TransactGet, TransactPart, TransactWrite,
};
use ringleader_state::routed;
use ringleader_table::partition::Schema;
use ringleader_table::{Command, Found, Read, two_phase, v2, v3};
use std::collections::{BTreeMap, BTreeSet};

impl Service {
    pub(super) async fn transact_get(&self, gets: TransactGet) -> Result<Answer, ApiError> {
        let targets: Vec<_> = gets.gets.iter().map(target_of_get).collect();
        let mut retries = Retries::default();
        while let Some(group) = self.only_group(&targets) {
            let read = Read::Moment(gets.clone()).into();
            match self.router.read_in(group, &read, Consistency::Strong).await? {
                Some(v3::Found::Base(v2::Found::Base(Found::Moment { items, consumed }))) => {
                    return Ok(Answer::TransactGetItems { items, consumed });
                }
                Some(_) => return Err(not_understood()),
                None => retries.redirected(&self.router).await?,
            }
        }
        let (items, consumed) = Box::pin(self.read_in_two_rounds(&gets)).await?;
        Ok(Answer::TransactGetItems { items, consumed })
    }

    pub(super) async fn transact_write(&self, write: TransactWrite) -> Result<Answer, ApiError> {
        let bytes = size::of_transaction(&write);
        let (write, fingerprint) = workers::run(bytes, move || with_fingerprint(write)).await?;
        let targets: Vec<_> = write.parts.iter().map(target_of).collect();
        let mut retries = Retries::default();
        while let Some(group) = self.only_group(&targets) {
            let command =
                Command::Transact { write: write.clone(), fingerprint, now_unix_ms: unix_ms() };
            if let Some(answer) = self.router.write_in(group, command.into()).await? {
                let (consumed, collections) = all_written(answer)?;
                return Ok(Answer::TransactWriteItems { collections, consumed });
            }
            retries.redirected(&self.router).await?;
        }
        Box::pin(self.write_in_two_phases(write, fingerprint)).await
    }

    async fn read_in_two_rounds(
        &self,
        gets: &TransactGet,
    ) -> Result<(Vec<Option<PackedItem>>, Vec<Consumed>), ApiError> {
        let schemas = self.schemas(gets.gets.iter().map(|get| &get.table), false).await?;
        two_phase::check_reads(gets, &schemas)?;
        let (items, consumed) = routed::read_in_two_rounds(&self.router, gets).await?;
        Ok((items, by_table(consumed)))
    }

    /// The group that owns all items of a transaction, if the cached map has one.
    fn only_group(&self, targets: &[Target<'_>]) -> Option<GroupId> {
        let mut groups = targets.iter().map(|target| self.router.group_of(target));
        let first = groups.next().unwrap_or_default();
        groups.all(|group| group == first).then_some(first)
    }

    /// The schemas of some tables. Unless `is_fresh`, that of a partitioned table comes from the cache: its keys
    /// never change, and its groups check the rest.
    async fn schemas(
        &self,
        names: impl Iterator<Item = &TableName>,
        is_fresh: bool,
    ) -> Result<Vec<Schema>, ApiError> {
        let mut schemas = Vec::new();
        for name in names.collect::<BTreeSet<_>>() {
            if let Some(cached) = self.router.cached_schema(name).filter(|_| !is_fresh) {
                schemas.push(Schema::clone(&cached));
            } else {
                let table = self.table(name, Consistency::of(is_fresh)).await?;
                schemas.push(Schema::new(table.report.description, table.options));
            }
        }
        Ok(schemas)
    }
}

/// Adds up what a transaction cost in each group.
fn by_table(consumed: Vec<Consumed>) -> Vec<Consumed> {
    let mut sums = BTreeMap::new();
    add_up(&mut sums, consumed);
    sums.into_values().collect()
}

/// The item that a part of a transaction works on.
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

/// A transaction and the fingerprint of what it asks. What it wants returned is not part of that. Stored tokens
/// hold fingerprints, so their computation never changes.
fn with_fingerprint(mut write: TransactWrite) -> Result<(TransactWrite, u128), ApiError> {
    let capacity = std::mem::replace(&mut write.capacity, ReturnCapacity::None);
    let fingerprint = fingerprint(&encoding::bytes(&write)?);
    write.capacity = capacity;
    Ok((write, fingerprint))
}
