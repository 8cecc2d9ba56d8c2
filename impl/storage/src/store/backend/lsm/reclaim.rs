//! Gives back the space of deleted and overwritten entries, when no write would make a compaction do so.
//!
//! The crate cannot compact chosen tables. So a table that a survey finds obsolete enough is *rewritten*:
//! what is still needed of it is ingested again, and its range is dropped. Neither step changes what a read
//! finds, so a crash between them is harmless. A rewrite needs little free space, and none if everything is
//! deleted. The tables of the first two levels span too many keys for that, and are merged instead.

use std::collections::BTreeSet;
use std::ops::Bound::Included;
use std::sync::Arc;

use lsm_tree::compaction::PullDown;
use lsm_tree::{AbstractTree, Table, TableId};

use super::long::STORED_KEY_LENGTH_MAX;
use super::merge::{Merge, length_of};
use super::survey::{Obsolete, Survey};
use super::traffic::Origin;
use super::version::{Version, find};
use super::{LAST_LEVEL, LEVEL_0_RUNS, Lsm, convert};
use crate::store::backend::Reclaim;
use crate::store::error::Result;
use crate::store::span::{Direction, successor};

/// A table is rewritten if one part in this many is obsolete, or in the second number if space is short.
const REWRITE_SHARE: u64 = 4;
const URGENT_REWRITE_SHARE: u64 = 32;

/// The first two levels are merged if one part in this many is obsolete.
const MERGE_SHARE: u64 = 16;

/// Less than this is not worth any work.
const OBSOLETE_BYTES_MIN: u64 = 64 << 10;

/// What a rewrite holds in memory at most. It must be below the 64 MiB at which an ingestion starts a
/// second table.
const KEPT_BYTES_MAX: u64 = 48 << 20;

/// What an entry takes in a table beside its key and value, at most.
const ENTRY_OVERHEAD_BYTES: u64 = 24;

/// A stored key, with its value or with `None` for a tombstone.
type Kept = (Vec<u8>, Option<Vec<u8>>);

/// A survey, and the work that follows from it.
#[derive(Debug, Default)]
pub(super) struct Reclaimer {
    survey: Survey,
    /// Whether the next step begins a survey. It waits for that step, because the compactions before it
    /// would replace the surveyed tables.
    pub(super) begins: bool,
    has_tried_merging: bool,
    /// Whether the survey has led to a change. That may make more tombstones obsolete.
    has_freed: bool,
}

impl Reclaimer {
    fn begin(&mut self, version: &Version, reclaim: Reclaim) {
        self.survey.begin(version, reclaim.is_thorough);
        (self.has_tried_merging, self.has_freed) = (false, false);
    }

    /// Surveys, rewrites or merges once. Returns whether there may be more to do.
    pub(super) fn step(&mut self, lsm: &Lsm, reclaim: Reclaim) -> Result<bool> {
        let version = lsm.version();
        if std::mem::take(&mut self.begins) {
            self.begin(&version, reclaim);
        }
        if self.survey.step(lsm, &version)? {
            return Ok(true);
        }
        let share = if reclaim.is_urgent { URGENT_REWRITE_SHARE } else { REWRITE_SHARE };
        let is_worthwhile = |&(_, table): &(usize, &Table)| {
            let Obsolete { hidden, tombstones } = self.obsolete(table);
            hidden + tombstones >= OBSOLETE_BYTES_MIN.max(table.metadata.file_size / share)
        };
        // The oldest first: they are the cheapest, and make room for the others.
        let oldest = version.located().filter(is_worthwhile).last();
        let top = version.second_level(lsm.table_bytes);
        if !self.has_tried_merging && oldest.is_none_or(|(run, _)| version.levels[run] <= top) {
            self.has_tried_merging = true;
            if self.is_merge_worthwhile(&version, top) {
                drop(version);
                self.has_freed |= lsm.merge_first_level_into(top)?;
            }
        } else if let Some((_, table)) = oldest {
            self.survey.obsolete.remove(&table.id());
            self.has_freed |= lsm.rewrite(&version, table, share)?;
        } else if self.has_freed {
            self.begin(&version, reclaim);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn obsolete(&self, table: &Table) -> Obsolete {
        self.survey.obsolete.get(&table.id()).copied().unwrap_or_default()
    }

    fn is_merge_worthwhile(&self, version: &Version, top: u8) -> bool {
        let (mut bytes, mut obsolete) = (0, 0);
        for (_, table) in version.located().take_while(|it| version.levels[it.0] <= top) {
            let Obsolete { hidden, tombstones } = self.obsolete(table);
            bytes += table.metadata.file_size;
            // Only a merge into the last level drops tombstones.
            obsolete += hidden + if top == LAST_LEVEL { tombstones } else { 0 };
        }
        obsolete >= OBSOLETE_BYTES_MIN.max(bytes / MERGE_SHARE)
    }
}

impl Version {
    /// The level that level 0 can be merged into at a bounded cost. Those between them are empty.
    fn second_level(&self, table_bytes: u64) -> u8 {
        let level = self.levels.iter().copied().find(|&level| level > 0).unwrap_or(LAST_LEVEL);
        let is_small = self.level_bytes(level) <= 2 * u64::from(LEVEL_0_RUNS) * table_bytes;
        if is_small { level } else { level - 1 }
    }

    /// The tables that dropping the range of `table` would drop.
    fn within(&self, table: &Table) -> BTreeSet<TableId> {
        let keys = &table.metadata.key_range;
        let tables = self.tables().filter(|it| keys.contains_range(&it.metadata.key_range));
        tables.map(Table::id).collect()
    }
}

/// A key that is above `key`, and as close to it as the tree allows.
fn key_above(key: &[u8]) -> Vec<u8> {
    if key.len() < STORED_KEY_LENGTH_MAX {
        return successor(key);
    }
    let last = key.iter().rposition(|&byte| byte < u8::MAX).expect("no space is that high");
    [&key[..last], &[key[last] + 1]].concat()
}

impl Lsm {
    /// Returns whether there was room for the merge.
    pub(super) fn merge_first_level_into(&self, level: u8) -> Result<bool> {
        // The result would go in front of a run that is flushed meanwhile, as if it were newer.
        let _writing = (level == 0).then(|| {
            self.pacer.begin(false);
            self.lock_writing()
        });
        let merged = self.run(Arc::new(PullDown(0, level)), self.urgent_spare_bytes());
        Ok(self.unless_full(merged)?.is_some())
    }

    /// Replaces a table, and all others within its range, by what is needed of them. Returns false if that
    /// would free less than one part in twice `share`, or if it would not fit.
    fn rewrite(&self, version: &Version, table: &Table, share: u64) -> Result<bool> {
        let (keys, dropped) = (&table.metadata.key_range, version.within(table));
        let Some(mut kept) = self.needed_entries(version, table, &dropped, share)? else {
            return Ok(false);
        };
        let _writing = self.lock_writing();
        let latest = self.version();
        let old: BTreeSet<TableId> = version.tables().map(Table::id).collect();
        let flushed = latest.tables().filter(|it| !old.contains(&it.id()));
        let flushed: Vec<_> = flushed.map(|it| vec![it.clone()]).collect();
        let mut rows = Vec::with_capacity(kept.len() + 1);
        for row in kept.drain(..) {
            rows.extend(find(&flushed, &row.0)?.is_none().then_some(row));
        }
        if !rows.is_empty() {
            // One key outside the range keeps the new table from being dropped with the old ones.
            let key = key_above(keys.max());
            let found = find(&latest.runs, &key)?.filter(|(entry, _)| !entry.is_tombstone());
            rows.push((key, found.map(|(entry, _)| entry.value.to_vec())));
            let rows = rows.into_iter().map(Ok);
            let ingested =
                self.counting(&self.traffic.compactions, Origin::Ingested, || self.ingest(rows));
            if self.unless_full(ingested)?.is_none() {
                return Ok(false);
            }
        }
        // A flush may have added a table within the range.
        if self.version().within(table) != dropped {
            return Ok(false);
        }
        let range = keys.min().clone()..=keys.max().clone();
        Ok(self.unless_full(self.tree.drop_range(range).map_err(convert))?.is_some())
    }

    /// The current values in the `dropped` tables, and their tombstones that hide an entry of another table.
    fn needed_entries(
        &self,
        version: &Version,
        table: &Table,
        dropped: &BTreeSet<TableId>,
        share: u64,
    ) -> Result<Option<Vec<Kept>>> {
        let keys = &table.metadata.key_range;
        let bounds = (Included(keys.min().clone()), Included(keys.max().clone()));
        // The copy goes to level 0, which must never outgrow the room for compacting it.
        let files = version.shape;
        let taken = self.urgent_spare_bytes()
            + if files.is_compaction_postponed { files.level_0_bytes } else { 0 };
        let room = self.free_bytes()?.saturating_sub(taken).min(KEPT_BYTES_MAX);
        let mut merge = Merge::new(&version.runs, &bounds, Direction::Ascending)?;
        let (mut kept, mut kept_bytes, mut freed_bytes) = (Vec::new(), 0, 0);
        let mut meter = self.pacer.meter();
        loop {
            let (mut hides_other, mut read_bytes) = (false, 0);
            let next = merge.next_newest(|(hidden, holder)| {
                read_bytes += length_of(&hidden);
                if dropped.contains(&holder.id()) {
                    freed_bytes += length_of(&hidden) as u64;
                } else {
                    hides_other = true;
                }
            })?;
            let Some((entry, holder)) = next else { break };
            if dropped.contains(&holder.id()) {
                let value = (!entry.is_tombstone()).then(|| entry.value.to_vec());
                if value.is_some() || hides_other {
                    kept_bytes += length_of(&entry) as u64;
                    kept.push((entry.key.user_key.to_vec(), value));
                } else {
                    freed_bytes += length_of(&entry) as u64;
                }
            }
            let fits = kept_bytes + kept.len() as u64 * ENTRY_OVERHEAD_BYTES <= room;
            if !fits || !meter.add(read_bytes + length_of(&entry)) {
                return Ok(None);
            }
        }
        Ok((freed_bytes > (kept_bytes + freed_bytes) / (2 * share)).then_some(kept))
    }
}
