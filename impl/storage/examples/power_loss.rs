//! The workload and the check of `power_loss.sh`, which cuts the power under a store on a real file system.
//!
//! `power_loss write ENGINE DIRECTORY` flushes round after round, and prints each round once it is durable.
//! `power_loss check ENGINE DIRECTORY ROUND` fails unless the store holds exactly the state of one round,
//! and at least of `ROUND`.

use std::error::Error;
use std::ops::Bound::Unbounded;
use std::path::Path;
use std::sync::{Arc, mpsc};

use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::engine::{Change, Engine};
use ringleader_storage::store::{Store, StoreOptions};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Round `r` rewrites the keys that are congruent to `r` modulo `STRIDE`.
const KEYS: u64 = 2_000;
const STRIDE: u64 = 10;

fn value(round: u64) -> Vec<u8> {
    round.to_be_bytes().repeat(64)
}

fn open(engine: &str, directory: &Path) -> Result<Store> {
    let options = StoreOptions::default();
    Ok(match engine {
        "lsm" => Store::open_lsm(directory, options)?,
        "btree" => {
            let disk: Arc<dyn Disk> = Arc::new(DirectoryDisk::open(directory)?);
            Store::open_on(&disk, options)?
        }
        _ => return Err("the engine is `lsm` or `btree`".into()),
    })
}

/// Runs until the disk fails. Compactions run beside the flushes, as in a node.
fn write(store: &Store) -> Result<()> {
    let (report, results) = mpsc::channel();
    let mut view = store.view(0);
    loop {
        let round = view.applied() + 1;
        let keys = (0..KEYS).filter(|key| key % STRIDE == round % STRIDE);
        let put = |key: u64| Change::Put { key: key.to_be_bytes().into(), value: value(round) };
        view.apply(round, &keys.map(put).collect::<Vec<_>>())?;
        view.begin_checkpoint()?;
        while view.checkpointed()? < round {
            while let Some(job) = store.take_job() {
                let report = report.clone();
                std::thread::spawn(move || drop(report.send(job.run())));
            }
            store.complete(results.recv()?)?;
        }
        println!("{round}");
    }
}

fn check(store: &Store, durable: u64) -> Result<()> {
    let view = store.view(0);
    let round = view.applied();
    let last_write = |key: u64| (1..=round).rev().find(|round| round % STRIDE == key % STRIDE);
    let expected =
        (0..KEYS).filter_map(|key| Some((key.to_be_bytes().into(), value(last_write(key)?))));
    let mut found: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    store.blocking(|| {
        view.scan((Unbounded, Unbounded), &mut |key, value| {
            found.push((key.into(), value.into()));
            true
        })
    })?;
    if round < durable {
        return Err(format!("round {durable} was durable, but the store holds {round}").into());
    }
    if !expected.eq(found) {
        return Err(format!("the store does not hold the state of round {round}").into());
    }
    println!("round {round} is intact");
    Ok(())
}

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["write", engine, directory] => write(&open(engine, directory.as_ref())?),
        ["check", engine, directory, round] => {
            check(&open(engine, directory.as_ref())?, round.parse()?)
        }
        _ => Err("usage: power_loss write ENGINE DIRECTORY | check ENGINE DIRECTORY ROUND".into()),
    }
}
