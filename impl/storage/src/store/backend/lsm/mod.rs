//! The LSM backend: a directory of the `lsm-tree` crate.
//!
//! The store's delta takes the place of the crate's memtable: a flush is one ingestion of sorted entries.
//! The crate syncs the new tables and their directory, then a new version file, and then renames `current`
//! to point to it. That rename is the commit. It verifies a checksum on every block that it reads.
//!
//! A checkpoint holds one version of the tree, which keeps exactly that version's files. So compaction
//! never has to keep overwritten values, and readers take no lock that a writer holds during a sync.

mod files;
mod long;
mod merge;
mod pacer;
mod version;

use std::fmt;
use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;

use lsm_tree::compaction::Leveled;
use lsm_tree::config::PinningPolicy;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, Config, DescriptorTable, SeqNo, SequenceNumberCounter,
};

use self::pacer::{Pacer, PacingFilter};
use self::version::{Version, find};
use super::{Backend, Checkpoint, Write, stored_key, stored_range};
use crate::engine::caught;
use crate::store::error::{Result, StoreError};
use crate::store::layout::Space;
use crate::store::options::StoreOptions;
use crate::store::span::Span;

/// The name of the directory.
pub(in crate::store) const DIRECTORY: &str = "store.lsm";
const UNFINISHED: &str = "store.lsm.unfinished";

/// The size of the tables that compaction writes. Each is synced as a whole, which delays the log.
const TABLE_BYTES: u64 = 32 << 20;

/// Level 0 is compacted at this many runs, but at the second number if it is smaller than a table. That
/// compaction rewrites the next level, however little it adds.
const LEVEL_0_RUNS: u8 = 4;
const LEVEL_0_SMALL_RUNS: usize = 12;

/// The files that a flush and a compaction open beside the cached ones: mostly one for each run.
const UNCACHED_FILES: usize = 28;

/// Reads see everything in their version, and compaction keeps only the newest value of a key.
const LATEST: SeqNo = SeqNo::MAX;

/// Describes an error of the crate that no file's checksum explains.
fn convert(error: lsm_tree::Error) -> StoreError {
    match error {
        lsm_tree::Error::Io(error) if error.raw_os_error().is_some() => {
            StoreError::disk(format!("{DIRECTORY}: {error}"))
        }
        other => StoreError::internal(format!("{other:?}")),
    }
}

pub(in crate::store) struct Lsm {
    tree: AnyTree,
    pacer: Arc<Pacer>,
    /// Opening deletes files that no version lists, so a second process must be kept out.
    _lock: File,
}

impl fmt::Debug for Lsm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lsm").finish_non_exhaustive()
    }
}

impl Lsm {
    /// Opens the tree in `parent`, or creates it with the rows `initial`. A new directory gets its name
    /// only when it is complete.
    pub(in crate::store) fn open(
        parent: &Path,
        options: &StoreOptions,
        initial: &mut dyn Iterator<Item = Write<'_>>,
    ) -> Result<Self> {
        let (path, unfinished) = (parent.join(DIRECTORY), parent.join(UNFINISHED));
        if !path.try_exists().map_err(StoreError::disk)? {
            if unfinished.exists() {
                fs::remove_dir_all(&unfinished).map_err(StoreError::disk)?;
            }
            fs::create_dir(&unfinished).map_err(StoreError::disk)?;
            Self::in_directory(&unfinished, options)?.write(initial)?;
            fs::rename(&unfinished, &path).map_err(StoreError::disk)?;
        }
        files::verify_version(&path)?;
        // A process that was killed may have left a rename that is visible but not durable.
        for directory in [&path, parent] {
            File::open(directory).and_then(|it| it.sync_all()).map_err(StoreError::disk)?;
        }
        Self::in_directory(&path, options)
    }

    fn in_directory(path: &Path, options: &StoreOptions) -> Result<Self> {
        let lock = File::open(path).map_err(StoreError::disk)?;
        lock.try_lock().map_err(|error| {
            StoreError::disk(format!("{} is in use by another process: {error}", path.display()))
        })?;
        files::tidy(path).map_err(StoreError::disk)?;
        let (sequence, pacer) =
            (SequenceNumberCounter::default(), Pacer::new(options.compaction_percent));
        let cached_files = options.open_files.saturating_sub(UNCACHED_FILES).max(4);
        // Partitioned indexes and filters live in the cache, so memory does not grow with the data.
        let config = Config::new(path, sequence.clone(), SequenceNumberCounter::default())
            .use_cache(Arc::new(Cache::with_capacity_bytes(options.backend_bytes() as u64)))
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(cached_files))))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .with_compaction_filter_factory(Some(Arc::new(PacingFilter::new(&pacer))));
        let opened = caught(|| config.open().map_err(convert));
        let tree =
            opened.unwrap_or_else(|panic| Err(StoreError::internal(panic))).map_err(|error| {
                // The crate does not say which file it could not read.
                let is_new = !path.ends_with(DIRECTORY);
                if is_new { error } else { files::verify_closed(path).err().unwrap_or(error) }
            })?;
        sequence.set(tree.get_highest_persisted_seqno().map_or(0, |highest| highest + 1));
        Ok(Self { tree, pacer, _lock: lock })
    }

    fn version(&self) -> Version {
        Version::of(&self.tree, self.pacer.totals())
    }

    /// Describes the error of a compaction, which does not say which table it could not read.
    fn explain(&self, error: lsm_tree::Error) -> StoreError {
        let (version, path) = (self.version(), &self.tree.tree_config().path);
        let mut tables = version.tables().take_while(|_| !self.pacer.is_interrupted());
        let verified =
            tables.try_for_each(|it| files::verify_table(path, it.id(), it.checksum().into_u128()));
        verified.err().unwrap_or_else(|| convert(error))
    }

    fn is_compaction_premature(&self) -> bool {
        let version = self.tree.current_version();
        let level = version.l0();
        (LEVEL_0_RUNS.into()..LEVEL_0_SMALL_RUNS).contains(&level.table_count())
            && level.size() < TABLE_BYTES
    }

    fn compact_once(&self, abandoned: &[(Space, Span)]) -> lsm_tree::Result<bool> {
        let before = self.tree.current_version().id();
        for (space, span) in abandoned {
            let range = stored_range(*space, span);
            let holds_table = self.tree.current_version().iter_tables().any(|table| {
                let keys = &table.metadata.key_range;
                keys.min()[..] >= range.start[..] && keys.max()[..] < range.end[..]
            });
            // Even a drop that finds nothing syncs a new version.
            if holds_table {
                self.tree.drop_range(range)?;
            }
        }
        if !self.is_compaction_premature() {
            let leveled = Leveled::default().with_l0_threshold(LEVEL_0_RUNS);
            self.tree.compact(Arc::new(leveled.with_table_target_size(TABLE_BYTES)), LATEST)?;
        }
        let path = &self.tree.tree_config().path;
        self.tree.get_version_history_lock().maintenance(path, LATEST)?;
        Ok(self.tree.current_version().id() != before)
    }
}

impl Backend for Lsm {
    fn write(&self, changes: &mut dyn Iterator<Item = Write<'_>>) -> Result<()> {
        let mut ingestion = self.tree.ingestion().map_err(convert)?;
        let mut write = |key: Vec<u8>, value: Option<&[u8]>| {
            match value {
                Some(value) => ingestion.write(key, value),
                None => ingestion.write_tombstone(key),
            }
            .map_err(convert)
        };
        let mut long_rows = Vec::new();
        for (space, key, value) in changes {
            if long::is_long(key) {
                long_rows.push((long::key(space, key), key, value));
            } else {
                write(stored_key(space, key), value)?;
            }
        }
        if !long_rows.is_empty() {
            long_rows.sort_unstable();
            let version = self.version();
            for (stored, key, value) in long_rows {
                // Nearly all long keys are deleted without ever having been written.
                if value.is_some() || find(&version.runs, &stored)?.is_some() {
                    write(stored, value.map(|value| long::value(key, value)).as_deref())?;
                }
            }
        }
        ingestion.finish().map_err(convert)
    }

    fn checkpoint(&self) -> Result<Arc<dyn Checkpoint>> {
        Ok(Arc::new(self.version()))
    }

    fn compacts(&self) -> bool {
        true
    }

    fn compact(&self, abandoned: &[(Space, Span)], is_paced: bool) -> Result<bool> {
        self.pacer.begin(is_paced);
        let has_changed = self.compact_once(abandoned).map_err(|error| self.explain(error))?;
        self.pacer.pause();
        Ok(has_changed)
    }

    fn interrupt(&self) {
        self.pacer.interrupt();
    }
}
