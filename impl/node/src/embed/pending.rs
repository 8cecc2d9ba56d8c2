//! The result of a call, which can be waited for from any thread or awaited on any async runtime.

use super::error::Error;
use super::lane::Permit;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// The future result of a call that is in progress. Block on it with [`Pending::wait`], or `.await`
/// it on any runtime.
///
/// Dropping a `Pending` does not cancel a command or an administrative call. It does cancel a read
/// that has not run yet, and a command from a [waiting](super::Member::waiting) handle that has not
/// been sent.
#[must_use = "the call goes on, but its result is lost"]
pub struct Pending<T>(Inner<T>);

enum Inner<T> {
    /// A result slot shared with the member's thread. It is the only allocation that the call
    /// needs.
    Slot(Arc<dyn Source<T>>),
    Future(Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>),
}

/// A type-erased [`Slot`]. It hides the `T: Send` bound, so that every [`Pending`] is `Send`.
trait Source<T>: Send + Sync {
    fn poll(&self, context: &mut Context<'_>) -> Poll<Result<T, Error>>;
}

struct Slot<T>(Mutex<State<T>>);

enum State<T> {
    Open(Option<Waker>),
    Ended(Result<T, Error>),
    Taken,
}

impl<T> Slot<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Send> Source<T> for Slot<T> {
    fn poll(&self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        let mut state = self.lock();
        match std::mem::replace(&mut *state, State::Taken) {
            State::Ended(result) => Poll::Ready(result),
            State::Open(waker) => {
                let waker = waker.filter(|it| it.will_wake(context.waker()));
                *state = State::Open(waker.or_else(|| Some(context.waker().clone())));
                Poll::Pending
            }
            State::Taken => panic!("the result of this call was returned before"),
        }
    }
}

/// The member's side of a call. It holds the call's share of a budget, and fails the call if it is
/// dropped.
pub(super) struct Reply<T> {
    /// The result slot and the budget share, or `None` once the call has ended.
    open: Option<(Arc<Slot<T>>, Permit)>,
    /// Whether the call may have had an effect.
    pub(super) is_in_doubt: bool,
}

impl<T> Reply<T> {
    /// Ends the call with `result`. Does nothing if the call has already ended.
    pub(super) fn send(&mut self, result: Result<T, Error>) {
        let Some((slot, permit)) = self.open.take() else { return };
        // Release the budget share first, because the caller may make its next call as soon as it
        // wakes.
        drop(permit);
        let before = std::mem::replace(&mut *slot.lock(), State::Ended(result));
        if let State::Open(Some(waker)) = before {
            waker.wake();
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.open.is_none()
    }

    /// Returns whether the call has ended or the caller has dropped its `Pending`.
    pub(super) fn is_abandoned(&self) -> bool {
        self.open.as_ref().is_none_or(|(slot, _)| Arc::strong_count(slot) == 1)
    }
}

impl<T> Drop for Reply<T> {
    fn drop(&mut self) {
        self.send(Err(if self.is_in_doubt { Error::Unknown } else { Error::Stopped }));
    }
}

impl<T: Send + 'static> Pending<T> {
    /// Creates the member's side and the caller's side of a call.
    pub(super) fn open(permit: Permit) -> (Reply<T>, Self) {
        let slot = Arc::new(Slot(Mutex::new(State::Open(None))));
        let reply = Reply { open: Some((Arc::clone(&slot), permit)), is_in_doubt: false };
        (reply, Self(Inner::Slot(slot)))
    }

    pub(super) fn failed(error: Error) -> Self {
        Self::new(std::future::ready(Err(error)))
    }
}

impl<T> Pending<T> {
    pub(super) fn new(result: impl Future<Output = Result<T, Error>> + Send + 'static) -> Self {
        // Opt out of tokio's cooperative budget. Otherwise, a task that has used up its budget
        // would never wake from `wait`.
        Self(Inner::Future(Box::pin(tokio::task::coop::unconstrained(result))))
    }

    fn poll_with(&mut self, context: &mut Context<'_>) -> Poll<Result<T, Error>> {
        match &mut self.0 {
            Inner::Slot(slot) => slot.poll(context),
            Inner::Future(future) => future.as_mut().poll(context),
        }
    }

    /// Blocks the current thread until the call has ended. A [`StateMachine`](super::StateMachine)
    /// must not call this, because it would block the thread that has to complete the call.
    ///
    /// # Errors
    /// Returns the error with which the call failed.
    pub fn wait(mut self) -> Result<T, Error> {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            match self.poll_with(&mut Context::from_waker(&waker)) {
                Poll::Ready(result) => return result,
                Poll::Pending => thread::park(),
            }
        }
    }

    /// Blocks like [`Pending::wait`], but returns `None` after `timeout`. The call then continues,
    /// and can be waited for again.
    ///
    /// # Panics
    /// Panics if the result has already been returned.
    pub fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        let (waker, began) = (Waker::from(Arc::new(Unpark(thread::current()))), Instant::now());
        loop {
            match self.poll_with(&mut Context::from_waker(&waker)) {
                Poll::Ready(result) => return Some(result),
                Poll::Pending => thread::park_timeout(timeout.checked_sub(began.elapsed())?),
            }
        }
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_with(context)
    }
}

impl<T> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").finish_non_exhaustive()
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
