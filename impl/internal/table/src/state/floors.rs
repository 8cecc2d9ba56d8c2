//! Tracks the *floor* of each queue: the key at which its live keys begin.
//!
//! The outbox, request tokens, expiry records and all data of a deleted table are consumed from the
//! front. The engine keeps a tombstone for each deleted key until its next flush. Without a floor,
//! every command that scans such a range from its start would have to step over all those
//! tombstones.
//!
//! Floors exist only in memory. A scan finds the same keys with or without them, so replicas need
//! not agree on them, and a restart costs only one slow scan.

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
    /// The expiry records of a table, except those whose time is so old that it is ignored.
    Expiries(TableId),
    /// The keys under a prefix that a task is deleting. No new keys are written there in the
    /// meantime.
    Deleted(TableId, Vec<u8>),
}

/// For each queue, a key below which the queue has no live keys.
#[derive(Debug, Default)]
pub(crate) struct Floors(BTreeMap<Queue, Vec<u8>>);

impl Floors {
    /// Returns the part of the range from `start` to `end` that may hold live keys of a queue.
    pub(crate) fn range(&self, queue: &Queue, start: Vec<u8>, end: Bound<Vec<u8>>) -> Range {
        let floor = self.0.get(queue).filter(|floor| **floor > start);
        (Bound::Included(floor.cloned().unwrap_or(start)), end)
    }

    /// Returns the range that may hold live keys, for a queue that consists of all keys under
    /// `prefix`.
    pub(crate) fn under(&self, queue: &Queue, prefix: &[u8]) -> Range {
        self.range(queue, prefix.to_vec(), layout::after(prefix))
    }

    /// Adopts the floors that a log entry has found, and then lowers each to any key that the entry
    /// wrote below it.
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

    /// Forgets the floors of a table, because its ranges are gone or may be written again.
    pub(crate) fn forget(&mut self, table: TableId) {
        self.0.retain(|queue, _| match queue {
            Queue::Expiries(id) | Queue::Deleted(id, _) => *id != table,
            Queue::Outbox | Queue::TokenTimes => true,
        });
    }
}
