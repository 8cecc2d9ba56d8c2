//! Loom tests of two kinds of concurrency: a log's writer, reader and trimmer while trimmed
//! segments are reused or removed, and a flush that a job shares with a blocking caller.
//!
//! `RUSTFLAGS="--cfg loom" cargo test -p ringleader-storage --test loom`. Loom switches threads at the log's locks and
//! at every disk operation, and preempts a running thread at most twice in one execution.
#![cfg(loom)]

use loom::sync::atomic::{AtomicUsize, Ordering};
use loom::thread;
use ringleader_storage::disk::{Disk, DiskFile, SimulatedDisk};
use ringleader_storage::store::{JobKind, Store, StoreOptions};
use ringleader_storage::wal::{Lsn, Options, ReadError, Record, Wal};
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};

/// Log options with segments so small that each commit fills one.
const OPTIONS: Options = Options { owner: 3, segment_length: 2 * 4096 };

/// Wraps a disk or a file so that loom sees all its operations as conflicting, and explores their
/// orders.
#[derive(Debug)]
struct Scheduled<T>(T, Arc<AtomicUsize>);

impl<T> Scheduled<T> {
    fn turn(&self) -> &T {
        self.1.fetch_add(1, Ordering::SeqCst);
        &self.0
    }

    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(Scheduled(file, Arc::clone(&self.1)))
    }
}

impl Disk for Scheduled<SimulatedDisk> {
    fn list(&self) -> io::Result<Vec<String>> {
        self.turn().list()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.turn().create(name).map(|file| self.file(file))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.turn().open(name).map(|file| self.file(file))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.turn().rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.turn().remove(name)
    }

    // Syncs need no scheduling point. These tests have no crashes, so no thread can observe when a
    // sync happens.
    fn sync_directory(&self) -> io::Result<()> {
        self.0.sync_directory()
    }
}

impl DiskFile for Scheduled<Arc<dyn DiskFile>> {
    fn length(&self) -> io::Result<u64> {
        self.turn().length()
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        self.turn().reserve(length)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.turn().set_length(length)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.turn().read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.turn().write_at(offset, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}

/// Runs `body` in every interleaving, and returns the distinct results.
fn outcomes<T: Ord + Send + 'static>(body: fn() -> T) -> BTreeSet<T> {
    let all = Arc::new(Mutex::new(BTreeSet::new()));
    let (mut loom, seen) = (loom::model::Builder::new(), Arc::clone(&all));
    (loom.preemption_bound, loom.max_branches) = (Some(2), 10_000);
    loom.check(move || {
        let outcome = spawn(body).join().unwrap();
        seen.lock().unwrap().insert(outcome);
    });
    std::mem::take(&mut all.lock().unwrap())
}

/// Spawns a loom thread with a larger stack, because the default is too small for a disk operation.
fn spawn<T: Send + 'static>(body: impl FnOnce() -> T + Send + 'static) -> thread::JoinHandle<T> {
    thread::Builder::new().stack_size(1 << 18).spawn(body).unwrap()
}

fn commit(wal: &mut Wal, number: u8) -> Lsn {
    let lsn = wal.append(9, &[number; 100]);
    wal.commit().unwrap();
    lsn
}

/// Creates a log with `records` records, and returns it with its disk and the records' positions.
fn log(records: u8) -> (Arc<dyn Disk>, Wal, Vec<Lsn>) {
    let disk: Arc<dyn Disk> = Arc::new(Scheduled(SimulatedDisk::new(), Arc::default()));
    let mut wal = Wal::create(&disk, OPTIONS).unwrap();
    let positions = (0..records).map(|number| commit(&mut wal, number)).collect();
    (disk, wal, positions)
}

/// Returns the number in a record, or `None` if the record was trimmed. Panics on any other error.
fn number(read: Result<Record, ReadError>) -> Option<u8> {
    match read {
        Ok(Record { payload, .. }) => Some(payload[0]),
        Err(ReadError::Trimmed { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

fn recovered(disk: &Arc<dyn Disk>) -> Vec<Option<u8>> {
    Wal::open(disk, OPTIONS).unwrap().1.records().map(number).collect()
}

#[test]
fn a_read_of_a_segment_that_is_being_reused_finds_its_record_or_the_trim() {
    let found = outcomes(|| {
        let (disk, mut wal, positions) = log(2);
        let (reader, trimmer, first) = (wal.reader(), wal.trimmer(), positions[0]);
        let reading = spawn(move || number(reader.read(first)));
        let trimming = spawn(move || trimmer.trim(positions[1]).unwrap());
        commit(&mut wal, 2);
        commit(&mut wal, 3);
        trimming.join().unwrap();
        let found = reading.join().unwrap();
        drop(wal);
        assert_eq!(recovered(&disk), [1, 2, 3].map(Some));
        found
    });
    assert_eq!(found, [None, Some(0)].into());
}

#[test]
fn an_iteration_beside_a_trim_and_commits_has_no_gap() {
    let found = outcomes(|| {
        let (_, mut wal, positions) = log(2);
        let (reader, first) = (wal.reader(), positions[0]);
        let reading = spawn(move || reader.records(first).map(number).collect::<Vec<_>>());
        let third = commit(&mut wal, 2);
        wal.trimmer().trim(third).unwrap();
        commit(&mut wal, 3);
        commit(&mut wal, 4);
        reading.join().unwrap()
    });
    for numbers in &found {
        let kept = numbers.strip_suffix(&[None]).unwrap_or(numbers);
        assert!(kept.iter().zip(0..).all(|(found, wanted)| *found == Some(wanted)), "{numbers:?}");
        assert!(numbers.len() >= 2 || kept.len() < numbers.len(), "{numbers:?} ends early");
    }
    assert!(
        found.contains(&vec![Some(0), None]) && found.contains(&vec![Some(0), Some(1), Some(2)])
    );
}

#[test]
fn two_trims_leave_the_later_start() {
    let starts = outcomes(|| {
        let (disk, wal, positions) = log(5);
        let trim = |below: Lsn| {
            let trimmer = wal.trimmer();
            spawn(move || trimmer.trim(below).unwrap())
        };
        let (near, far) = (trim(positions[1]), trim(positions[4]));
        assert_eq!(far.join().unwrap(), positions[4]);
        let start = near.join().unwrap();
        drop(wal);
        assert_eq!(recovered(&disk), [Some(4)]);
        positions.iter().position(|lsn| *lsn == start)
    });
    assert_eq!(starts, [Some(1), Some(4)].into());
}

#[test]
fn a_job_and_a_blocking_caller_run_their_flush_once() {
    let was_job_first = outcomes(|| {
        let simulated = SimulatedDisk::new();
        let disk: Arc<dyn Disk> = Arc::new(simulated.clone());
        let store = Store::open_on(&disk, StoreOptions::default()).unwrap();
        store.flush().unwrap();
        store.run_jobs().unwrap();
        store.set_record(b"frozen", Some(b"1"));
        store.request_flush();
        let job = store.take_job().filter(|job| job.kind() == JobKind::Flush).unwrap();
        let (flushes, operations) = (store.stats().flushes, simulated.operations());
        let running = spawn(move || (simulated.operations() == operations, job.run()));
        store.set_record(b"later", Some(b"2"));
        store.flush().unwrap();
        assert_eq!(store.durable_version(), store.version());
        let (is_first, done) = running.join().unwrap();
        store.complete(done).unwrap();
        assert_eq!(store.stats().flushes, flushes + 2);
        drop(store);
        assert_eq!(Store::open_on(&disk, StoreOptions::default()).unwrap().records().len(), 2);
        is_first
    });
    assert_eq!(was_job_first, [false, true].into());
}
