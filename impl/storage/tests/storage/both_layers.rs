//! Tests every crash point of one script that uses the log and the store on the same disk, as a node
//! does.
//!
//! The script has 72 steps. It is interrupted at each of its disk operations in three ways: by a
//! crash, by an I/O error (a failed sync, if the operation is a sync), and by a lack of space.
//! Recovery then runs on the contents of the page cache and on the images that a power loss could
//! leave. It must produce the same state as a `MemoryEngine` with every acknowledged entry (`WAL-1`
//! to `WAL-3`, `WAL-7`, `ENGINE-2`).
//!
//! Every crash point is tested. At each point, all images are tested if there are few, and a sample
//! otherwise, because one flush leaves dozens of sectors unsynced. `crash_matrix.rs` tests all
//! images for the log alone.

use std::collections::BTreeMap;
use std::error::Error;
use std::ops::Bound;
use std::sync::Arc;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use ringleader_storage::disk::{Disk, Fault, SimulatedDisk};
use ringleader_storage::engine::{Change, Engine, MemoryEngine};
use ringleader_storage::store::{Store, StoreOptions, View};
use ringleader_storage::wal::{Lsn, Options, Wal};

use Step::{Apply, Checkpoint, Commit, Trim};

/// Log options with which two groups fill a segment.
const LOG: Options = Options { owner: 3, segment_length: 3 * 4096 };

/// A memory budget so small that applying entries makes the store flush by itself.
const STORE: StoreOptions = StoreOptions::new(12_000, 7);

/// The number of disk operations in the script. It is pinned so that a shrinking test matrix is
/// noticed.
const POINTS: u64 = 408;

/// The minimum number of disk images that each matrix recovers. The exact number differs between
/// debug and release builds.
const DISKS_MIN: usize = 1_500;

/// A point with more images than this is sampled.
const IMAGES_MAX: usize = 8;

type Fallible<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Appends this many entries and commits them as one group.
    Commit(u64),
    /// Applies the log entries that the store does not hold yet.
    Apply,
    Checkpoint,
    /// Trims the log as far as the last checkpoint allows.
    Trim,
}

fn script() -> Vec<Step> {
    let asked = [Commit(1), Apply, Commit(2), Apply, Commit(1), Checkpoint, Apply, Commit(1), Trim];
    let unasked = [Commit(3), Commit(1), Apply, Commit(1), Trim, Apply, Commit(2), Apply, Trim];
    [asked, unasked].concat().repeat(4)
}

/// Returns the payload of entry `index`: its number, repeated often enough that a group spans
/// several sectors.
fn entry(index: u64) -> Vec<u8> {
    index.to_le_bytes().repeat(32)
}

fn index_of(entry: &[u8]) -> u64 {
    u64::from_le_bytes(*entry.first_chunk().unwrap())
}

/// Returns the changes of an entry. Besides overwriting and deleting shared keys, each entry writes
/// a key of its own, so that no later entry can hide the loss of an earlier one.
fn changes(entry: &[u8]) -> [Change; 3] {
    let index = index_of(entry);
    let key = |number: u64| format!("key {}", number % 13).into_bytes();
    [
        Change::Put { key: key(index * 7), value: entry.to_vec() },
        Change::Delete { key: key(index * 11) },
        Change::Put { key: index.to_be_bytes().to_vec(), value: Vec::new() },
    ]
}

fn everything(engine: &impl Engine) -> Fallible<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut found = Vec::new();
    engine.scan((Bound::Unbounded, Bound::Unbounded), &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        true
    })?;
    Ok(found)
}

fn ensure(holds: bool, otherwise: &str) -> Fallible {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}

/// The entry indexes that had been appended, acknowledged and checkpointed when a process ended.
#[derive(Clone, Copy, Debug, Default)]
struct Promises {
    appended: u64,
    acknowledged: u64,
    checkpointed: u64,
}

struct Layers {
    wal: Wal,
    view: View,
    /// Where the entries are in the log, by index.
    positions: BTreeMap<u64, Lsn>,
}

impl Layers {
    fn open(disk: &SimulatedDisk) -> Fallible<Self> {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let (wal, recovered) = Wal::open_or_create(&disk, LOG)?;
        let view = Store::open_on(&disk, STORE)?.view(0);
        let positions = recovered.records().map(|it| it.map(|it| (index_of(&it.payload), it.lsn)));
        Ok(Self { wal, view, positions: positions.collect::<Result<_, _>>()? })
    }

    fn step(&mut self, step: Step, promises: &mut Promises) -> Fallible {
        match step {
            Commit(count) => {
                for _ in 0..count {
                    promises.appended += 1;
                    self.positions
                        .insert(promises.appended, self.wal.append(1, &entry(promises.appended)));
                }
                self.wal.commit()?;
                promises.acknowledged = promises.appended;
            }
            Apply => {
                for (&index, &lsn) in self.positions.range(self.view.applied() + 1..) {
                    self.view.apply(index, &changes(&self.wal.reader().read(lsn)?.payload))?;
                }
                self.view.store().run_jobs()?;
            }
            Checkpoint => {
                self.view.store().flush()?;
            }
            Trim => {
                if let Some(&lsn) = self.positions.get(&self.view.checkpointed()?) {
                    self.wal.trimmer().trim(lsn)?;
                }
            }
        }
        promises.checkpointed = self.view.checkpointed()?;
        Ok(())
    }

    /// Opens both layers, replays the log and checks that everything acknowledged is present. The
    /// recovered entries count as acknowledged from then on.
    fn recover(disk: &SimulatedDisk, promises: &mut Promises) -> Fallible<Self> {
        let mut layers = Self::open(disk)?;
        let last = layers.positions.keys().next_back().copied().unwrap_or(0);
        ensure(last >= promises.acknowledged, "an acknowledged entry is lost")?;
        ensure([promises.acknowledged, promises.appended].contains(&last), "a group is not whole")?;
        ensure(layers.view.applied() >= promises.checkpointed, "a checkpoint is lost")?;
        layers.compare(layers.view.applied())?;
        (promises.appended, promises.acknowledged) = (last, last);
        layers.step(Apply, promises)?;
        layers.compare(last)?;
        Ok(layers)
    }

    fn compare(&self, upto: u64) -> Fallible {
        let mut oracle = MemoryEngine::new();
        for index in 1..=upto {
            oracle.apply(index, &changes(&entry(index)))?;
        }
        let held = self.view.store().blocking(|| everything(&self.view))?;
        ensure(held == everything(&oracle)?, "the store differs from the oracle")
    }

    /// Ends the process without a chance to close the store.
    fn kill(self, disk: &SimulatedDisk) {
        disk.crash_after(0);
        drop(self);
        disk.restart();
    }
}

/// Runs the script until something fails, and closes both layers.
fn run(disk: &SimulatedDisk, promises: &mut Promises) -> Fallible {
    let mut layers = Layers::open(disk)?;
    script().into_iter().try_for_each(|step| layers.step(step, promises))
}

/// Returns the disks that a power loss could leave: all images if there are few, and otherwise the
/// image with no unsynced write plus four random images. The image with all unsynced writes need
/// not be included, because it reads the same as the page cache.
fn power_losses(disk: &SimulatedDisk, seed: u64) -> Vec<SimulatedDisk> {
    let after = |choose: &mut dyn FnMut(usize) -> usize| {
        let disk = disk.copied();
        disk.lose_power(choose);
        disk
    };
    let mut count = 1_usize;
    let mut disks = vec![after(&mut |options| {
        count = count.saturating_mul(options);
        0
    })];
    if count <= IMAGES_MAX {
        for mut number in 1..count {
            disks.push(after(&mut |options| {
                let digit = number % options;
                number /= options;
                digit
            }));
        }
    } else {
        let mut random = SplitMix64::seed_from_u64(seed);
        for _ in 0..4 {
            disks.push(after(&mut |options| random.next_u32() as usize % options));
        }
    }
    disks
}

/// Recovers, trims and writes on top of the recovered state, loses power, and recovers again.
fn check(disk: &SimulatedDisk, mut promises: Promises) -> Fallible {
    let mut layers = Layers::recover(disk, &mut promises)?;
    layers.step(Trim, &mut promises)?;
    layers.step(Commit(1), &mut promises)?;
    layers.kill(disk);
    disk.lose_power(&mut |_| 0);
    Layers::recover(disk, &mut promises).map_err(|it| format!("second recovery: {it}"))?.kill(disk);
    Ok(())
}

/// Injects a fault with `strike` at every crash point in turn. Returns the number of disks that
/// were checked.
fn matrix(strike: impl Fn(&SimulatedDisk, u64)) -> usize {
    let mut checked = 0;
    for point in 0..POINTS {
        let (disk, mut promises) = (SimulatedDisk::new(), Promises::default());
        strike(&disk, point);
        let ended = run(&disk, &mut promises);
        disk.restart();
        let losses = power_losses(&disk, point);
        for (image, disk) in [disk].into_iter().chain(losses).enumerate() {
            if let Err(error) = check(&disk, promises) {
                panic!("point {point}, image {image}: {error}; {promises:?}, ended with {ended:?}");
            }
            checked += 1;
        }
    }
    println!("{POINTS} points, {checked} disks");
    checked
}

#[test]
fn the_script_flushes_trims_and_reuses_segments() {
    let (disk, mut promises) = (SimulatedDisk::new(), Promises::default());
    let mut layers = Layers::open(&disk).unwrap();
    let (mut flushes, mut reused) = (0, 0);
    for step in script() {
        let (names, before) = (disk.list().unwrap(), promises.checkpointed);
        layers.step(step, &mut promises).unwrap();
        flushes += usize::from(matches!(step, Apply) && promises.checkpointed > before);
        // A file name disappears during a commit only if a trimmed segment was renamed for reuse.
        let is_gone = names.iter().any(|name| disk.open(name).is_err());
        reused += usize::from(matches!(step, Commit(_)) && is_gone);
    }
    drop(layers);
    assert_eq!((script().len(), flushes, reused, disk.operations()), (72, 12, 13, POINTS));
}

#[test]
fn no_crash_loses_what_was_acknowledged() {
    assert!(matrix(SimulatedDisk::crash_after) >= DISKS_MIN);
}

#[test]
fn no_failed_write_or_sync_loses_what_was_acknowledged() {
    assert!(matrix(|disk, point| disk.fail_at(Fault::Operation(point))) >= DISKS_MIN);
}

#[test]
fn no_lack_of_space_loses_what_was_acknowledged() {
    assert!(matrix(|disk, point| disk.fail_at(Fault::NoSpace(point))) >= DISKS_MIN);
}
