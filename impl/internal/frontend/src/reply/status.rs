//! The reply of `/ringleader/status`.

use ringleader_cluster::open_enum;
use ringleader_system::faults::FaultReport;
use ringleader_wire::cluster::FeatureLevel;
use serde::{Deserialize, Serialize};

/// The response to `GET /ringleader/status`.
///
/// This release always sends `id`, `role`, `log_start`, `members` and the feature levels. They are
/// optional because a command must be able to tell that another release has left them out.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusDocument {
    pub(crate) version: u32,
    pub id: Option<u64>,
    pub term: u64,
    pub role: Option<ReplicaRole>,
    pub leader: Option<u64>,
    pub commit: u64,
    pub applied: u64,
    pub last: u64,
    /// The index of the last entry that has been trimmed from the log.
    pub log_start: Option<u64>,
    /// The ids of the group's members.
    pub members: Option<Vec<u64>>,
    /// The ids of the members that hold a log but no tables.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub log_replicas: Vec<u64>,
    /// The replica that is catching up to become a member. Only a leader reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub learner: Option<u64>,
    #[serde(flatten)]
    pub node: Option<NodeDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) faults: Option<FaultReport>,
    /// The status of each of the node's other home groups, starting with group 1.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Self>,
}

/// The part of the status that describes the node rather than one group.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeDocument {
    pub cluster: Option<String>,
    pub feature_level: Option<FeatureLevel>,
    pub(crate) supported_feature_level: Option<FeatureLevel>,
    pub region: String,
    /// Whether requests must be signed.
    pub signatures: bool,
    /// The address at which other nodes reach this node.
    pub peer_address: Option<String>,
}

open_enum! {
    /// The role of a node's replica in its group.
    pub enum ReplicaRole {
        Leader = "leader",
        Candidate = "candidate",
        Follower = "follower",
        Halted = "halted",
        /// The node holds no replica of the group.
        None = "none",
    }
}
