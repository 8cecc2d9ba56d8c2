//! The locks and commit records of a group. All of them are also kept in memory, so that no request
//! has to read the disk to learn that its item is not locked.
//!
//! | key | value |
//! |---|---|
//! | `18`, table id, item key | a prepared part: its lock, its primary and the new item |
//! | `19`, table id, key of the primary, transaction id | a commit record: every part of the transaction |
//! | `1a`, table id, token of the first item, request token | a finished transaction: fingerprint and time |
//! | `1b` | the group's [`Floor`] |

use super::watches::Writes;
use super::{Stop, TableError, Tables, layout, record};
use crate::request::partition::{Source, token_of};
use crate::request::two_phase::{Location, Unfinished};
use ringleader_item::{PackedItem, Rejection, TableId};
use ringleader_protocols::transaction::{Access, Floor, Lock, TransactionId};
use ringleader_storage::engine::{Change, Engine};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const LOCKS: u8 = 0x18;
const COMMITS: u8 = 0x19;
pub(crate) const TOKENS: u8 = 0x1a;
pub(crate) const FLOOR: u8 = 0x1b;

/// Returns the key prefixes of the records that move with a table's items in a fork: locks, request
/// tokens and commit records.
pub(crate) fn prefixes(table: TableId) -> [Vec<u8>; 3] {
    [LOCKS, TOKENS, COMMITS].map(|kind| key(kind, table, &[]))
}

pub(crate) fn key(kind: u8, table: TableId, rest: &[u8]) -> Vec<u8> {
    [&[kind][..], &table.0.to_be_bytes(), rest].concat()
}

impl Location {
    pub(crate) fn item_key(&self) -> Vec<u8> {
        [&layout::items(self.id)[..], &self.key].concat()
    }

    pub(crate) fn lock_key(&self) -> Vec<u8> {
        key(LOCKS, self.id, &self.key)
    }

    pub(crate) fn commit_key(&self, transaction: TransactionId) -> Vec<u8> {
        key(COMMITS, self.id, &[&self.key[..], &record::encode(&transaction)].concat())
    }
}

/// A prepared part.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Prepared {
    pub(crate) lock: Lock,
    pub(crate) item: Location,
    pub(crate) primary: Location,
    /// The request token, if this is the primary.
    pub(crate) token: Option<String>,
    /// The item after a commit, if the part writes.
    pub(crate) new: Option<PackedItem>,
}

/// A committed transaction, some of whose parts may not be finished yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Committed {
    pub(crate) transaction: TransactionId,
    pub(crate) items: Vec<Location>,
    /// The time of the commit.
    pub(crate) unix_ms: u64,
}

/// The in-memory copy of a group's locks and commit records, each with its stored length.
#[derive(Debug, Default)]
pub(crate) struct Open {
    /// The locks, by engine key without the first byte.
    locks: BTreeMap<Vec<u8>, (Prepared, usize)>,
    commits: BTreeMap<Vec<u8>, (Committed, usize)>,
    /// The total stored length of the locks and commit records.
    pub(crate) bytes: usize,
    pub(crate) floor: Floor,
    pub(crate) writes: Writes,
}

impl Open {
    /// Returns the prepared part that has locked an item. `engine_key` may be the key of the item
    /// or of its lock.
    pub(crate) fn prepared(&self, engine_key: &[u8]) -> Option<&Prepared> {
        self.locks.get(engine_key.get(1..)?).map(|(prepared, _)| prepared)
    }

    /// Returns whether an item may be written, because it has no lock or the log entry's `changes`
    /// so far release the lock.
    pub(crate) fn admits_write(&self, engine_key: &[u8], changes: &[Change]) -> bool {
        self.prepared(engine_key).is_none_or(|prepared| {
            changes.contains(&Change::Delete { key: prepared.item.lock_key() })
        })
    }

    pub(crate) fn commit_time(&self, engine_key: &[u8]) -> Option<u64> {
        self.commits.get(engine_key).map(|(committed, _)| committed.unix_ms)
    }

    /// The transactions that hold a lock in a table.
    pub(crate) fn holders(&self, table: TableId) -> Vec<TransactionId> {
        let parts = self.locks.values().filter(|(prepared, _)| prepared.item.id == table);
        let all: BTreeSet<_> = parts.map(|(prepared, _)| prepared.lock.transaction).collect();
        all.into_iter().collect()
    }

    /// Whether a transaction whose primary is in this table has a commit record.
    pub(crate) fn has_commits(&self, table: TableId) -> bool {
        let prefix = key(COMMITS, table, &[]);
        self.commits.range(prefix.clone()..).next().is_some_and(|(key, _)| key.starts_with(&prefix))
    }

    /// Applies a written or deleted engine record to the in-memory copy. Returns `None` if the
    /// record is damaged.
    fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<()> {
        let length = value.map_or(0, <[u8]>::len);
        let replaced = match (key.split_first()?, value) {
            ((&LOCKS, rest), Some(value)) => {
                self.locks.insert(rest.to_vec(), (record::decode(value)?, length)).map(|it| it.1)
            }
            ((&LOCKS, rest), None) => self.locks.remove(rest).map(|it| it.1),
            ((&COMMITS, _), Some(value)) => {
                self.commits.insert(key.to_vec(), (record::decode(value)?, length)).map(|it| it.1)
            }
            ((&COMMITS, _), None) => self.commits.remove(key).map(|it| it.1),
            ((&FLOOR, _), Some(value)) => return record::decode(value).map(|it| self.floor = it),
            _ => return Some(()),
        };
        self.bytes = self.bytes + length - replaced.unwrap_or(0);
        Some(())
    }

    /// Applies the changes of the log entry at `index` to the in-memory copy.
    pub(crate) fn update(&mut self, index: u64, changes: &[Change], records: &[Change]) {
        self.writes.note(index, changes);
        for change in records {
            let value =
                if let Change::Put { value, .. } = change { Some(&value[..]) } else { None };
            self.set(change.key(), value).expect("the entry has just encoded this record");
        }
    }

    /// Returns the changes whose values [`Self::update`] needs.
    pub(crate) fn records_among(changes: &[Change]) -> Vec<Change> {
        changes.iter().filter(|it| (LOCKS..=FLOOR).contains(&it.key()[0])).cloned().collect()
    }

    /// Drops the locks and commit records in the ranges that a fork has handed over.
    pub(crate) fn hand_over(&mut self, moved: &[(Vec<u8>, Vec<u8>)]) {
        let locks = self.locks.keys().map(|rest| [&[LOCKS][..], rest].concat());
        let is_moved = |key: &Vec<u8>| moved.iter().any(|(start, end)| start <= key && key < end);
        let gone: Vec<_> = locks.chain(self.commits.keys().cloned()).filter(is_moved).collect();
        for key in gone {
            self.set(&key, None);
        }
    }
}

impl<E: Engine> Tables<E> {
    /// Reads the locks, the commit records and the floor.
    pub(crate) fn load_open(&self) -> Result<Open, TableError<E::Error>> {
        let mut open = Open::default();
        for kind in [LOCKS, COMMITS, FLOOR] {
            for (key, value) in self.records(&layout::under(&[kind]))? {
                if open.set(&key, Some(&value)).is_none() {
                    return Err(TableError::Damaged { what: "transaction record", key });
                }
            }
        }
        Ok(open)
    }

    /// Refuses a write of the item with this engine key if a transaction has locked it.
    pub(crate) fn check_writable(&self, engine_key: &[u8]) -> Result<(), Stop<E::Error>> {
        self.check_unlocked(engine_key, Access::Write)
    }

    /// Refuses a strong read of the item if a transaction has prepared a write of it.
    pub(crate) fn check_readable(&self, engine_key: &[u8]) -> Result<(), Stop<E::Error>> {
        self.check_unlocked(engine_key, Access::StrongRead)
    }

    /// Returns the transaction whose lock blocks a strong read of the item, if there is one.
    pub(crate) fn writer_of(&self, engine_key: &[u8]) -> Option<TransactionId> {
        let lock = self.open.prepared(engine_key)?.lock;
        lock.blocks(Access::StrongRead).then_some(lock.transaction)
    }

    fn check_unlocked(&self, engine_key: &[u8], access: Access) -> Result<(), Stop<E::Error>> {
        let is_locked = self.open.prepared(engine_key).is_some_and(|it| it.lock.blocks(access));
        if is_locked { Err(Rejection::Locked.into()) } else { Ok(()) }
    }

    /// Whether this group owns every item that it holds a lock for.
    pub(crate) fn owns_locked_items(&self) -> bool {
        let mut items = self.open.locks.values().map(|(prepared, _)| &prepared.item);
        items.all(|item| self.owns(&Source::table(item.id), token_of(&item.key)))
    }

    /// Whether any transaction has a lock or a commit record here.
    #[must_use]
    pub fn has_unfinished_transactions(&self) -> bool {
        self.open.bytes > 0
    }

    /// The transactions that have a lock or a commit record here. Reads only memory.
    #[must_use]
    pub fn unfinished_transactions(&self) -> BTreeMap<TransactionId, Unfinished> {
        let mut all = BTreeMap::new();
        for (Prepared { lock, item, primary, .. }, _) in self.open.locks.values() {
            let new = || Unfinished { items: vec![primary.clone()], is_committed: false };
            let known = all.entry(lock.transaction).or_insert_with(new);
            known.items.extend((item != primary).then(|| item.clone()));
        }
        for (Committed { transaction, items, .. }, _) in self.open.commits.values() {
            all.insert(*transaction, Unfinished { items: items.clone(), is_committed: true });
        }
        // A recovery may have renamed a table since its items were locked, and steps are routed by name.
        for item in all.values_mut().flat_map(|it| &mut it.items) {
            if let Some(table) = self.by_id(item.id) {
                item.table.clone_from(&table.definition.name);
            }
        }
        all
    }
}
