//! Keeps clients' work from delaying heartbeats.
//!
//! Connections and replicas share one thread, whose tasks run in the order in which they became ready. With
//! thousands of busy connections, a heartbeat would wait behind all of them. So all client tasks together
//! get [`CLIENT_SLICE`] of the thread's time; then they pause until the replicas and links have had a turn.

use ringleader_system::limits::CLIENT_SLICE;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Poll, Waker};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::Instant;

/// The length of a pause in turns of the runtime: one to read from a peer, one to step the replica,
/// and one to write.
const PAUSE_TURNS: usize = 3;

#[derive(Default)]
pub(super) struct Pacer {
    /// Time that client tasks have run since the last pause.
    spent: Cell<Duration>,
    /// The tasks that became ready during the pause, in the order in which they did.
    paused: RefCell<Vec<Waker>>,
    exhausted: Notify,
}

impl Pacer {
    /// Runs a client's task, and pauses it whenever the shared time slice is used up.
    pub(super) async fn pace<T>(&self, task: impl Future<Output = T>) -> T {
        let mut task = pin!(task);
        poll_fn(|context| {
            if self.spent.get() >= CLIENT_SLICE {
                self.paused.borrow_mut().push(context.waker().clone());
                self.exhausted.notify_one();
                return Poll::Pending;
            }
            let start = Instant::now();
            let polled = task.as_mut().poll(context);
            self.spent.set(self.spent.get() + start.elapsed());
            polled
        })
        .await
    }

    /// Ends each pause after `PAUSE_TURNS` turns and wakes the paused tasks. Never returns.
    pub(super) async fn run(&self) {
        loop {
            self.exhausted.notified().await;
            for _ in 0..PAUSE_TURNS {
                yield_now().await;
            }
            self.spent.set(Duration::ZERO);
            self.paused.take().into_iter().for_each(Waker::wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::rc::Rc;
    use tokio::task::{LocalSet, spawn_local};

    #[tokio::test]
    async fn another_task_runs_between_two_slices_and_no_client_is_left_out() {
        let (pacer, done) = (Rc::new(Pacer::default()), Rc::new(Cell::new(0)));
        let test = async {
            let running = Rc::clone(&pacer);
            spawn_local(async move { running.run().await });
            let clients = [(); 5].map(|()| {
                let (pacer, done) = (Rc::clone(&pacer), Rc::clone(&done));
                let work = async move {
                    std::thread::sleep(CLIENT_SLICE);
                    done.set(done.get() + 1);
                };
                spawn_local(async move { pacer.pace(work).await })
            });
            let seen = Rc::clone(&done);
            assert_eq!(spawn_local(async move { seen.get() }).await.unwrap(), 1);
            for client in clients {
                client.await.unwrap();
            }
        };
        LocalSet::new().run_until(test).await;
        assert_eq!(done.get(), 5);
    }
}
