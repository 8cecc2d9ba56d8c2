//! The LSM backend: a directory of the `lsm-tree` crate.
//!
//! The store's delta takes the place of the crate's memtable: a flush is one ingestion of sorted entries.
//! The crate syncs the new tables and their directory, then a new version file, and then renames `current`
//! to point to it. That rename is the commit. It verifies a checksum on every block that it reads.
//!
//! A checkpoint holds one version of the tree, which keeps exactly that version's files. So compaction
//! never has to keep overwritten values, and readers take no lock that a writer holds during a sync.

use std::fmt;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use lsm_tree::compaction::Leveled;
use lsm_tree::config::PinningPolicy;
use lsm_tree::table::filter::standard_bloom::Builder as Bloom;
use lsm_tree::{
    AbstractTree, AnyTree, Cache, Config, DescriptorTable, InternalValue, SeqNo,
    SequenceNumberCounter, Tree,
};

use super::pacer::{Pacer, PacingFilter};
use super::{Backend, Checkpoint, SPACE_LENGTH, Shape, Write, stored_key, stored_range};
use crate::store::error::{Result, StoreError};
use crate::store::layout::Space;
use crate::store::options::StoreOptions;
use crate::store::span::{Direction, Span};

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

fn convert(error: lsm_tree::Error) -> StoreError {
    let lsm_tree::Error::Io(error) = error else {
        return StoreError::damaged(format!("{error:?}"));
    };
    // Errors without a code come from decoding.
    let is_damage = error.raw_os_error().is_none()
        || matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput);
    if is_damage { StoreError::damaged(error) } else { StoreError::disk(error) }
}

/// Verifies the version file against the checksum in `current`, which the crate writes but does not check.
/// This also keeps the crate from taking a directory without `current` for a new one.
fn verify_version(path: &Path) -> Result<()> {
    let read = |name: &str| {
        fs::read(path.join(name)).map_err(|error| {
            if error.kind() == ErrorKind::NotFound {
                StoreError::damaged(format!("its file `{name}` is missing"))
            } else {
                StoreError::disk(error)
            }
        })
    };
    let current = read("current")?;
    let fields = current.split_first_chunk().and_then(|(id, rest)| Some((id, rest.first_chunk()?)));
    let (id, checksum) = fields.ok_or_else(|| StoreError::damaged("its file `current` is cut"))?;
    let name = format!("v{}", u64::from_le_bytes(*id));
    if xxhash_rust::xxh3::xxh3_128(&read(&name)?) != u128::from_le_bytes(*checksum) {
        return Err(StoreError::damaged(format!("its file `{name}` fails its checksum")));
    }
    Ok(())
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
        verify_version(&path)?;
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
        let (sequence, pacer) =
            (SequenceNumberCounter::default(), Pacer::new(options.compaction_percent));
        let cached_files = options.open_files.saturating_sub(UNCACHED_FILES).max(4);
        // Partitioned indexes and filters live in the cache, so memory does not grow with the data.
        let tree = Config::new(path, sequence.clone(), SequenceNumberCounter::default())
            .use_cache(Arc::new(Cache::with_capacity_bytes(options.backend_bytes() as u64)))
            .use_descriptor_table(Some(Arc::new(DescriptorTable::new(cached_files))))
            .index_block_partitioning_policy(PinningPolicy::all(true))
            .filter_block_partitioning_policy(PinningPolicy::all(true))
            .with_compaction_filter_factory(Some(Arc::new(PacingFilter::new(&pacer))))
            .open()
            .map_err(convert)?;
        sequence.set(tree.get_highest_persisted_seqno().map_or(0, |highest| highest + 1));
        Ok(Self { tree, pacer, _lock: lock })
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
        for (space, key, value) in changes {
            match value {
                Some(value) => ingestion.write(stored_key(space, key), value),
                None => ingestion.write_tombstone(stored_key(space, key)),
            }
            .map_err(convert)?;
        }
        ingestion.finish().map_err(convert)
    }

    fn checkpoint(&self) -> Result<Arc<dyn Checkpoint>> {
        let scanned = self.tree.get_version_history_lock().latest_version();
        let searched = self.tree.current_version();
        let shape = Shape {
            disk_bytes: searched.iter_tables().map(|table| table.metadata.file_size).sum(),
            level_0_runs: searched.l0().run_count(),
            ..self.pacer.totals()
        };
        let get = move |key: &[u8]| {
            let hash = Bloom::get_hash(key);
            let runs = searched.iter_levels().flat_map(|level| level.iter());
            let mut tables = runs.filter_map(|run| run.get_for_key(key));
            tables.find_map(|table| table.get(key, LATEST, hash).transpose()).transpose()
        };
        let range = move |range: &Range<Vec<u8>>| -> Entries {
            Box::new(Tree::create_internal_range(scanned.clone(), range, LATEST, None))
        };
        Ok(Arc::new(Version { get: Box::new(get), range: Box::new(range), shape }))
    }

    fn compacts(&self) -> bool {
        true
    }

    fn compact(&self, abandoned: &[(Space, Span)], is_paced: bool) -> Result<bool> {
        self.pacer.begin(is_paced);
        let has_changed = self.compact_once(abandoned).map_err(convert)?;
        self.pacer.pause();
        Ok(has_changed)
    }

    fn interrupt(&self) {
        self.pacer.interrupt();
    }
}

type Entries = Box<dyn DoubleEndedIterator<Item = lsm_tree::Result<InternalValue>>>;
type Get = dyn Fn(&[u8]) -> lsm_tree::Result<Option<InternalValue>> + Send + Sync;
type Scan = dyn Fn(&Range<Vec<u8>>) -> Entries + Send + Sync;

/// One version of the tree. Closures hold it, because the crate does not export its type.
struct Version {
    get: Box<Get>,
    range: Box<Scan>,
    shape: Shape,
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Version").field("shape", &self.shape).finish_non_exhaustive()
    }
}

impl Checkpoint for Version {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let entry = (self.get)(&stored_key(space, key)).map_err(convert)?;
        Ok(entry.filter(|entry| !entry.is_tombstone()).map(|entry| entry.value.to_vec()))
    }

    fn scan(
        &self,
        space: Space,
        span: &Span,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<()> {
        let mut entries = (self.range)(&stored_range(space, span));
        while let Some(entry) = direction.next(&mut entries) {
            let entry = entry.map_err(convert)?;
            if !visit(&entry.key.user_key[SPACE_LENGTH..], &entry.value) {
                break;
            }
        }
        Ok(())
    }

    fn shape(&self) -> Shape {
        self.shape
    }
}
