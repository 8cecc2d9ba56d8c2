//! The queues through which calls reach a member's thread, and the budgets that bound them.
//!
//! Commands, reads and operators' calls each have a budget of their own, so that a flood of one kind leaves room for the
//! others. The member's thread takes a whole queue at a time, and is woken only when that has as many calls as it has asked for.

use super::error::Error;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The open calls of one budget. A call counts once more for each [`CALL_BYTES`] that it carries, so together they hold at
/// most 256 MiB.
const CALLS_MAX: usize = 4096;
const CALL_BYTES: usize = 64 << 10;

/// How much of one kind of call is open.
#[derive(Debug, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

/// A call's share of a budget.
pub(super) struct Permit(Arc<AtomicUsize>, usize);

impl Budget {
    /// Takes the share of a call that carries `bytes`. A call that `waits` overdraws the budget instead of failing. It is
    /// dropped with its caller's `Pending`, so its memory is bounded by what the callers hold.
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

/// What a call asks for, with its reply.
pub(super) trait Work {
    /// Whether the call may be dropped, because its caller has gone. `waits` is that of [`Queued`].
    fn is_abandoned(&self, waits: bool) -> bool;

    fn fail(&mut self, error: Error);
}

/// A call that has not ended.
pub(super) struct Queued<T> {
    pub(super) work: T,
    pub(super) began: Instant,
    /// Whether it was made through a waiting handle.
    waits: bool,
}

/// Decides which calls have timed out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    pub(super) timeout: Duration,
    /// When a call of the same queue was last answered. A call that waits times out only if the queue stands still.
    pub(super) progress: Instant,
    /// When this member last worked on committed commands in front of the calls. Their timeouts begin again then.
    pub(super) restarted: Option<Instant>,
}

impl Deadline {
    /// The deadline of commands that have not been sent. Those can still fail without an effect, which is how an overloaded
    /// member sheds load, so only the waiting ones outlast the commands in front of them.
    pub(super) fn of_unsent(self) -> Self {
        let progress = self.restarted.map_or(self.progress, |it| it.max(self.progress));
        Self { progress, restarted: None, ..self }
    }
}

impl<T: Work> Queued<T> {
    /// How long ago the call timed out, if it has.
    pub(super) fn overdue_by(&self, deadline: Deadline, now: Instant) -> Option<Duration> {
        let since = if self.waits { self.began.max(deadline.progress) } else { self.began };
        let since = deadline.restarted.map_or(since, |it| it.max(since));
        now.saturating_duration_since(since).checked_sub(deadline.timeout)
    }

    /// Returns whether a call that has had no effect is still wanted. One that has timed out fails with `error`.
    pub(super) fn goes_on(&mut self, deadline: Deadline, now: Instant, error: &Error) -> bool {
        if self.overdue_by(deadline, now).is_some() {
            self.work.fail(error.clone());
            return false;
        }
        !self.work.is_abandoned(self.waits)
    }
}

/// One queue.
pub(super) struct Lane<T> {
    queue: Mutex<Queue<T>>,
    filled: Notify,
}

struct Queue<T> {
    calls: VecDeque<Queued<T>>,
    /// At this length the abandoned calls are dropped, even if the member's thread is busy with earlier ones.
    purge_at: usize,
    /// At this length the member's thread is woken.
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
        // Dropping a closure runs the application's code, so these outlive the lock.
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

    /// Waits until there may be so many calls to take.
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
