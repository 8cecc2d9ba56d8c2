//! Keeps a new cluster from acknowledging writes before it has its copies.
//!
//! One node founds a cluster, and the others then join it. If `init` has found several nodes, the
//! control plane's first update therefore stores the value [`KEY`], which the planner deletes once
//! the groups have grown. While the value exists, no node is ready, no table can be created, and
//! the control plane stores nothing but the cluster's settings. A cluster without tables has no
//! other writes, so the path of a put needs no check.

use super::Registry;
use super::messages::{decode, encode};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_protocols::control::{Planner, State};
use ringleader_system::paced_timeout;
use std::time::Duration;

/// The key of the value that holds the number of nodes that `init` has found.
const KEY: &str = "founding";

/// How long a request waits for the founding to end, which normally takes less.
const WAIT_MAX: Duration = Duration::from_secs(8);

const REASON: &str = "the new cluster does not have its copies yet; start its other nodes, or lower `copies` with \
                      `ringleader settings --set copies=N`";

/// Returns the number of nodes with which the cluster is meant to begin, until the founding ends.
pub(super) fn awaited(state: &State) -> Option<usize> {
    decode::<u8>(state.values.get(KEY)?.bytes.as_deref()?).map(usize::from)
}

/// Begins the founding if this is the cluster's first planner, and the cluster has several founders.
pub(super) fn begin(planner: &mut Planner, founders: u8) {
    if founders > 1 && planner.state().counters.revision == 0 {
        let bytes = Some(encode(&founders).into());
        planner.put(KEY.to_owned(), 0, bytes).expect("the first state has no values");
    }
}

/// Ends the founding once the groups have their copies.
pub(super) fn advance(planner: &mut Planner) {
    if awaited(planner.state()).is_some_and(|it| planner.has_first_copies(it)) {
        let version = planner.state().values[KEY].version;
        // This is refused within the update that has stored the value, and then repeated.
        let _ = planner.put(KEY.to_owned(), version, None);
    }
}

impl Registry {
    /// Fails while the cluster may still be waiting for its first copies.
    pub fn check_founded(&self) -> Result<(), &'static str> {
        if self.revision() == 0 && self.may_be_founding().get() {
            return Err("this process waits for the control plane");
        }
        if self.version(KEY) == 0 { Ok(()) } else { Err(REASON) }
    }

    /// Waits briefly for a new cluster to get its copies, and fails if it has not.
    pub async fn await_founded(&self) -> Result<(), ApiError> {
        if self.check_founded().is_err() {
            let mut changes = self.changes();
            let waiting =
                async { while self.check_founded().is_err() && changes.changed().await.is_ok() {} };
            let _ = paced_timeout(WAIT_MAX, waiting).await;
        }
        self.check_founded().map_err(|it| ApiError::new(ErrorKind::ServiceUnavailable, it))
    }
}
