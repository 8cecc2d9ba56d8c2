//! Suspends the periodic tasks of a hosted group while the group is idle, so that a host with
//! thousands of groups spends no time on those that get no calls.
//!
//! Raft decides among all members when a group sleeps. A group rests soon after that, and is roused
//! when its replica wakes, by a call, or by a message that needs an answer.

use super::service::{Service, State};
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// How long a group goes on after it was last roused. Each of its tasks runs once in this time.
const LINGER: Duration = Duration::from_millis(1500);

/// The factor by which a hosted group's reports and announcements are slower.
const HOSTED_SLOWNESS: u32 = 4;

pub(super) struct Rest {
    begins: Cell<Instant>,
    roused: Notify,
}

impl Rest {
    pub(super) fn new() -> Self {
        Self { begins: Cell::new(Instant::now() + LINGER), roused: Notify::new() }
    }
}

impl<S: State> Service<S> {
    pub(super) fn rouse(&self) {
        let now = Instant::now();
        if self.rest.begins.replace(now + LINGER) <= now {
            self.rest.roused.notify_waiters();
        }
    }

    pub(super) fn is_resting(&self) -> bool {
        self.is_hosted() && self.rest.begins.get() <= Instant::now()
    }

    /// Waits for as long as the group rests.
    pub(super) async fn awake(&self) {
        if self.is_resting() {
            self.rest.roused.notified().await;
        }
    }

    /// Waits for `interval`, and then for as long as the group rests.
    pub(super) async fn pause(&self, interval: Duration) {
        sleep(interval).await;
        self.awake().await;
    }

    /// Lengthens a task's interval for a hosted group, because thousands may be busy at once.
    pub(super) fn eased(&self, interval: Duration) -> Duration {
        if self.is_hosted() { HOSTED_SLOWNESS * interval } else { interval }
    }
}
