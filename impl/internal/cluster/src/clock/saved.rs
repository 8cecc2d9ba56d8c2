//! The file `clock.json`, which stores the last time that a node used. At its next start, the node
//! checks the machine's clock against that time.

use super::{is_checked, keeper};
use ringleader_protocols::clock::votes::{Role, Timekeeper};
use ringleader_protocols::clock::{Clock, Reading, agree};
use ringleader_system::{Work, blocking, boot_id, files, since_boot_ms};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

const FILE: &str = "clock.json";

/// How often the file is rewritten if nothing changes apart from the passing of time.
const INTERVAL_MS: i64 = 60_000;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The pause after a write that has failed.
const RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Serialize, Deserialize)]
struct Saved {
    /// The id of the boot in which the file was written. Within the same boot, the monotonic clock
    /// gives the age of the reading.
    boot: Option<String>,
    since_boot_ms: i64,
    reading: Reading,
}

/// Creates a timekeeper from the stored time. If the file cannot be read, the node trusts the
/// machines' clocks.
pub(super) fn load(data_dir: &Path) -> Timekeeper {
    let bytes = files().read(&data_dir.join(FILE)).unwrap_or_default();
    let Ok(saved) = serde_json::from_slice::<Saved>(&bytes) else {
        return Timekeeper::new(Role::Node, None, None);
    };
    if saved.boot.is_some()
        && saved.boot == boot_id()
        && (0..=since_boot_ms()).contains(&saved.since_boot_ms)
    {
        Timekeeper::new(Role::Node, Some(Clock::resume(saved.reading, saved.since_boot_ms)), None)
    } else {
        Timekeeper::new(Role::Node, None, Some(saved.reading))
    }
}

/// Keeps the file up to date. Never returns.
pub(super) async fn keep(data_dir: PathBuf) {
    let mut last: Option<(i64, Clock)> = None;
    loop {
        let now = since_boot_ms();
        let is_stored = |clock: &Clock| {
            last.is_some_and(|(at, stored)| {
                now - at < INTERVAL_MS
                    && agree(stored.offset(), clock.offset())
                    && stored.held_gap().is_some() == clock.held_gap().is_some()
                    && stored.pending_step_ms().is_some() == clock.pending_step_ms().is_some()
            })
        };
        if let Some(clock) = keeper().clock().filter(|it| is_checked() && !is_stored(it)) {
            last = Some((now, clock));
            let saved = Saved { boot: boot_id(), since_boot_ms: now, reading: clock.read(now) };
            let (draft, path) = (data_dir.join(format!("{FILE}.new")), data_dir.join(FILE));
            let directory = data_dir.clone();
            let write = move || {
                files().write(&draft, &serde_json::to_vec(&saved)?)?;
                files().rename(&draft, &path)?;
                files().sync_directory(&directory)
            };
            if let Err(error) = blocking(Work::Write, write).await {
                tracing::warn!(%error, "cannot write {FILE}");
                last = None;
                sleep(RETRY_DELAY).await;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_format_with_and_without_a_pending_step() {
        let start = r#"{"boot":"a","since_boot_ms":9000,"reading":{"unix_ms":500000,"doubt":null"#;
        let pending = r#","step":[200000,4000],"may_lag":true}}"#;
        for (end, step_ms) in [("}}", None), (pending, Some(-300_000))] {
            let text = format!("{start}{end}");
            let saved: Saved = serde_json::from_str(&text).unwrap();
            let clock = Clock::resume(saved.reading, saved.since_boot_ms);
            assert_eq!((clock.offset(), clock.pending_step_ms()), (491_000, step_ms));
            let again = Saved { reading: clock.read(saved.since_boot_ms), ..saved };
            assert_eq!(serde_json::to_string(&again).unwrap(), text);
        }
    }

    #[test]
    fn the_file_keeps_its_format_with_one_gap_and_with_several() {
        let start = r#"{"boot":"a","since_boot_ms":0,"reading":{"unix_ms":9000000,"doubt":[1000000,86400000]"#;
        for (end, last_ms) in [("}}", 8_000_000), (r#","without_last_gap":7000000}}"#, 2_000_000)] {
            let text = format!("{start}{end}");
            let saved: Saved = serde_json::from_str(&text).unwrap();
            let clock = Clock::resume(saved.reading, 0);
            assert_eq!((clock.held_gap(), clock.last_gap()), (Some(8_000_000), Some(last_ms)));
            let again = Saved { reading: clock.read(0), ..saved };
            assert_eq!(serde_json::to_string(&again).unwrap(), text);
        }
    }
}
