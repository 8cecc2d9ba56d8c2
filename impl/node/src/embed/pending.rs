//! A result that threads and tasks of any runtime can wait for.

use super::error::Error;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// The result of a call that has begun. Block with [`Pending::wait`], or `.await` it on any runtime.
/// Dropping it does not cancel the call.
#[must_use = "the call goes on, but its result is lost"]
pub struct Pending<T>(Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>);

impl<T> Pending<T> {
    pub(super) fn new(result: impl Future<Output = Result<T, Error>> + Send + 'static) -> Self {
        // A tokio task that has used up its budget would otherwise never wake from `wait`.
        Self(Box::pin(tokio::task::coop::unconstrained(result)))
    }

    /// Blocks this thread until the call has ended. A [`StateMachine`](super::StateMachine) must not call
    /// it, because the call needs the machine's thread.
    ///
    /// # Errors
    /// Those of the call.
    pub fn wait(mut self) -> Result<T, Error> {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            match self.0.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(result) => return result,
                Poll::Pending => thread::park(),
            }
        }
    }

    /// Blocks like [`Pending::wait`], but returns `None` after `timeout`. The call then goes on, and may be waited for
    /// again.
    ///
    /// # Panics
    /// If the result was returned before.
    pub fn wait_timeout(&mut self, timeout: Duration) -> Option<Result<T, Error>> {
        let (waker, began) = (Waker::from(Arc::new(Unpark(thread::current()))), Instant::now());
        loop {
            match self.0.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(result) => return Some(result),
                Poll::Pending => thread::park_timeout(timeout.checked_sub(began.elapsed())?),
            }
        }
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().poll(context)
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
