//! Syncs the table files of the LSM tree in small steps while they are written.
//!
//! `lsm-tree` syncs a table only once, when it is complete. The disk then has tens of megabytes to
//! write, and every commit of the log waits behind them. This module only reduces that latency:
//! durability does not depend on it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use lsm_tree::{AnyTree, SequenceNumberCounter, TableId};

use super::{files, locked};

/// The minimum step size. A table is synced each time it has grown by one step.
const STEP_BYTES_MIN: u64 = 512 << 10;
const STEP_BYTES_MAX: u64 = 32 << 20;

/// The step size doubles after a sync that takes longer than this, and halves after a faster one.
/// If every sync of a disk is slow, short steps would only delay flushes.
const SLOW_SYNC: Duration = Duration::from_millis(25);

/// The number of newest tables to watch. The tables that a flush and a compaction are writing are
/// always among them.
const NEWEST_TABLES: u64 = 8;

#[derive(Debug)]
pub(super) struct WriteBehind {
    /// The directory of the tree.
    path: PathBuf,
    /// The crate's counter of table ids, once the tree is open.
    next_id: OnceLock<SequenceNumberCounter>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    step_bytes: u64,
    /// The length that each of the newest tables had at its last sync.
    synced: BTreeMap<TableId, u64>,
}

impl WriteBehind {
    pub(super) fn new(path: PathBuf) -> Self {
        let state = Mutex::new(State { step_bytes: STEP_BYTES_MIN, synced: BTreeMap::new() });
        Self { path, next_id: OnceLock::new(), state }
    }

    /// Begins to watch the new tables of a tree.
    pub(super) fn watch(&self, tree: &AnyTree) {
        if let AnyTree::Standard(tree) = tree {
            self.next_id.get_or_init(|| tree.table_id_counter.clone());
        }
    }

    /// Returns the id that the next table will get.
    pub(super) fn next_table_id(&self) -> TableId {
        self.next_id.get().map_or(0, SequenceNumberCounter::get)
    }

    /// Syncs each new table that has grown by a step.
    pub(super) fn catch_up(&self) -> io::Result<()> {
        let next_id = self.next_table_id();
        let newest = next_id.saturating_sub(NEWEST_TABLES)..next_id;
        locked(&self.state).synced.retain(|id, _| *id >= newest.start);
        for id in newest {
            // The table may be gone, or not created yet.
            let path = self.path.join(files::table_name(id));
            let is_due =
                fs::metadata(&path).is_ok_and(|it| locked(&self.state).claim(id, it.len()));
            if let Some(Ok(file)) = is_due.then(|| File::open(&path)) {
                let begun = Instant::now();
                file.sync_data()?;
                locked(&self.state).adapt(begun.elapsed());
            }
        }
        Ok(())
    }
}

impl State {
    /// Returns whether a table of this length is due for a sync, and if so records it as synced at
    /// this length.
    fn claim(&mut self, id: TableId, length: u64) -> bool {
        let synced = self.synced.entry(id).or_default();
        let is_due = length >= *synced + self.step_bytes;
        if is_due {
            *synced = length;
        }
        is_due
    }

    fn adapt(&mut self, took: Duration) {
        let step = if took > SLOW_SYNC { self.step_bytes * 2 } else { self.step_bytes / 2 };
        self.step_bytes = step.clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Backend as _, Lsm};
    use super::*;
    use crate::disk::Volume;
    use crate::store::options::StoreOptions;

    #[test]
    fn flushes_and_compactions_sync_their_tables_before_the_end() {
        let directory = tempfile::tempdir().unwrap();
        let options = StoreOptions { file_bytes: 4 << 20, ..StoreOptions::new(64 << 20, 1) };
        let lsm = Lsm::open(Volume::new(directory.path()), &options, &mut [].into_iter()).unwrap();
        let keys: Vec<_> = (0..2_000_u32).map(u32::to_be_bytes).collect();
        let next_id = || lsm.pacer.behind.next_id.get().unwrap().get();
        let is_synced_early = |work: &dyn Fn()| {
            let first = next_id();
            locked(&lsm.pacer.behind.state).step_bytes = STEP_BYTES_MIN;
            work();
            locked(&lsm.pacer.behind.state).synced.range(first..).any(|(_, length)| *length > 0)
        };
        let flush = || {
            let mut rows = keys.iter().map(|key| (1, &key[..], Some(&[7; 1_000][..])));
            lsm.write(&mut rows).unwrap();
        };
        for _ in 0..4 {
            assert!(is_synced_early(&flush));
        }
        assert!(is_synced_early(&|| assert!(lsm.compact(&[], false, None).unwrap())));
    }

    #[test]
    fn steps_grow_on_a_slow_disk_and_shrink_again() {
        let mut state = State { step_bytes: STEP_BYTES_MIN, synced: BTreeMap::new() };
        (0..9).for_each(|_| state.adapt(2 * SLOW_SYNC));
        assert!(!state.claim(1, STEP_BYTES_MAX - 1));
        (0..9).for_each(|_| state.adapt(Duration::ZERO));
        assert!(state.claim(1, STEP_BYTES_MIN) && !state.claim(1, 2 * STEP_BYTES_MIN - 1));
    }
}
