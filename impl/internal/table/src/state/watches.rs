//! The items that read transactions have read, and the log index at which each was last written.

use super::layout;
use ringleader_storage::engine::Change;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The maximum number of items that a replica watches at once. Beyond that it drops all watches,
/// and the affected readers start again.
const WATCHED_MAX: usize = 65_536;

#[derive(Clone, Copy, Debug)]
struct Watched {
    /// The log index of the item's last write, or the index at which the watch began.
    written_at: u64,
    /// The number of reads that have not been checked yet. An abandoned read stays counted.
    readers: u64,
}

/// The items that read transactions have read and not yet checked, by the hash of their engine keys. They are
/// only in memory.
#[derive(Debug, Default)]
pub(crate) struct Writes(Mutex<BTreeMap<u64, Watched>>);

impl Writes {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Watched>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note(&mut self, index: u64, changes: &[Change]) {
        let all = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if all.is_empty() {
            return;
        }
        for change in changes.iter().filter(|change| layout::is_item(change.key())) {
            all.entry(hash_of(change.key())).and_modify(|it| it.written_at = index);
        }
    }

    pub(crate) fn watch(&self, engine_keys: &[Vec<u8>], applied: u64) {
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

    /// Returns the log index of an item's last write. For an item that is not watched, it
    /// conservatively returns `applied`.
    pub(crate) fn written_at(&self, engine_key: &[u8], applied: u64) -> u64 {
        self.lock().get(&hash_of(engine_key)).map_or(applied, |it| it.written_at)
    }

    pub(crate) fn release(&self, engine_key: &[u8]) {
        let (mut all, hash) = (self.lock(), hash_of(engine_key));
        match all.get_mut(&hash) {
            Some(watched) if watched.readers > 1 => watched.readers -= 1,
            Some(_) | None => drop(all.remove(&hash)),
        }
    }
}

fn hash_of(engine_key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(engine_key);
    hasher.finish()
}
