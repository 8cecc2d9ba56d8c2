//! Tells the connections of both protocols to stop, and waits until they have.
//!
//! Tokio's `watch` channel would wake the connections in a random order, which a simulation cannot repeat.

use std::cell::Cell;
use std::rc::Rc;
use tokio::sync::Notify;

#[derive(Default)]
struct Shared {
    is_requested: Cell<bool>,
    requested: Notify,
    connections: Cell<usize>,
    closed: Notify,
}

/// The listener's handle. Dropping it also tells the connections to stop.
#[derive(Default)]
pub(super) struct Shutdown(Rc<Shared>);

/// A connection's handle. The connection counts as open until the handle is dropped.
pub(super) struct Stopping(Rc<Shared>);

impl Shutdown {
    pub(super) fn connection(&self) -> Stopping {
        self.0.connections.update(|count| count + 1);
        Stopping(Rc::clone(&self.0))
    }

    /// Tells all connections to stop, and waits until they have finished their requests and closed.
    pub(super) async fn finish(self) {
        let shared = Rc::clone(&self.0);
        drop(self);
        while shared.connections.get() > 0 {
            shared.closed.notified().await;
        }
    }
}

impl Drop for Shutdown {
    fn drop(&mut self) {
        self.0.is_requested.set(true);
        self.0.requested.notify_waiters();
    }
}

impl Stopping {
    pub(super) fn is_requested(&self) -> bool {
        self.0.is_requested.get()
    }

    pub(super) fn requested(&self) -> impl Future<Output = ()> + use<> {
        let shared = Rc::clone(&self.0);
        async move {
            if !shared.is_requested.get() {
                shared.requested.notified().await;
            }
        }
    }
}

impl Drop for Stopping {
    fn drop(&mut self) {
        self.0.connections.update(|count| count - 1);
        self.0.closed.notify_one();
    }
}
