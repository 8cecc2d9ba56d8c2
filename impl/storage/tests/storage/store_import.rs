//! The import of the trees of earlier releases: every format, damaged trees, and interruptions.
//!
//! The fixtures `tree-*.redb.gz` were written by the engine of those releases.

use std::io::Read;
use std::sync::Arc;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use redb::{Database, TableDefinition};
use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{Store, StoreError};

use crate::stores::{Backend, Map, Place, contents};

const TREES: [&str; 2] = ["tree.redb", "tree-1.redb"];

/// The applied index of the trees that hold [`sample`].
const APPLIED: u64 = 42;

/// The index of the snapshot in the fixture `v2-staged`.
const STAGED: u64 = 50;

/// Returns the content of the fixtures. It has an empty key, an empty value and values longer than a
/// page.
fn sample() -> Map {
    (0..20_u8).map(|it| (vec![it; it.into()], vec![!it; usize::from(it) * 250])).collect()
}

/// Returns the content of `v2-staged`, and of the flush that was interrupted in `v2-killed`.
fn overwritten() -> Map {
    sample().into_keys().map(|key| (key, vec![1; 900])).collect()
}

fn fixture(name: &str) -> Vec<u8> {
    let path = format!("{}/tests/storage/fixtures/tree-{name}.redb.gz", env!("CARGO_MANIFEST_DIR"));
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(std::fs::File::open(path).unwrap())
        .read_to_end(&mut bytes)
        .unwrap();
    bytes
}

/// Returns a tree that declares `format`, and stores `items` as they are, without checksums.
pub(crate) fn tree_of(format: u64, items: &Map) -> Vec<u8> {
    tree_with(&[("format", format), ("applied", APPLIED)], items)
}

fn tree_with(meta: &[(&str, u64)], items: &Map) -> Vec<u8> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let database = Database::create(&file).unwrap();
    let transaction = database.begin_write().unwrap();
    for &(name, value) in meta {
        let table = TableDefinition::<&str, u64>::new("meta");
        transaction.open_table(table).unwrap().insert(name, value).unwrap();
    }
    for (key, value) in items {
        let table = TableDefinition::<&[u8], &[u8]>::new("items");
        transaction.open_table(table).unwrap().insert(&key[..], &value[..]).unwrap();
    }
    transaction.commit().unwrap();
    drop(database);
    std::fs::read(&file).unwrap()
}

pub(crate) fn disk_with(files: &[(&str, &[u8])]) -> SimulatedDisk {
    let disk = SimulatedDisk::new();
    for (name, bytes) in files {
        disk.create(name).unwrap().write_durable(0, bytes).unwrap();
    }
    disk.sync_directory().unwrap();
    disk
}

/// Imports one tree, and returns its index and its content. Checks that a refused tree is kept.
fn imported(tree: &[u8]) -> Result<(u64, Map), StoreError> {
    let disk = disk_with(&[(TREES[0], tree)]);
    let store = import(&disk, &Place::new(Backend::Flat));
    assert_eq!(disk.list().unwrap().is_empty(), store.is_ok());
    let view = store?.view(0);
    Ok((view.applied(), contents(&view)?))
}

fn import(disk: &SimulatedDisk, place: &Place) -> Result<Store, StoreError> {
    // The budget is smaller than a tree, so staging flushes as well.
    let store = place.open(4 << 10)?;
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    for (id, name) in (0..).zip(TREES) {
        store.view(id).import_tree(&disk, name, &mut |_| {})?;
    }
    Ok(store)
}

fn is_lossless_at_every_step(backend: Backend) {
    let old = disk_with(&[
        ("tree.redb", &fixture("v2")),
        ("tree.redb.staged", &fixture("v2-staged")),
        ("tree-1.redb", &tree_of(1, &sample())),
        ("tree-1.redb.staged", &fixture("v2-half-staged")),
        ("tree-1.redb.unfinished", &[0; 5_000]),
    ]);
    let mut random = SplitMix64::seed_from_u64(1);
    let mut choose = |choices: usize| random.next_u32() as usize % choices;
    for operations in 0.. {
        let disk = old.copied();
        let place = match backend {
            Backend::BTree => Place::Disk(disk.clone()),
            Backend::Lsm | Backend::Flat => Place::new(backend),
        };
        disk.crash_after(operations);
        drop(import(&disk, &place));
        let has_crashed = disk.has_crashed();
        if operations % 2 == 0 {
            disk.lose_power(&mut choose);
        }
        disk.restart();
        let store = import(&disk, &place).unwrap_or_else(|it| panic!("at {operations}: {it}"));
        for group in [0, 1] {
            let view = store.view(group);
            assert!(view.applied() == APPLIED && contents(&view) == Ok(sample()), "{operations}");
        }
        store.blocking(|| store.view(0).install(STAGED)).unwrap();
        assert!(contents(&store.view(0)) == Ok(overwritten()), "{operations}");
        assert!(disk.list().unwrap().iter().all(|name| !name.starts_with("tree")));
        if !has_crashed {
            assert!(operations > 50, "only {operations} steps");
            return;
        }
    }
}

#[test]
fn an_import_into_the_b_tree_loses_nothing_wherever_it_is_interrupted() {
    is_lossless_at_every_step(Backend::BTree);
}

/// Only the old trees are on the simulated disk, so only their operations are crash points.
#[test]
fn an_import_into_the_lsm_tree_loses_nothing_wherever_it_is_interrupted() {
    is_lossless_at_every_step(Backend::Lsm);
}

/// `v2-killed` was killed in the middle of a later flush, and `half-upgraded` while its values were
/// being given checksums.
#[test]
fn every_format_is_imported_whole() {
    assert!(imported(&tree_of(1, &sample())) == Ok((APPLIED, sample())));
    for name in ["v2", "v2-killed", "half-upgraded"] {
        assert!(imported(&fixture(name)) == Ok((APPLIED, sample())), "{name}");
    }
}

/// A node may stop between receiving a snapshot and installing it, and be upgraded meanwhile.
#[test]
fn a_staged_snapshot_of_format_1_can_be_installed() {
    let disk = disk_with(&[("tree.redb.staged", &tree_of(1, &sample()))]);
    let store = import(&disk, &Place::new(Backend::Flat)).unwrap();
    store.blocking(|| store.view(0).install(APPLIED)).unwrap();
    assert!(contents(&store.view(0)) == Ok(sample()));
}

#[test]
fn a_later_format_and_half_a_flush_are_refused() {
    let error = imported(&tree_of(3, &sample())).unwrap_err().to_string();
    assert!(error.ends_with("the tree has format version 3, this program reads 1 to 2"), "{error}");
    let half = tree_with(&[("format", 1), ("applied", APPLIED), ("folding", 50)], &sample());
    let error = imported(&half).unwrap_err().to_string();
    assert!(error.ends_with("it was closed during a flush"), "{error}");
}

#[track_caller]
fn assert_damaged(tree: &[u8]) {
    assert!(matches!(imported(tree), Err(StoreError::Damaged { .. })));
}

/// The pages' checksums are valid in this test, as they would be if a value were corrupted in
/// memory before its page was written.
#[test]
fn a_value_that_fails_its_own_checksum_is_refused() {
    assert_damaged(&tree_of(2, &[(b"key".to_vec(), b"no checksum".to_vec())].into()));
}

/// Format 1 has no checksums in its values, so only those of the pages can show the damage.
#[test]
fn a_damaged_page_is_refused() {
    let mut tree = tree_of(1, &sample());
    let at = tree.windows(250).rposition(|it| it == [!1; 250]).unwrap();
    tree[at] ^= 1;
    assert_damaged(&tree);
    assert_damaged(&vec![7; 100_000]);
}

#[test]
#[ignore = "slow"]
fn no_damage_changes_what_is_imported() {
    // Damage to the header of `v2-killed` may select the commit that the kill interrupted.
    let states = [(APPLIED, sample()), (APPLIED + 1, overwritten())];
    for name in ["v2", "v2-killed"] {
        let tree = fixture(name);
        // Damage the header, and a sample of the bytes in pages that are in use.
        let used = (512..tree.len()).step_by(389).filter(|&at| tree[at] != 0);
        let (mut refused, mut tried) = (0, 0);
        for at in (0..320).step_by(3).chain(used) {
            for (length, mask) in [(1, 1), (8, 0x55)] {
                let mut bytes = tree.clone();
                bytes.iter_mut().skip(at).take(length).for_each(|byte| *byte ^= mask);
                match imported(&bytes) {
                    Err(StoreError::Damaged { .. }) => refused += 1,
                    other => assert!(states.contains(&other.unwrap()), "{name}: {length} at {at}"),
                }
                tried += 1;
            }
        }
        assert!(refused > tried / 4, "{name}: {refused} of {tried} refused");
        (1..tree.len()).step_by(tree.len() / 40).for_each(|length| assert_damaged(&tree[..length]));
    }
}
