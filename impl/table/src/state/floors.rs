//! Where the live keys of a queue begin.
//!
//! The outbox, request tokens, expiry records and everything of a deleted table are consumed from the
//! front. The engine keeps a tombstone for each deleted key until its next flush, so a scan from the start
//! of such a range would pass all that was consumed, for every command. A floor lets it begin behind them.
//!
//! Floors are only in memory. A scan finds the same keys with or without them, so replicas need not agree
//! on them, and a restart costs one slow scan.

use super::layout::{self, Range};
use ringleader_item::TableId;
use ringleader_storage::engine::Change;
use std::collections::BTreeMap;
use std::ops::Bound;

/// A range of the engine that is consumed from the front.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Queue {
    Outbox,
    TokenTimes,
    /// The expiry records of a table, apart from those that are too old to count.
    Expiries(TableId),
    /// The keys under a prefix that a task deletes. Nothing is written there meanwhile.
    Deleted(TableId, Vec<u8>),
}

/// For each queue a key below which it has no live key.
#[derive(Debug, Default)]
pub(crate) struct Floors(BTreeMap<Queue, Vec<u8>>);

impl Floors {
    /// The part of a queue from `start` on that may hold live keys.
    pub(crate) fn range(&self, queue: &Queue, start: Vec<u8>, end: Bound<Vec<u8>>) -> Range {
        let floor = self.0.get(queue).filter(|floor| **floor > start);
        (Bound::Included(floor.cloned().unwrap_or(start)), end)
    }

    /// The same for a queue that is everything under a prefix.
    pub(crate) fn under(&self, queue: &Queue, prefix: &[u8]) -> Range {
        self.range(queue, prefix.to_vec(), layout::after(prefix))
    }

    /// Takes over the floors that a log entry found, then lowers them to what it wrote.
    pub(crate) fn update(&mut self, found: Vec<(Queue, Vec<u8>)>, changes: &[Change]) {
        self.0.extend(found);
        for change in changes {
            if let Change::Put { key, .. } = change
                && let Some(floor) = layout::queue_of(key).and_then(|queue| self.0.get_mut(&queue))
                && key < floor
            {
                floor.clone_from(key);
            }
        }
    }

    /// Forgets the floors of a table, whose ranges may now be written again or are gone.
    pub(crate) fn forget(&mut self, table: TableId) {
        self.0.retain(|queue, _| match queue {
            Queue::Expiries(id) | Queue::Deleted(id, _) => *id != table,
            Queue::Outbox | Queue::TokenTimes => true,
        });
    }
}
