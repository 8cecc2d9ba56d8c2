//! Reading the engine: single records, and ranges.

use super::layout::{self, Range};
use super::limits::BACKGROUND_BYTES_MAX;
use super::{Stop, TableError, Tables};
use ringleader_item::PackedItem;
use ringleader_storage::engine::Engine;
use std::ops::Bound;

/// Keys and values.
pub type Records = Vec<(Vec<u8>, Vec<u8>)>;

/// A callback for each key and value. It returns true to continue.
pub(crate) type Visit<'v, E> = &'v mut dyn FnMut(&[u8], &[u8]) -> Result<bool, Stop<E>>;

/// Adapts a fallible visitor for the engine. An error stops the scan and is saved in `stop`.
fn stopping<'v, E>(
    visit: Visit<'v, E>,
    stop: &'v mut Option<Stop<E>>,
) -> impl FnMut(&[u8], &[u8]) -> bool + 'v {
    move |key, value| match visit(key, value) {
        Ok(goes_on) => goes_on,
        Err(error) => {
            *stop = Some(error);
            false
        }
    }
}

/// The items that one step of a task has read, and the cursor for the next step. There is no cursor
/// once the end is reached.
pub(crate) struct Met {
    pub(crate) items: Vec<(Vec<u8>, PackedItem)>,
    pub(crate) next: Option<Vec<u8>>,
}

impl<E: Engine> Tables<E> {
    pub(crate) fn stored(&self, key: &[u8]) -> Result<Option<PackedItem>, TableError<E::Error>> {
        let Some(bytes) = self.engine.get(key).map_err(TableError::Engine)? else {
            return Ok(None);
        };
        let damaged = |_| TableError::Damaged { what: "item", key: key.to_vec() };
        PackedItem::from_bytes(bytes).map(Some).map_err(damaged)
    }

    /// Evaluates a read. The result is a pending error unless all keys that it needs are in memory.
    /// See [`Engine::gathering`].
    pub(crate) fn gathering<T>(
        &self,
        evaluate: impl FnOnce() -> Result<T, Stop<E::Error>>,
    ) -> Result<T, Stop<E::Error>> {
        self.engine.gathering(false, evaluate).map_err(TableError::Engine)?
    }

    /// The size of a stored item.
    pub(crate) fn stored_size(&self, key: &[u8]) -> Result<Option<usize>, TableError<E::Error>> {
        let size = self.engine.look(key, |bytes| bytes.map(PackedItem::size_of).transpose());
        let damaged = |_| TableError::Damaged { what: "item", key: key.to_vec() };
        size.map_err(TableError::Engine)?.map_err(damaged)
    }

    /// A number in the engine; 0 if there is none.
    pub(crate) fn number(&self, key: &[u8]) -> Result<u64, TableError<E::Error>> {
        let Some(bytes) = self.engine.get(key).map_err(TableError::Engine)? else {
            return Ok(0);
        };
        let bytes = bytes.as_slice().try_into();
        let damaged = |_| TableError::Damaged { what: "number", key: key.to_vec() };
        bytes.map(u64::from_be_bytes).map_err(damaged)
    }

    /// Everything in a range.
    pub(crate) fn records(&self, range: &Range) -> Result<Records, TableError<E::Error>> {
        let mut records = Vec::new();
        let mut keep = |key: &[u8], record: &[u8]| {
            records.push((key.to_vec(), record.to_vec()));
            true
        };
        self.engine.scan(layout::borrowed(range), &mut keep).map_err(TableError::Engine)?;
        Ok(records)
    }

    /// Visits a range of the engine in ascending order, until `visit` returns false or fails.
    pub(crate) fn visit(
        &self,
        range: &Range,
        visit: Visit<'_, E::Error>,
    ) -> Result<(), Stop<E::Error>> {
        let mut stop = None;
        let mut each = stopping(visit, &mut stop);
        let scanned = self.engine().scan(layout::borrowed(range), &mut each);
        drop(each);
        scanned.map_err(TableError::Engine)?;
        stop.map_or(Ok(()), Err)
    }

    pub(crate) fn visit_back(
        &self,
        range: &Range,
        visit: Visit<'_, E::Error>,
    ) -> Result<(), Stop<E::Error>> {
        let mut stop = None;
        let mut each = stopping(visit, &mut stop);
        let scanned = self.engine().scan_back(layout::borrowed(range), &mut each);
        drop(each);
        scanned.map_err(TableError::Engine)?;
        stop.map_or(Ok(()), Err)
    }

    /// Reads items under a prefix, starting after `cursor`. Stops after `limit` items or
    /// `BACKGROUND_BYTES_MAX` bytes, so a short result does not mean that no items remain.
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
