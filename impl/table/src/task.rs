//! Background tasks: backfilling a new index, emptying a deleted index or table, and finding or
//! forgetting the expiries of a whole table. Each is done in parts, a command each, so that none keeps a
//! replica busy; its cursor is a record like any other.
//!
//! Writes go on meanwhile. A backfill looks at each item once, in the order of keys. It will meet what is
//! written ahead of its cursor, and a write behind the cursor maintains the index or the expiries itself.

use crate::draft::Draft;
use crate::floors::Queue;
use crate::index_entry::Version;
use crate::limits::BACKGROUND_BYTES_MAX;
use crate::maintenance::Work;
use crate::partition::{Source, token_of};
use crate::stop::Stop;
use crate::{TableError, Tables, expiry, layout};
use ringleader_item::{IndexName, PackedItem, Refusal, TableDescription, TableId};
use ringleader_storage::engine::Engine;
use std::ops::Bound;

/// What is done to which table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Task {
    pub(crate) table: TableId,
    pub(crate) kind: TaskKind,
}

/// What is done.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TaskKind {
    /// The table is removed: so is all that it held.
    EmptyTable,
    /// The index is new: it is to show every item.
    FillIndex(IndexName),
    /// The index is removed: so is all that it held.
    EmptyIndex(IndexName),
    /// Items are to expire: find those that do.
    FillExpiries,
    /// Items are no longer to expire.
    EmptyExpiries,
    /// The partition has split: count its items, or the entries of its global index.
    Recount(Option<IndexName>),
    /// The partition has split: forget the expiries of the items that it gave away.
    PruneExpiries,
    /// The partition is new: let the request tokens that it has inherited expire.
    QueueTokens,
}

impl Task {
    /// Whether it waits while disk space is short.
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

/// Items that a task met, and where it goes on; nowhere if it met the last one.
pub(crate) struct Met {
    pub(crate) items: Vec<(Vec<u8>, PackedItem)>,
    pub(crate) next: Option<Vec<u8>>,
}

impl<E: Engine> Tables<E> {
    /// Does a part of a task, if there is such a task.
    pub(crate) fn advance(
        &self,
        draft: &mut Draft,
        task: Option<&Task>,
        limit: u32,
    ) -> Result<(), Stop<E::Error>> {
        let Some((task, cursor)) = task.and_then(|task| self.tasks.get_key_value(task)) else {
            return Ok(());
        };
        draft.background = Some(Work::Task(task.clone()));
        let (id, limit) = (task.table, limit as usize);
        let next = match (&task.kind, self.by_id(id)) {
            (TaskKind::EmptyTable, _) => self.empty(draft, id, &layout::everything(id), limit)?,
            (TaskKind::EmptyIndex(name), _) => {
                self.empty(draft, id, &[layout::index(id, name)], limit)?
            }
            (TaskKind::EmptyExpiries, _) => {
                self.empty(draft, id, &[layout::expiries(id)], limit)?
            }
            (TaskKind::FillIndex(name), Some(table)) => {
                let met = self.meet(&layout::items(id), cursor, limit)?;
                let layout = table.definition.layout(&table.options, Some(name));
                let layout = layout.expect("a backfill ends when its index is deleted");
                for (_, packed) in &met.items {
                    let key = table.definition.key_schema.key_of_item(packed);
                    let key = key.map_err(Refusal::Key)?;
                    let version = Version::new(table, packed);
                    if let Some(entry) = version.entry_to_store(layout, &key, draft) {
                        self.put_entry(draft, id, name, entry)?;
                    }
                }
                met.next
            }
            (TaskKind::FillExpiries, Some(table)) => {
                let met = self.meet(&layout::items(id), cursor, limit)?;
                find_expiries(draft, table, &met.items);
                met.next
            }
            (TaskKind::Recount(index), Some(table)) => {
                self.recount(draft, table, &Source::new(id, index.clone()), (cursor, limit))?
            }
            (TaskKind::QueueTokens, _) => self.queue_tokens(draft, id, cursor, limit)?,
            (TaskKind::PruneExpiries, _) => self.prune_expiries(draft, id, cursor, limit)?,
            // The table was removed, and its tasks with it.
            (TaskKind::FillIndex(_) | TaskKind::FillExpiries | TaskKind::Recount(_), None) => None,
        };
        draft.set_task(task.clone(), next);
        Ok(())
    }

    /// Deletes keys under these prefixes. Returns the task's next cursor if that was not all.
    pub(crate) fn empty(
        &self,
        draft: &mut Draft,
        table: TableId,
        prefixes: &[Vec<u8>],
        limit: usize,
    ) -> Result<Option<Vec<u8>>, Stop<E::Error>> {
        let (mut left, mut bytes) = (limit, 0);
        // A table that was created again with the same id writes to these ranges.
        let is_written = prefixes.len() > 1 && self.by_id(table).is_some();
        for prefix in prefixes {
            let queue = Queue::Deleted(table, prefix.clone());
            let mut last = None;
            self.visit(&self.floors.under(&queue, prefix), &mut |key, value| {
                if left > 0 {
                    draft.delete(key.to_vec());
                    last = Some(key.to_vec());
                }
                bytes += value.len();
                let is_full = !draft.is_v1() && bytes >= 16 * BACKGROUND_BYTES_MAX;
                left = if is_full { 0 } else { left.saturating_sub(1) };
                Ok(left > 0)
            })?;
            draft.floors.extend(last.filter(|_| !is_written).map(|last| (queue, last)));
            if left == 0 {
                return Ok(Some(Vec::new()));
            }
        }
        Ok(None)
    }

    /// Deletes the expiry records of tokens that this group does not own. Returns the next cursor.
    fn prune_expiries(
        &self,
        draft: &mut Draft,
        table: TableId,
        cursor: &[u8],
        limit: usize,
    ) -> Result<Option<Vec<u8>>, Stop<E::Error>> {
        let (source, mut left, mut next) = (Source::table(table), limit, None);
        self.visit(&after_cursor(&layout::expiries(table), cursor), &mut |key, _| {
            if layout::expiry_of(key).is_some_and(|(_, item)| !self.owns(&source, token_of(&item)))
            {
                draft.delete(key.to_vec());
            }
            left = left.saturating_sub(1);
            next = (left == 0).then(|| key.to_vec());
            Ok(left > 0)
        })?;
        Ok(next)
    }

    /// The items under a prefix, after a cursor.
    pub(crate) fn meet(
        &self,
        prefix: &[u8],
        cursor: &[u8],
        limit: usize,
    ) -> Result<Met, Stop<E::Error>> {
        let (mut items, mut bytes, mut damaged) = (Vec::new(), 0, None);
        self.visit(&after_cursor(prefix, cursor), &mut |key, value| {
            bytes += value.len();
            match PackedItem::from_bytes(value.to_vec()) {
                Ok(item) => items.push((key.to_vec(), item)),
                Err(_) => damaged = Some(key.to_vec()),
            }
            Ok(damaged.is_none() && items.len() < limit && bytes < BACKGROUND_BYTES_MAX)
        })?;
        if let Some(key) = damaged {
            return Err(TableError::Damaged { what: "item", key }.into());
        }
        let stopped = items.len() >= limit || bytes >= BACKGROUND_BYTES_MAX;
        let next = items.last().map(|(key, _)| key.clone()).filter(|_| stopped);
        Ok(Met { items, next })
    }
}

pub(crate) fn after_cursor(prefix: &[u8], cursor: &[u8]) -> layout::Range {
    let low = if cursor.is_empty() {
        Bound::Included(prefix.to_vec())
    } else {
        Bound::Excluded(cursor.to_vec())
    };
    (low, layout::after(prefix))
}

fn find_expiries(draft: &mut Draft, table: &TableDescription, items: &[(Vec<u8>, PackedItem)]) {
    let Some(attribute) = &table.expiry_attribute else { return };
    for (engine_key, packed) in items {
        if let Some(seconds) = expiry::seconds(packed.get(attribute).as_ref()) {
            draft.put_expiry(table.id, seconds, layout::key_of(engine_key));
        }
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
