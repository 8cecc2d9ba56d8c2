//! Damage to a tree while it is open is reported, and never returned, sent or made permanent.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::engine::{
    Change, Engine, Flushing, Snapshot, TreeEngine, TreeError, TreeOptions,
};

use crate::tree_formats::{Items, edit_items};

/// Options without a cache, so that every read goes to the disk.
const UNCACHED: TreeOptions = TreeOptions {
    delta_bytes_max: 1 << 20,
    folding: Flushing::Inline,
    fold_keys_max: 1_000,
    cache_bytes: 0,
};

const ALL: (Bound<&[u8]>, Bound<&[u8]>) = (Bound::Unbounded, Bound::Unbounded);

fn open(disk: &SimulatedDisk, options: TreeOptions) -> Result<TreeEngine, TreeError> {
    TreeEngine::open_on(&(Arc::new(disk.clone()) as Arc<dyn Disk>), "tree", options)
}

/// Returns enough accounts to fill several leaves under a branch page.
fn accounts() -> Items {
    let account = |number| {
        let value = format!("BALANCE-{number:03}=1000{}", ".".repeat(200));
        (format!("account-{number:03}").into_bytes(), value.into_bytes())
    };
    (0..60).map(account).collect::<BTreeMap<_, _>>()
}

fn filled(options: TreeOptions) -> (SimulatedDisk, TreeEngine) {
    let disk = SimulatedDisk::new();
    let mut engine = open(&disk, options).unwrap();
    let puts = accounts().into_iter().map(|(key, value)| Change::Put { key, value });
    engine.apply(1, &puts.collect::<Vec<_>>()).unwrap();
    engine.checkpoint().unwrap();
    (disk, engine)
}

fn bytes_of(disk: &SimulatedDisk) -> Vec<u8> {
    disk.cached_image().files_mut().remove("tree").unwrap()
}

/// Flips a bit in the last byte of `text`.
fn damage(disk: &SimulatedDisk, text: &[u8]) {
    let at = bytes_of(disk).windows(text.len()).rposition(|it| it == text).unwrap();
    disk.flip("tree", 8 * (at + text.len() - 1) as u64);
}

#[track_caller]
fn assert_damaged<T>(result: Result<T, TreeError>) {
    let Err(error) = result else { panic!("the damage was not detected") };
    assert!(matches!(error, TreeError::Damaged { .. }), "{error}");
    assert!(error.to_string().contains("ringleader repair"), "{error}");
}

type Read = fn(&TreeEngine) -> Result<(), TreeError>;

/// Every way to read account 30.
const READS: [Read; 4] = [
    |engine| engine.get(b"account-030").map(drop),
    |engine| engine.scan(ALL, &mut |_, _| true),
    |engine| engine.scan_back(ALL, &mut |_, _| true),
    |engine| engine.snapshot()?.part(None, usize::MAX).map(drop),
];

#[test]
fn a_damaged_value_or_key_fails_every_read() {
    for text in [&b"BALANCE-030=1"[..], b"account-029account-030"] {
        for read in READS {
            let (disk, mut engine) = filled(UNCACHED);
            read(&engine).unwrap();
            damage(&disk, text);
            assert_damaged(read(&engine));
            assert_damaged(engine.get(b"account-000"));
            assert_damaged(engine.apply(2, &[]));
        }
    }
}

/// The pages' checksums are valid in this test, as they would be if a value were corrupted in
/// memory before its page was written.
#[test]
fn a_value_that_fails_its_own_checksum_fails_every_read() {
    for read in READS {
        let (disk, engine) = filled(UNCACHED);
        drop(engine);
        let disk =
            edit_items(&disk, |items| items.get_mut(&b"account-030"[..]).unwrap()[12] = b'9');
        let engine = open(&disk, UNCACHED).unwrap();
        assert!(engine.get(b"account-029").unwrap().is_some());
        assert_damaged(read(&engine));
        assert_damaged(engine.get(b"account-029"));
    }
}

/// Without verification, a flush would copy the damaged page and give the copy a valid page
/// checksum.
#[test]
fn a_flush_does_not_rewrite_a_damaged_page() {
    for folding in [Flushing::Inline, Flushing::Background] {
        let (disk, mut engine) = filled(TreeOptions { folding, ..UNCACHED });
        damage(&disk, b"account-029account-030");
        engine.apply(2, &[Change::Put { key: b"account-029".to_vec(), value: vec![1] }]).unwrap();
        assert_damaged(engine.checkpoint());
        drop(engine);
        assert!(matches!(open(&disk, UNCACHED), Err(TreeError::Damaged { .. })));
    }
}

/// Covers damage that a value's checksum cannot detect: the entry count and the offsets at the
/// start of a page.
#[test]
fn no_flipped_bit_changes_or_hides_an_item() {
    let (bytes, expected) = (bytes_of(&filled(UNCACHED).0), accounts());
    // Damage the first bytes of each page that holds a key.
    let pages = bytes.chunks(4096).enumerate();
    let pages = pages.filter(|(_, page)| page.windows(9).any(|it| it == b"account-0"));
    let places = pages.flat_map(|(page, _)| (2..300).step_by(19).map(move |at| page * 4096 + at));
    let mut detected = 0;
    for at in places {
        let (disk, engine) = filled(UNCACHED);
        disk.flip("tree", 8 * at as u64);
        let read_all = expected.iter().try_for_each(|(key, value)| {
            assert_eq!(engine.get(key)?.as_ref(), Some(value), "byte {at}");
            Ok(())
        });
        // redb keeps the root page in memory, so damage to it on disk does not affect these reads.
        if read_all.is_err() {
            assert_damaged(read_all);
            detected += 1;
        }
    }
    assert!(detected >= 48, "{detected}");
}

#[test]
fn a_write_that_the_disk_lost_is_detected() {
    let (disk, mut engine) = filled(UNCACHED);
    let put = |value| [Change::Put { key: b"account-030".to_vec(), value: vec![value; 200] }];
    // After some flushes, the pages that a flush reuses hold valid older versions.
    for index in 2..10 {
        engine.apply(index.into(), &put(index)).unwrap();
        engine.checkpoint().unwrap();
    }
    let before = bytes_of(&disk);
    engine.apply(10, &put(10)).unwrap();
    engine.checkpoint().unwrap();
    disk.open("tree").unwrap().write_at(0, &before).unwrap();
    assert_damaged(engine.get(b"account-030"));
}
