//! The open client connections. One that waits for its client may be closed: when it has been idle for
//! long, when another client needs its descriptor, or when unsent answers take too much memory. One whose
//! request is being executed is never closed for being idle or in the way.

use crate::limits::{CROWDED_IDLE_MIN, HEADER_TIMEOUT, UNSENT_BYTES_MAX};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

/// How many times within [`HEADER_TIMEOUT`] all connections are checked. A timer for each request would
/// cost a fortieth of a read.
const SWEEPS: u32 = 8;

/// All connections, by the order in which they were accepted.
#[derive(Default)]
pub(super) struct Connections {
    open: RefCell<BTreeMap<u64, (Rc<State>, AbortHandle)>>,
    accepted: Cell<u64>,
    /// Bytes of long answers that wait for their clients.
    unsent: Arc<AtomicUsize>,
}

struct State {
    is_busy: Cell<bool>,
    /// Whether a request was executed on it: with credentials, its client has signed.
    was_used: Cell<bool>,
    /// When it was opened, or last began or ended a request.
    since: Cell<Instant>,
    unsent: Arc<AtomicUsize>,
}

/// A connection's entry in the register, for as long as it is open.
pub(super) struct Activity {
    all: Weak<Connections>,
    number: u64,
    state: Rc<State>,
}

impl Activity {
    /// Says whether the node is executing a request of this connection.
    pub(super) fn set_busy(&self, is_busy: bool) {
        self.state.is_busy.set(is_busy);
        self.state.was_used.set(self.state.was_used.get() || is_busy);
        self.touch();
    }

    /// The client has sent something.
    pub(super) fn touch(&self) {
        self.state.since.set(Instant::now());
    }

    /// Counts an answer as unsent until the result is dropped. If all of them are too much, the
    /// connections whose clients have been silent longest are closed.
    pub(super) fn hold(&self, bytes: usize) -> Unsent {
        let all = self.all.upgrade().unwrap_or_default();
        let counters = [Arc::clone(&all.unsent), Arc::clone(&self.state.unsent)];
        for counter in &counters {
            counter.fetch_add(bytes, Relaxed);
        }
        if all.unsent.load(Relaxed) > UNSENT_BYTES_MAX {
            all.close_slow_readers();
        }
        Unsent { bytes, counters }
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        if let Some(all) = self.all.upgrade() {
            all.open.borrow_mut().remove(&self.number);
        }
    }
}

/// An answer that its client has not read yet.
pub(super) struct Unsent {
    bytes: usize,
    counters: [Arc<AtomicUsize>; 2],
}

impl Drop for Unsent {
    fn drop(&mut self) {
        for counter in &self.counters {
            counter.fetch_sub(self.bytes, Relaxed);
        }
    }
}

impl Connections {
    /// Registers a connection; `spawn` starts its task.
    pub(super) fn open(self: &Rc<Self>, spawn: impl FnOnce(Activity) -> AbortHandle) {
        let number = self.accepted.replace(self.accepted.get() + 1);
        let state = Rc::new(State {
            is_busy: Cell::new(false),
            was_used: Cell::new(false),
            since: Cell::new(Instant::now()),
            unsent: Arc::default(),
        });
        let task = spawn(Activity { all: Rc::downgrade(self), number, state: Rc::clone(&state) });
        self.open.borrow_mut().insert(number, (state, task));
    }

    /// Closes the connection that is least likely to be missed, unless all were active just now.
    pub(super) fn make_room(&self) {
        let mut open = self.open.borrow_mut();
        let now = Instant::now();
        let idle = open.iter().filter(|(_, (state, _))| {
            !state.is_busy.get() && now - state.since.get() >= CROWDED_IDLE_MIN
        });
        let first = idle.min_by_key(|(_, (state, _))| (state.was_used.get(), state.since.get()));
        if let Some((_, task)) = first.map(|(&number, _)| number).and_then(|it| open.remove(&it)) {
            task.abort();
        }
    }

    /// Closes idle connections, for ever.
    pub(super) async fn sweep(&self) {
        loop {
            sleep(HEADER_TIMEOUT / SWEEPS).await;
            for (state, task) in self.open.borrow().values() {
                if !state.is_busy.get() && state.since.get().elapsed() >= HEADER_TIMEOUT {
                    task.abort();
                }
            }
        }
    }

    fn close_slow_readers(&self) {
        let mut open = self.open.borrow_mut();
        let mut holders: Vec<(Instant, u64, usize)> = open
            .iter()
            .map(|(&number, (state, _))| (state.since.get(), number, state.unsent.load(Relaxed)))
            .filter(|&(.., bytes)| bytes > 0)
            .collect();
        holders.sort_unstable();
        // Without those that were closed and have not ended yet.
        let mut left: usize = holders.iter().map(|&(.., bytes)| bytes).sum();
        for (_, number, bytes) in holders {
            if left > UNSENT_BYTES_MAX
                && let Some((_, task)) = open.remove(&number)
            {
                tracing::debug!(bytes, "closed a connection whose client does not read");
                task.abort();
                left -= bytes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::{JoinHandle, yield_now};

    fn open<const N: usize>(all: &Rc<Connections>) -> [(Activity, JoinHandle<()>); N] {
        std::array::from_fn(|_| {
            let (task, mut activity) = (tokio::spawn(std::future::pending()), None);
            all.open(|it| {
                activity = Some(it);
                task.abort_handle()
            });
            (activity.unwrap(), task)
        })
    }

    async fn closed<const N: usize>(all: &[(Activity, JoinHandle<()>); N]) -> [bool; N] {
        yield_now().await;
        all.each_ref().map(|(_, task)| task.is_finished())
    }

    #[tokio::test(start_paused = true)]
    async fn only_idle_connections_end_and_no_sooner_than_they_may() {
        let all = Rc::default();
        let three = open(&all);
        let [_idle, (busy, _), (asked, _)] = &three;
        busy.set_busy(true);
        let test = async {
            sleep(HEADER_TIMEOUT / 2).await;
            asked.touch();
            sleep(HEADER_TIMEOUT / 3).await;
            assert_eq!(closed(&three).await, [false; 3]);
            sleep(HEADER_TIMEOUT / 3).await;
            assert_eq!(closed(&three).await, [true, false, false]);
            sleep(HEADER_TIMEOUT).await;
            assert_eq!(closed(&three).await, [true, false, true]);
        };
        tokio::select! { () = all.sweep() => {} () = test => {} }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_was_never_used_makes_room_first() {
        let all = Rc::default();
        let three = open(&all);
        let [(busy, _), (used, _), _silent] = &three;
        busy.set_busy(true);
        used.set_busy(true);
        used.set_busy(false);
        all.make_room();
        assert_eq!(closed(&three).await, [false; 3], "all were active just now");
        sleep(CROWDED_IDLE_MIN).await;
        for expected in [[false, false, true], [false, true, true], [false, true, true]] {
            all.make_room();
            assert_eq!(closed(&three).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn unsent_answers_are_bounded() {
        let all = Rc::default();
        let three = open(&all);
        drop(three[0].0.hold(UNSENT_BYTES_MAX));
        let _slow = three[1].0.hold(UNSENT_BYTES_MAX);
        assert_eq!(closed(&three).await, [false; 3], "an answer that was read does not count");
        sleep(CROWDED_IDLE_MIN).await;
        three[2].0.touch();
        let _new = three[2].0.hold(1);
        assert_eq!(closed(&three).await, [false, true, false]);
    }
}
