//! The item and byte counts of each table and index, as `DescribeTable` reports them. Every write
//! updates the counts in its own log entry.
//!
//! * `COUNT-1` at every log index, a table's counts equal those that a scan of it would give. The
//!   same holds for an index, whatever its outbox still contains. After a split or after sampling,
//!   the counts are estimates until a recount ends.
//!
//! The counts correspond to `ItemCount` and `TableSizeBytes` in the API, with two differences.
//! Amazon updates its counts only about every six hours. And here an index entry counts only its
//! projected attributes, without any overhead.

use super::tasks::{Task, TaskKind};
use super::{Table, Tables, WriteBatch, layout};
use crate::request::partition::Source;
use ringleader_item::{Extent, IndexName, TableDescription, TableId, TableReport};
use ringleader_storage::engine::Engine;

/// The number of keys that each sampled key represents.
pub(crate) const SAMPLE_WEIGHT: i64 = 16;

/// Whether a key is in the sample, by FNV-1a and a multiplicative hash. Replicas must agree on this in all releases.
fn is_in_sample(key: &[u8]) -> bool {
    let hash = key.iter().fold(0xcbf2_9ce4_8422_2325, |hash: u64, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) <= u64::MAX / SAMPLE_WEIGHT as u64
}

/// What is counted: a table, or an index of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Counted {
    pub(crate) table: TableId,
    pub(crate) index: Option<IndexName>,
    /// Whether this count covers only the keys that a recount has passed so far.
    pub(crate) is_partial: bool,
}

impl Counted {
    pub(crate) fn table(table: TableId) -> Self {
        Self { table, index: None, is_partial: false }
    }

    pub(crate) fn index(table: TableId, index: &IndexName) -> Self {
        Self { table, index: Some(index.clone()), is_partial: false }
    }

    pub(crate) fn partial(self) -> Self {
        Self { is_partial: true, ..self }
    }

    /// Returns the counted objects of a table: the table itself and each of its indexes.
    pub(crate) fn all(table: &TableDescription) -> impl Iterator<Item = Self> {
        let indexes = table.definition.index_names().map(|name| Self::index(table.id, name));
        std::iter::once(Self::table(table.id)).chain(indexes)
    }

    /// Decodes the engine key of a count.
    pub(crate) fn decode(engine_key: &[u8]) -> Option<Self> {
        let (table, name) = engine_key.get(1..)?.split_first_chunk::<16>()?;
        let table = TableId(u128::from_be_bytes(*table));
        let is_partial = engine_key[0] == layout::PARTIAL_COUNTS;
        if name.is_empty() {
            return Some(Self { table, index: None, is_partial });
        }
        let name = IndexName::new(core::str::from_utf8(name).ok()?).ok()?;
        Some(Self { table, index: Some(name), is_partial })
    }
}

/// Items and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) items: u64,
    pub(crate) bytes: u64,
    /// The time since which the counts have been estimated from a sample, in milliseconds
    /// since 1970.
    pub(crate) sampled_since: Option<u64>,
}

impl Count {
    /// The record in the engine: two or three numbers, big-endian.
    pub(crate) fn encode(self) -> Vec<u8> {
        [self.items, self.bytes]
            .into_iter()
            .chain(self.sampled_since)
            .flat_map(u64::to_be_bytes)
            .collect()
    }

    pub(crate) fn decode(record: &[u8]) -> Option<Self> {
        let ([items, bytes, since @ ..], []) = record.as_chunks() else { return None };
        let number = |it: &[u8; 8]| u64::from_be_bytes(*it);
        (since.len() <= 1).then(|| Self {
            items: number(items),
            bytes: number(bytes),
            sampled_since: since.first().map(number),
        })
    }

    /// The count after a change.
    pub(crate) fn changed(self, change: Change) -> Option<Self> {
        match change {
            Change::Begin => Some(Self::default()),
            Change::Set(count) => Some(count),
            // Saturate, because an estimated count may be too low for the subtraction.
            Change::Add { items, bytes } => Some(Self {
                items: self.items.saturating_add_signed(items),
                bytes: self.bytes.saturating_add_signed(bytes),
                ..self
            }),
            Change::End => None,
        }
    }

    fn extent(self) -> Extent {
        Extent { items: self.items, bytes: self.bytes, ..Extent::default() }
    }
}

/// What a log entry does to a count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The table or the index is new, and empty.
    Begin,
    /// A fork or a recount sets the count.
    Set(Count),
    /// The count changes by this many items and bytes.
    Add { items: i64, bytes: i64 },
    /// The table or the index is deleted.
    End,
}

impl Change {
    /// Returns the change for a write, given the item's size before and after it. `None` means that
    /// the item is absent.
    pub(crate) fn of_item(before: Option<usize>, after: Option<usize>) -> Self {
        let bytes = |size: Option<usize>| i64::try_from(size.unwrap_or(0)).unwrap_or(i64::MAX);
        Self::Add {
            items: i64::from(after.is_some()) - i64::from(before.is_some()),
            bytes: bytes(after) - bytes(before),
        }
    }

    /// Scales the change as if it applied to `weight` items.
    pub(crate) fn times(self, weight: i64) -> Self {
        let Self::Add { items, bytes } = self else { return self };
        Self::Add { items: items * weight, bytes: bytes * weight }
    }

    /// Combines this change with the one that follows it.
    pub(crate) fn then(self, next: Self) -> Self {
        match (self, next) {
            (Self::Add { items, bytes }, Self::Add { items: more, bytes: longer }) => {
                Self::Add { items: items + more, bytes: bytes + longer }
            }
            (_, Self::Begin | Self::Set(_) | Self::End) => next,
            (Self::Begin | Self::Set(_) | Self::End, Self::Add { .. }) => {
                debug_assert!(false, "what begins or ends with an entry is not written by it");
                self
            }
        }
    }
}

fn task(source: &Source) -> Task {
    Task { table: source.table, kind: TaskKind::Recount(source.index.clone()) }
}

impl WriteBatch {
    /// Starts or restarts a recount of a source.
    pub(crate) fn begin_recount(&mut self, table: &Table, source: &Source) {
        for counted in table.counted_in(source) {
            self.count(counted.partial(), Change::Begin);
        }
        self.set_task(task(source), Some(Vec::new()));
    }

    pub(crate) fn cancel_recount(&mut self, table: &Table, source: &Source) {
        for counted in table.counted_in(source) {
            self.count(counted.partial(), Change::End);
        }
        self.set_task(task(source), None);
    }
}

impl<E: Engine> Tables<E> {
    /// Returns how many items a key counts as. That is 1, unless the table's counts are sampled:
    /// then it is `SAMPLE_WEIGHT` for a key in the sample, and 0 for any other.
    pub(crate) fn weight(&self, table: TableId, key: &[u8]) -> i64 {
        let is_sampled = self.count(&Counted::table(table)).sampled_since.is_some();
        if is_sampled { SAMPLE_WEIGHT * i64::from(is_in_sample(key)) } else { 1 }
    }

    /// Fills in the item and byte counts of a table's report.
    pub(crate) fn count_into(&self, report: &mut TableReport) {
        for counted in Counted::all(&report.description) {
            let Extent { items, bytes, .. } = self.count(&counted).extent();
            let extent = match counted.index {
                Some(name) => report.indexes.entry(name).or_default(),
                None => &mut report.extent,
            };
            (extent.items, extent.bytes) = (items, bytes);
        }
    }

    /// Returns the last engine key that a recount of `source` has counted, or `None` if no recount
    /// is running.
    pub(crate) fn recount_cursor(&self, source: &Source) -> Option<&[u8]> {
        self.tasks.get(&task(source)).map(Vec::as_slice)
    }

    /// Counts a write to `key`, which is the key of an item or an index entry in `source`.
    pub(crate) fn count_write(
        &self,
        batch: &mut WriteBatch,
        source: &Source,
        key: &[u8],
        counted: Counted,
        change: Change,
    ) {
        if let Some(cursor) = self.recount_cursor(source)
            && cursor.strip_prefix(&layout::entries(source)[..]).is_some_and(|last| key <= last)
        {
            batch.count(counted.clone().partial(), change);
        }
        batch.count(counted, change);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_its_record() {
        for (sampled_since, length) in [(None, 16), (Some(0), 24)] {
            let count = Count { items: 3, bytes: u64::MAX, sampled_since };
            assert_eq!(
                (Count::decode(&count.encode()), count.encode().len()),
                (Some(count), length)
            );
        }
        assert_eq!(Count::decode(b"short"), None);
        let index = IndexName::new("by-day").unwrap();
        for counted in [Counted::table(TableId(7)), Counted::index(TableId(7), &index)] {
            assert_eq!(Counted::decode(&layout::count(&counted)), Some(counted));
        }
        assert_eq!(Counted::decode(b"\x09short"), None);
    }

    #[test]
    fn changes_add_up() {
        let put = Change::of_item(None, Some(10));
        let replace = Change::of_item(Some(10), Some(4));
        let remove = Change::of_item(Some(4), None);
        let all = Count::default().changed(put.then(replace)).unwrap();
        assert_eq!(all, Count { items: 1, bytes: 4, sampled_since: None });
        assert_eq!(all.changed(remove), Some(Count::default()));
        assert_eq!(all.changed(Change::End), None);
    }
}
