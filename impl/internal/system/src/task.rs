//! Tasks, and threads that run them.
//!
//! The compiler generates a copy of Tokio's task machinery for each type of future that is spawned.
//! These functions box their argument, so that one copy serves all callers.

use ringleader_node::LocalBoxFuture;
use ringleader_node::system::simulated;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use tokio::task::{JoinHandle, JoinSet, LocalSet};

/// The stack size of new threads. It equals the usual size for the main thread, so that a request
/// that fits on one fits on the other.
pub const STACK_BYTES: usize = 8 << 20;

/// Runs a task on this thread.
pub fn spawn(task: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    tokio::task::spawn_local::<LocalBoxFuture<()>>(Box::pin(task))
}

/// Runs a task, and all tasks that it spawns, on a new thread. A simulated process has only one
/// thread, so there the task runs on the current one.
pub fn spawn_thread(
    name: &str,
    task: impl FnOnce() -> LocalBoxFuture<()> + Send + 'static,
) -> io::Result<()> {
    if simulated().is_some() {
        spawn(task());
        return Ok(());
    }
    let (report, started) = std::sync::mpsc::channel();
    std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(move || {
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(report);
                let _ = LocalSet::new().block_on(&runtime, async { spawn(task()).await });
            }
            Err(error) => drop(report.send(error)),
        }
    })?;
    started.recv().map_or(Ok(()), Err)
}

/// Runs a task until it ends or the node stops.
pub fn spawn_until_stopped(
    node: &ringleader_node::Node<ringleader_group_state::NodeState>,
    task: LocalBoxFuture<()>,
) {
    let node = node.clone();
    spawn(async move {
        tokio::select! {
            biased;
            () = node.stopped() => {}
            () = task => {}
        }
    });
}

/// Runs futures concurrently, and returns their results in order. Dropping the returned future
/// cancels them.
pub async fn concurrently<T: 'static>(
    mut futures: Vec<impl Future<Output = T> + 'static>,
) -> Vec<T> {
    if futures.len() == 1 {
        return vec![futures.remove(0).await];
    }
    let results: Rc<RefCell<Vec<_>>> =
        Rc::new(RefCell::new(futures.iter().map(|_| None).collect()));
    let mut tasks = JoinSet::new();
    for (number, future) in futures.into_iter().enumerate() {
        let results = Rc::clone(&results);
        tasks.spawn_local::<LocalBoxFuture<()>>(Box::pin(async move {
            let result = future.await;
            results.borrow_mut()[number] = Some(result);
        }));
    }
    tasks.join_all().await;
    results.take().into_iter().map(|it| it.expect("every task has ended")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn futures_run_at_the_same_time_and_their_results_keep_their_order() {
        let wait = |seconds| async move {
            sleep(Duration::from_secs(seconds)).await;
            seconds
        };
        let (begun, waits) = (Instant::now(), Vec::from([3, 1, 2].map(wait)));
        assert_eq!(LocalSet::new().run_until(concurrently(waits)).await, [3, 1, 2]);
        assert_eq!(begun.elapsed().as_secs(), 3);
    }
}
