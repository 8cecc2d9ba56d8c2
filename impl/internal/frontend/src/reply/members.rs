//! The reply of `/ringleader/members`.

use ringleader_cluster::reply::Outcome;
use serde::{Deserialize, Serialize};

/// The response, which describes the state of a change.
#[derive(Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Document {
    pub(crate) version: u32,
    /// `done`, `begun`, `refused`, `not leader`, `unknown`, or `not understood`.
    pub outcome: Outcome,
    /// The reason for a refusal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The group's leader, as far as this node knows.
    pub leader: Option<u64>,
    /// The members, if the leader refused the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<u64>>,
    /// Whether a refusal is temporary, so that a retry may succeed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub retry: bool,
}

impl Document {
    pub fn new(outcome: Outcome, reason: Option<String>) -> Self {
        Self { version: 1, outcome, reason, leader: None, members: None, retry: false }
    }
}

impl Default for Document {
    fn default() -> Self {
        Self::new(Outcome::Unknown, None)
    }
}
