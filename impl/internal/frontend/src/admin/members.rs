//! `POST /ringleader/members?add=3`: changes the members of a group. `&group=1` selects a group
//! other than group 0.
//!
//! At first, the leader of a home group makes the change itself. Once the control plane has had to
//! heal or drain the group, it manages the group's members. From then on the control plane makes
//! the change, and any node accepts the request.

use super::query::Query;
use crate::reply::members::Document;
use hyper::StatusCode;
use ringleader_cluster::control::messages::{Request, Response};
use ringleader_cluster::control::{ASK_TIMEOUT, Registry};
use ringleader_cluster::reply::Outcome;
use ringleader_cluster::service::Service;
use ringleader_core::group::{Change, ChangeRefusal};
use ringleader_node::ChangeOutcome;
use ringleader_protocols::control::{self, GroupRecord, Task};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::Refusal;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a request waits for the change to finish before it answers `begun`. A learner may take
/// hours to catch up.
const WAIT: Duration = Duration::from_secs(20);

/// The membership change that a query requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Asked {
    group: GroupId,
    node: NodeId,
    is_add: bool,
}

/// Starts the change that the query requests, and waits up to `WAIT` for it to finish.
pub(super) async fn answer(
    service: &Service,
    query: &Query,
    authorized: Result<(), String>,
) -> (StatusCode, String) {
    let homes = super::homes(service).count();
    let asked = asked_in(query).filter(|it| super::homes(service).any(|home| home == it.group));
    let (status, mut document) = match (authorized, asked) {
        (Err(reason), _) => (StatusCode::FORBIDDEN, Document::new(Outcome::Refused, Some(reason))),
        (Ok(()), None) => {
            let reason =
                format!("a query of add=ID or remove=ID, and maybe group=N with N below {homes}");
            (StatusCode::BAD_REQUEST, Document::new(Outcome::NotUnderstood, Some(reason)))
        }
        (Ok(()), Some(asked)) => {
            tracing::info!(?asked, "asked to change the members");
            let changed = timeout(WAIT, change(service, asked)).await;
            changed.unwrap_or((StatusCode::ACCEPTED, Document::new(Outcome::Begun, None)))
        }
    };
    document.leader = service.node.leader(asked.map_or(GroupId(0), |it| it.group)).map(|it| it.0);
    (status, serde_json::to_string(&document).expect("numbers and names are JSON"))
}

async fn change(service: &Service, asked: Asked) -> (StatusCode, Document) {
    let Service { node, registry, .. } = service;
    let has_peer_list =
        node.report(asked.group).and_then(|it| it.roster).is_some_and(|it| it.version > 0);
    let answer = if has_peer_list || registry.group(asked.group).is_some_and(|it| it.is_managed()) {
        change_by_control_plane(registry, asked).await
    } else {
        change_here(service, asked).await
    };
    if answer.0 == StatusCode::OK && asked.group == GroupId(0) && registry.revision() > 0 {
        // Wait until the control group has made the same change, because the operator may switch
        // the node off next. The wait is limited, so that a control group that is down does not
        // keep the operator from changing the other groups.
        let follows = |control: &GroupRecord| {
            control.task == Task::Idle && nodes(control).contains(&asked.node) == asked.is_add
        };
        let _ = timeout(ASK_TIMEOUT, until(registry, GroupId::CONTROL, follows)).await;
    }
    answer
}

async fn change_here(service: &Service, asked: Asked) -> (StatusCode, Document) {
    let Some(slot) = asked.node.configured() else {
        let reason =
            "a node that has joined gets replicas by itself, and leaves by `ringleader drain`";
        return (
            StatusCode::BAD_REQUEST,
            Document::new(Outcome::NotUnderstood, Some(reason.to_owned())),
        );
    };
    let change = if asked.is_add { Change::Add(slot) } else { Change::Remove(slot) };
    match service.node.group(asked.group, &[]).handle.change(change).await {
        ChangeOutcome::Done => (StatusCode::OK, Document::new(Outcome::Done, None)),
        ChangeOutcome::NotLeader { .. } => {
            (StatusCode::MISDIRECTED_REQUEST, Document::new(Outcome::NotLeader, None))
        }
        ChangeOutcome::Refused(why) => {
            let report =
                service.node.report(asked.group).filter(|_| matches!(why, Refusal::Change(_)));
            let members = report.map(|it| it.status.voters.iter().map(|it| it.0.into()).collect());
            let retry = matches!(why, Refusal::Change(it) if it != ChangeRefusal::NoChange);
            let document = Document::new(Outcome::Refused, Some(why.to_string()));
            (StatusCode::CONFLICT, Document { members, retry, ..document })
        }
        ChangeOutcome::Unknown => {
            (StatusCode::INTERNAL_SERVER_ERROR, Document::new(Outcome::Unknown, None))
        }
    }
}

async fn change_by_control_plane(registry: &Registry, asked: Asked) -> (StatusCode, Document) {
    let Asked { group, node, is_add } = asked;
    loop {
        match registry
            .ask(&Request::SetMember { group, node, is_member: is_add }, ASK_TIMEOUT)
            .await
        {
            Some(Response::Refused(control::Refusal::NoChange)) => {
                return (StatusCode::OK, Document::new(Outcome::Done, None));
            }
            // Wait until the group is idle and ask again. The next answer shows whether the change
            // has succeeded.
            Some(Response::Done | Response::Refused(control::Refusal::Busy)) => {
                until(registry, group, |it| it.task == Task::Idle).await;
            }
            Some(Response::Refused(why)) => {
                return (
                    StatusCode::CONFLICT,
                    Document::new(Outcome::Refused, Some(why.to_string())),
                );
            }
            _ => return (StatusCode::INTERNAL_SERVER_ERROR, Document::new(Outcome::Unknown, None)),
        }
    }
}

fn nodes(group: &GroupRecord) -> BTreeSet<NodeId> {
    group.roster.members.iter().map(|it| it.node).collect()
}

/// Waits until the control plane's record of a group passes a test.
async fn until(registry: &Registry, group: GroupId, test: impl Fn(&GroupRecord) -> bool) {
    loop {
        sleep(POLL_INTERVAL).await;
        if registry.refresh().await && registry.group(group).is_some_and(|it| test(&it)) {
            return;
        }
    }
}

fn asked_in(query: &Query) -> Option<Asked> {
    let (verb, node, group) = match query.pairs()[..] {
        [(verb, Some(node))] => (verb, node, 0),
        [(verb, Some(node)), ("group", Some(group))] => (verb, node, group.parse().ok()?),
        _ => return None,
    };
    let is_add = ["remove", "add"].iter().position(|&it| it == verb)? == 1;
    Some(Asked { group: GroupId(group), node: NodeId(node.parse().ok()?), is_add })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_names_one_change() {
        let asked_in = |text| asked_in(&Query::parse(text).unwrap());
        let asked =
            |group, node, is_add| Some(Asked { group: GroupId(group), node: NodeId(node), is_add });
        assert_eq!(asked_in("add=3"), asked(0, 3, true));
        assert_eq!(asked_in("remove=0&group=2"), asked(2, 0, false));
        for query in ["", "add", "add=", "add=-1", "add=3&remove=1", "add=1&group=x", "swap=1"] {
            assert_eq!(asked_in(query), None, "{query}");
        }
    }
}
