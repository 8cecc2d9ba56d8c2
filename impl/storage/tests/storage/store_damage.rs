//! The shared store under power loss, failing disks and flipped bits.

use std::fs;
use std::path::PathBuf;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use ringleader_storage::disk::{Fault, SimulatedDisk};
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{BTREE_FILE, FLAT_FILE, LSM_DIRECTORY, Store, StoreError};

use crate::stores::{Backend, Map, Place, contents, fill, put, wait};

const ROUNDS: u8 = 4;

/// Writes rounds that each change two views and a record. Sets `durable` to the last round that is
/// known to be durable.
fn write_rounds(place: &Place, durable: &mut u8) -> Result<(), StoreError> {
    let store = place.open(1 << 20)?;
    for round in 1..=ROUNDS {
        for id in [0, 1] {
            let changes: Vec<_> = (0..6).map(|key| put(key, &[round; 900])).collect();
            store.view(id).apply(round.into(), &changes)?;
        }
        store.set_record(b"round", Some(&[round]));
        store.flush()?;
        *durable = round;
    }
    Ok(())
}

/// Returns the round that a store holds, and checks that its record and both views are all from
/// that round.
fn round_of(store: &Store) -> u8 {
    let round = store.record(b"round").map_or(0, |it| it[0]);
    for view in [0, 1].map(|id| store.view(id)) {
        let values: Vec<_> = contents(&view).unwrap().into_values().collect();
        assert!(values == vec![vec![round; 900]; if round == 0 { 0 } else { 6 }], "STORE-1");
        assert_eq!(view.applied(), u64::from(round));
    }
    round
}

#[test]
fn a_b_tree_store_survives_a_crash_or_an_error_at_every_operation() {
    survives_every_operation(Place::Disk);
}

#[test]
fn a_flat_store_survives_a_crash_or_an_error_at_every_operation() {
    survives_every_operation(Place::Flat);
}

fn survives_every_operation(on: fn(SimulatedDisk) -> Place) {
    let whole = SimulatedDisk::new();
    write_rounds(&on(whole.clone()), &mut 0).unwrap();
    let mut random = SplitMix64::seed_from_u64(1);
    let mut choose = |choices: usize| random.next_u32() as usize % choices;
    for operation in 0..whole.operations() {
        for (is_error, loses_power) in [(false, true), (false, false), (true, true)] {
            let disk = SimulatedDisk::new();
            if is_error {
                disk.fail_at(Fault::Operation(operation));
            } else {
                disk.crash_after(operation);
            }
            let (place, mut durable) = (on(disk.clone()), 0);
            let written = write_rounds(&place, &mut durable);
            assert!(!matches!(written, Err(StoreError::Damaged { .. })), "{written:?}");
            if loses_power {
                disk.lose_power(&mut choose);
            }
            disk.restart();
            let store = place.open(1 << 20).unwrap_or_else(|it| panic!("at {operation}: {it}"));
            assert!((durable..=durable + 1).contains(&round_of(&store)), "at {operation}");
        }
    }
}

#[test]
fn the_b_tree_store_is_deterministic() {
    let image = || {
        let disk = SimulatedDisk::new();
        write_rounds(&Place::Disk(disk.clone()), &mut 0).unwrap();
        (disk.operations(), disk.cached_image().files_mut().clone())
    };
    assert!(image() == image());
}

/// Opens a store and reads all of view 0, by a scan and key by key. Returns whether it found damage.
/// Every error must name `file`.
fn is_damaged(place: &Place, expected: &Map, file: &str) -> bool {
    let read = |is_scan| {
        let view = place.open(1 << 20)?.view(0);
        if is_scan {
            assert!(contents(&view)? == *expected, "a scan returned damage");
            return Ok(());
        }
        expected.iter().try_for_each(|(key, value)| {
            let found = view.store().blocking(|| view.get(key))?;
            assert!(found.as_ref() == Some(value), "a lookup returned damage");
            Ok(())
        })
    };
    let errors: Vec<StoreError> =
        [true, false].into_iter().filter_map(|it| read(it).err()).collect();
    assert!(
        errors.iter().all(|it| matches!(it, StoreError::Damaged { found } if found.contains(file))),
        "{file}: {errors:?}"
    );
    !errors.is_empty()
}

/// Writes three flushes that partly overwrite each other, and returns the resulting contents.
fn written(place: &Place) -> Map {
    let mut view = place.open(1 << 20).unwrap().view(0);
    for (count, value) in [(60, [1; 200]), (40, [2; 200]), (20, [3; 200])] {
        fill(&mut view, count, &value);
    }
    contents(&view).unwrap()
}

#[test]
fn a_flipped_bit_in_the_b_tree_is_never_returned() {
    let disk = SimulatedDisk::new();
    let expected = written(&Place::Disk(disk.clone()));
    let bytes = disk.cached_image().files_mut()[BTREE_FILE].clone();
    let mut detected = 0;
    // The start of a page holds its structure and its keys.
    for (block, _) in bytes.chunks(4096).enumerate().filter(|it| it.1.iter().any(|&it| it != 0)) {
        for byte in [2, 41, 150, 1_000] {
            let disk = disk.copied();
            disk.flip(BTREE_FILE, (block as u64 * 4096 + byte) * 8);
            detected += u32::from(is_damaged(&Place::Disk(disk), &expected, BTREE_FILE));
        }
    }
    assert!(detected >= 20, "{detected}");
}

#[test]
fn a_flipped_bit_or_a_lost_file_in_the_lsm_tree_is_never_returned() {
    let place = Place::new(Backend::Lsm);
    let Place::Directory(parent) = &place else { unreachable!() };
    let expected = written(&place);
    assert!(!is_damaged(&place, &expected, ""));
    let root = parent.path().join(LSM_DIRECTORY);
    let entries = [root.join("tables"), root].into_iter().flat_map(|it| fs::read_dir(it).unwrap());
    let files: Vec<PathBuf> =
        entries.map(|it| it.unwrap().path()).filter(|it| it.is_file()).collect();
    let mut detected = 0;
    for file in &files {
        let bytes = fs::read(file).unwrap();
        // Damage to `current` may look like damage to the version file that it names.
        let name = file.strip_prefix(parent.path()).unwrap().to_str().unwrap();
        let name = name.trim_end_matches("current");
        for at in (0..bytes.len()).step_by(bytes.len() / 60 + 1) {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            fs::write(file, flipped).unwrap();
            detected += u32::from(is_damaged(&place, &expected, name));
        }
        fs::remove_file(file).unwrap();
        assert!(is_damaged(&place, &expected, name), "{} is missing", file.display());
        fs::write(file, bytes).unwrap();
    }
    assert!(detected >= 150, "{detected}");
    assert!(!is_damaged(&place, &expected, ""), "a refused open changes nothing");
}

#[test]
fn stray_and_temporary_files_are_no_damage() {
    let place = Place::new(Backend::Lsm);
    let Place::Directory(parent) = &place else { unreachable!() };
    let expected = written(&place);
    let root = parent.path().join(LSM_DIRECTORY);
    for name in ["tables/.nfs0001", "tables/01", ".tmpAbCdEf"] {
        fs::write(root.join(name), "stray").unwrap();
    }
    fs::create_dir(root.join("tables/lost+found")).unwrap();
    assert!(!is_damaged(&place, &expected, ""));
    assert_eq!(fs::read(root.join("strays/.nfs0001")).unwrap(), b"stray");
    assert!(!root.join(".tmpAbCdEf").exists());
}

#[test]
fn a_flipped_bit_in_a_flat_store_is_never_returned() {
    let disk = SimulatedDisk::new();
    let expected = written(&Place::Flat(disk.clone()));
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/storage/fixtures/store.flat");
    assert_eq!(disk.cached_image().files_mut()[FLAT_FILE], fs::read(fixture).unwrap());
    for byte in (0..disk.cached_image().files_mut()[FLAT_FILE].len() as u64).step_by(101) {
        let disk = disk.copied();
        disk.flip(FLAT_FILE, byte * 8);
        assert!(is_damaged(&Place::Flat(disk), &expected, FLAT_FILE));
    }
}

#[test]
fn the_scrub_finds_damage_that_no_read_has_met() {
    for place in [Backend::BTree, Backend::Lsm].map(Place::new) {
        let store = place.open(1 << 10).unwrap();
        fill(&mut store.view(0), 600, &[0xAB; 10_000]);
        wait(&store, 12).unwrap();
        assert!(store.stats().scrubs == 1 && store.stats().scrubbed_bytes > 6_000_000);
        let late_value = |bytes: &[u8]| bytes.windows(64).rposition(|it| it == [0xAB; 64]);
        let name = match &place {
            Place::Disk(disk) => {
                let at = late_value(&disk.cached_image().files_mut()[BTREE_FILE]).unwrap();
                disk.flip(BTREE_FILE, at as u64 * 8);
                BTREE_FILE.to_owned()
            }
            Place::Flat(_) => unreachable!("it is verified when it opens"),
            Place::Directory(parent) => {
                let tables = fs::read_dir(parent.path().join("store.lsm/tables")).unwrap();
                let path =
                    tables.flatten().max_by_key(|it| it.metadata().unwrap().len()).unwrap().path();
                let mut bytes = fs::read(&path).unwrap();
                let at = late_value(&bytes).unwrap();
                bytes[at] ^= 1;
                fs::write(&path, bytes).unwrap();
                path.strip_prefix(parent.path()).unwrap().display().to_string()
            }
        };
        let names_it =
            |it| matches!(it, Err(StoreError::Damaged { found }) if found.contains(&name));
        assert!(names_it(wait(&store, 35)), "{name}");
        drop(store);
        assert!(names_it(place.open(1 << 10).and_then(|store| store.verify())), "{name}");
    }
}
