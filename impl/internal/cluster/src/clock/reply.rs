//! The reply of `/ringleader/clock`.

use serde::{Deserialize, Serialize};

/// The cluster's time, and how each machine's clock differs from that time.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClockReport {
    pub time_ms: u64,
    pub problems: Vec<String>,
    pub nodes: Vec<NodeClock>,
    /// The nodes that have not confirmed the accepted time. Only the reply to a `POST` has this
    /// member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_accepted_by: Option<Vec<u64>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeClock {
    pub id: u64,
    /// How far the machine's clock is ahead of the cluster's time, or `None` if the node did not
    /// answer.
    pub ahead_ms: Option<i64>,
}
