//! Threads for work that would hold the protocol thread for too long: hashing, inflating, parsing,
//! encoding and compressing long bodies.

use crate::limits::{INLINE_BYTES_MAX, WORKERS_MAX};
use crate::system::{Limit, Work, blocking, limit, with_variable};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Bounds the threads, and with them the memory that their work takes.
struct Turns(Arc<Semaphore>);

impl Default for Turns {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(WORKERS_MAX)))
    }
}

thread_local! {
    static TURNS: Turns = Turns::default();
}

/// Does work on about `bytes` bytes: at once if they are few, and otherwise on another thread.
pub(crate) async fn run<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes <= limit(Limit::Inline, INLINE_BYTES_MAX) {
        return work();
    }
    // On the heap, so that the future of a short request stays small.
    Box::pin(async {
        let turns = with_variable(&TURNS, |it| Arc::clone(&it.0));
        let permit = turns.acquire_owned().await.expect("the semaphore is never closed");
        blocking(Work::Compute, move || {
            let _permit = permit;
            work()
        })
        .await
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    #[tokio::test]
    async fn only_long_work_leaves_the_thread() {
        let here = thread::current().id();
        assert_eq!(run(INLINE_BYTES_MAX, || thread::current().id()).await, here);
        assert_ne!(run(INLINE_BYTES_MAX + 1, || thread::current().id()).await, here);
    }
}
