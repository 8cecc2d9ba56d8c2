//! Background work, and which of it a leader should propose next: propagating the outbox to global indexes, a
//! part of a `task` such as a `recount`, or the `expiry` of items.
//!
//! The three kinds take turns, and so do the tasks and the tables with expired items, so that steady work
//! of one kind starves no other. Whose turn it is affects only what is proposed, never what a command
//! does, so it is kept in memory.

mod expiry;
mod recount;
mod sampling;
mod task;

use crate::request::Operation;
use crate::state::limits::{PROPAGATED_MAX, TASK_KEYS_MAX};
use crate::state::ownership::Partitioning;
use crate::state::tasks::TaskKind;
use crate::state::tasks::{Kind, Task};
use crate::state::{Stop, TableError, Tables};
use ringleader_storage::engine::Engine;
use std::ops::Bound;

/// The items that one step adds to a new index. Each costs far more than a deletion, and the group's other writes wait meanwhile.
const FILLED_MAX: u32 = 128;

impl<E: Engine> Tables<E> {
    /// Whether there is background work that waits for no particular time.
    fn has_backlog(&self) -> bool {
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
        let work = self.next_work(now_unix_ms, 0)?;
        // The leader watches the streams of deleted tables, which end early if a disk is full.
        let recheck = self.oldest_of_deleted_tables().map(|_| now_unix_ms.saturating_add(2_000));
        Ok(work.into_iter().chain(recheck).min())
    }

    /// The same while the disk keeps its room, for a leader that removes items so long after they have expired.
    ///
    /// # Errors
    /// When the engine fails, or a read is pending.
    #[doc(hidden)]
    pub fn next_work(
        &self,
        now_unix_ms: u64,
        ttl_delay_ms: u64,
    ) -> Result<Option<u64>, TableError<E::Error>> {
        self.check_loaded()?;
        if self.has_backlog() || self.has_index_work() {
            return Ok(Some(now_unix_ms));
        }
        let expiry =
            self.next_expiry(now_unix_ms / 1_000).or_else(|it| it.found().map(|_| None))?;
        let expiry =
            expiry.map(|seconds| seconds.saturating_mul(1_000).saturating_add(ttl_delay_ms));
        // The leader watches unfinished transactions.
        let watch = self.has_unfinished_transactions().then(|| now_unix_ms.saturating_add(500));
        let trim =
            self.trim_time_unix_ms(now_unix_ms).map(|_| now_unix_ms).or(self.trim_due_unix_ms());
        Ok([expiry, watch, trim].into_iter().flatten().min())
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
                    .then_some(Operation::Propagate { limit: PROPAGATED_MAX }),
                Kind::Task => self.next_task().map(|task| Operation::Advance {
                    task: Some(task.engine_key()),
                    limit: if matches!(task.kind, TaskKind::FillIndex(_)) {
                        FILLED_MAX
                    } else {
                        TASK_KEYS_MAX
                    },
                }),
                Kind::Expire => self.due(now_unix_ms / 1_000, self.turns.expired)?,
            };
            if due.is_some() {
                return Ok(due);
            }
        }
        Ok(None)
    }

    fn next_task(&self) -> Option<&Task> {
        let after = self.turns.task.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let later = self.tasks.range((after, Bound::Unbounded));
        let is_short = self.engine().is_short_of_space();
        later.chain(&self.tasks).map(|(task, _)| task).find(|task| !(is_short && task.adds_data()))
    }
}
