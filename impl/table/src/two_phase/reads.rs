//! A group's part in a read transaction. It takes no locks and writes nothing: the group watches the items that it
//! has read, and reports later which of them were written or locked since.

use super::{Found, ItemState, Read};
use crate::partition::{Source, token_of};
use crate::stop::Stop;
use crate::{Tables, layout};
use ringleader_core::transaction::{Access, confirms_read};
use ringleader_item::{Get, Refusal, TransactGet};
use ringleader_storage::engine::{Change, Engine};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Items that a replica watches at once. Beyond that it forgets them all, and their readers begin again.
const WATCHED_MAX: usize = 65_536;

#[derive(Clone, Copy, Debug)]
struct Watched {
    /// The log index of the item's last write, or the index at which the watch began.
    written_at: u64,
    /// Reads that have not been checked yet. One that is abandoned stays counted.
    readers: u64,
}

/// The items that read transactions have read and not yet checked, by the hash of their engine keys. They are
/// only in memory.
#[derive(Debug, Default)]
pub(super) struct Writes(Mutex<BTreeMap<u64, Watched>>);

fn hash_of(engine_key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(engine_key);
    hasher.finish()
}

impl Writes {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Watched>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note(&mut self, index: u64, changes: &[Change]) {
        let all = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if all.is_empty() {
            return;
        }
        for change in changes.iter().filter(|change| layout::is_item(change.key())) {
            all.entry(hash_of(change.key())).and_modify(|it| it.written_at = index);
        }
    }

    fn watch(&self, engine_keys: &[Vec<u8>], applied: u64) {
        let mut all = self.lock();
        if all.len() + engine_keys.len() > WATCHED_MAX {
            all.clear();
        }
        for key in engine_keys {
            all.entry(hash_of(key))
                .or_insert(Watched { written_at: applied, readers: 0 })
                .readers += 1;
        }
    }

    /// An item that is not watched may have been written by the last entry.
    fn written_at(&self, engine_key: &[u8], applied: u64) -> u64 {
        self.lock().get(&hash_of(engine_key)).map_or(applied, |it| it.written_at)
    }

    fn release(&self, engine_key: &[u8]) {
        let (mut all, hash) = (self.lock(), hash_of(engine_key));
        match all.get_mut(&hash) {
            Some(watched) if watched.readers > 1 => watched.readers -= 1,
            Some(_) | None => drop(all.remove(&hash)),
        }
    }
}

impl<E: Engine> Tables<E> {
    pub(crate) fn read_two_phase(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        match read {
            Read::Observe(gets) => {
                let found = self.moment(gets, Some(&[]));
                if matches!(found, Err(Stop::Failed(_))) {
                    self.prefetch_read(&crate::Read::Moment(gets.clone()));
                }
                let crate::Found::Moment { items, consumed } = found? else {
                    unreachable!("a read transaction finds its items");
                };
                let applied = self.applied().0;
                self.open.writes.watch(&self.engine_keys(gets)?, applied);
                Ok(Found::Observed(items, consumed, applied))
            }
            Read::Confirm(gets, read_at) => {
                let states = self.states_of(gets, *read_at)?;
                Ok(Found::Confirmed(states.iter().all(|it| *it == ItemState::Unchanged)))
            }
            Read::Check(gets, read_at) => self.states_of(gets, *read_at).map(Found::Checked),
            Read::Outcome(transaction, primary) => {
                let has_record = self.open.commit_time(&primary.commit_key(*transaction)).is_some();
                Ok(Found::MayBeCommitted(has_record || self.owner_of(primary)?.is_none()))
            }
            Read::Holders(read) => self.holders(read).map(Found::Holders),
            Read::After(..) => unreachable!("it is answered like a plain read"),
        }
    }

    /// The engine keys of items that this group owns.
    fn engine_keys(&self, gets: &TransactGet) -> Result<Vec<Vec<u8>>, Stop<E::Error>> {
        let engine_key = |get: &Get| {
            let table = self.find(&get.table)?;
            let key = table.definition.key_schema.key_of_attributes(&get.key);
            let key = key.map_err(Refusal::Key)?;
            self.check_owner(table, &Source::table(table.id), token_of(key.as_bytes()))?;
            Ok(layout::item(table.id, &key))
        };
        gets.gets.iter().map(engine_key).collect()
    }

    /// Ends the watch of every item but a locked one, which its reader may check again.
    fn states_of(
        &self,
        gets: &TransactGet,
        read_at: u64,
    ) -> Result<Vec<ItemState>, Stop<E::Error>> {
        let (writes, applied) = (&self.open.writes, self.applied().0);
        let state_of = |key: Vec<u8>| {
            let is_unchanged = confirms_read(read_at, writes.written_at(&key, applied));
            let holder = self.open.prepared(&key).filter(|it| it.lock.blocks(Access::StrongRead));
            if let Some(holder) = holder.filter(|_| is_unchanged) {
                return ItemState::Locked(holder.lock.transaction, holder.primary.clone());
            }
            writes.release(&key);
            if is_unchanged { ItemState::Unchanged } else { ItemState::Written }
        };
        Ok(self.engine_keys(gets)?.into_iter().map(state_of).collect())
    }
}
