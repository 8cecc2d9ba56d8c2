//! Logs slow API calls.
//!
//! The node separately logs slow requests to groups. That log misses a call that waits before or
//! between such requests, as all calls do while the protocol thread is busy.

use ringleader_node::limits::{SLOW_REQUEST, SLOW_REQUEST_LOG_INTERVAL};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The operations that are always expected to be quick. A scan or a restore may be slow by its nature.
const QUICK_OPERATIONS: [&str; 4] = ["GetItem", "PutItem", "UpdateItem", "DeleteItem"];

/// A rate limiter that allows one log line per interval across all threads.
#[derive(Debug, Default)]
pub(super) struct SlowCalls {
    logged_at: Mutex<Option<Instant>>,
}

impl SlowCalls {
    /// Logs a finished call if it was slow and the rate limit allows another line.
    pub(super) fn note(&self, operation: &'static str, took: Duration) {
        if self.is_due(operation, took, Instant::now) {
            // Use the same target as the log line about slow requests to groups, so that one filter
            // turns both off.
            tracing::info!(
                target: "ringleader_node::waits",
                operation,
                total_ms = took.as_millis(),
                "a call was slow"
            );
        }
    }

    fn is_due(&self, operation: &str, took: Duration, now: impl FnOnce() -> Instant) -> bool {
        if took < SLOW_REQUEST || !QUICK_OPERATIONS.contains(&operation) {
            return false;
        }
        let mut logged_at = self.logged_at.lock().unwrap_or_else(PoisonError::into_inner);
        let now = now();
        let is_due = logged_at.is_none_or(|at| at + SLOW_REQUEST_LOG_INTERVAL <= now);
        if is_due {
            *logged_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_slow_single_item_call_of_an_interval_is_logged() {
        let (calls, start) = (SlowCalls::default(), Instant::now());
        assert!(!calls.is_due("PutItem", SLOW_REQUEST / 2, || start));
        assert!(!calls.is_due("Scan", SLOW_REQUEST, || start));
        assert!(calls.is_due("PutItem", SLOW_REQUEST, || start));
        assert!(!calls.is_due("GetItem", SLOW_REQUEST, || start + SLOW_REQUEST_LOG_INTERVAL / 2));
        assert!(calls.is_due("GetItem", SLOW_REQUEST, || start + SLOW_REQUEST_LOG_INTERVAL));
    }
}
