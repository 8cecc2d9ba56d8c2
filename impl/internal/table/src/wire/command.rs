//! Converts commands from each version, and to the current one.

use super::{v1, v2, v3};
use crate::request::{Command, Operation, Version};
use ringleader_item::TableOptions;

impl From<v1::Command> for Operation {
    fn from(command: v1::Command) -> Self {
        match command {
            v1::Command::Put(put) => Self::Put(put),
            v1::Command::Delete(delete) => Self::Delete(delete),
            v1::Command::Update(update) => Self::Update(update),
            v1::Command::WriteBatch(batch) => Self::WriteBatch(batch),
            v1::Command::Transact { write, fingerprint, now_unix_ms } => {
                Self::Transact { write, fingerprint, now_unix_ms }
            }
            v1::Command::CreateTable(table) => {
                Self::CreateTable(Box::new((table, TableOptions::default())))
            }
            v1::Command::UpdateTable(update) => Self::UpdateTable(Box::new(update.into())),
            v1::Command::DeleteTable(name) => Self::DeleteTable(name),
            v1::Command::Tag(tag) => Self::Tag(tag),
            v1::Command::Untag(untag) => Self::Untag(untag),
            v1::Command::UpdateTimeToLive(update) => Self::UpdateTimeToLive(update),
            v1::Command::Follow { limit } => Self::Propagate { limit },
            v1::Command::Task { limit } => Self::Advance { task: None, limit },
            v1::Command::Expire { table, items } => Self::Expire { table, items },
        }
    }
}

impl From<v2::Operation> for Operation {
    fn from(operation: v2::Operation) -> Self {
        match operation {
            v2::Operation::Base(command) => command.into(),
            v2::Operation::CreateTable(table) => Self::CreateTable(table),
            v2::Operation::UpdateTable(change) => Self::UpdateTable(change),
            v2::Operation::Advance { task, limit } => Self::Advance { task: Some(task), limit },
        }
    }
}

impl From<v3::Operation> for Operation {
    fn from(operation: v3::Operation) -> Self {
        match operation {
            v3::Operation::Base(it) => it.into(),
            v3::Operation::Partition(it) => Self::Partition(it),
            v3::Operation::Changes(it) => Self::Changes(it),
            v3::Operation::Backup(it) => Self::Backup(it),
            v3::Operation::Global(it) => Self::Global(it),
            v3::Operation::Check(it) => Self::Check(it),
            v3::Operation::TwoPhase(it) => Self::TwoPhase(it),
        }
    }
}

impl From<v1::Command> for Command {
    /// Version 1 commands carry no time, so the time is 0.
    fn from(command: v1::Command) -> Self {
        Self { version: Version::V1, ..v3::Command::new(command, 0).into() }
    }
}

impl From<v2::Command> for Command {
    fn from(v2::Command { now_unix_ms, index_lag_ms, operation }: v2::Command) -> Self {
        Self {
            version: Version::V2,
            index_lag_ms,
            ..v3::Command::new(operation, now_unix_ms).into()
        }
    }
}

impl From<v3::Command> for Command {
    fn from(v3::Command { now_unix_ms, index_lag_ms, session, operation }: v3::Command) -> Self {
        let omits_options = matches!(
            operation,
            v3::Operation::Base(v2::Operation::Base(v1::Command::UpdateTable(_)))
        );
        Self { index_lag_ms, session, omits_options, ..Self::new(operation, now_unix_ms) }
    }
}

impl From<Operation> for v3::Operation {
    fn from(operation: Operation) -> Self {
        match operation {
            Operation::Put(put) => v1::Command::Put(put).into(),
            Operation::Delete(delete) => v1::Command::Delete(delete).into(),
            Operation::Update(update) => v1::Command::Update(update).into(),
            Operation::WriteBatch(batch) => v1::Command::WriteBatch(batch).into(),
            Operation::Transact { write, fingerprint, now_unix_ms } => {
                v1::Command::Transact { write, fingerprint, now_unix_ms }.into()
            }
            Operation::CreateTable(table) => v2::Operation::CreateTable(table).into(),
            Operation::UpdateTable(change) => v2::Operation::UpdateTable(change).into(),
            Operation::DeleteTable(name) => v1::Command::DeleteTable(name).into(),
            Operation::Tag(tag) => v1::Command::Tag(tag).into(),
            Operation::Untag(untag) => v1::Command::Untag(untag).into(),
            Operation::UpdateTimeToLive(update) => v1::Command::UpdateTimeToLive(update).into(),
            Operation::Propagate { limit } => v1::Command::Follow { limit }.into(),
            Operation::Advance { task: None, limit } => v1::Command::Task { limit }.into(),
            Operation::Advance { task: Some(task), limit } => {
                v2::Operation::Advance { task, limit }.into()
            }
            Operation::Expire { table, items } => v1::Command::Expire { table, items }.into(),
            Operation::Partition(it) => Self::Partition(it),
            Operation::Changes(it) => Self::Changes(it),
            Operation::Backup(it) => Self::Backup(it),
            Operation::Global(it) => Self::Global(it),
            Operation::Check(it) => Self::Check(it),
            Operation::TwoPhase(it) => Self::TwoPhase(it),
        }
    }
}

impl From<Command> for v3::Command {
    fn from(Command { now_unix_ms, index_lag_ms, session, operation, .. }: Command) -> Self {
        Self { now_unix_ms, index_lag_ms, session, operation: operation.into() }
    }
}
