//! Histograms of how long requests wait in each stage, and of how long log commits take.

use ringleader_node::waits::{Histogram, Wait, Waits};
use std::fmt::Write as _;
use std::time::Duration;

const WAITS: &str = "ringleader_wait_seconds";
const LOG_SYNCS: &str = "ringleader_log_sync_seconds";
const BUSY: &str = "ringleader_protocol_thread_cpu_seconds_total";

/// Returns the histograms in Prometheus's text format. A router has no log, and so no histogram of its commits.
pub(crate) fn text(waits: &Waits, has_log: bool) -> String {
    let mut text = header(WAITS, "How long the requests to groups have waited in each stage.");
    for (kind, histograms) in [("write", &waits.writes), ("read", &waits.reads)] {
        for (wait, histogram) in Wait::ALL.into_iter().zip(histograms) {
            text += &series(WAITS, &format!(r#"kind="{kind}",stage="{}""#, wait.name()), histogram);
        }
    }
    if has_log {
        text += "\n";
        text += &header(LOG_SYNCS, "How long the commits of this node's log have taken.");
        text += &series(LOG_SYNCS, "", &waits.log_syncs);
    }
    if let Some(busy) = waits.thread_cpu_time {
        let help = "The CPU time of the thread that runs the groups and evaluates all calls.";
        let seconds = busy.as_secs_f64();
        // Writing to a string cannot fail.
        let _ = writeln!(text, "\n# HELP {BUSY} {help}\n# TYPE {BUSY} counter\n{BUSY} {seconds}");
    }
    text + "\n"
}

fn header(name: &str, help: &str) -> String {
    format!("# HELP {name} {help}\n# TYPE {name} histogram\n")
}

fn series(name: &str, labels: &str, histogram: &Histogram) -> String {
    let seconds = |micros| Duration::from_micros(micros).as_secs_f64().to_string();
    let bounds = Histogram::BOUNDS_MICROS.into_iter().map(seconds).chain(["+Inf".to_owned()]);
    let (comma, braced) =
        if labels.is_empty() { ("", String::new()) } else { (",", format!("{{{labels}}}")) };
    let (mut text, mut count) = (String::new(), 0);
    // Writing to a string cannot fail.
    for (bound, in_bucket) in bounds.zip(histogram.counts) {
        count += in_bucket;
        let _ = writeln!(text, r#"{name}_bucket{{{labels}{comma}le="{bound}"}} {count}"#);
    }
    let _ = writeln!(text, "{name}_sum{braced} {}", seconds(histogram.sum_micros));
    let _ = writeln!(text, "{name}_count{braced} {count}");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_only_a_node_has_a_log() {
        let mut waits = Waits::default();
        let syncs = &mut waits.writes[Wait::LogSync as usize];
        (syncs.counts[0], syncs.counts[2], syncs.sum_micros) = (1, 2, 1_900);
        waits.thread_cpu_time = Some(Duration::from_millis(1_500));
        let of_node = text(&waits, true);
        for line in [
            r#"ringleader_wait_seconds_bucket{kind="write",stage="log_sync",le="0.0005"} 1"#,
            r#"ringleader_wait_seconds_bucket{kind="write",stage="log_sync",le="+Inf"} 3"#,
            r#"ringleader_wait_seconds_sum{kind="write",stage="log_sync"} 0.0019"#,
            r#"ringleader_log_sync_seconds_bucket{le="0.001"} 0"#,
            "ringleader_log_sync_seconds_count 0",
            "ringleader_protocol_thread_cpu_seconds_total 1.5",
        ] {
            assert!(of_node.lines().any(|it| it == line), "{line} is not in\n{of_node}");
        }
        assert!(!text(&waits, false).contains(LOG_SYNCS));
    }
}
