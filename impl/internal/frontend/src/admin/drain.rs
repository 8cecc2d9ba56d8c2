//! `POST /ringleader/drain?node=3`: starts to move all replicas off a node. With `&cancel`, makes
//! the node active again.

use super::partitions::no_control_plane;
use super::query::Query;
use hyper::StatusCode;
use ringleader_cluster::control::messages::{Request, Response};
use ringleader_cluster::control::{ASK_TIMEOUT, Registry};
use ringleader_cluster::reply::{self, Outcome, Refused};
use ringleader_protocols::host::NodeId;
use serde::Serialize;

/// The reply to a request that the control plane has accepted.
#[derive(Serialize)]
struct Accepted {
    outcome: Outcome,
}

pub(super) async fn answer(registry: &Registry, query: &Query) -> (StatusCode, String) {
    let refused = |status, outcome, reason: String| {
        (status, reply::body(&Refused::with_outcome(outcome, reason)))
    };
    let Some((node, cancel)) = drain_in(query) else {
        let reason = "a query of node=ID, and maybe &cancel".to_owned();
        return refused(StatusCode::BAD_REQUEST, Outcome::NotUnderstood, reason);
    };
    if cancel && ringleader_cluster::recovery::is_fenced(registry, node) {
        let reason = format!("node {node} is fenced; start an empty node with --join instead");
        return refused(StatusCode::CONFLICT, Outcome::Refused, reason);
    }
    match registry.ask(&Request::Drain { node, cancel }, ASK_TIMEOUT).await {
        Some(Response::Done) => {
            let outcome = if cancel { Outcome::Done } else { Outcome::Begun };
            (StatusCode::OK, reply::body(&Accepted { outcome }))
        }
        Some(Response::Refused(why)) => {
            refused(StatusCode::CONFLICT, Outcome::Refused, why.to_string())
        }
        _ => (StatusCode::SERVICE_UNAVAILABLE, no_control_plane()),
    }
}

/// Parses a query into the node's id and whether the drain is to be canceled.
fn drain_in(query: &Query) -> Option<(NodeId, bool)> {
    let (node, cancel) = match query.pairs()[..] {
        [("node", Some(node))] => (node, false),
        [("node", Some(node)), ("cancel", None)] => (node, true),
        _ => return None,
    };
    Some((NodeId(node.parse().ok()?), cancel))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_names_one_node() {
        let drain_in = |text| drain_in(&Query::parse(text).unwrap());
        assert_eq!(drain_in("node=64"), Some((NodeId(64), false)));
        assert_eq!(drain_in("node=0&cancel"), Some((NodeId(0), true)));
        for query in ["", "node=", "node=-1", "node=1&node=2", "cancel"] {
            assert_eq!(drain_in(query), None, "{query}");
        }
    }
}
