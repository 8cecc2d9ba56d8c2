//! Threads for work that would hold the protocol thread for too long: hashing, inflating, parsing,
//! encoding and compressing long bodies.

use crate::limits::{INLINE_BYTES_MAX, WORKERS_MAX};
use crate::system::task::blocking;
use tokio::sync::Semaphore;

/// Bounds the threads, and with them the memory that their work takes.
static WORKERS: Semaphore = Semaphore::const_new(WORKERS_MAX);

/// Does work on about `bytes` bytes: at once if they are few, and otherwise on another thread.
pub(crate) async fn run<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes <= INLINE_BYTES_MAX {
        return work();
    }
    // On the heap, so that the future of a short request stays small.
    Box::pin(async {
        let permit = WORKERS.acquire().await.expect("the semaphore is never closed");
        blocking(move || {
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
