//! Worker threads for jobs that would block the protocol thread for too long: hashing,
//! decompressing, parsing, encoding and compressing long bodies.

use crate::limits::{INLINE_BYTES_MAX, OWN_WORK_BYTES_MAX, WORKERS_MAX};
use crate::{Limit, Work, blocking, limit, with_variable};
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

/// The pool of workers that belongs to one thread.
#[derive(Clone)]
pub struct Workers {
    /// Limits the number of concurrent workers, and therefore the memory that their jobs take.
    turns: Arc<Semaphore>,
    runtime: Handle,
}

struct Pools {
    turns: Arc<Semaphore>,
    adopted: RefCell<Option<Workers>>,
}

impl Default for Pools {
    fn default() -> Self {
        Self { turns: Arc::new(Semaphore::new(WORKERS_MAX)), adopted: RefCell::default() }
    }
}

thread_local! {
    static POOLS: Pools = Pools::default();
}

impl Workers {
    pub fn of_this_thread() -> Self {
        Self {
            turns: with_variable(&POOLS, |it| Arc::clone(&it.turns)),
            runtime: Handle::current(),
        }
    }

    /// Makes the calling thread send its largest jobs to these workers. The memory for such jobs
    /// then does not grow with the number of threads.
    pub fn adopt(self) {
        with_variable(&POOLS, |it| it.adopted.replace(Some(self)));
    }

    fn for_work(bytes: usize) -> Self {
        let adopted = with_variable(&POOLS, |it| it.adopted.borrow().clone());
        adopted.filter(|_| bytes > OWN_WORK_BYTES_MAX).unwrap_or_else(Self::of_this_thread)
    }
}

/// Returns whether a job on `bytes` bytes runs on the calling thread.
pub fn is_inline(bytes: usize) -> bool {
    bytes <= limit(Limit::Inline, INLINE_BYTES_MAX)
}

/// Runs a job that processes about `bytes` bytes. A small job runs inline, and a large one on a
/// worker thread.
pub async fn run<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    if is_inline(bytes) {
        return work();
    }
    // Box this path, so that the future of a short request stays small.
    Box::pin(async move {
        let Workers { turns, runtime } = Workers::for_work(bytes);
        let permit = turns.acquire_owned().await.expect("the semaphore is never closed");
        let mut working = pin!(blocking(Work::Compute, move || {
            let _permit = permit;
            work()
        }));
        poll_fn(|context| {
            let _entered = runtime.enter();
            working.as_mut().poll(context)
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

    #[tokio::test]
    async fn only_the_longest_work_takes_an_adopted_worker() {
        let turns = Arc::new(Semaphore::new(1));
        Workers { turns: Arc::clone(&turns), runtime: Handle::current() }.adopt();
        for (bytes, free) in [(OWN_WORK_BYTES_MAX, 1), (OWN_WORK_BYTES_MAX + 1, 0)] {
            let turns = Arc::clone(&turns);
            assert_eq!(run(bytes, move || turns.available_permits()).await, free);
        }
    }
}
