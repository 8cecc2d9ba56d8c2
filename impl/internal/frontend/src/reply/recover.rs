//! The reply of `POST /ringleader/recover`. The reply of a `GET` is the recovery's `Progress`.

use ringleader_cluster::recovery::Plan;
use ringleader_cluster::reply::Outcome;
use serde::{Deserialize, Serialize};

/// The plan of a recovery, and whether the recovery has begun.
#[derive(Debug, Serialize, Deserialize)]
pub struct Planned {
    /// `planned`, `begun`, or `not needed`.
    #[serde(default)]
    pub outcome: Outcome,
    pub plan: Plan,
}
