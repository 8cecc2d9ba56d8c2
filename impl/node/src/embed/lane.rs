//! The queues through which calls reach a member's thread, and the budgets that bound them.
//!
//! Commands, reads and administrative calls have separate budgets, so that a flood of one kind
//! leaves room for the others. The member's thread takes a whole queue at a time, and is woken only
//! once the queue holds as many calls as the thread has asked for.

use super::error::Error;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The maximum number of open calls in one budget. A call counts as one more for each
/// [`CALL_BYTES`] that it carries, so the calls hold at most 256 MiB in total.
const CALLS_MAX: usize = 4096;
const CALL_BYTES: usize = 64 << 10;

/// The amount of one kind of call that is currently open, in the units of `CALLS_MAX`.
#[derive(Debug, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

/// A call's share of a budget.
pub(super) struct Permit(Arc<AtomicUsize>, usize);

impl Budget {
    /// Reserves the share for a call that carries `bytes`. If `waits` is true, the call may exceed
    /// the budget instead of failing. Such a call is dropped together with its caller's `Pending`,
    /// so the callers themselves bound the memory.
    pub(super) fn take(&self, bytes: usize, waits: bool) -> Result<Permit, Error> {
        let cost = 1 + bytes / CALL_BYTES;
        let (used, permit) = (self.0.fetch_add(cost, Relaxed), Permit(Arc::clone(&self.0), cost));
        if waits || used + cost <= CALLS_MAX {
            return Ok(permit);
        }
        Err(Error::Unavailable(
            "this member has too many open calls of this kind; `Member::waiting` waits for room"
                .to_owned(),
        ))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

/// The request of a call, together with its reply channel.
pub(super) trait Work {
    /// Returns whether the call may be dropped because its caller has stopped waiting. `waits` is
    /// the field of that name in [`Queued`].
    fn is_abandoned(&self, waits: bool) -> bool;

    fn fail(&mut self, error: Error);
}

/// A call that has not ended.
pub(super) struct Queued<T> {
    pub(super) work: T,
    pub(super) began: Instant,
    /// Whether the call was made through a waiting handle.
    waits: bool,
}

/// Decides which calls have timed out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    pub(super) timeout: Duration,
    /// The time at which a call from the same queue was last answered. A call from a waiting handle
    /// times out only if the queue makes no progress.
    pub(super) progress: Instant,
    /// The last time that this member was seen working through committed commands that precede the
    /// calls. The calls' timeouts restart from this time.
    pub(super) restarted: Option<Instant>,
}

impl Deadline {
    /// Returns the deadline for commands that have not been sent. Such commands can still fail
    /// without any effect, which is how an overloaded member sheds load. Progress on earlier
    /// commands therefore extends the timeout only for calls from a waiting handle.
    pub(super) fn of_unsent(self) -> Self {
        let progress = self.restarted.map_or(self.progress, |it| it.max(self.progress));
        Self { progress, restarted: None, ..self }
    }
}

impl<T: Work> Queued<T> {
    /// Returns how long ago the call timed out, or `None` if it has not.
    pub(super) fn overdue_by(&self, deadline: Deadline, now: Instant) -> Option<Duration> {
        let since = if self.waits { self.began.max(deadline.progress) } else { self.began };
        let since = deadline.restarted.map_or(since, |it| it.max(since));
        now.saturating_duration_since(since).checked_sub(deadline.timeout)
    }

    /// Returns whether a call that has had no effect yet should continue. If the call has timed
    /// out, fails it with `error`.
    pub(super) fn goes_on(&mut self, deadline: Deadline, now: Instant, error: &Error) -> bool {
        if self.overdue_by(deadline, now).is_some() {
            self.work.fail(error.clone());
            return false;
        }
        !self.work.is_abandoned(self.waits)
    }
}

/// A queue of calls from the application's threads to the member's thread.
pub(super) struct Lane<T> {
    queue: Mutex<Queue<T>>,
    filled: Notify,
}

struct Queue<T> {
    calls: VecDeque<Queued<T>>,
    /// The queue length at which abandoned calls are dropped, even if the member's thread is busy
    /// with earlier calls.
    purge_at: usize,
    /// The queue length at which the member's thread is woken.
    wake_at: usize,
    is_closed: bool,
}

impl<T> Default for Lane<T> {
    fn default() -> Self {
        let queue =
            Queue { calls: VecDeque::new(), purge_at: CALLS_MAX, wake_at: 1, is_closed: false };
        Self { queue: Mutex::new(queue), filled: Notify::new() }
    }
}

impl<T: Work> Lane<T> {
    fn lock(&self) -> MutexGuard<'_, Queue<T>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a call. It fails with [`Error::Stopped`] if the member has stopped.
    pub(super) fn push(&self, work: T, waits: bool) {
        let (mut call, mut queue) = (Queued { work, began: Instant::now(), waits }, self.lock());
        if queue.is_closed {
            drop(queue);
            return call.work.fail(Error::Stopped);
        }
        // Drop the abandoned calls only after releasing the lock, because dropping a closure runs
        // the application's code.
        let mut abandoned = VecDeque::new();
        if queue.calls.len() >= queue.purge_at {
            let calls = std::mem::take(&mut queue.calls).into_iter();
            (abandoned, queue.calls) = calls.partition(|it| it.work.is_abandoned(it.waits));
            queue.purge_at = CALLS_MAX.max(2 * queue.calls.len());
        }
        queue.calls.push_back(call);
        let wakes = queue.calls.len() == queue.wake_at;
        drop((queue, abandoned));
        if wakes {
            self.filled.notify_one();
        }
    }

    /// Moves all calls to the end of `calls`.
    pub(super) fn take(&self, calls: &mut VecDeque<Queued<T>>) {
        let mut queue = self.lock();
        queue.purge_at = CALLS_MAX;
        if calls.is_empty() {
            std::mem::swap(calls, &mut queue.calls);
        } else {
            calls.append(&mut queue.calls);
        }
    }

    /// Waits until the queue holds at least `count` calls. May return early.
    pub(super) async fn filled(&self, count: usize) {
        let is_filled = {
            let mut queue = self.lock();
            queue.wake_at = count;
            queue.calls.len() >= count
        };
        if !is_filled {
            self.filled.notified().await;
        }
    }

    /// Fails the queued calls and all later ones.
    pub(super) fn close(&self) {
        let mut queue = self.lock();
        queue.is_closed = true;
        let calls = std::mem::take(&mut queue.calls);
        drop(queue);
        for mut call in calls {
            call.work.fail(Error::Stopped);
        }
    }
}
