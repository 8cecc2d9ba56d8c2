//! What the engine costs the processor for items of 100 bytes, in a small tree and in one beyond its cache.
//! The pages are in memory: what the disk adds is in `checkpoint.rs`.
//!
//! ```text
//! cargo bench -p ringleader-storage --bench engine
//! ```
#![allow(clippy::unwrap_used, reason = "a bench fails by panicking")]

use criterion::{Criterion, Throughput};
use redb::backends::InMemoryBackend;
use ringleader_storage::engine::{Change, Engine, Flushing, TreeEngine, TreeOptions};

/// Puts between two flushes.
const FLUSHED: u64 = 10_000;

/// Spread as tokens spread them.
fn key(number: u64) -> Vec<u8> {
    number.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_be_bytes().repeat(5)
}

fn put(engine: &mut TreeEngine, keys: u64) {
    let index = engine.applied() + 1;
    engine.apply(index, &[Change::Put { key: key(index % keys), value: vec![7; 100] }]).unwrap();
}

fn put_and_flush(engine: &mut TreeEngine, keys: u64, puts: u64) {
    (0..puts).for_each(|_| put(engine, keys));
    engine.checkpoint().unwrap();
}

fn main() {
    let mut criterion = Criterion::default().sample_size(11).configure_from_args();
    for keys in [10_000, 1_000_000] {
        let options = TreeOptions { folding: Flushing::Inline, ..TreeOptions::default() };
        let mut engine = TreeEngine::open_with_backend(InMemoryBackend::new(), options).unwrap();
        put_and_flush(&mut engine, keys, keys);
        let mut group = criterion.benchmark_group(format!("{keys} keys"));
        let mut numbers = (0..keys).cycle();
        group.bench_function("get", |bench| {
            bench.iter(|| engine.get(&key(numbers.next().unwrap())).unwrap().unwrap());
        });
        group.throughput(Throughput::Elements(FLUSHED)).bench_function("put and flush", |bench| {
            bench.iter(|| put_and_flush(&mut engine, keys, FLUSHED));
        });
        group.finish();
    }
    criterion.final_summary();
}
