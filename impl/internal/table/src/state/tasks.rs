//! The background tasks of a group, and which kind of background work ran last.

use super::{Tables, layout};
use ringleader_item::{IndexName, TableId};
use ringleader_storage::engine::Engine;

/// A background task on a table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Task {
    pub(crate) table: TableId,
    pub(crate) kind: TaskKind,
}

impl Task {
    /// Returns whether the task adds data, and must therefore wait while disk space is short.
    pub(crate) fn adds_data(&self) -> bool {
        matches!(self.kind, TaskKind::FillIndex(_))
    }

    pub(crate) fn engine_key(&self) -> Vec<u8> {
        let (kind, name) = match &self.kind {
            TaskKind::EmptyTable => (0, ""),
            TaskKind::FillIndex(name) => (1, name.as_str()),
            TaskKind::EmptyIndex(name) => (2, name.as_str()),
            TaskKind::FillExpiries => (3, ""),
            TaskKind::EmptyExpiries => (4, ""),
            TaskKind::Recount(index) => (5, index.as_ref().map_or("", IndexName::as_str)),
            TaskKind::PruneExpiries => (6, ""),
            TaskKind::QueueTokens => (7, ""),
        };
        let mut bytes = layout::tasks();
        bytes.extend_from_slice(&self.table.0.to_be_bytes());
        bytes.push(kind);
        bytes.extend_from_slice(name.as_bytes());
        bytes
    }

    pub(crate) fn decode(engine_key: &[u8]) -> Option<Self> {
        let (table, rest) = engine_key.get(1..)?.split_first_chunk::<16>()?;
        let (kind, name) = rest.split_first()?;
        let name = || IndexName::new(core::str::from_utf8(name).ok()?).ok();
        let kind = match kind {
            0 => TaskKind::EmptyTable,
            1 => TaskKind::FillIndex(name()?),
            2 => TaskKind::EmptyIndex(name()?),
            3 => TaskKind::FillExpiries,
            4 => TaskKind::EmptyExpiries,
            5 => TaskKind::Recount(name()),
            6 => TaskKind::PruneExpiries,
            7 => TaskKind::QueueTokens,
            _ => return None,
        };
        Some(Self { table: TableId(u128::from_be_bytes(*table)), kind })
    }
}

/// The kind of work that a task does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TaskKind {
    /// Delete all data of a deleted table.
    EmptyTable,
    /// Backfill a new index with every item.
    FillIndex(IndexName),
    /// Delete all entries of a deleted index.
    EmptyIndex(IndexName),
    /// Create the expiry records for the items that have an expiry time.
    FillExpiries,
    /// Delete the expiry records, because expiry was disabled.
    EmptyExpiries,
    /// Recount the items, or the entries of a global index, after a split or after sampling.
    Recount(Option<IndexName>),
    /// After a split, delete the expiry records of the items that moved to the other half.
    PruneExpiries,
    /// In a new partition, queue the inherited request tokens for expiry.
    QueueTokens,
}

/// A step of background work that a log entry has performed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Propagate,
    Task(Task),
    Expire(TableId),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    Propagate,
    Task,
    #[default]
    Expire,
}

/// The kind of work, the task and the table with expired items that each ran last.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    pub(crate) kind: Kind,
    pub(crate) task: Option<Task>,
    pub(crate) expired: Option<TableId>,
}

impl Turns {
    pub(crate) fn record(&mut self, work: Work) {
        match work {
            Work::Propagate => self.kind = Kind::Propagate,
            Work::Task(task) => (self.kind, self.task) = (Kind::Task, Some(task)),
            Work::Expire(table) => (self.kind, self.expired) = (Kind::Expire, Some(table)),
        }
    }
}

impl<E: Engine> Tables<E> {
    pub(crate) fn tasks_of(&self, table: TableId) -> impl Iterator<Item = Task> {
        self.tasks.keys().filter(move |task| task.table == table).cloned()
    }

    pub(crate) fn has_task(&self, task: &Task) -> bool {
        self.tasks.contains_key(task)
    }

    /// Whether an index does not show all items yet.
    pub(crate) fn is_filling(&self, table: TableId, index: &IndexName) -> bool {
        self.has_task(&Task { table, kind: TaskKind::FillIndex(index.clone()) })
            || self.by_id(table).is_some_and(|table| table.is_backfilling(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_its_key() {
        let name = IndexName::new("by-day").unwrap();
        let kinds = [
            TaskKind::EmptyTable,
            TaskKind::FillIndex(name.clone()),
            TaskKind::Recount(Some(name.clone())),
            TaskKind::Recount(None),
            TaskKind::PruneExpiries,
            TaskKind::EmptyIndex(name),
            TaskKind::FillExpiries,
            TaskKind::EmptyExpiries,
        ];
        for kind in kinds {
            let task = Task { table: TableId(5), kind };
            assert_eq!(Task::decode(&task.engine_key()), Some(task));
        }
        assert_eq!(Task::decode(b"\x04short"), None);
    }
}
