//! The import of earlier releases' trees, interrupted at every step.

use std::sync::Arc;

use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::engine::{Engine, Flushing, Snapshot, TreeEngine, TreeOptions};
use ringleader_storage::store::{Store, StoreError};

use crate::stores::{Backend, Map, Place, contents, put};

const TREES: [&str; 2] = ["tree.redb", "tree-1.redb"];

fn expected(group: u8) -> Map {
    (0..8_u32).map(|key| (key.to_be_bytes().to_vec(), vec![group; 300])).collect()
}

/// Returns a disk with two trees. The first tree has a finished snapshot of the second staged
/// beside it, at index 9.
fn old_disk() -> SimulatedDisk {
    let simulated = SimulatedDisk::new();
    let disk: Arc<dyn Disk> = Arc::new(simulated.clone());
    let options = TreeOptions { folding: Flushing::Inline, ..TreeOptions::default() };
    let mut trees = TREES.map(|name| TreeEngine::open_on(&disk, name, options).unwrap());
    for (group, tree) in (0..).zip(&mut trees) {
        tree.apply(5, &(0..8).map(|key| put(key, &[group; 300])).collect::<Vec<_>>()).unwrap();
        tree.checkpoint().unwrap();
    }
    let part = trees[1].snapshot().unwrap().part(None, usize::MAX).unwrap();
    trees[0].stage(0, &part.bytes).unwrap();
    trees[0].finish_staging(9).unwrap();
    // Leave an unfinished transfer beside the second tree.
    trees[1].stage(0, &part.bytes).unwrap();
    drop(trees);
    simulated.copied()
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
    let old = old_disk();
    let mut seed = 1_usize;
    let mut choose = |choices: usize| {
        seed = seed.wrapping_mul(0x9E37_79B9).wrapping_add(12_345);
        (seed >> 16) % choices
    };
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
            let view = store.view(group.into());
            assert!(view.applied() == 5 && contents(&view) == Ok(expected(group)), "{operations}");
        }
        store.blocking(|| store.view(0).install(9)).unwrap();
        assert!(contents(&store.view(0)) == Ok(expected(1)), "{operations}");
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
