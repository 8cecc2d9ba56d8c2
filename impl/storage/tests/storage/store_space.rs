//! Tests that the LSM tree frees the space of deleted data without further writes, and that it
//! works on a full disk.

use std::fs;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use ringleader_storage::disk::{DiskFaults, DiskSetting, Volume};
use ringleader_storage::engine::{Change, Engine};
use ringleader_storage::store::{Store, StoreError, StoreOptions};
use tempfile::TempDir;

use crate::stores::{Map, contents, delete, put, temporary_directory, wait};

const KEYS: u32 = 1_500;
const VALUE_BYTES: usize = 4_000;
const DATA_BYTES: u64 = KEYS as u64 * VALUE_BYTES as u64;

/// A store with small files, so that 6 MB fill several levels, together with the expected contents
/// of its view 0.
struct Small {
    store: Store,
    expected: Map,
    faults: DiskFaults,
    directory: TempDir,
}

fn open(directory: &TempDir, faults: &DiskFaults) -> Store {
    let mut options = StoreOptions::new(16 << 20, 7);
    (options.file_bytes, options.spare_bytes, options.compaction_percent) =
        (256 << 10, 512 << 10, 100);
    Store::open_lsm_on(Volume::new(directory.path()).with_faults(faults.clone()), options).unwrap()
}

impl Small {
    fn filled() -> Self {
        let (directory, faults) = (temporary_directory(), DiskFaults::default());
        let mut small =
            Self { store: open(&directory, &faults), expected: Map::new(), faults, directory };
        // Write the keys out of order, so that the files of different levels overlap.
        small.apply((0..KEYS).map(|it| put(it * 7 % KEYS, &[1; VALUE_BYTES])));
        wait(&small.store, 70).unwrap();
        assert!(small.used() > DATA_BYTES);
        small
    }

    fn apply(&mut self, changes: impl Iterator<Item = Change>) {
        let mut view = self.store.view(0);
        for change in changes {
            view.apply(view.applied() + 1, std::slice::from_ref(&change)).unwrap();
            self.store.run_jobs().unwrap();
            match change {
                Change::Put { key, value } => self.expected.insert(key, value),
                Change::Delete { key } => self.expected.remove(&key),
            };
        }
    }

    /// Returns the size of all table files, including any that the store does not list.
    fn used(&self) -> u64 {
        let files = fs::read_dir(self.directory.path().join("store.lsm/tables")).unwrap();
        files.map(|it| it.unwrap().metadata().unwrap().len()).sum()
    }

    /// Restarts the store without a final flush, and checks that it holds the expected contents.
    fn restarted(self) -> Self {
        drop(self.store);
        let store = open(&self.directory, &self.faults);
        assert!(contents(&store.view(0)).unwrap() == self.expected);
        Self { store, ..self }
    }

    fn assert_shrinks_to(self, bytes: u64) -> Self {
        wait(&self.store, 70).unwrap();
        assert!(self.used() <= bytes, "{} bytes, {:?}", self.used(), self.store.stats());
        self.restarted()
    }
}

#[test]
fn deleted_keys_give_their_space_back() {
    let mut small = Small::filled();
    small.apply((0..KEYS).filter(|key| key % 2 == 0).map(delete));
    small = small.assert_shrinks_to(DATA_BYTES * 2 / 3);
    small.apply((100..KEYS).map(delete));
    small = small.assert_shrinks_to(DATA_BYTES / 10);
    small.apply((0..100).map(delete));
    small.assert_shrinks_to(100_000);
}

#[test]
fn shorter_values_give_space_back() {
    let mut small = Small::filled();
    small.apply((0..KEYS).map(|key| put(key, b"short")));
    small.assert_shrinks_to(DATA_BYTES / 10);
}

#[test]
fn a_restart_does_not_forget_that_there_is_space_to_reclaim() {
    let mut small = Small::filled();
    small.apply((0..KEYS).map(delete));
    small.store.flush().unwrap();
    small.restarted().assert_shrinks_to(100_000);
}

#[test]
fn tombstones_go_unless_they_hide_an_entry_that_stays() {
    let mut small = Small::filled();
    let before = small.used();
    let absent = |number: u32| [&[0; 4][..], &number.to_le_bytes().repeat(50)].concat();
    let absent = (0..600).map(|number| Change::Delete { key: absent(number) });
    small.apply(absent.chain([delete(1), delete(2)]));
    small.store.flush().unwrap();
    assert!(small.used() > before + 100_000);
    small.assert_shrinks_to(before + 20_000);
}

/// Each round writes, deletes and lets time pass, so that rewrites encounter every kind of entry in
/// every level.
#[test]
fn reclaiming_neither_loses_a_key_nor_brings_one_back() {
    let mut small = Small::filled();
    let mut generator = SplitMix64::seed_from_u64(1);
    let mut random = |bound: u32| generator.next_u32() % bound;
    for round in 2..20 {
        let (start, step) = (random(KEYS), 1 + random(3) as usize);
        small.apply((start..start + 400).step_by(step).map(delete));
        small.apply((0..100).map(|_| put(random(KEYS), &[round; VALUE_BYTES])));
        small.store.set_short_of_space(round % 2 == 0);
        small.store.flush().unwrap();
        wait(&small.store, 8).unwrap();
        small = small.restarted();
    }
}

#[test]
fn a_compaction_without_room_is_postponed_and_deleting_makes_room() {
    let mut small = Small::filled();
    let before = small.used();
    small.faults.set_capacity(Some(before + 2_800_000));
    small.apply((0..260).map(|it| put(KEYS + it * 11 % 260, &[2; VALUE_BYTES])));
    small.store.flush().unwrap();
    wait(&small.store, 5).unwrap();
    let stats = small.store.stats();
    assert!(stats.lacks_room && small.used() < stats.disk_bytes * 11 / 10, "{stats:?}");

    small.store.set_short_of_space(true);
    small.apply((0..KEYS).filter(|key| key % 3 == 0).map(delete));
    wait(&small.store, 20).unwrap();
    assert!(!small.store.stats().lacks_room);
    small.assert_shrinks_to(before);
}

#[test]
fn a_flush_without_room_is_tried_again() {
    let mut small = Small::filled();
    let before = small.used();
    small.faults.set(DiskSetting { full: true, ..DiskSetting::default() });
    small.apply((0..100).map(|key| put(key, &[3; VALUE_BYTES])));
    wait(&small.store, 3).unwrap();
    assert_eq!(small.store.flush(), Err(StoreError::Full));
    wait(&small.store, 1).unwrap();
    assert!(small.store.stats().lacks_room && small.used() == before);
    assert!(contents(&small.store.view(0)).unwrap() == small.expected);

    small.faults.set(DiskSetting::default());
    wait(&small.store, 70).unwrap();
    small.restarted();
}

#[test]
fn a_failed_sync_of_a_flush_fails_the_store_and_loses_nothing_durable() {
    let small = Small::filled();
    small.faults.set(DiskSetting { sync_fails: true, ..DiskSetting::default() });
    small.store.view(0).apply(u64::MAX, &[delete(0)]).unwrap();
    assert!(matches!(small.store.flush(), Err(StoreError::Disk { .. })));
    assert!(small.store.failure().is_some() && small.faults.toll().failed == 1);
    small.restarted();
}
