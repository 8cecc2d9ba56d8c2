//! `POST /ringleader/members?add=3`: changes the members of a group. `&group=1` names another group than
//! group 0.

use crate::service::groups::Groups;
use hyper::StatusCode;
use ringleader_core::group::{Change, ChangeRefusal};
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_node::ChangeOutcome;
use ringleader_replica::Refusal;
use serde::Serialize;
use std::time::Duration;
use tokio::time::timeout;

/// After this the client is told that the change has begun: a learner may take hours to catch up.
const WAIT: Duration = Duration::from_secs(20);

/// How a change stands.
#[derive(Debug, Serialize)]
struct Document {
    version: u32,
    /// `done`, `begun`, `refused`, `not leader`, `unknown`, or `not understood`.
    outcome: &'static str,
    /// Why, if it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// Who leads, as far as this node knows.
    leader: Option<u8>,
    /// The members, if the leader refused the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    members: Option<Vec<u8>>,
    /// Whether a refusal will pass by itself.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    retry: bool,
}

/// Begins what the query of the request says, and waits a while.
pub(super) async fn answer(
    groups: &Groups,
    query: Option<&str>,
    authorized: Result<(), String>,
) -> (StatusCode, String) {
    let asked = query.and_then(change_in);
    let part = asked.and_then(|(_, group)| groups.all().get(group));
    let node = &part.unwrap_or(&groups.all()[0]).node;
    let document = |outcome, reason| Document {
        version: 1,
        outcome,
        reason,
        leader: node.status().leader.map(|it| it.0),
        members: None,
        retry: false,
    };
    let (status, document) = if let Err(reason) = authorized {
        (StatusCode::FORBIDDEN, document("refused", Some(reason)))
    } else if let (Some((change, _)), Some(_)) = (asked, part) {
        tracing::info!(?change, "asked to change the members");
        match timeout(WAIT, node.change(change)).await {
            Err(_) => (StatusCode::ACCEPTED, document("begun", None)),
            Ok(ChangeOutcome::Done) => (StatusCode::OK, document("done", None)),
            Ok(ChangeOutcome::NotLeader { .. }) => {
                (StatusCode::MISDIRECTED_REQUEST, document("not leader", None))
            }
            Ok(ChangeOutcome::Refused(why)) => {
                let members = matches!(why, Refusal::Change(_))
                    .then(|| node.status().voters.iter().map(|it| it.0).collect());
                let retry = matches!(why, Refusal::Change(it) if it != ChangeRefusal::NoChange);
                (
                    StatusCode::CONFLICT,
                    Document { members, retry, ..document("refused", Some(why.to_string())) },
                )
            }
            Ok(ChangeOutcome::Unknown) => {
                (StatusCode::INTERNAL_SERVER_ERROR, document("unknown", None))
            }
        }
    } else {
        let (ids, groups) = (ReplicaSet::IDS, groups.all().len());
        let reason = format!(
            "a query of add=ID or remove=ID with an id below {ids}, and maybe group=N with N below {groups}"
        );
        (StatusCode::BAD_REQUEST, document("not understood", Some(reason)))
    };
    (status, serde_json::to_string(&document).expect("numbers and names are JSON"))
}

/// The change that a query asks for, and of which group.
fn change_in(query: &str) -> Option<(Change, usize)> {
    let (change, group) = match query.split_once("&group=") {
        Some((change, group)) => (change, group.parse().ok()?),
        None => (query, 0),
    };
    let (verb, id) = change.split_once('=')?;
    let id = id.parse().ok().filter(|&id| id < ReplicaSet::IDS).map(ReplicaId)?;
    match verb {
        "add" => Some((Change::Add(id), group)),
        "remove" => Some((Change::Remove(id), group)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_names_one_change() {
        assert_eq!(change_in("add=3"), Some((Change::Add(ReplicaId(3)), 0)));
        assert_eq!(change_in("remove=0&group=2"), Some((Change::Remove(ReplicaId(0)), 2)));
        for query in
            ["", "add", "add=", "add=64", "add=-1", "add=3&remove=1", "add=1&group=x", "swap=1"]
        {
            assert_eq!(change_in(query), None, "{query}");
        }
    }
}
