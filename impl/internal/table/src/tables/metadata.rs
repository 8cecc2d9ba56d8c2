//! Loads the engine's metadata (everything but items) into memory, at startup and after a snapshot.
//!
//! Any read may be pending, so a load may take many attempts. Each reads the small ranges again, and
//! continues the long scans where the last attempt stopped.

use crate::state::counts::{Count, Counted};
use crate::state::layout::{self, Range};
use crate::state::tasks::Task;
use crate::state::{Loading, Table, TableError, Tables, record};
use ringleader_item::{PackedItem, TableId};
use ringleader_protocols::host::GroupId;
use ringleader_storage::engine::Engine;
use std::ops::Bound;

impl<E: Engine> Tables<E> {
    /// Continues the load, if there is one.
    pub(crate) fn load_all(&mut self) -> Result<(), TableError<E::Error>> {
        let Some(mut loading) = self.loading.take() else { return Ok(()) };
        let loaded = self.attempt(&mut loading);
        self.loading = loaded.is_err().then_some(loading);
        loaded
    }

    fn attempt(&mut self, loading: &mut Loading) -> Result<(), TableError<E::Error>> {
        self.clear();
        let range = layout::under(&[layout::CATALOG]);
        self.load("catalog record", &range, |key, record, tables| {
            let table = Table::decode(record)?;
            let is_own = layout::table_key(&table.definition.name) == key;
            tables.insert_table(table);
            is_own.then_some(())
        })?;
        self.load("task", &layout::under(&layout::tasks()), |key, cursor, tables| {
            tables.tasks.insert(Task::decode(key)?, cursor.to_vec());
            Some(())
        })?;
        for prefix in layout::counts() {
            self.load("count", &layout::under(&prefix), |key, record, tables| {
                tables.set_count(Counted::decode(key)?, Some(Count::decode(record)?));
                Some(())
            })?;
        }
        let range = layout::under(&layout::partitionings());
        self.load("partition record", &range, |key, value, tables| {
            let id = TableId(u128::from_be_bytes(key.get(1..)?.try_into().ok()?));
            tables.partitionings.insert(id, record::decode(value)?);
            Some(())
        })?;
        self.load(
            "record of creations",
            &layout::under(&layout::creations()),
            |_, value, tables| {
                tables.creations = record::decode(value)?;
                Some(())
            },
        )?;
        self.load("session", &layout::under(&layout::sessions()), |key, value, tables| {
            tables.sessions.load(key, value)
        })?;
        self.changes = self.load_changes()?;
        self.journals = self.load_journals()?;
        self.outboxes = self.load_outboxes()?;
        self.open = self.load_open()?;
        let last_child = self.number(&layout::last_child())?;
        self.last_child = (last_child > 0).then_some(GroupId(last_child));
        self.outbox_length = self.tally(loading, layout::outbox(), |_| Some(0))?.items;
        // An early release stored no counts, so compute any that are missing.
        let unpartitioned = self.descriptions().filter(|table| !self.is_partitioned(table.id));
        let all: Vec<Counted> = unpartitioned.flat_map(Counted::all).collect();
        for counted in all {
            if !self.is_counted(&counted) {
                let prefix = match &counted.index {
                    Some(name) => layout::index(counted.table, name),
                    None => layout::items(counted.table),
                };
                let count = self.tally(loading, prefix, |it| PackedItem::size_of(it).ok())?;
                self.set_count(counted, Some(count));
            }
        }
        Ok(())
    }

    /// Loads each record of a range into memory by calling `take`, which returns `None` for a
    /// damaged record.
    fn load(
        &mut self,
        what: &'static str,
        range: &Range,
        mut take: impl FnMut(&[u8], &[u8], &mut Self) -> Option<()>,
    ) -> Result<(), TableError<E::Error>> {
        for (key, record) in self.records(range)? {
            if take(&key, &record, self).is_none() {
                return Err(TableError::Damaged { what, key });
            }
        }
        Ok(())
    }

    /// Counts the records under a prefix. A record for which `size_of` returns `None` is reported
    /// as damaged.
    fn tally(
        &self,
        loading: &mut Loading,
        prefix: Vec<u8>,
        size_of: fn(&[u8]) -> Option<usize>,
    ) -> Result<Count, TableError<E::Error>> {
        let mut range = layout::under(&prefix);
        let (last, count) = loading.0.entry(prefix).or_default();
        if let Some(last) = last {
            range.0 = Bound::Excluded(last.clone());
        }
        let mut damaged = None;
        let mut look = |key: &[u8], value: &[u8]| {
            if let Some(size) = size_of(value) {
                (count.items, count.bytes) = (count.items + 1, count.bytes + size as u64);
                key.clone_into(last.get_or_insert_default());
            } else {
                damaged = Some(key.to_vec());
            }
            damaged.is_none()
        };
        self.engine().scan(layout::borrowed(&range), &mut look).map_err(TableError::Engine)?;
        match damaged {
            Some(key) => Err(TableError::Damaged { what: "item", key }),
            None => Ok(*count),
        }
    }
}
