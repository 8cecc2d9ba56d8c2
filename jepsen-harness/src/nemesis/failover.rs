//! Holds a fault until another node has taken over from its victim.
//!
//! Most bugs of replicated systems show only at a failover. A fault that is healed before the other
//! nodes have noticed it tests nothing of that, however long the run is.

use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::injection::FaultTarget;
use crate::recorder::Histories;

const POLL: Duration = Duration::from_millis(40);

/// Whether another node took over from the node that a fault had put out of service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Failover {
    /// The victim was the leader, and `node` was found to lead this long after the fault struck.
    Happened { node: usize, after_ms: u64 },
    /// The fault ended without a failover. The text says what was seen.
    Missed(String),
    /// The harness did not wait for a failover. The text says why.
    NotAwaited(&'static str),
}

impl Failover {
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Happened { node, after_ms } => {
                format!("node {node} took over after {after_ms} ms")
            }
            Self::Missed(seen) => format!("no failover: {seen}"),
            Self::NotAwaited(reason) => format!("no failover awaited: {reason}"),
        }
    }
}

/// A node that a fault has put out of service.
#[derive(Clone, Copy)]
pub(super) struct Outage {
    pub(super) victim: usize,
    /// Whether the victim is known to have been the leader.
    pub(super) has_led: bool,
    pub(super) struck_ns: u64,
}

impl Outage {
    /// Waits until another node has acknowledged a write that began during the outage, and until
    /// another node leads if the victim did. Returns `None` if the other nodes serve and the victim
    /// is not known to have led.
    pub(super) async fn await_failover(
        self,
        target: &mut impl FaultTarget,
        histories: &Histories,
        deadline: Instant,
    ) -> anyhow::Result<Option<Failover>> {
        let elapsed_ms = || (histories.now() - self.struck_ns) / 1_000_000;
        loop {
            let is_last = Instant::now() >= deadline;
            let activity = histories.activity();
            let writer = activity.writer_since(self.struck_ns, self.victim);
            // A run that has recorded no write at all offers nothing to wait for.
            let is_served = writer.is_some() || !activity.has_written();
            if is_served && !self.has_led {
                return Ok(None);
            }
            if is_served && let Some(node) = target.other_leader(self.victim).await? {
                return Ok(Some(Failover::Happened { node, after_ms: elapsed_ms() }));
            }
            if is_last {
                let seen = match writer {
                    None if !is_served => "no other node acknowledged a write",
                    Some(_) | None => "no other node became the leader",
                };
                return Ok(Some(Failover::Missed(format!("{seen} within {} ms", elapsed_ms()))));
            }
            sleep(POLL).await;
        }
    }
}
