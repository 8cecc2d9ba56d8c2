//! `GET /ringleader/status`: the state of this node's replica of each home group.

use ringleader_cluster::service::Service;
use ringleader_core::host::GroupId;
use ringleader_core::ids::ReplicaId;
use ringleader_platform::faults::FaultReport;
use ringleader_replica::Role;
use ringleader_wire::cluster::FeatureLevel;
use serde::Serialize;

/// The response to `GET /ringleader/status`.
#[derive(Debug, Default, Serialize)]
struct StatusDocument {
    version: u32,
    id: u64,
    term: u64,
    role: &'static str,
    leader: Option<u64>,
    commit: u64,
    applied: u64,
    last: u64,
    /// The index of the last entry that has been trimmed from the log.
    log_start: u64,
    /// The ids of the group's members.
    members: Vec<u64>,
    /// The ids of the members that hold a log but no tables.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    log_replicas: Vec<u64>,
    /// The replica that is catching up to become a member. Only a leader reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    learner: Option<u64>,
    #[serde(flatten)]
    node: Option<NodeDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    faults: Option<FaultReport>,
    /// The status of each of the node's other home groups, starting with group 1.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<Self>,
}

/// The part of the status that describes the node rather than one group.
#[derive(Debug, Serialize)]
struct NodeDocument {
    cluster: Option<String>,
    feature_level: FeatureLevel,
    supported_feature_level: FeatureLevel,
    region: String,
    /// Whether requests must be signed.
    signatures: bool,
    /// The address at which other nodes reach this node.
    peer_address: Option<String>,
}

pub(super) fn of(service: &Service, signatures: bool) -> String {
    let mut documents = super::homes(service).map(|home| document_of(service, home));
    let first = documents.next().expect("a node takes part in a group");
    let faults = service.faults.as_ref().map(|it| it.report());
    let identity = service.node.cluster().identity();
    let node = Some(NodeDocument {
        cluster: identity.cluster.map(|it| it.to_string()),
        feature_level: identity.level,
        supported_feature_level: FeatureLevel::SUPPORTED,
        region: service.place.region.clone(),
        signatures,
        // Prefer the node's own address, because the control plane's record may predate a move.
        peer_address: service.node.address(service.node.id()).or_else(|| {
            let own = service.registry.nodes().into_iter().find(|it| it.id == service.node.id());
            own.map(|it| it.info.peer_address)
        }),
    });
    let document = StatusDocument { node, faults, groups: documents.collect(), ..first };
    serde_json::to_string(&document).expect("numbers and names are JSON")
}

fn document_of(service: &Service, home: GroupId) -> StatusDocument {
    let absent = StatusDocument {
        version: 1,
        id: service.node.id().0,
        role: "none",
        ..StatusDocument::default()
    };
    let Some(report) = service.node.report(home) else { return absent };
    let (status, peers) = (report.status, report.roster.unwrap_or_default());
    let node = |slot: ReplicaId| peers.in_slot(slot).map(|it| it.node.0);
    StatusDocument {
        term: status.term.0,
        role: match status.role {
            Role::Leader => "leader",
            Role::Candidate => "candidate",
            Role::Follower => "follower",
            Role::Halted => "halted",
        },
        leader: status.leader.and_then(node),
        commit: status.commit.0,
        applied: status.applied.0,
        last: status.last.0,
        log_start: status.start.0,
        members: status.voters.iter().filter_map(node).collect(),
        log_replicas: status.log_replicas.iter().filter_map(node).collect(),
        learner: report.learner.and_then(node),
        ..absent
    }
}
