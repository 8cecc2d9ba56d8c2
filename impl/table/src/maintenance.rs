//! Which background work a leader should propose next: propagating the outbox to global indexes, a part
//! of a task, or removing expired items.
//!
//! The three kinds take turns, and so do the tasks and the tables with expired items, so that steady work
//! of one kind starves no other. Whose turn it is affects only what is proposed, never what a command
//! does, so it is kept in memory.

use crate::limits::{PROPAGATED_MAX, TASK_KEYS_MAX};
use crate::ownership::Partitioning;
use crate::stop::Stop;
use crate::task::Task;
use crate::v2::Operation;
use crate::{Command, TableError, Tables};
use ringleader_item::TableId;
use ringleader_storage::engine::Engine;
use std::ops::Bound;

/// A part of background work that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    Propagate,
    Task(Task),
    Expire(TableId),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Kind {
    Propagate,
    Task,
    #[default]
    Expire,
}

/// What had its turn last.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    kind: Kind,
    task: Option<Task>,
    expired: Option<TableId>,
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
    /// Whether there is background work that waits for no particular time.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.tasks.is_empty()
            || self.outbox_length > 0
            || self.partitionings.values().any(Partitioning::is_unconfirmed)
    }

    /// The earliest time, in milliseconds since 1970, for which the entries applied since the last call may
    /// have left background work. After a start or a snapshot it is 0.
    pub fn take_due(&mut self) -> Option<u64> {
        self.due_unix_ms.take()
    }

    /// When a leader has background work next, in milliseconds since 1970, if nothing else is applied.
    ///
    /// # Errors
    /// When the engine fails, or a read is pending.
    pub fn next_maintenance(&self, now_unix_ms: u64) -> Result<Option<u64>, TableError<E::Error>> {
        self.check_loaded()?;
        if self.has_backlog() || self.has_index_work() {
            return Ok(Some(now_unix_ms));
        }
        let expiry =
            self.next_expiry(now_unix_ms / 1_000).or_else(|it| it.found().map(|_| None))?;
        let expiry = expiry.map(|seconds| seconds.saturating_mul(1_000));
        // The leader watches unfinished transactions.
        let watch = self.has_unfinished_transactions().then(|| now_unix_ms.saturating_add(500));
        // It also watches the streams of deleted tables, which end early if a disk is full.
        let recheck = self.oldest_of_deleted_tables().map(|_| now_unix_ms.saturating_add(2_000));
        let trim =
            self.trim_time_unix_ms(now_unix_ms).map(|_| now_unix_ms).or(self.trim_due_unix_ms());
        Ok([expiry, watch, recheck, trim].into_iter().flatten().min())
    }

    /// The next background operation that is due.
    pub(crate) fn maintenance(
        &self,
        now_unix_ms: u64,
    ) -> Result<Option<Operation>, Stop<E::Error>> {
        let kinds = match self.turns.kind {
            Kind::Expire => [Kind::Propagate, Kind::Task, Kind::Expire],
            Kind::Propagate => [Kind::Task, Kind::Expire, Kind::Propagate],
            Kind::Task => [Kind::Expire, Kind::Propagate, Kind::Task],
        };
        for kind in kinds {
            let due = match kind {
                Kind::Propagate => self
                    .is_propagation_due(now_unix_ms)?
                    .then(|| Command::Follow { limit: PROPAGATED_MAX }.into()),
                Kind::Task => self.next_task().map(|task| Operation::Advance {
                    task: task.engine_key(),
                    limit: TASK_KEYS_MAX,
                }),
                Kind::Expire => self.due(now_unix_ms / 1_000, self.turns.expired)?.map(Into::into),
            };
            if due.is_some() {
                return Ok(due);
            }
        }
        Ok(None)
    }

    /// The same as a version 1 command, which can advance only the first task.
    pub(crate) fn maintenance_v1(
        &self,
        now_unix_s: u64,
    ) -> Result<Option<Command>, Stop<E::Error>> {
        Ok(self.maintenance(now_unix_s.saturating_mul(1_000))?.map(|operation| {
            let Operation::Base(command) = operation else {
                return Command::Task { limit: TASK_KEYS_MAX };
            };
            command
        }))
    }

    fn next_task(&self) -> Option<&Task> {
        let after = self.turns.task.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let later = self.tasks.range((after, Bound::Unbounded));
        let is_short = self.engine().is_short_of_space();
        later.chain(&self.tasks).map(|(task, _)| task).find(|task| !(is_short && task.adds_data()))
    }
}
