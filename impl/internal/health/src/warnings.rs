//! Logs the problems that persist, and logs when they end.

use super::reply::{Problem, Severity};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long a problem must last before it is logged. The problems that an election or a split
/// causes end sooner.
const DELAY: Duration = Duration::from_secs(3);

/// How often a problem is logged again while it lasts.
const REPEAT_INTERVAL: Duration = Duration::from_mins(1);

/// For each kind of current problem: when to log it next, and whether it has been logged yet.
#[derive(Default)]
pub(super) struct Warnings(BTreeMap<String, (Instant, bool)>);

impl Warnings {
    pub(super) fn log(&mut self, problems: Vec<Problem>) {
        let (now, mut earlier) = (Instant::now(), std::mem::take(&mut self.0));
        for Problem { area, kind, severity, message, remedy } in problems {
            let mut state = earlier.remove(&kind).unwrap_or((now + DELAY, false));
            if now >= state.0 {
                state = (now + REPEAT_INTERVAL, true);
                if severity != Severity::Notice
                    || area == "clock"
                    || matches!(kind.as_str(), "disk_low" | "hints" | "certificate_expiring")
                {
                    tracing::warn!(kind, detail = message, remedy, "health problem");
                } else {
                    tracing::info!(kind, detail = message, "health notice");
                }
            }
            self.0.insert(kind, state);
        }
        for (kind, _) in earlier.into_iter().filter(|(_, (_, was_logged))| *was_logged) {
            tracing::info!(kind, "health problem has ended");
        }
    }
}
