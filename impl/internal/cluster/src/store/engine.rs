//! The shared store in a data directory: which engine it uses, its memory budget, and the import of the
//! trees of earlier releases.

use super::{Directory, REPAIR_ADVICE, Space, damage, reserved_id, tree_name};
use ringleader_config::{Config, Engine};
use ringleader_replica::FoundLog;
use ringleader_storage::disk::Disk;
use ringleader_storage::store::{
    BTREE_FILE, ENCRYPTED_FILE, LSM_DIRECTORY, Store, StoreError, StoreOptions,
};
use ringleader_storage::wal::Recovered;
use ringleader_system::exit::Failure;
use ringleader_system::limits::{MEMORY_BYTES_MIN, MEMORY_PER_CHECKPOINT_BYTE};
use ringleader_system::{Limit, Random, files, limit};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The engine of a new store, unless the configuration names one.
const DEFAULT_ENGINE: Engine = Engine::Lsm;

/// How often an import or a conversion reports its progress.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub(super) const ALL: [Engine; 2] = [Engine::Lsm, Engine::Btree];

/// The name of its file or directory.
pub(super) fn file_name(engine: Engine) -> &'static str {
    match engine {
        Engine::Lsm => LSM_DIRECTORY,
        Engine::Btree => BTREE_FILE,
    }
}

/// Returns the engine of the store in the data directory, or the engine for a new store. Fails if
/// the configuration names a different engine than the existing store has.
pub fn of(config: &Config) -> Result<Engine, Failure> {
    let path = config.data_dir.display();
    let mut found = ALL.into_iter().filter(|it| exists_in(*it, &config.data_dir));
    match (found.next(), found.next(), config.engine) {
        (Some(_), Some(_), _) => Err(Failure::Storage(format!(
            "storage {path}: there is both {LSM_DIRECTORY} and {BTREE_FILE}: move away the one \
             that this node did not use last"
        ))),
        (Some(found), None, Some(wanted)) if found != wanted => {
            Err(Failure::Configuration(format!(
                "engine: {path} holds {}, which is of the other engine: remove the setting, or \
                 run `ringleader repair` with it to copy the data from this node's peers",
                file_name(found)
            )))
        }
        (found, _, wanted) => Ok(found.or(wanted).unwrap_or(DEFAULT_ENGINE)),
    }
}

pub(super) fn exists_in(engine: Engine, data_dir: &Path) -> bool {
    files().exists(&data_dir.join(file_name(engine)))
}

/// Opens or creates the store of this engine in a data directory. An encrypted store is always a B-tree.
pub(super) fn open_store(
    engine: Engine,
    config: &Config,
    (disk, space): (&Arc<dyn Disk>, &Space),
) -> Result<Store, StoreError> {
    match engine {
        Engine::Lsm if disk.key().is_none() => {
            Store::open_lsm_on(space.volume.clone(), options(config, space))
        }
        Engine::Lsm | Engine::Btree => Store::open_on(disk, options(config, space)),
    }
}

/// The maximum part of the memory budget that is set aside for the buffers of backups and restores.
const BACKUP_BYTES_MAX: usize = 256 << 20;

fn options(config: &Config, space: &Space) -> StoreOptions {
    let for_changes = config.checkpoint_bytes.saturating_mul(MEMORY_PER_CHECKPOINT_BYTE);
    let derived = config.cache_bytes.saturating_add(for_changes).max(MEMORY_BYTES_MIN);
    let budget = config.memory_bytes.unwrap_or(derived);
    let for_backups = if config.archive.is_some() { (budget / 5).min(BACKUP_BYTES_MAX) } else { 0 };
    let memory_bytes = limit(Limit::Memory, (budget - for_backups).max(MEMORY_BYTES_MIN));
    let id = reserved_id::reserved(&config.data_dir).unwrap_or_else(|| Random::seeded().next());
    let mut options = StoreOptions::new(memory_bytes, id);
    options.compaction_percent = config.compaction_percent;
    options.open_files = ringleader_system::process::store_files().try_into().unwrap_or(usize::MAX);
    (options.file_bytes, options.spare_bytes) = (space.file_bytes, space.spare_bytes);
    options.scrub_bytes = config.scrub_rate;
    options
}

/// Opens or creates the store, and moves any trees of earlier releases into it.
pub(super) fn open(
    config: &Config,
    engine: Engine,
    (disk, space): (&Arc<dyn Disk>, &Space),
    log: &Recovered,
) -> Result<Store, Failure> {
    let opened = open_store(engine, config, (disk, space));
    let opened = opened.and_then(|store| damage::check(config, &store).map(|()| store));
    let name = if disk.key().is_some() { ENCRYPTED_FILE } else { file_name(engine) };
    let store = opened.map_err(|it| failure(config, name, it, (log, 0..config.groups)))?;
    for group in 0..config.groups {
        let tree = tree_name(group);
        let file_bytes = files().length(&config.data_dir.join(&tree));
        if let Some(file_mib) = file_bytes.map(|bytes| bytes >> 20) {
            tracing::info!(tree, file_mib, "importing the tree of an earlier release");
        }
        let mut reported = Instant::now();
        let mut progress = |bytes: u64| {
            if reported.elapsed() >= PROGRESS_INTERVAL {
                reported = Instant::now();
                tracing::info!(tree, copied_mib = bytes >> 20, "importing");
            }
        };
        let imported = store.view(group.into()).import_tree(disk, &tree, &mut progress);
        imported.map_err(|it| failure(config, &tree, it, (log, group..group + 1)))?;
        if file_bytes.is_some() {
            tracing::info!(tree, "removed the tree: the store is at least as new");
        }
    }
    Ok(store)
}

/// Returns whether the log holds everything that these groups have ever applied.
///
/// A founder's log that has no record of a group does not count. After a repair, only the store
/// knows that the node is no longer an initial member of that group.
pub(super) fn can_rebuild(
    log: &Recovered,
    mut groups: std::ops::Range<u32>,
    is_founder: bool,
) -> bool {
    groups.all(|group| {
        let found = FoundLog { records: log.records(), stream: group.into(), trimmed: log.trimmed };
        let is_silent = is_founder && log.records().flatten().all(|it| it.stream != found.stream);
        !is_silent && matches!(found.is_whole(), Ok(true))
    })
}

/// Describes an error in the file `name`, which holds the state of `groups`.
pub(super) fn failure(
    config: &Config,
    name: &str,
    error: StoreError,
    (log, groups): (&Recovered, std::ops::Range<u32>),
) -> Failure {
    let directory = Directory(&config.data_dir);
    let StoreError::Damaged { found } = error else {
        return directory.failed(&format!("{name}:"), error);
    };
    let advice = if can_rebuild(log, groups, directory.is_of_founder()) {
        &format!(
            "{REPAIR_ADVICE}; if the node has no peers, move {name} away and start again: the node \
             rebuilds its data from the log, except for partitions and Dynamo-mode tables"
        )
    } else {
        REPAIR_ADVICE
    };
    directory.failed(&format!("{name} is damaged:"), format!("{found}; {advice}"))
}
