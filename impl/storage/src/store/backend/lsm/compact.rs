//! Leveled compaction, within the free space of the disk.
//!
//! The crate does not say in advance how much a compaction will write. One that would take the last of the
//! free space is therefore aborted, and postponed until the situation has changed.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use lsm_tree::compaction::{CompactionStrategy, Leveled};
use lsm_tree::file::TABLES_FOLDER;
use lsm_tree::{AbstractTree, Table};

use super::traffic::Origin;
use super::{LATEST, LEVEL_0_RUNS, Lsm, convert, files, locked};
use crate::store::backend::{Shape, stored_range};
use crate::store::error::{Result, StoreError};
use crate::store::layout::Space;
use crate::store::span::Span;

/// Level 0 is compacted only at this many runs if it is smaller than a table. That compaction rewrites the
/// next level, however little it adds.
const LEVEL_0_SMALL_RUNS: usize = 12;

/// Level 0 of a large tree is compacted at this many runs. Every such compaction rewrites the next level, so twice as many
/// runs nearly halve the bytes written. In return a lookup that misses the cache asks more filters.
const LEVEL_0_PATIENT_RUNS: u8 = 8;

/// Returns the number of runs at which level 0 is compacted. The crate also lets the next level grow to as many tables.
///
/// Waiting for more runs pays only if the older levels are larger than level 0. The larger compaction then needs room
/// for both level 0 and the next level.
fn level_0_threshold(shape: Shape, room_bytes: u64, table_bytes: u64) -> u8 {
    let is_large = shape.disk_bytes > 2 * shape.level_0_bytes;
    let has_room = room_bytes >= 4 * u64::from(LEVEL_0_PATIENT_RUNS) * table_bytes;
    if is_large && has_room { LEVEL_0_PATIENT_RUNS } else { LEVEL_0_RUNS }
}

/// The situation in which a compaction lacked room.
#[derive(Clone, Copy, Debug)]
pub(super) struct Postponed {
    /// What it was allowed to take.
    room_bytes: u64,
    disk_bytes: u64,
    level_0_runs: usize,
}

impl Lsm {
    pub(super) fn free_bytes(&self) -> Result<u64> {
        Ok(self.volume.space().map_err(StoreError::disk)?.free_bytes)
    }

    /// The free space that work leaves which frees more than it takes.
    pub(super) fn urgent_spare_bytes(&self) -> u64 {
        self.spare_bytes / 8
    }

    /// Drops the tables that lie entirely within abandoned ranges.
    pub(super) fn prune(&self, abandoned: &[(Space, Span)]) -> Result<()> {
        for (space, span) in abandoned {
            let range = stored_range(*space, span);
            let holds_table = self.tree.current_version().iter_tables().any(|table| {
                let keys = &table.metadata.key_range;
                keys.min()[..] >= range.start[..] && keys.max()[..] < range.end[..]
            });
            // Even a drop that finds nothing syncs a new version. If there is no room for that, the keys
            // are deleted one by one.
            if holds_table {
                self.unless_full(self.tree.drop_range(range).map_err(convert))?;
            }
        }
        Ok(())
    }

    /// Does the next leveled compaction, if one is due and there may be room for it.
    pub(super) fn compact_levels(&self, is_urgent: bool) -> Result<()> {
        let spare_bytes = if is_urgent { self.urgent_spare_bytes() } else { self.spare_bytes };
        let (shape, level_0_bytes, is_premature) = {
            let version = self.version();
            let (tables, bytes) = (version.level(0).count(), version.level_bytes(0));
            let is_early = (LEVEL_0_RUNS.into()..LEVEL_0_SMALL_RUNS).contains(&tables);
            (version.shape, bytes, is_early && bytes < self.table_bytes)
        };
        let (disk_bytes, level_0_runs) = (shape.disk_bytes, shape.level_0_runs);
        let free_bytes = self.free_bytes()?;
        let now = Postponed {
            room_bytes: free_bytes.saturating_sub(spare_bytes),
            disk_bytes,
            level_0_runs,
        };
        let is_hopeless = locked(&self.postponed).is_some_and(|then| {
            now.room_bytes < then.room_bytes.saturating_add(self.table_bytes)
                && now.disk_bytes + self.table_bytes > then.disk_bytes
                && now.level_0_runs < then.level_0_runs + usize::from(LEVEL_0_RUNS)
        });
        if is_hopeless {
            return Ok(());
        }
        *locked(&self.postponed) = None;
        if is_premature {
            return Ok(());
        }
        let leveled = Leveled::default().with_l0_threshold(level_0_threshold(
            shape,
            now.room_bytes,
            self.table_bytes,
        ));
        let leveled = Arc::new(leveled.with_table_target_size(self.table_bytes));
        if self.unless_full(self.run(leveled, spare_bytes))?.is_none() {
            // Deletions go on being flushed, so the runs of level 0 need a bound all the same.
            let has_room = level_0_bytes + self.urgent_spare_bytes() < free_bytes;
            self.remove_leftovers()?;
            if level_0_runs >= LEVEL_0_SMALL_RUNS && has_room {
                self.merge_first_level_into(0)?;
            }
            let level_0_runs = self.version().shape.level_0_runs;
            *locked(&self.postponed) = Some(Postponed { level_0_runs, ..now });
        }
        Ok(())
    }

    /// Runs a compaction, which fails when less than `spare_bytes` are free.
    pub(super) fn run(
        &self,
        strategy: Arc<dyn CompactionStrategy>,
        spare_bytes: u64,
    ) -> Result<()> {
        self.pacer.set_spare_bytes(spare_bytes);
        let compact = || self.tree.compact(strategy, LATEST).map_err(convert);
        match self.counting(&self.traffic.compactions, Origin::Merged, compact) {
            result @ (Ok(()) | Err(StoreError::Full)) => result,
            // The crate does not say which table it could not read.
            Err(error) => self.verify_tables().and(Err(error)),
        }
    }

    /// `None` in place of [`StoreError::Full`], after which the tree is as it was.
    pub(super) fn unless_full<T>(&self, result: Result<T>) -> Result<Option<T>> {
        let Err(StoreError::Full) = result else { return result.map(Some) };
        let (on_disk, _) = files::read_current(self.path())?;
        if on_disk > self.tree.current_version().id() {
            return Err(StoreError::disk("the disk was full while a new version was synced"));
        }
        self.has_leftovers.store(true, Relaxed);
        Ok(None)
    }

    /// Removes the tables of work that found the disk full. No compaction may be running.
    pub(super) fn remove_leftovers(&self) -> Result<()> {
        if !self.has_leftovers.swap(false, Relaxed) {
            return Ok(());
        }
        let _writing = self.lock_writing();
        // This notes the current tables.
        drop(self.version());
        let listed = locked(&self.listed);
        for entry in fs::read_dir(self.path().join(TABLES_FOLDER)).map_err(StoreError::disk)? {
            let entry = entry.map_err(StoreError::disk)?;
            if files::table_id(&entry).is_some_and(|id| !listed.contains(&id)) {
                // Whatever stays is removed when the tree is opened next.
                let _ = fs::remove_file(entry.path());
            }
        }
        Ok(())
    }

    /// Notes the tables of a version. Their files are no leftovers, even after a compaction has replaced
    /// them, because a checkpoint may still read them.
    pub(super) fn note_listed<'t>(&self, tables: impl Iterator<Item = &'t Table>) {
        let (mut listed, mut count) = (locked(&self.listed), 0);
        listed.extend(tables.map(Table::id).inspect(|_| count += 1));
        if listed.len() > 2 * count + 64 {
            let path = |id| self.path().join(files::table_name(id));
            listed.retain(|&id| path(id).try_exists().unwrap_or(true));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Backend as _;
    use super::*;
    use crate::disk::Volume;
    use crate::store::options::StoreOptions;
    use std::collections::BTreeSet;

    /// Overwrites a tree of 18 flushes at random, and returns the bytes that compaction has written for each flushed byte.
    #[expect(clippy::cast_precision_loss, reason = "the sizes are small")]
    fn amplification() -> f64 {
        const FILE_BYTES: u64 = 64 << 10;
        let directory = tempfile::tempdir().unwrap();
        let volume = Volume::new(directory.path());
        let options = StoreOptions { file_bytes: FILE_BYTES, ..StoreOptions::new(8 << 20, 1) };
        let lsm = Lsm::open(volume, &options, &mut [].into_iter()).unwrap();
        let mut random = 1_u32;
        for _ in 0..80 {
            let mut next_key = || {
                random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                ((random >> 8) % 900).to_be_bytes()
            };
            let keys: BTreeSet<_> = (0..50).map(|_| next_key()).collect();
            lsm.write(&mut keys.iter().map(|key| (1, &key[..], Some(&[7; 1_000][..])))).unwrap();
            while lsm.compact(&[], false, None).unwrap() {}
        }
        let Shape { flush_written_bytes, compaction_written_bytes, .. } = lsm.version().shape;
        assert!((3_800_000..4_400_000).contains(&flush_written_bytes), "{flush_written_bytes}");
        compaction_written_bytes as f64 / flush_written_bytes as f64
    }

    #[test]
    fn compaction_writes_each_byte_of_a_large_tree_about_twice() {
        let amplification = amplification();
        assert!((1.0..2.5).contains(&amplification), "{amplification}");
    }

    #[test]
    fn a_small_tree_or_a_small_disk_is_compacted_early() {
        let shape = |disk_bytes| Shape { disk_bytes, level_0_bytes: 100, ..Shape::default() };
        let thresholds = [(201, 320), (200, 320), (201, 319)]
            .map(|(disk, room)| level_0_threshold(shape(disk), room, 10));
        assert_eq!(thresholds, [LEVEL_0_PATIENT_RUNS, LEVEL_0_RUNS, LEVEL_0_RUNS]);
    }
}
