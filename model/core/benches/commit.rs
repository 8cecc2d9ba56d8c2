//! Measures the cost of the pure core, with three replicas in memory on one thread, and no disk or
//! network.
//!
//! ```text
//! cargo bench -p ringleader-core --bench commit
//! ```
//!
//! Each round hands 64 commands to the leader and runs until all three replicas have applied them.
//! The benchmark prints the elapsed time per committed entry, which covers all three replicas and
//! the driver. It reports the minimum and the median over several batches of rounds.
#![expect(clippy::disallowed_types, reason = "a bench measures time")]

#[path = "../tests/properties/cluster.rs"]
mod cluster;

use cluster::{BATCH, Cluster};
use ringleader_core::ids::LogIndex;
use std::time::Instant;

fn main() {
    let mut cluster = Cluster::start();
    let rounds = 2_000;
    let mut samples = Vec::new();
    for sample in 0..21_u64 {
        let start = Instant::now();
        for round in 0..rounds {
            let first = (sample * rounds + round) * BATCH;
            cluster.commit((first..first + BATCH).collect());
        }
        let entries = f64::from(u32::try_from(rounds * BATCH).expect("small"));
        samples.push(start.elapsed().as_secs_f64() * 1e9 / entries);
    }
    let expected = LogIndex(21 * rounds * BATCH + 1);
    println!("applied {:?} of {}", cluster.applied, expected.0);
    samples.sort_by(f64::total_cmp);
    println!("ns per committed entry: min {:.0}, median {:.0}", samples[0], samples[10]);
}
