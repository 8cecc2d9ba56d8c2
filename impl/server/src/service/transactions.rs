//! Transactions whose items lie in one group: one log entry, or one read.

use super::encoding::{self, not_understood};
use super::router::{Consistency, Key, Retries, Target};
use super::{Service, all_written, fingerprint, size, unix_ms};
use crate::workers;
use ringleader_api::{Answer, ApiError};
use ringleader_core::host::GroupId;
use ringleader_item::{ReturnCapacity, TransactGet, TransactPart, TransactWrite};
use ringleader_table::{Command, Found, Read, v2, v3};
use std::collections::BTreeSet;

impl Service {
    pub(super) async fn transact_get(&self, gets: TransactGet) -> Result<Answer, ApiError> {
        let targets = gets.gets.iter().map(|it| Target::new(&it.table, Key::Attributes(&it.key)));
        let (targets, read): (Vec<_>, _) = (targets.collect(), Read::Moment(gets.clone()).into());
        let mut retries = Retries::default();
        loop {
            let group = self.only_group(&targets).await?;
            match self.router.read_in(group, &read, Consistency::Strong).await? {
                Some(v3::Found::Base(v2::Found::Base(Found::Moment { items, consumed }))) => {
                    return Ok(Answer::TransactGetItems { items, consumed });
                }
                Some(_) => return Err(not_understood()),
                None => retries.redirected(&self.router).await?,
            }
        }
    }

    pub(super) async fn transact_write(&self, write: TransactWrite) -> Result<Answer, ApiError> {
        let bytes = size::of_transaction(&write);
        let (write, mut command) = workers::run(bytes, move || {
            let command = transaction(write.clone());
            (write, command)
        })
        .await;
        let targets: Vec<_> = write.parts.iter().map(target_of).collect();
        let mut retries = Retries::default();
        loop {
            let group = self.only_group(&targets).await?;
            if let Some(answer) = self.router.write_in(group, command?.into()).await? {
                let (consumed, collections) = all_written(answer)?;
                return Ok(Answer::TransactWriteItems { collections, consumed });
            }
            retries.redirected(&self.router).await?;
            let write = write.clone();
            command = workers::run(bytes, move || transaction(write)).await;
        }
    }

    /// The group that owns all items of a transaction. Refuses one that spans groups.
    async fn only_group(&self, targets: &[Target<'_>]) -> Result<GroupId, ApiError> {
        let only = || {
            let mut groups = targets.iter().map(|target| self.router.group_of(target));
            let first = groups.next().unwrap_or_default();
            groups.all(|group| group == first).then_some(first)
        };
        if let Some(group) = only() {
            return Ok(group);
        }
        // Partitions never merge, but a table may have been deleted and created again.
        let tables: BTreeSet<_> = targets.iter().map(|target| target.table).collect();
        for table in &tables {
            self.router.revalidate(table).await;
        }
        only().ok_or_else(|| {
            let is_split = tables.iter().any(|table| self.router.cached_schema(table).is_some());
            ApiError::not_supported(if is_split {
                "A transaction over several partitions"
            } else {
                "A transaction over tables of several groups"
            })
        })
    }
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

/// A transaction with its time and the fingerprint of what it asks. What it wants returned is not part of
/// that. Stored tokens hold fingerprints, so their computation never changes.
fn transaction(mut write: TransactWrite) -> Result<Command, ApiError> {
    let capacity = std::mem::replace(&mut write.capacity, ReturnCapacity::None);
    let fingerprint = fingerprint(&encoding::bytes(&write)?);
    write.capacity = capacity;
    Ok(Command::Transact { write, fingerprint, now_unix_ms: unix_ms() })
}
