//! The cluster's [`History`], and the results of its consistency checks. The control plane stores
//! both as JSON values.

use super::messages::{Request, Response};
use super::{ASK_TIMEOUT, Registry};
use ringleader_protocols::history::{Era, History, Mark};
use serde::{Deserialize, Serialize};

pub(super) const HISTORY: &str = "cluster/history";
pub const CHECKED: &str = "cluster/checked";

/// The contents of the control plane's value [`HISTORY`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Recorded {
    pub history: History,
    /// When the present era began, in milliseconds since 1970.
    pub began_ms: u64,
}

impl Recorded {
    /// Decodes the value. Returns the default if the value is missing, as it is in a cluster of an
    /// earlier release.
    pub(super) fn of(bytes: Option<&[u8]>) -> Self {
        bytes.and_then(|it| serde_json::from_slice(it).ok()).unwrap_or_default()
    }

    /// Adds the run of a new control leader to the history, and returns the encoded value.
    pub(super) fn begin_run(&mut self, id: u64, revision: u64, is_cold_start: bool) -> Vec<u8> {
        self.history.begin_run(id, revision, is_cold_start);
        if self.history.branch == id {
            self.began_ms = crate::clock::unix_ms();
        }
        serde_json::to_vec(self).expect("numbers are JSON")
    }
}

/// The kind of data that a check has compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Compared {
    Replicas,
    Index,
    Region,
}

/// A difference that a check has found. It names no item, because any client may read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: Compared,
    /// The name of the table, or the id of the group.
    pub subject: String,
    pub message: String,
    pub is_mended: bool,
}

/// The contents of the control plane's value [`CHECKED`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Checked {
    /// The era and the cold start that the last comparison of indexes and regions covers. The
    /// comparison was made after both began.
    pub covers: (Era, u64),
    /// When the last full check ended, in milliseconds since 1970.
    pub finished_ms: u64,
    pub findings: Vec<Finding>,
}

impl Registry {
    /// Returns the cluster's era according to the cache.
    pub fn era(&self) -> Era {
        Era::of(self.revision())
    }

    pub fn checked(&self) -> Checked {
        self.value(CHECKED).and_then(|it| serde_json::from_slice(&it.1).ok()).unwrap_or_default()
    }

    /// Returns the current era and cold start, which [`Checked::covers`] equals when the checks are
    /// up to date.
    pub fn to_be_covered(&self) -> (Era, u64) {
        (self.era(), self.recorded().history.cold_start)
    }

    /// Returns whether indexes and regions still have to be compared after the last rollback, or
    /// after the last time that all nodes were stopped.
    pub fn may_have_gone_back(&self) -> bool {
        self.checked().covers != self.to_be_covered()
    }

    /// Returns whether the cluster has been rolled back and its indexes and regions have not been
    /// rebuilt yet.
    pub fn is_rebuilding(&self) -> bool {
        self.checked().covers.0 < self.era()
    }

    /// Asks the control plane to check `mark`, another cluster's record of this cluster's history,
    /// for evidence of a rollback. Returns a mark of the current state. On success, the cache is up
    /// to date.
    pub async fn vouch(&self, mark: Option<Mark>) -> Option<Mark> {
        let Response::Vouched(now) = self.ask(&Request::Vouch(mark), ASK_TIMEOUT).await? else {
            return None;
        };
        self.refresh().await.then_some(now)
    }

    /// Asks the control plane to end an era in which a rollback was detected. Returns whether a
    /// later era has begun.
    pub async fn end_era(&self, era: Era) -> bool {
        matches!(self.ask(&Request::EndEra(era), ASK_TIMEOUT).await, Some(Response::Done))
            && self.refresh().await
    }
}
