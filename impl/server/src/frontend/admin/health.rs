//! The liveness and readiness probes.
//!
//! | path | 200 says | otherwise |
//! |---|---|---|
//! | `GET /livez` | the thread that serves requests runs, and no replica has stopped | 503: look why it stopped |
//! | `GET /readyz` | requests that come here have a leader to go to | 503: send clients elsewhere meanwhile |

use crate::service::Service;
use hyper::StatusCode;
use ringleader_replica::{Role, Status};

const STOPPED: (StatusCode, &str) =
    (StatusCode::SERVICE_UNAVAILABLE, "the replica has stopped: an invariant is broken");

/// Whether a replica outside the home groups has stopped: of a partition, or of the control plane.
pub(super) fn has_halted_partition(service: &Service) -> bool {
    service.node.with_host(|host| host.halted().any(|group| !group.is_home())) == Some(true)
}

/// The liveness of the node: none of its replicas has stopped.
pub(super) fn of_life(service: &Service) -> (StatusCode, &'static str) {
    if has_halted_partition(service) {
        return STOPPED;
    }
    let reports = super::homes(service).filter_map(|home| service.node.report(home));
    first_problem(reports.map(|it| live(&it.status))).unwrap_or((StatusCode::OK, "live"))
}

/// The readiness of the node. A node that is no member of a home group must reach most of its members.
pub(super) fn of_readiness(service: &Service) -> (StatusCode, &'static str) {
    let Service { node, registry, .. } = service;
    let of_home = |home| {
        let members = registry.group(home).map(|it| it.roster.members).unwrap_or_default();
        let is_elsewhere = !members.is_empty() && members.iter().all(|it| it.node != node.id());
        let reached = members.iter().filter(|it| node.is_reachable(it.node)).count();
        match node.report(home) {
            _ if is_elsewhere && reached * 2 > members.len() => (StatusCode::OK, "ready"),
            Some(report) => ready(&report.status),
            None => (StatusCode::SERVICE_UNAVAILABLE, "no majority of a home group is reachable"),
        }
    };
    first_problem(super::homes(service).map(of_home)).unwrap_or((StatusCode::OK, "ready"))
}

fn first_problem(
    mut answers: impl Iterator<Item = (StatusCode, &'static str)>,
) -> Option<(StatusCode, &'static str)> {
    answers.find(|(code, _)| *code != StatusCode::OK)
}

/// Whether the replica works at all.
fn live(status: &Status) -> (StatusCode, &'static str) {
    match status.role {
        Role::Halted => STOPPED,
        Role::Leader | Role::Candidate | Role::Follower => (StatusCode::OK, "live"),
    }
}

/// Whether requests that come here have a leader to go to.
fn ready(status: &Status) -> (StatusCode, &'static str) {
    match (status.role, status.leader) {
        (Role::Halted, _) => STOPPED,
        _ if status.is_of_another_kind => (
            StatusCode::SERVICE_UNAVAILABLE,
            "log_replicas: its group takes it for the other kind; remove it, and use a new id",
        ),
        (_, None) => (StatusCode::SERVICE_UNAVAILABLE, "no leader is known"),
        (Role::Leader | Role::Candidate | Role::Follower, Some(_)) => (StatusCode::OK, "ready"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_core::ids::{LogIndex, ReplicaId, Term};
    use ringleader_core::quorum::ReplicaSet;

    fn of(role: Role, leader: Option<u8>) -> (u16, u16) {
        let status = Status {
            term: Term(3),
            role,
            leader: leader.map(ReplicaId),
            commit: LogIndex(1),
            applied: LogIndex(1),
            last: LogIndex(1),
            start: LogIndex(0),
            voters: ReplicaSet::first(3),
            log_replicas: ReplicaSet::default(),
            is_of_another_kind: false,
        };
        (live(&status).0.as_u16(), ready(&status).0.as_u16())
    }

    #[test]
    fn live_is_who_has_not_stopped_and_ready_who_knows_a_leader() {
        assert_eq!(of(Role::Leader, Some(0)), (200, 200));
        assert_eq!(of(Role::Follower, Some(1)), (200, 200));
        assert_eq!(of(Role::Follower, None), (200, 503));
        assert_eq!(of(Role::Candidate, None), (200, 503));
        assert_eq!(of(Role::Halted, None), (503, 503));
    }
}
