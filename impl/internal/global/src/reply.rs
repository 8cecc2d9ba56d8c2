//! The reply of `/ringleader/regions`.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The state of one region, and of its replication to the other regions.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionReport {
    pub region: String,
    pub cut: bool,
    pub evacuated: bool,
    /// The number of nodes that did not report their backlog.
    pub silent_nodes: usize,
    /// The replication lag of each other region, by name.
    pub regions: BTreeMap<String, RegionLag>,
}

/// The lag of another region, combined over all nodes of this region. The numbers are optional so
/// that an evacuation does not take a missing member for an empty backlog.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionLag {
    pub endpoints: Vec<String>,
    /// The tables that have a replica in the region.
    pub tables: BTreeSet<String>,
    /// The age of the oldest write that the region lacks.
    pub lag_ms: Option<u64>,
    pub backlog_bytes: Option<u64>,
    /// The number of groups that are copying or resending items.
    pub seeding: Option<u64>,
    pub error: Option<String>,
}
