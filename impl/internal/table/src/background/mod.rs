//! Chooses the background work that a leader should propose next. There are three kinds:
//! propagating the outbox to global indexes, a step of a `task` such as a `recount`, and the
//! `expiry` of items.
//!
//! The three kinds take turns, and so do the tasks and the tables with expired items, so that a
//! steady supply of one kind of work cannot starve another. The turn order affects only what is
//! proposed, never what a command does, so it is kept only in memory.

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

/// The maximum number of items that one step adds to a new index. Adding an item costs far more
/// than deleting one, and the group's other writes wait during the step.
const FILLED_MAX: u32 = 128;

impl<E: Engine> Tables<E> {
    /// Returns whether there is background work that can be done right away.
    fn has_backlog(&self) -> bool {
        !self.tasks.is_empty()
            || self.outbox_length > 0
            || self.partitionings.values().any(Partitioning::is_unconfirmed)
    }

    /// Returns and clears the earliest time at which the entries applied since the last call may
    /// have left background work, in milliseconds since 1970. After a start or a snapshot, the time
    /// is 0.
    pub fn take_due(&mut self) -> Option<u64> {
        self.due_unix_ms.take()
    }

    /// Returns when a leader next has background work if no further entries are applied, in
    /// milliseconds since 1970.
    ///
    /// # Errors
    /// When the engine fails, or a read is pending.
    pub fn next_maintenance(&self, now_unix_ms: u64) -> Result<Option<u64>, TableError<E::Error>> {
        let work = self.next_work(now_unix_ms, 0)?;
        // The leader rechecks the streams of deleted tables regularly, because they end early if a
        // disk is full.
        let recheck = self.oldest_of_deleted_tables().map(|_| now_unix_ms.saturating_add(2_000));
        Ok(work.into_iter().chain(recheck).min())
    }

    /// Returns when a leader next has background work, assuming that the disk does not fill up. The
    /// leader removes items `ttl_delay_ms` after they expire.
    ///
    /// # Errors
    /// When the engine fails, or a read is pending.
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
        // The leader rechecks unfinished transactions regularly.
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
