//! Keeps `--timeout` and `--max-memory` for a check that runs on another thread.
//!
//! The searches and the readers watch both limits themselves, and report how far they got. Other
//! phases, such as sorting, parsing one huge line or drawing a page, do not. If one of those runs at a
//! limit, the check is abandoned.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use lincheck::{Budget, Shortage, set_memory_short};

use crate::process::resident_bytes;

/// The minimum grace period by which a check may overrun `--timeout`.
const GRACE_MIN: Duration = Duration::from_millis(2);

/// How often the size of the process is measured. A thread can fill about 2 MB in this time.
const INTERVAL: Duration = Duration::from_millis(1);

/// Whether an abandoned check still holds the memory, so that no other can start.
static IS_FULL: AtomicBool = AtomicBool::new(false);

/// Runs `check` with a budget that is a little smaller, so that it can usually give up by itself.
///
/// # Errors
/// Returns the resource that ran out before `check` returned. Its thread then ends when it next looks at
/// the limits, or when the process exits.
pub(crate) fn within<T: Send + 'static>(
    budget: &Budget,
    check: impl FnOnce(Budget) -> T + Send + 'static,
) -> Result<T, Shortage> {
    if budget.time.is_none() && budget.memory.is_none() {
        return Ok(check(*budget));
    }
    if IS_FULL.load(Ordering::Relaxed) {
        return Err(Shortage::Memory);
    }
    let start = Instant::now();
    let wait = budget.time.map_or(Duration::MAX, |it| it.saturating_add((it / 100).max(GRACE_MIN)));
    let own = Budget {
        time: budget.time.map(|time| time.saturating_sub(time / 50)),
        memory: budget.memory.map(|bytes| bytes - bytes / 10),
        ..*budget
    };
    set_memory_short(false);
    let (send, receive) = mpsc::channel();
    let worker = std::thread::spawn(move || send.send(check(own)).is_ok());
    loop {
        let left = wait.saturating_sub(start.elapsed());
        match receive.recv_timeout(if budget.memory.is_some() { left.min(INTERVAL) } else { left })
        {
            Ok(result) => return Ok(result),
            Err(RecvTimeoutError::Timeout) if start.elapsed() >= wait => {
                return Err(Shortage::Time);
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                std::panic::resume_unwind(worker.join().expect_err("it sends unless it panics"))
            }
        }
        let held = Some(resident_bytes());
        set_memory_short(own.memory.is_some() && held > own.memory);
        if budget.memory.is_some() && held > budget.memory {
            IS_FULL.store(true, Ordering::Relaxed);
            return Err(Shortage::Memory);
        }
    }
}
