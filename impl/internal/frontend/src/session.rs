//! Session tokens in requests and answers.
//!
//! A request with a token gets a [`Tracker`], which the router and the cache keep up to date. Other
//! requests are not tracked. Their responses all carry the same *untracked* token, which says that
//! the client may have seen anything. A session that starts with that token reads from the leaders
//! first.

use super::state::Server;
use ringleader_access::Caller;
use ringleader_api::session::{self, SessionToken};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_cluster::router::Tracker;
use ringleader_wire::cluster::ClusterId;
use std::rc::Rc;

impl Server {
    fn cluster_hash(&self) -> Option<u64> {
        self.service.node.cluster().identity().cluster.map(ClusterId::folded)
    }

    /// Parses a request's session token, and returns a tracker for it.
    pub(super) fn begin_session(&self, text: &str) -> Result<Rc<Tracker>, ApiError> {
        let cluster = self.cluster_hash().ok_or_else(|| {
            let message = "Session tokens need the cluster's id, which this node does not know yet";
            ApiError::new(ErrorKind::ServiceUnavailable, message)
        })?;
        session::parse(cluster, text).map(|it| Tracker::new(it.in_era(self.service.registry.era())))
    }

    /// Returns the encoded session token for the response to a tracked request.
    pub(super) fn session_token(&self, tracker: &Tracker) -> String {
        let token = tracker.token().in_era(self.service.registry.era());
        session::encode(self.cluster_hash().unwrap_or_default(), &token)
    }

    /// Publishes the token for untracked requests to all threads, once the cluster has an id.
    pub(super) fn publish_untracked_token(&self) {
        if self.shared.untracked_token.get().is_none()
            && let Some(cluster) = self.cluster_hash()
        {
            self.shared
                .untracked_token
                .get_or_init(|| session::encode(cluster, &SessionToken::UNTRACKED));
        }
    }
}

/// Finishes the tracking of a request. A stream record, a table description or a missing table
/// reveals state that has no log position. After such a response, the session's next reads must go
/// to the leaders.
pub(super) fn conclude(caller: &Caller, is_on_items: bool, error: Option<&ApiError>) {
    let is_missing = error.is_some_and(|it| it.kind() == ErrorKind::ResourceNotFound);
    if let Some(tracker) = &caller.session
        && (is_missing || !is_on_items)
    {
        tracker.see_all(&SessionToken::UNTRACKED);
    }
}
