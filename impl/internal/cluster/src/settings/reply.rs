//! The reply of `/ringleader/settings`.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The cluster's settings, and how each node differs from them.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingsReport {
    /// The generation of the settings. It is 0 until the cluster has recorded them.
    pub generation: u64,
    pub signatures: bool,
    pub encryption: bool,
    /// The id of the cluster's master key.
    pub master_key: Option<String>,
    /// The values of the other settings, by name.
    pub settings: BTreeMap<String, Value>,
    pub nodes: Vec<NodeSettings>,
}

/// The state of one node. Every field except `id` is `None` if the node did not answer.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSettings {
    pub id: u64,
    pub credentials: Option<bool>,
    pub(super) encrypted: Option<bool>,
    pub master_keys: Option<Vec<String>>,
    /// The generation of the settings that the node has stored.
    pub(super) generation: Option<u64>,
    /// The names of the settings that the node applies only after a restart.
    pub needs_restart_for: Option<Vec<String>>,
}
