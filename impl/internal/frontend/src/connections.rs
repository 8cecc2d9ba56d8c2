//! Tracks the open client connections, and closes those that must go.
//!
//! A connection that is waiting for its client may be closed when it has been idle for a long time,
//! when another client needs its descriptor, or when unsent responses take too much memory. A
//! connection whose request is being executed is never closed for the first two reasons.

use ringleader_system::limits::{CROWDED_IDLE_MIN, HEADER_TIMEOUT, UNSENT_BYTES_MAX};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

/// How many times per [`HEADER_TIMEOUT`] all connections are checked for idleness. The alternative,
/// a timer for each request, would add a fortieth to the cost of a read.
const SWEEPS: u32 = 8;

/// The register of open connections, in the order in which they were accepted.
#[derive(Default)]
pub(super) struct Connections {
    open: Mutex<BTreeMap<u64, (Arc<State>, AbortHandle)>>,
    accepted: AtomicU64,
    /// The total size of the long responses that clients have not read yet.
    unsent: Arc<AtomicUsize>,
}

struct State {
    usage: Mutex<Usage>,
    unsent: Arc<AtomicUsize>,
}

#[derive(Clone, Copy)]
struct Usage {
    is_busy: bool,
    /// Whether a request has been executed on the connection. If the server has credentials, this
    /// means that the client has authenticated.
    was_used: bool,
    /// The time of the connection's last activity: when it was opened, or last began or finished a
    /// request.
    since: Instant,
}

impl Usage {
    fn is_idle_for(self, time: Duration) -> bool {
        !self.is_busy && self.since.elapsed() >= time
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A connection's handle to its entry in the register. Dropping the handle removes the entry.
pub(super) struct Activity {
    all: Weak<Connections>,
    number: u64,
    state: Arc<State>,
}

impl Activity {
    /// Records whether the node is executing a request of this connection.
    pub(super) fn set_busy(&self, is_busy: bool) {
        let mut usage = locked(&self.state.usage);
        *usage = Usage { is_busy, was_used: usage.was_used || is_busy, since: Instant::now() };
    }

    /// Records that the client has sent something.
    pub(super) fn touch(&self) {
        locked(&self.state.usage).since = Instant::now();
    }

    /// Counts a response as unsent until the returned guard is dropped. If the total exceeds
    /// `UNSENT_BYTES_MAX`, closes the connections with unsent responses whose clients have been
    /// silent longest.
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
            locked(&all.open).remove(&self.number);
        }
    }
}

/// A guard that accounts for a response that its client has not read yet.
pub(super) struct Unsent {
    bytes: usize,
    counters: [Arc<AtomicUsize>; 2],
}

impl Drop for Unsent {
    fn drop(&mut self) {
        for counter in &self.counters {
            debug_assert!(
                counter.load(Relaxed) >= self.bytes,
                "more unsent bytes are released than were counted"
            );
            counter.fetch_sub(self.bytes, Relaxed);
        }
    }
}

impl Connections {
    /// Registers a connection; `spawn` starts its task.
    pub(super) fn open(self: &Arc<Self>, spawn: impl FnOnce(Activity) -> AbortHandle) {
        let number = self.accepted.fetch_add(1, Relaxed);
        let state = Arc::new(State {
            usage: Usage { is_busy: false, was_used: false, since: Instant::now() }.into(),
            unsent: Arc::default(),
        });
        let task = spawn(Activity { all: Arc::downgrade(self), number, state: Arc::clone(&state) });
        locked(&self.open).insert(number, (state, task));
    }

    /// Closes one idle connection, if there is one. It prefers a connection that has never executed
    /// a request, and then the one that has been idle longest.
    pub(super) fn make_room(&self) {
        let mut open = locked(&self.open);
        let all = open.iter().map(|(number, (state, _))| (number, *locked(&state.usage)));
        let idle = all.filter(|(_, it)| it.is_idle_for(CROWDED_IDLE_MIN));
        let first = idle.min_by_key(|(_, it)| (it.was_used, it.since));
        if let Some((_, task)) = first.map(|(&number, _)| number).and_then(|it| open.remove(&it)) {
            task.abort();
        }
    }

    /// Periodically closes idle connections. Never returns.
    pub(super) async fn sweep(&self) {
        loop {
            sleep(HEADER_TIMEOUT / SWEEPS).await;
            for (state, task) in locked(&self.open).values() {
                if locked(&state.usage).is_idle_for(HEADER_TIMEOUT) {
                    task.abort();
                }
            }
        }
    }

    fn close_slow_readers(&self) {
        let mut open = locked(&self.open);
        let mut holders: Vec<(Instant, u64, usize)> = open
            .iter()
            .map(|(&number, (state, _))| {
                (locked(&state.usage).since, number, state.unsent.load(Relaxed))
            })
            .filter(|&(.., bytes)| bytes > 0)
            .collect();
        holders.sort_unstable();
        // Recompute the total, because `self.unsent` still includes connections that were aborted
        // and have not ended yet.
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

    fn open<const N: usize>(all: &Arc<Connections>) -> [(Activity, JoinHandle<()>); N] {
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
        let all = Arc::default();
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
        let all = Arc::default();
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
        let all = Arc::default();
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
