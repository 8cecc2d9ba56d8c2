//! Recovers from the loss of some or all of a node's store.
//!
//! A key may have no other copy, so everything that can still be read is kept. The data that is
//! derived from the keys is then recomputed, and anti-entropy restores the rest from other nodes.

use crate::storage::{
    COUNTERS, HINT, LAYOUT, LEAF, REPLICA, TOMBSTONE, decode_place, decode_redo, encode_place,
    leaf_key,
};
use crate::{Error, codec};
use ringleader_protocols::dynamo::{Area, Durable, Record};
use ringleader_storage::engine::{Change, Engine};
use ringleader_storage::store::{StoreError, View};
use std::ops::Bound::{Excluded, Included};

/// The number of bytes to read at a time. It is small because a whole page is lost if any part of
/// it is damaged.
const PAGE_BYTES: usize = 4 << 10;

/// The areas to copy. Each is given by the first byte of its keys, and the number of bytes between
/// that byte and a key's name.
const AREAS: [(u8, usize); 4] = [(LAYOUT, 0), (COUNTERS, 0), (REPLICA, 10), (HINT, 18)];

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// The result of [`salvage`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Salvaged {
    /// The number of replicas and hints in the new view.
    pub records: u64,
    /// Whether the old view could be read completely, and the journal continued it without a gap.
    pub is_complete: bool,
}

/// Reads the next page of rows from `start` on, staying within the area of `start` (the keys with
/// the same first byte).
fn page(view: &View, start: &[u8]) -> Result<Rows, StoreError> {
    let (mut rows, mut bytes) = (Rows::new(), 0);
    view.store().blocking(|| {
        view.scan((Included(start), Excluded(&[start[0] + 1])), &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            bytes += key.len() + value.len();
            bytes < PAGE_BYTES
        })
    })?;
    Ok(rows)
}

fn after(rows: &Rows) -> Option<Vec<u8>> {
    rows.last().map(|(key, _)| [key, &[0][..]].concat())
}

fn apply(view: &mut View, changes: &[Change]) -> Result<(), StoreError> {
    view.apply(view.applied() + 1, changes)
}

/// Computes the Merkle leaves, the tombstone index and the size of the hints from the records, and flushes.
/// Returns the number of records.
///
/// Nothing is flushed before the end, so an interrupted call has had no effect.
pub(crate) fn recount(view: &mut View) -> Result<u64, Error> {
    let (mut durable, mut records) = (Durable::default(), 0);
    if let Some(counters) = view.store().blocking(|| view.get(&[COUNTERS]))? {
        durable.counters = codec::decode(&counters).ok_or(Error::Unreadable("counter"))?;
        durable.counters.hint_bytes = 0;
    }
    for area in [LEAF, TOMBSTONE, REPLICA, HINT] {
        let mut next = Some(vec![area]);
        while let Some(start) = next {
            let (rows, mut changes) = (page(view, &start)?, Vec::new());
            next = after(&rows);
            for (key, value) in rows {
                if matches!(area, LEAF | TOMBSTONE) {
                    changes.push(Change::Delete { key });
                    continue;
                }
                let found = decode_place(&key).zip(codec::decode::<Record>(&value));
                let (place, record) = found.ok_or(Error::Unreadable("record"))?;
                durable.count(&place, &record);
                records += 1;
                if area == REPLICA && record.object.is_tombstone() {
                    let mut entry = Record::default();
                    entry.object = record.object;
                    let key = encode_place(&(Area::Tombstones, place.1));
                    changes.push(Change::Put { key, value: codec::encode(&entry) });
                }
            }
            apply(view, &changes)?;
        }
    }
    let leaves = durable.leaves.iter().filter(|(_, hash)| **hash != 0);
    let mut changes: Vec<_> = leaves
        .map(|(leaf, hash)| Change::Put { key: leaf_key(*leaf), value: hash.to_le_bytes().into() })
        .collect();
    changes.push(Change::Put { key: vec![COUNTERS], value: codec::encode(&durable.counters) });
    apply(view, &changes)?;
    view.store().flush()?;
    Ok(records)
}

/// A view that may be damaged. A store stops working at the first damage that it finds, so the view
/// is reopened after each failure.
struct Damaged<F> {
    open: F,
    view: Option<View>,
}

impl<F: FnMut() -> Option<View>> Damaged<F> {
    fn page(&mut self, start: &[u8]) -> Option<Rows> {
        let view = self.view.take().or_else(&mut self.open)?;
        let rows = page(&view, start).ok()?;
        self.view = Some(view);
        Some(rows)
    }

    /// Finds by bisection the first slot after the unreadable key `start` from which reading
    /// succeeds.
    fn skip(&mut self, start: &[u8], length: usize) -> Option<Vec<u8>> {
        let mut unreadable = [&start[..1], &vec![0; length]].concat();
        let mut readable = None;
        for bit in 8..8 * unreadable.len() {
            let mut probe = unreadable.clone();
            probe[bit / 8] |= 0x80 >> (bit % 8);
            if &probe[..] <= start || self.page(&probe).is_none() {
                unreadable = probe;
            } else {
                readable = Some(probe);
            }
        }
        readable
    }
}

/// Applies changes to the new view, clearing each record's last issued dot. That dot cannot be
/// trusted, because the old store may have issued later dots that are lost.
fn copy(new: &mut View, mut changes: Vec<Change>) -> Result<(), Error> {
    for change in &mut changes {
        if let Change::Put { key, value } = change
            && matches!(key.first(), Some(&(REPLICA | HINT)))
        {
            let mut record: Record = codec::decode(value).ok_or(Error::Unreadable("record"))?;
            record.issued = None;
            *value = codec::encode(&record);
        }
    }
    apply(new, &changes)?;
    if new.store().is_full() {
        new.store().flush()?;
        new.store().run_jobs()?;
    }
    Ok(())
}

/// Fills the empty view of a new store with whatever can be read from a node's old view and its
/// journal. `open` opens the old view if it can, and is called again after each failure. This
/// function blocks on the disk.
///
/// # Errors
/// When the new store fails, or a record was written by a later release.
pub fn salvage(
    mut open: impl FnMut() -> Option<View>,
    journal: impl Iterator<Item = Vec<u8>>,
    new: &mut View,
) -> Result<Salvaged, Error> {
    let view = open();
    let (mut is_complete, mut applied) = (view.is_some(), view.as_ref().map_or(0, View::applied));
    let areas = if view.is_some() { &AREAS[..] } else { &[] };
    let mut old = Damaged { open, view };
    for &(area, length) in areas {
        let mut next = Some(vec![area]);
        while let Some(start) = next {
            let Some(rows) = old.page(&start) else {
                is_complete = false;
                next = old.skip(&start, length);
                continue;
            };
            next = after(&rows);
            copy(new, rows.into_iter().map(|(key, value)| Change::Put { key, value }).collect())?;
        }
    }
    for record in journal {
        let (indexes, changes) = decode_redo(&record)?;
        is_complete &= indexes.start <= applied;
        if indexes.end > applied {
            applied = indexes.end;
            copy(new, changes)?;
        }
    }
    // Store no counters on a node that has never used Dynamo mode.
    let records = if applied == 0 { 0 } else { recount(new)? };
    Ok(Salvaged { records, is_complete })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::JournaledView;
    use ringleader_core::causality::Dot;
    use ringleader_protocols::dynamo::{Blob, Key, Object, Place, Storage, Write};
    use ringleader_protocols::host::NodeId;
    use ringleader_storage::store::{Store, StoreOptions};
    use std::fs;
    use tempfile::{TempDir, tempdir};

    const KEYS: u16 = 300;

    fn view(directory: &TempDir) -> View {
        Store::open_lsm(directory.path(), StoreOptions::new(1 << 20, 1)).unwrap().view(0)
    }

    /// Returns the row for key `number`. Two keys share each slot, and every tenth row is a hint.
    fn row(number: u16) -> (Place, Record) {
        let area = if number % 10 == 9 { Area::Hints(NodeId(5)) } else { Area::Replicas };
        let (mut record, dot) = (Record::default(), Dot::new(1, number.into(), 1));
        record.object = Object::written(dot, Blob::new(format!("<{number}>").repeat(200)));
        record.issued = Some(dot);
        ((area, Key::new(1 << 60, number % (KEYS / 2) * 400, number.to_string())), record)
    }

    /// Writes all keys as a peer would, and returns the journal, which has one record per key.
    fn written(directory: &TempDir) -> Vec<Vec<u8>> {
        let (mut storage, mut durable) =
            JournaledView::open(view(directory), [].into_iter()).unwrap();
        let mut write = |(place, record): (Place, Record)| {
            durable.count(&place, &record);
            let leaf = (place.1.table, place.1.slot);
            storage.write(Write::Leaf(leaf, durable.leaves.get(&leaf).copied().unwrap_or(0)));
            storage.write(Write::Counters(durable.counters));
            storage.write(Write::Record(place, Some(record)));
            storage.take_record().unwrap().1
        };
        let journal = (0..KEYS).map(row).map(&mut write).collect();
        storage.view.store().flush().unwrap();
        journal
    }

    /// Returns the keys that a view holds, and checks that its Merkle leaves and counters match
    /// exactly those keys.
    fn held(view: View, journal: &[Vec<u8>]) -> Vec<u16> {
        let store = view.store().clone();
        let (storage, durable) =
            JournaledView::open(view, journal.iter().map(|it| &it[..])).unwrap();
        let is_held =
            |&number: &u16| store.blocking(|| storage.get(&row(number).0)).unwrap().is_some();
        let (held, mut expected): (Vec<_>, _) =
            ((0..KEYS).filter(is_held).collect(), Durable::default());
        held.iter()
            .map(|&number| row(number))
            .for_each(|(place, record)| expected.count(&place, &record));
        assert_eq!((durable.leaves, durable.counters), (expected.leaves, expected.counters));
        held
    }

    #[test]
    fn the_tail_of_a_journal_over_a_new_store_counts_only_its_own_keys() {
        let (journal, new) = (written(&tempdir().unwrap()), tempdir().unwrap());
        for _start in 0..2 {
            assert_eq!(held(view(&new), &journal[200..]), (200..KEYS).collect::<Vec<_>>());
        }
    }

    #[test]
    fn salvage_keeps_what_lies_on_both_sides_of_the_damage() {
        let old = tempdir().unwrap();
        written(&old);
        let salvaged = || {
            let directory = tempdir().unwrap();
            let mut new = view(&directory);
            let salvaged = salvage(|| Some(view(&old)), [].into_iter(), &mut new).unwrap();
            (salvaged.is_complete, held(new, &[]))
        };
        assert_eq!(salvaged(), (true, (0..KEYS).collect()));
        for table in fs::read_dir(old.path().join("store.lsm/tables")).unwrap().flatten() {
            let mut bytes = fs::read(table.path()).unwrap();
            if let Some(at) = bytes.windows(8).position(|it| it == b"<70><70>") {
                bytes[at] ^= 1;
                fs::write(table.path(), bytes).unwrap();
            }
        }
        let (is_complete, held) = salvaged();
        assert!(!is_complete && !held.contains(&70) && held.len() > 240, "{held:?}");
    }
}
