//! Runs many seeds on one or more threads. The results do not depend on the number of threads.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// How often progress is printed.
const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Runs the seeds, and stops after the first seed whose report satisfies `is_last`. Returns the
/// reports in seed order.
pub(crate) fn run_seeds<R: Send>(
    seeds: Range<u64>,
    threads: NonZeroUsize,
    run: impl Fn(u64) -> R + Sync,
    is_last: impl Fn(&R) -> bool + Sync,
) -> Vec<R> {
    let (start, count) = (Instant::now(), seeds.end - seeds.start);
    let (next, stop, told) = (AtomicU64::new(0), AtomicBool::new(false), Mutex::new(start));
    let work = || {
        let mut reports = Vec::new();
        // Seeds are handed out in order, and each runs to completion. Every seed before a failing
        // seed has therefore run, so the first failure does not depend on the number of threads.
        while !stop.load(Ordering::Relaxed)
            && let number = next.fetch_add(1, Ordering::Relaxed)
            && number < count
        {
            let report = run(seeds.start + number);
            stop.fetch_or(is_last(&report), Ordering::Relaxed);
            reports.push((number, report));
            tell(&told, number + 1, count, start);
        }
        reports
    };
    let mut reports = std::thread::scope(|scope| {
        let others: Vec<_> =
            (1..count.min(threads.get() as u64)).map(|_| scope.spawn(work)).collect();
        let mut reports = work();
        for other in others {
            reports.extend(other.join().expect("a run catches what panics in it"));
        }
        reports
    });
    reports.sort_by_key(|it| it.0);
    let end = reports.iter().position(|it| is_last(&it.1)).map_or(reports.len(), |last| last + 1);
    reports.into_iter().take(end).map(|it| it.1).collect()
}

fn tell(told: &Mutex<Instant>, done: u64, seeds: u64, start: Instant) {
    let Ok(mut last) = told.try_lock() else { return };
    if last.elapsed() >= PROGRESS_EVERY {
        *last = Instant::now();
        eprintln!("{done} of {seeds} seeds after {} s", start.elapsed().as_secs());
    }
}
