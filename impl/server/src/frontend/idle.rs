//! Ends connections on which nobody asks anything. A timer for each request would cost each of them a
//! fortieth of a read; one look at all connections every now and then costs nothing.

use crate::limits::HEADER_TIMEOUT;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::sleep;

/// Looks in the time that a client has for the headers of its next request.
const LOOKS: u32 = 8;

/// While clients wait because there are too many connections, idle ones end after so many.
const LOOKS_WHEN_CROWDED: u32 = 1;

/// Between two looks.
const LOOK_INTERVAL: Duration = HEADER_TIMEOUT.checked_div(LOOKS).expect("it is not 0");

/// All connections, and how often they were looked at.
#[derive(Default)]
pub(crate) struct Watch {
    looks: Rc<Cell<u32>>,
    /// Whether a client waits for another one to go.
    is_crowded: Cell<bool>,
    open: RefCell<Vec<(Rc<Activity>, AbortHandle)>>,
}

/// What a connection does.
pub(crate) struct Activity {
    looks: Rc<Cell<u32>>,
    /// Whether a request is being answered.
    is_busy: Cell<bool>,
    /// The look before the last answer, or before the connection.
    since: Cell<u32>,
}

impl Activity {
    /// A request has arrived; its body has a time of its own.
    pub(crate) fn begin(&self) {
        self.is_busy.set(true);
    }

    /// It is answered.
    pub(crate) fn end(&self) {
        self.is_busy.set(false);
        self.since.set(self.looks.get());
    }
}

impl Watch {
    /// What a new connection tells us by.
    pub(crate) fn activity(&self) -> Rc<Activity> {
        let looks = Rc::clone(&self.looks);
        let since = Cell::new(looks.get());
        Rc::new(Activity { looks, is_busy: Cell::new(false), since })
    }

    /// Watches the task of a connection.
    pub(crate) fn watch(&self, activity: Rc<Activity>, task: AbortHandle) {
        self.open.borrow_mut().push((activity, task));
    }

    /// Waits for `place`, which is free when some connection has ended, and sees to it that idle ones do.
    pub(crate) async fn make_room<T>(&self, place: impl Future<Output = T>) -> T {
        self.is_crowded.set(true);
        self.end_idle();
        let place = place.await;
        self.is_crowded.set(false);
        place
    }

    /// Looks at all connections, for ever.
    pub(crate) async fn watch_all(&self) {
        loop {
            sleep(LOOK_INTERVAL).await;
            self.look();
        }
    }

    fn look(&self) {
        self.looks.set(self.looks.get() + 1);
        self.end_idle();
    }

    /// Ends those that have been idle for so many looks, which is between that time and a look more.
    fn end_idle(&self) {
        let now = self.looks.get();
        let looks_max = if self.is_crowded.get() { LOOKS_WHEN_CROWDED } else { LOOKS };
        self.open.borrow_mut().retain(|(activity, task)| {
            if !activity.is_busy.get() && now - activity.since.get() > looks_max {
                task.abort();
            }
            !task.is_finished()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::LocalSet;

    #[tokio::test]
    async fn only_idle_connections_end_and_no_sooner_than_they_may() {
        let tasks = LocalSet::new();
        let connections = Watch::default();
        let (idle, busy, asked) =
            (connections.activity(), connections.activity(), connections.activity());
        let mut running = Vec::new();
        for activity in [&idle, &busy, &asked] {
            let task = tasks.spawn_local(std::future::pending::<()>());
            connections.watch(Rc::clone(activity), task.abort_handle());
            running.push(task);
        }
        busy.begin();
        for _ in 0..LOOKS {
            connections.look();
        }
        asked.begin();
        asked.end();
        assert_eq!(connections.open.borrow().len(), 3);
        connections.look();
        let first = running.remove(0);
        let ended = tasks.run_until(first).await;
        assert!(ended.expect_err("it was ended").is_cancelled());
        assert!(running.iter().all(|task| !task.is_finished()));
        for _ in 0..=LOOKS {
            connections.look();
        }
        let ended = tasks.run_until(running.remove(1)).await;
        assert!(ended.expect_err("it was ended").is_cancelled(), "the one that asked once");
        assert!(!running[0].is_finished(), "a request that takes long");
    }

    #[tokio::test]
    async fn those_who_wait_for_a_place_get_that_of_somebody_idle() {
        let tasks = LocalSet::new();
        let connections = Watch::default();
        let (old, new) = (connections.activity(), connections.activity());
        let mut running = Vec::new();
        for activity in [&old, &new] {
            let task = tasks.spawn_local(std::future::pending::<()>());
            connections.watch(Rc::clone(activity), task.abort_handle());
            running.push(task);
        }
        for _ in 0..=LOOKS_WHEN_CROWDED {
            connections.look();
        }
        new.begin();
        new.end();
        let ended = tasks.run_until(connections.make_room(running.remove(0))).await;
        assert!(ended.expect_err("it was ended").is_cancelled());
        assert!(!running[0].is_finished(), "it was asked something just now");
        assert!(!connections.is_crowded.get());
    }
}
