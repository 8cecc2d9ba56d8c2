//! The threads that run the host's disk tasks. Reads, flushes and compactions each have their own, so that a
//! read never waits behind a flush, nor a flush behind a compaction. A thread starts when it is first needed.
//!
//! The queues have no bound of their own: the store and the host limit how many tasks are open.

use crate::limits::READ_THREADS;
use ringleader_replica::host::{Done, Task, TaskKind};
use ringleader_storage::wal::WalReader;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, mpsc as queue};
use std::thread::{self, JoinHandle};
use tokio::sync::mpsc;

/// The pool that ran a task, and its result or its panic.
type Finished = (usize, thread::Result<Done>);

/// The threads, and the results that the driver has not taken. Dropping it waits for every open task.
pub(super) struct Workers {
    pools: [Pool; 4],
    log: WalReader,
    finish: mpsc::UnboundedSender<Finished>,
    finished: mpsc::UnboundedReceiver<Finished>,
}

struct Pool {
    name: &'static str,
    threads_max: usize,
    threads: Vec<JoinHandle<()>>,
    /// `None` once the threads are to end.
    tasks: Option<queue::Sender<Task>>,
    queued: Arc<Mutex<queue::Receiver<Task>>>,
    open: usize,
}

impl Workers {
    pub(super) fn new(log: WalReader) -> Self {
        let pools = [("fetch", READ_THREADS), ("log-read", 2), ("flush", 1), ("compact", 1)];
        let pools = pools.map(|(name, threads_max)| {
            let (tasks, queued) = queue::channel();
            let queued = Arc::new(Mutex::new(queued));
            Pool { name, threads_max, threads: Vec::new(), tasks: Some(tasks), queued, open: 0 }
        });
        let (finish, finished) = mpsc::unbounded_channel();
        Self { pools, log, finish, finished }
    }

    /// Queues a task. Fails if it needs a thread and none can be started.
    pub(super) fn run(&mut self, task: Task) -> io::Result<()> {
        let index = match task.kind() {
            TaskKind::Fetch => 0,
            TaskKind::LogRead => 1,
            TaskKind::Flush => 2,
            TaskKind::Compact | _ => 3,
        };
        let pool = &mut self.pools[index];
        if pool.open >= pool.threads.len() && pool.threads.len() < pool.threads_max {
            let (queued, log) = (Arc::clone(&pool.queued), self.log.clone());
            let finish = self.finish.clone();
            let next = move || queued.lock().ok()?.recv().ok();
            pool.threads.push(thread::Builder::new().name(pool.name.to_owned()).spawn(
                move || {
                    while let Some(task) = next() {
                        let done = catch_unwind(AssertUnwindSafe(|| task.run(&log)));
                        // The driver may be gone.
                        let _ = finish.send((index, done));
                    }
                },
            )?);
        }
        pool.open += 1;
        let tasks = pool.tasks.as_ref().expect("only dropping takes it");
        tasks.send(task).expect("the pool holds the receiver");
        Ok(())
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pools.iter().all(|pool| pool.open == 0)
    }

    /// Waits for the next result. Nothing is lost if this is cancelled.
    pub(super) async fn next(&mut self) -> Done {
        let finished = self.finished.recv().await.expect("this holds a sender");
        self.close(finished)
    }

    pub(super) fn try_next(&mut self) -> Option<Done> {
        self.finished.try_recv().ok().map(|finished| self.close(finished))
    }

    /// A task that has panicked ends the node in the same way.
    fn close(&mut self, (pool, done): Finished) -> Done {
        self.pools[pool].open -= 1;
        done.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.tasks = None;
        for thread in self.threads.drain(..) {
            // The thread catches the panics of its tasks.
            let _ = thread.join();
        }
    }
}
