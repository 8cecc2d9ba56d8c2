//! How long a log write takes while a checkpoint is being made, and how long otherwise.
//!
//! Question: does flushing changes into the tree hold up the log, which everybody waits for? Workload:
//! a tree of a million keys with values of 100 bytes; commits of 64 records, each of which overwrites a
//! random key; 100,000 changes, then a checkpoint of them while more come in, twelve times. Machine and
//! noise: both use one disk, so that a slow neighbour is in both columns.
//!
//! `cargo bench -p ringleader-storage --bench checkpoint [-- DIRECTORY]`

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::engine::{Change, Engine, TreeEngine, TreeOptions};
use ringleader_storage::wal::{Options, Wal};

const KEYS: u64 = 1_000_000;
const VALUE: [u8; 100] = [7; 100];
const TOGETHER: u64 = 64;
/// Changes between two checkpoints.
const CHANGES: u64 = 100_000;
const CHECKPOINTS: u32 = 12;

fn main() {
    let place = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let place = place.map_or_else(|| PathBuf::from("."), PathBuf::from);
    let directory = tempfile::tempdir_in(place).expect("the directory can be written to");
    let disk: Arc<dyn Disk> =
        Arc::new(DirectoryDisk::open(directory.path()).expect("a fresh directory is free"));
    let mut load = Load::new(&disk);
    let (mut inside, mut outside) = (Vec::new(), Vec::new());
    let mut flushing = Duration::ZERO;
    for _ in 0..CHECKPOINTS {
        load.run(&mut outside, |_, changes| changes < CHANGES);
        let (start, target) = (Instant::now(), load.index);
        load.tree.begin_checkpoint().expect("the disk works");
        load.run(&mut inside, |tree, _| tree.checkpointed().expect("the disk works") < target);
        flushing += start.elapsed();
    }
    println!("a checkpoint of {CHANGES} changes: {:?}", flushing / CHECKPOINTS);
    let [inside, outside] = [("inside", inside), ("outside", outside)].map(|it| line(it.0, it.1));
    println!(
        "p99.9 inside: {:.1} times that outside",
        inside.as_secs_f64() / outside.as_secs_f64()
    );
}

/// A log and a tree under constant writing.
struct Load {
    wal: Wal,
    tree: TreeEngine,
    index: u64,
    random: u64,
}

impl Load {
    fn new(disk: &Arc<dyn Disk>) -> Self {
        drop(Wal::create(disk, Options::new(1)).expect("a fresh directory holds no log"));
        let (mut wal, _) = Wal::open(disk, Options::new(1)).expect("nothing was damaged");
        wal.prepare_ahead();
        let options = TreeOptions { delta_bytes_max: usize::MAX, ..TreeOptions::default() };
        let mut tree = TreeEngine::open_on(disk, "tree", options).expect("the disk works");
        for first in (0..KEYS).step_by(1_000) {
            let changes: Vec<_> = (first..first + 1_000).map(put).collect();
            tree.apply(first + 1, &changes).expect("the disk works");
        }
        tree.checkpoint().expect("the disk works");
        Self { wal, index: tree.applied(), tree, random: 0x9E37_79B9_7F4A_7C15 }
    }

    /// Commits, and notes how long each took, for as long as `goes_on` says so: it is told how many keys
    /// were changed.
    fn run(
        &mut self,
        took: &mut Vec<Duration>,
        mut goes_on: impl FnMut(&mut TreeEngine, u64) -> bool,
    ) {
        let mut count = 0;
        while goes_on(&mut self.tree, count) {
            let changes: Vec<_> = (0..TOGETHER).map(|_| put(self.next_key())).collect();
            for _ in &changes {
                self.wal.append(1, &VALUE);
            }
            let before = Instant::now();
            self.wal.commit().expect("the disk works");
            took.push(before.elapsed());
            self.index += 1;
            self.tree.apply(self.index, &changes).expect("the disk works");
            count += TOGETHER;
        }
    }

    /// Marsaglia's xorshift: no two runs differ in what they write.
    fn next_key(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random % KEYS
    }
}

fn put(key: u64) -> Change {
    Change::Put { key: key.to_be_bytes().to_vec(), value: VALUE.to_vec() }
}

/// Prints the percentiles, and returns the last.
fn line(name: &str, mut took: Vec<Duration>) -> Duration {
    took.sort_unstable();
    let at = |permille: usize| took[(took.len() * permille / 1000).min(took.len() - 1)];
    let [p50, p99, p999] = [500, 990, 999].map(at);
    let last = took[took.len() - 1];
    println!(
        "{name:7}: {:6} commits, p50 {p50:?} p99 {p99:?} p99.9 {p999:?} most {last:?}",
        took.len()
    );
    p999
}
