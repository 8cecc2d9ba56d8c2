//! Time limits that adapt to the network's latency.
//!
//! The time constants of nodes and servers assume a round trip of a few milliseconds. A wait for
//! another node is extended by the round-trip times that this process has measured, so that it does
//! not time out before the answer could have arrived.

use super::with_variable;
use crate::limits::{RECONNECT_DELAY_MIN, ROUND_TRIP_MIN};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, Timeout, sleep};

/// The round trips that a request may need: one to a wrongly guessed node, one to the leader, one
/// for a replication round that is already under way, and one for the request's own round.
const REQUEST_ROUND_TRIPS: u32 = 4;

/// The round trips that a process needs to establish a link: it asks a seed, checks the announced
/// address, and connects over TLS.
const CONNECTION_ROUND_TRIPS: u32 = 16;

/// The cap on the measured duration of one handshake step. A measurement is also forgotten after
/// `STEP_MEMORY`. Both limits exist because a step may have waited for a paused process rather than
/// for the network.
const STEP_MAX: Duration = Duration::from_millis(500);
const STEP_MEMORY: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Pace {
    /// The longest round-trip time to a connected peer, or zero if no link is slow.
    round_trip: Cell<Duration>,
    /// The slowest recent step of a handshake, and when it ended.
    slow_step: Cell<Option<(Duration, Instant)>>,
    /// A counter of the first lookups in progress: each [`FirstLookup`] holds a clone.
    first_lookups: Rc<()>,
}

thread_local! {
    static PACE: Pace = Pace::default();
}

/// A guard that exists while a task waits for the first lookup of a name.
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

/// Extends a time limit by the round trips that a request may need. On a fast network, the limit is
/// unchanged.
#[must_use]
pub fn paced(limit: Duration) -> Duration {
    limit + REQUEST_ROUND_TRIPS * with_variable(&PACE, |it| it.round_trip.get())
}

/// Applies a timeout, extended by [`paced`], to a future that waits for other nodes.
pub fn paced_timeout<F: IntoFuture>(limit: Duration, future: F) -> Timeout<F::IntoFuture> {
    tokio::time::timeout(paced(limit), future)
}

/// Sleeps for `limit`, plus the time by which slow name lookups and handshakes delay new
/// connections in the meantime. The time is counted in short steps, so that a pause of this process
/// does not use up the time that its peers are given.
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

/// Applies a timeout to a future that opens connections, and returns `None` if it expires. Slow
/// name lookups and handshakes do not count against the limit.
pub async fn while_connecting<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = connection_time(limit) => None,
    }
}
