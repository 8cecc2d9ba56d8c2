//! The threads that run the host's tasks. Reads, flushes, compactions and computations have separate
//! pools, so that a read never waits behind a flush, nor a flush behind a compaction. A thread
//! starts when it is first needed.
//!
//! The queues have no bound of their own: the store and the host limit how many tasks are open.

use crate::limits::FLUSH_MAX;
use crate::limits::READ_THREADS;
use crate::system::{self, Work};
use ringleader_replica::host::{Done, Task, TaskKind};
use ringleader_storage::store::Store;
use ringleader_storage::wal::WalReader;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, mpsc as queue};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The index of the pool that compacts.
const COMPACTION: usize = 3;

/// The pool that ran a task, and its result or its panic.
type Finished = (usize, thread::Result<Done>);

/// The thread pools, and the results that the driver has not collected yet. Dropping this value
/// waits for every open task.
pub(super) struct Workers {
    pools: [Pool; 5],
    log: WalReader,
    store: Option<Store>,
    finish: mpsc::UnboundedSender<Finished>,
    finished: mpsc::UnboundedReceiver<Finished>,
    /// The async tasks that replace the threads in a simulation.
    simulated: JoinSet<()>,
}

struct Pool {
    name: &'static str,
    threads_max: usize,
    threads: Vec<JoinHandle<()>>,
    /// The sender of the pool's queue. It is set to `None` to make the threads exit.
    tasks: Option<queue::Sender<Task>>,
    queued: Arc<Mutex<queue::Receiver<Task>>>,
    open: usize,
    /// The time since which tasks have been open without any of them completing.
    since: Instant,
    /// One permit for each thread that a simulated pool would have.
    turns: Arc<Semaphore>,
}

impl Workers {
    pub(super) fn new(log: WalReader, store: Option<Store>) -> Self {
        let pools = [
            ("fetch", READ_THREADS),
            ("log-read", 2),
            ("flush", 1),
            ("compact", 1),
            ("compute", 2),
        ];
        let pools = pools.map(|(name, threads_max)| {
            let (tasks, queued) = queue::channel();
            let queued = Arc::new(Mutex::new(queued));
            let (threads, turns) = (Vec::new(), Arc::new(Semaphore::new(threads_max)));
            Pool {
                name,
                threads_max,
                threads,
                tasks: Some(tasks),
                queued,
                open: 0,
                since: Instant::now(),
                turns,
            }
        });
        let (finish, finished) = mpsc::unbounded_channel();
        Self { pools, log, store, finish, finished, simulated: JoinSet::new() }
    }

    /// Queues a task. Fails if it needs a thread and none can be started.
    pub(super) fn run(&mut self, task: Task) -> io::Result<()> {
        let index = match task.kind() {
            TaskKind::Fetch => 0,
            TaskKind::LogRead => 1,
            TaskKind::Flush => 2,
            TaskKind::Compute => 4,
            TaskKind::Compact | _ => COMPACTION,
        };
        let pool = &mut self.pools[index];
        if pool.open == 0 {
            pool.since = Instant::now();
        }
        if let Some(system) = system::simulated() {
            let (turns, log) = (Arc::clone(&pool.turns), self.log.clone());
            let finish = self.finish.clone();
            let kind = [Work::Read, Work::Read, Work::Write, Work::Write, Work::Compute][index];
            while self.simulated.try_join_next().is_some() {}
            self.simulated.spawn_local(async move {
                let _turn = turns.acquire().await;
                let done = system::delayed(&*system, kind, || task.run(&log)).await;
                let _ = finish.send((index, Ok(done)));
            });
            pool.open += 1;
            return Ok(());
        }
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

    /// Returns the next result while the node is stopping, or `None` once no task is open. A
    /// running compaction could take minutes, so it is interrupted and its result is discarded.
    pub(super) async fn next_of_the_last(&mut self) -> Option<Done> {
        self.store.iter().for_each(Store::interrupt_compaction);
        while self.pools.iter().any(|pool| pool.open > 0) {
            let finished = self.finished.recv().await?;
            let (pool, done) = (finished.0, self.close(finished));
            if pool != COMPACTION {
                return Some(done);
            }
        }
        None
    }

    /// Waits for the next result. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Done {
        let finished = self.finished.recv().await.expect("this holds a sender");
        self.close(finished)
    }

    /// Returns how long the store has been blocking requests without completing a task. Requests
    /// wait for reads, and also for a flush if the store is full.
    pub(super) fn wait(&self, now: Instant) -> Duration {
        let [fetching, _, flushing, ..] = self.pools.each_ref().map(|pool| {
            if pool.open == 0 { Duration::ZERO } else { now.saturating_duration_since(pool.since) }
        });
        let is_full = self.store.as_ref().is_some_and(Store::is_full);
        if is_full { fetching.max(flushing.saturating_sub(FLUSH_MAX)) } else { fetching }
    }

    pub(super) fn try_next(&mut self) -> Option<Done> {
        self.finished.try_recv().ok().map(|finished| self.close(finished))
    }

    /// Records that a task has completed, and returns its result. If the task panicked, the panic
    /// resumes here and ends the node.
    fn close(&mut self, (pool, done): Finished) -> Done {
        self.pools[pool].open -= 1;
        self.pools[pool].since = Instant::now();
        done.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.store.iter().for_each(Store::interrupt_compaction);
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.tasks = None;
        for thread in self.threads.drain(..) {
            // Joining cannot fail, because the thread catches the panics of its tasks.
            let _ = thread.join();
        }
    }
}
