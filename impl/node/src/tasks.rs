//! The background tasks of a node. They end when the node does, which frees its sockets.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use tokio::task::{AbortHandle, JoinSet};

/// A future that stays on the node's thread.
pub type LocalBoxFuture<T> = std::pin::Pin<Box<dyn Future<Output = T>>>;

/// Owns the tasks. Dropping it aborts them.
#[derive(Debug, Default)]
pub(crate) struct Tasks(Rc<RefCell<JoinSet<()>>>);

/// A handle that spawns tasks into a `Tasks` set for as long as that set exists.
#[derive(Clone, Debug)]
pub(crate) struct Spawner(Weak<RefCell<JoinSet<()>>>);

impl Tasks {
    pub(crate) fn spawner(&self) -> Spawner {
        Spawner(Rc::downgrade(&self.0))
    }

    /// Aborts all tasks and waits until they are dropped.
    pub(crate) async fn shutdown(self) {
        let mut all = self.0.take();
        drop(self);
        all.shutdown().await;
    }
}

impl Spawner {
    /// Spawns a task on the current `LocalSet`. If the node has stopped, drops the task and returns
    /// `None`.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) -> Option<AbortHandle> {
        let all = self.0.upgrade()?;
        let mut all = all.borrow_mut();
        while all.try_join_next().is_some() {}
        Some(all.spawn_local(task))
    }
}
