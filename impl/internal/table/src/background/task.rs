//! Background tasks: backfilling a new index, emptying a deleted index or table, and building or
//! deleting the expiry records of a whole table. A task runs in steps of one command each, so that
//! it never keeps a replica busy for long. Its cursor is stored as an ordinary record.
//!
//! Writes continue while a task runs. A backfill visits each item once, in key order. It will reach
//! any item that is written ahead of its cursor, and a write behind the cursor maintains the index
//! or the expiry records itself.

use crate::item::write::expiry_seconds;
use crate::request::partition::{Source, token_of};
use crate::state::engine::after_cursor;
use crate::state::floors::Queue;
use crate::state::limits::BACKGROUND_BYTES_MAX;
use crate::state::tasks::{Task, TaskKind, Work};
use crate::state::{Stop, Tables, WriteBatch, layout};
use ringleader_item::{PackedItem, TableDescription, TableId};
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    /// Runs one step of a task, if the task still exists.
    pub(crate) fn advance(
        &self,
        batch: &mut WriteBatch,
        task: Option<&Task>,
        limit: u32,
    ) -> Result<(), Stop<E::Error>> {
        let Some((task, cursor)) = task.and_then(|task| self.tasks.get_key_value(task)) else {
            return Ok(());
        };
        batch.background = Some(Work::Task(task.clone()));
        let (id, limit) = (task.table, limit as usize);
        let next = match (&task.kind, self.by_id(id)) {
            (TaskKind::EmptyTable, _) => self.empty(batch, id, &layout::everything(id), limit)?,
            (TaskKind::EmptyIndex(name), _) => {
                self.empty(batch, id, &[layout::index(id, name)], limit)?
            }
            (TaskKind::EmptyExpiries, _) => {
                self.empty(batch, id, &[layout::expiries(id)], limit)?
            }
            (TaskKind::FillIndex(name), Some(table)) => {
                self.fill_index(batch, table, name, (cursor, limit))?
            }
            (TaskKind::FillExpiries, Some(table)) => {
                let met = self.meet(&layout::items(id), cursor, limit)?;
                find_expiries(batch, table, &met.items);
                met.next
            }
            (TaskKind::Recount(index), Some(table)) => {
                self.recount(batch, table, &Source::new(id, index.clone()), (cursor, limit))?
            }
            (TaskKind::QueueTokens, _) => self.queue_tokens(batch, id, cursor, limit)?,
            (TaskKind::PruneExpiries, _) => self.prune_expiries(batch, id, cursor, limit)?,
            // The table was removed, and its tasks with it.
            (TaskKind::FillIndex(_) | TaskKind::FillExpiries | TaskKind::Recount(_), None) => None,
        };
        batch.set_task(task.clone(), next);
        Ok(())
    }

    /// Deletes up to `limit` keys under these prefixes. Returns the task's next cursor if keys may
    /// remain.
    pub(crate) fn empty(
        &self,
        batch: &mut WriteBatch,
        table: TableId,
        prefixes: &[Vec<u8>],
        limit: usize,
    ) -> Result<Option<Vec<u8>>, Stop<E::Error>> {
        let (mut left, mut bytes) = (limit, 0);
        // If the table was created again with the same id, it writes to these ranges, so their
        // floors must not move.
        let is_written = prefixes.len() > 1 && self.by_id(table).is_some();
        for (at, prefix) in prefixes.iter().enumerate() {
            let queue = Queue::Deleted(table, prefix.clone());
            let mut last = None;
            self.visit(&self.floors.under(&queue, prefix), &mut |key, value| {
                if left > 0 {
                    batch.delete(key.to_vec());
                    last = Some(key.to_vec());
                }
                bytes += value.len();
                let is_full = !batch.is_v1() && bytes >= 16 * BACKGROUND_BYTES_MAX;
                left = if is_full { 0 } else { left.saturating_sub(1) };
                Ok(left > 0)
            })
            .inspect_err(|_| self.fetch_beginnings(table, &prefixes[at + 1..]))?;
            batch.floors.extend(last.filter(|_| !is_written).map(|last| (queue, last)));
            if left == 0 {
                return Ok(Some(Vec::new()));
            }
        }
        Ok(None)
    }

    /// Prefetches the start of each range. Otherwise the log entry would hit a pending read, and be
    /// retried, once for each range.
    fn fetch_beginnings(&self, table: TableId, prefixes: &[Vec<u8>]) {
        for prefix in prefixes {
            let range = self.floors.under(&Queue::Deleted(table, prefix.clone()), prefix);
            // Ignore errors: this attempt has already failed, and the next one will run into any
            // error again.
            let _ = self.visit(&range, &mut |_, _| Ok(false));
        }
    }

    /// Deletes the expiry records of tokens that this group does not own. Returns the next cursor.
    fn prune_expiries(
        &self,
        batch: &mut WriteBatch,
        table: TableId,
        cursor: &[u8],
        limit: usize,
    ) -> Result<Option<Vec<u8>>, Stop<E::Error>> {
        let (source, mut left, mut next) = (Source::table(table), limit, None);
        self.visit(&after_cursor(&layout::expiries(table), cursor), &mut |key, _| {
            if layout::expiry_of(key).is_some_and(|(_, item)| !self.owns(&source, token_of(&item)))
            {
                batch.delete(key.to_vec());
            }
            left = left.saturating_sub(1);
            next = (left == 0).then(|| key.to_vec());
            Ok(left > 0)
        })?;
        Ok(next)
    }
}

fn find_expiries(
    batch: &mut WriteBatch,
    table: &TableDescription,
    items: &[(Vec<u8>, PackedItem)],
) {
    let Some(attribute) = &table.expiry_attribute else { return };
    for (engine_key, packed) in items {
        if let Some(seconds) = expiry_seconds(packed.get(attribute).as_ref()) {
            batch.put_expiry(table.id, seconds, layout::key_of(engine_key));
        }
    }
}
