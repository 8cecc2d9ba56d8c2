//! The format versions of the tree and of snapshot parts (`docs/reference/storage-format.md`), and the upgrade between them.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Bound;
use std::sync::Arc;

use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, TableHandle};
use ringleader_storage::disk::{Disk, Fault, SimulatedDisk};
use ringleader_storage::engine::{
    Change, Engine, Flushing, Snapshot, TreeEngine, TreeError, TreeOptions,
};

pub(crate) type Items = BTreeMap<Vec<u8>, Vec<u8>>;

const ITEMS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("items");
const META: TableDefinition<&str, u64> = TableDefinition::new("meta");

/// Options with which an upgrade of [`sample`] takes several batches.
const OPTIONS: TreeOptions = TreeOptions {
    delta_bytes_max: 1 << 20,
    folding: Flushing::Inline,
    fold_keys_max: 7,
    cache_bytes: 1 << 20,
};

/// The applied index of the trees that hold [`sample`].
const APPLIED: u64 = 42;

/// Returns the content of the fixture. It has an empty key, an empty value and values longer than a
/// page.
fn sample() -> Items {
    (0..20_u8).map(|it| (vec![it; it.into()], vec![!it; usize::from(it) * 250])).collect()
}

fn open(disk: &SimulatedDisk) -> Result<TreeEngine, TreeError> {
    TreeEngine::open_on(&(Arc::new(disk.clone()) as Arc<dyn Disk>), "tree", OPTIONS)
}

fn items_of(engine: &impl Engine) -> Items {
    let mut items = Items::new();
    let visit =
        &mut |key: &[u8], value: &[u8]| items.insert(key.to_vec(), value.to_vec()).is_none();
    engine.scan((Bound::Unbounded, Bound::Unbounded), visit).unwrap();
    items
}

fn disk_with(name: &str, bytes: &[u8]) -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    disk.create(name).unwrap().write_durable(0, bytes).unwrap();
    disk.sync_directory().unwrap();
    disk
}

/// The content of a redb file, read and written without the engine.
#[derive(Debug, PartialEq)]
struct Raw {
    meta: BTreeMap<String, u64>,
    items: Items,
}

impl Raw {
    fn new(format: u64, items: Items) -> Self {
        Self { meta: [("format".into(), format), ("applied".into(), APPLIED)].into(), items }
    }

    fn read(disk: &SimulatedDisk) -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, &disk.cached_image().files_mut()["tree"]).unwrap();
        let database = Database::open(&file).unwrap();
        let transaction = database.begin_read().unwrap();
        let tables = transaction.list_tables().unwrap().map(|it| it.name().to_owned());
        assert_eq!(tables.collect::<Vec<_>>(), ["items", "meta"]);
        let (meta, items) = (transaction.open_table(META), transaction.open_table(ITEMS));
        let (meta, items) = (meta.unwrap(), items.unwrap());
        let meta = meta.iter().unwrap().map(Result::unwrap);
        let items = items.iter().unwrap().map(Result::unwrap);
        Self {
            meta: meta.map(|(name, it)| (name.value().to_owned(), it.value())).collect(),
            items: items.map(|(key, it)| (key.value().to_vec(), it.value().to_vec())).collect(),
        }
    }

    fn write(&self, name: &str) -> SimulatedDisk {
        let file = tempfile::NamedTempFile::new().unwrap();
        let database = Database::create(&file).unwrap();
        let transaction = database.begin_write().unwrap();
        for (name, value) in &self.meta {
            transaction.open_table(META).unwrap().insert(name.as_str(), value).unwrap();
        }
        for (key, value) in &self.items {
            transaction.open_table(ITEMS).unwrap().insert(&key[..], &value[..]).unwrap();
        }
        transaction.commit().unwrap();
        drop(database);
        disk_with(name, &std::fs::read(&file).unwrap())
    }
}

/// Returns a copy of a closed tree whose stored values `edit` has changed, but whose pages are
/// valid.
pub(crate) fn edit_items(disk: &SimulatedDisk, edit: impl FnOnce(&mut Items)) -> SimulatedDisk {
    let mut raw = Raw::read(disk);
    edit(&mut raw.items);
    raw.write("tree")
}

/// Returns a disk with a tree that holds [`sample`], as written by the code that introduced format
/// version 2.
fn version_2_fixture() -> SimulatedDisk {
    let mut bytes = Vec::new();
    let compressed = &include_bytes!("fixtures/tree-v2.redb.gz")[..];
    flate2::read::GzDecoder::new(compressed).read_to_end(&mut bytes).unwrap();
    disk_with("tree", &bytes)
}

#[test]
fn version_2_opens_and_is_what_the_engine_writes() {
    let engine = open(&version_2_fixture()).unwrap();
    assert_eq!((engine.applied(), items_of(&engine)), (APPLIED, sample()));

    let disk = SimulatedDisk::new();
    let mut engine = open(&disk).unwrap();
    let puts = sample().into_iter().map(|(key, value)| Change::Put { key, value });
    engine.apply(APPLIED, &puts.collect::<Vec<_>>()).unwrap();
    engine.checkpoint().unwrap();
    drop(engine);
    assert_eq!(Raw::read(&disk), Raw::read(&version_2_fixture()));
}

#[test]
fn version_1_is_upgraded_when_it_is_opened() {
    let disk = Raw::new(1, sample()).write("tree");
    let engine = open(&disk).unwrap();
    assert_eq!((engine.applied(), items_of(&engine)), (APPLIED, sample()));
    drop(engine);
    assert_eq!(Raw::read(&disk), Raw::read(&version_2_fixture()));
}

/// A node may stop between receiving a snapshot and installing it, and be upgraded meanwhile.
#[test]
fn a_staged_snapshot_of_version_1_is_installed() {
    let disk = Raw::new(1, sample()).write("tree.staged");
    let mut engine = open(&disk).unwrap();
    engine.install(APPLIED).unwrap();
    assert_eq!(items_of(&engine), sample());
}

#[test]
fn an_upgrade_resumes_after_a_crash_or_a_failure_at_any_point() {
    let original = Raw::new(1, sample()).write("tree");
    let uninterrupted = original.copied();
    let first = uninterrupted.operations();
    let _engine = open(&uninterrupted).unwrap();
    let points = first..uninterrupted.operations();
    assert!(points.end - first > 40, "{points:?}");
    for point in points {
        for keeps_unsynced in [Some(false), Some(true), None] {
            let disk = original.copied();
            match keeps_unsynced {
                Some(_) => disk.crash_after(point),
                None => disk.fail_at(Fault::NoSpace(point)),
            }
            drop(open(&disk));
            disk.restart();
            if let Some(keeps) = keeps_unsynced {
                disk.lose_power(&mut |options| if keeps { options - 1 } else { 0 });
            }
            let engine = open(&disk).unwrap_or_else(|error| panic!("point {point}: {error}"));
            assert!(engine.applied() == APPLIED && items_of(&engine) == sample(), "point {point}");
        }
    }
}

#[test]
fn a_damaged_tree_of_version_1_is_refused_instead_of_upgraded() {
    let disk = Raw::new(1, sample()).write("tree");
    let bytes = disk.cached_image().files_mut().remove("tree").unwrap();
    for (at, _) in bytes.windows(250).enumerate().filter(|(_, it)| *it == [!1; 250]) {
        disk.flip("tree", 8 * at as u64);
    }
    assert!(matches!(open(&disk), Err(TreeError::Damaged { .. })));
}

#[test]
fn a_later_version_is_refused() {
    let error = open(&Raw::new(3, sample()).write("tree")).unwrap_err();
    assert_eq!(error.to_string(), "the tree has format version 3, this program reads 1 to 2");
}

/// Clusters are upgraded one node at a time, so snapshot parts must keep format version 1 both when
/// sent and when received.
#[test]
fn snapshot_parts_have_the_bytes_of_the_first_release() {
    let plain = b"\x01\x01\0\0\0\x03\0\0\0axyz";
    let mut engine = open(&SimulatedDisk::new()).unwrap();
    engine.stage(0, plain).unwrap();
    engine.finish_staging(1).unwrap();
    engine.install(1).unwrap();
    let snapshot = engine.snapshot().unwrap();
    assert_eq!(snapshot.part(None, 100).unwrap().bytes, plain);
}
