//! The replies of `/ringleader/health` and `/ringleader/safe-to-stop`.

use super::probe::Disk;
use ringleader_cluster::open_enum;
use serde::{Deserialize, Serialize};

/// The reply of `/ringleader/health`.
#[derive(Debug, Serialize, Deserialize)]
pub struct HealthReport {
    #[serde(default)]
    pub status: Status,
    /// How many further nodes the cluster can lose and still serve every request.
    pub survives: Option<usize>,
    /// The problems, most severe first. This member has no default, because a document without it
    /// is not a health report.
    pub problems: Vec<Problem>,
    #[serde(default)]
    pub(super) control_plane: ControlPlane,
    #[serde(default)]
    pub nodes: Vec<NodeHealth>,
    #[serde(default)]
    pub drains: Vec<Drain>,
    #[serde(default)]
    pub groups: GroupCounts,
    #[serde(default)]
    pub(super) ring: RingSummary,
}

open_enum! {
    /// The health of the whole cluster, which its most severe problem determines.
    pub enum Status {
        Healthy = "healthy",
        Degraded = "degraded",
        Unavailable = "unavailable",
    }
}

open_enum! {
    pub enum Severity {
        /// Some requests fail.
        Unavailable = "unavailable",
        /// The cluster tolerates fewer failures than it should.
        Degraded = "degraded",
        /// The problem is worth knowing about, but the cluster is still healthy.
        Notice = "notice",
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Problem {
    pub(super) area: String,
    pub(super) kind: String,
    pub severity: Severity,
    pub message: String,
    /// What an operator should do. The text is empty if the node's release reports no remedy.
    pub remedy: String,
}

open_enum! {
    pub(super) enum ControlPlane {
        Up = "up",
        Down = "down",
    }
}

open_enum! {
    /// Whether a node answers.
    pub enum Liveness {
        Live = "live",
        Silent = "silent",
        /// The node is silent together with its zone. Only `/ringleader/cluster` reports this value.
        ZoneSilent = "zone silent",
        Dead = "dead",
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeHealth {
    pub(super) id: u64,
    pub health: Liveness,
    pub(super) ready: bool,
    /// Why the node is not ready.
    pub(super) not_ready: Option<String>,
    pub(super) replicas: usize,
    pub(super) hint_bytes: Option<u64>,
    pub(super) disk: Option<Disk>,
}

/// A node that is draining, and the reasons why the drain has not finished.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Drain {
    pub node: u64,
    pub reasons: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupCounts {
    pub total: usize,
    /// The number of groups without a leader. It is optional so that a command does not take a
    /// missing member for zero.
    pub without_leader: Option<usize>,
    pub short_of_copies: usize,
}

/// The state of the ring of Dynamo mode.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RingSummary {
    pub(super) tables: usize,
    pub(super) nodes: usize,
    pub(super) nodes_down: usize,
    pub(super) transferring: bool,
    pub(super) hint_bytes: u64,
}

/// The reply of `/ringleader/safe-to-stop`. `safe` and `reasons` have no defaults, because a
/// document without them does not answer the question.
#[derive(Debug, Serialize, Deserialize)]
pub struct SafeToStop {
    /// The node in question, or `None` for a router or an invalid query.
    pub node: Option<u64>,
    pub safe: bool,
    /// The reasons why the node must keep running, or why the query was refused.
    pub reasons: Vec<String>,
}
