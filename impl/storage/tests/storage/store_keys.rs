//! Tests keys and range bounds of any length on both backends, because the LSM tree's library
//! itself allows only 65,535 bytes.

use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;

use ringleader_storage::disk::Disk;
use ringleader_storage::engine::{Change, Engine};
use ringleader_storage::store::View;

use crate::store_import::{disk_with, tree_of};
use crate::stores::{Backend, Map, Place, contents};

/// Returns keys with lengths around every limit. Many are prefixes of each other, or differ only in
/// their last byte.
fn keys() -> Vec<Vec<u8>> {
    let lengths = [1, 4_096, 4_097, 65_526, 65_527, 65_528, 65_536, 200_000];
    let key = |length: usize, last: u8| [vec![7; length - 1], vec![last]].concat();
    let alike = lengths.into_iter().flat_map(|length| [0, 7, 255].map(|last| key(length, last)));
    alike.chain([vec![0; 70_000], vec![255; 70_000]]).collect()
}

fn rows() -> Map {
    keys().into_iter().zip(0..).map(|(key, number)| (key, vec![number])).collect()
}

fn puts(rows: &Map) -> Vec<Change> {
    rows.clone().into_iter().map(|(key, value)| Change::Put { key, value }).collect()
}

/// Checks scans of a range in both directions. Compares only the values, because they identify
/// their keys and are short enough to print.
fn assert_range(view: &View, expected: &Map, range: (Bound<&[u8]>, Bound<&[u8]>)) {
    let wanted = expected.iter().filter(|(key, _)| range.contains(&key[..]));
    let wanted: Vec<u8> = wanted.map(|(_, value)| value[0]).collect();
    let (mut ascending, mut descending) = (Vec::new(), Vec::new());
    let keep = |found: &mut Vec<u8>, value: &[u8]| {
        found.push(value[0]);
        true
    };
    view.scan(range, &mut |_, value| keep(&mut ascending, value)).unwrap();
    view.scan_back(range, &mut |_, value| keep(&mut descending, value)).unwrap();
    descending.reverse();
    assert_eq!((&ascending, &descending), (&wanted, &wanted));
}

fn assert_on_disk(place: &Place, expected: &Map) {
    let (view, keys) = (place.open(1 << 20).unwrap().view(0), keys());
    assert!(contents(&view).unwrap() == *expected);
    view.store().blocking(|| {
        for (key, next) in keys.iter().zip(keys.iter().cycle().skip(1)) {
            assert_eq!(view.get(key).unwrap().as_ref(), expected.get(key));
            assert_range(&view, expected, (Excluded(key), Unbounded));
            assert_range(&view, expected, (Unbounded, Included(key)));
            assert_range(&view, expected, (Included(key), Excluded(next)));
        }
    });
}

#[test]
fn long_keys_are_written_read_scanned_and_deleted() {
    for place in [Backend::BTree, Backend::Lsm].map(Place::new) {
        let apply = |changes: &[Change]| {
            let mut view = place.open(1 << 20).unwrap().view(0);
            view.apply(view.applied() + 1, changes).unwrap();
            view.store().flush().unwrap();
            view.store().run_jobs().unwrap();
        };
        let deletions: Vec<_> =
            keys().into_iter().step_by(2).map(|key| Change::Delete { key }).collect();
        apply(&deletions);
        assert_on_disk(&place, &Map::new());
        let mut expected = rows();
        apply(&puts(&expected));
        assert_on_disk(&place, &expected);
        apply(&deletions);
        expected.retain(|key, _| deletions.iter().all(|it| it.key() != key));
        assert_on_disk(&place, &expected);
    }
}

/// The first release stored index entries whose keys were as long as an item.
#[test]
fn an_old_tree_with_long_keys_is_imported_whole() {
    let disk: Arc<dyn Disk> = Arc::new(disk_with(&[("tree.redb", &tree_of(1, &rows()))]));
    let place = Place::new(Backend::Lsm);
    place.open(1 << 20).unwrap().view(0).import_tree(&disk, "tree.redb", &mut |_| {}).unwrap();
    assert!(contents(&place.open(1 << 20).unwrap().view(0)).unwrap() == rows());
}
