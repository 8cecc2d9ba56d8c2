//! Time limits that follow the network.
//!
//! The constants of nodes and servers are chosen for a round trip of a few milliseconds. A wait for another node adds
//! what this process has measured of its links, so that it does not end before the answer can have come.

use super::with_variable;
use crate::limits::{RECONNECT_DELAY_MIN, ROUND_TRIP_MIN};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, Timeout, sleep};

/// The round trips of a request: to a leader that a wrong guess has named, and to its majority after an earlier round.
const REQUEST_ROUND_TRIPS: u32 = 4;

/// The round trips until a process has a link: it asks a seed, checks the announced address, and connects over TLS.
const CONNECTION_ROUND_TRIPS: u32 = 16;

/// One step of a handshake counts as at most this long, and is remembered for that long. It may have waited for a paused
/// process instead of the network.
const STEP_MAX: Duration = Duration::from_millis(500);
const STEP_MEMORY: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Pace {
    /// The longest round trip to a connected peer, if that is slow.
    round_trip: Cell<Duration>,
    /// The slowest recent step of a handshake, and when it ended.
    slow_step: Cell<Option<(Duration, Instant)>>,
    /// Each [`FirstLookup`] has a clone.
    first_lookups: Rc<()>,
}

thread_local! {
    static PACE: Pace = Pace::default();
}

/// Exists while a task waits for the first lookup of a name.
pub(super) struct FirstLookup(#[expect(dead_code, reason = "only its count is read")] Rc<()>);

impl FirstLookup {
    pub(super) fn begin() -> Self {
        Self(with_variable(&PACE, |it| Rc::clone(&it.first_lookups)))
    }
}

pub(crate) fn set_round_trip(longest: Duration) {
    with_variable(&PACE, |it| it.round_trip.set(longest));
}

/// Notes how long one round trip of a handshake has taken.
pub(crate) fn note_step(took: Duration) {
    let took = took.min(STEP_MAX);
    if took >= ROUND_TRIP_MIN.max(slow_step()) {
        with_variable(&PACE, |it| it.slow_step.set(Some((took, Instant::now()))));
    }
}

fn slow_step() -> Duration {
    let step = with_variable(&PACE, |it| it.slow_step.get());
    step.filter(|it| it.1.elapsed() < STEP_MEMORY).map_or(Duration::ZERO, |it| it.0)
}

/// Adds the round trips of a request to a time limit. On a fast network it adds nothing.
#[must_use]
pub fn paced(limit: Duration) -> Duration {
    limit + REQUEST_ROUND_TRIPS * with_variable(&PACE, |it| it.round_trip.get())
}

/// Limits a wait for other nodes to [`paced`] time.
pub fn paced_timeout<F: IntoFuture>(limit: Duration, future: F) -> Timeout<F::IntoFuture> {
    tokio::time::timeout(paced(limit), future)
}

/// Sleeps for `limit`, and for as long as slow name lookups and handshakes delay new connections meanwhile. It counts in
/// steps, so that a pause of this process does not use up the time of its peers.
pub(crate) async fn connection_time(limit: Duration) {
    let (mut spent, mut step) = (Duration::ZERO, Duration::ZERO);
    while spent < limit.saturating_add(CONNECTION_ROUND_TRIPS * step) {
        sleep(RECONNECT_DELAY_MIN).await;
        step = step.max(slow_step());
        if with_variable(&PACE, |it| Rc::strong_count(&it.first_lookups)) == 1 {
            spent += RECONNECT_DELAY_MIN;
        }
    }
}

/// Limits a wait that includes opening connections. Slow name lookups and handshakes do not count against the limit.
pub async fn while_connecting<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = connection_time(limit) => None,
    }
}
