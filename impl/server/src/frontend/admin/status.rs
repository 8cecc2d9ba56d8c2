//! `GET /ringleader/status`: the state of each replica of this node.

use crate::faults::Toll;
use crate::service::Service;
use crate::service::groups::Part;
use ringleader_replica::Role;
use ringleader_wire::cluster::FeatureLevel;
use serde::Serialize;

/// `GET /ringleader/status`.
#[derive(Debug, Serialize)]
struct StatusDocument {
    version: u32,
    id: u8,
    term: u64,
    role: &'static str,
    leader: Option<u8>,
    commit: u64,
    applied: u64,
    last: u64,
    /// The last entry that is not in the log any more.
    log_start: u64,
    /// Who takes part in the group.
    members: Vec<u8>,
    /// Those of them that hold no tables.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    log_replicas: Vec<u8>,
    /// The replica that is catching up to become a member. Only a leader knows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    learner: Option<u8>,
    #[serde(flatten)]
    node: Option<NodeDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    faults: Option<Toll>,
    /// The same of the node's other groups, from the second on.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<Self>,
}

/// What is the same for all groups of the node.
#[derive(Debug, Serialize)]
struct NodeDocument {
    cluster: Option<String>,
    feature_level: FeatureLevel,
    supported_feature_level: FeatureLevel,
    region: String,
    /// Whether requests must be signed.
    signatures: bool,
}

pub(super) fn of(service: &Service, signatures: bool) -> String {
    let mut documents = service.groups.all().iter().map(document_of);
    let first = documents.next().expect("a node takes part in a group");
    let faults = service.faults.as_ref().map(|it| it.toll());
    let identity = service.cluster.identity();
    let node = Some(NodeDocument {
        cluster: identity.cluster.map(|it| it.to_string()),
        feature_level: identity.level,
        supported_feature_level: FeatureLevel::SUPPORTED,
        region: service.place.region.clone(),
        signatures,
    });
    let document = StatusDocument { node, faults, groups: documents.collect(), ..first };
    serde_json::to_string(&document).expect("numbers and names are JSON")
}

fn document_of(Part { node, reader, .. }: &Part) -> StatusDocument {
    let status = node.status();
    StatusDocument {
        version: 1,
        id: node.id().0,
        term: status.term.0,
        role: match status.role {
            Role::Leader => "leader",
            Role::Candidate => "candidate",
            Role::Follower => "follower",
            Role::Halted => "halted",
        },
        leader: status.leader.map(|it| it.0),
        commit: status.commit.0,
        applied: status.applied.0,
        last: status.last.0,
        log_start: status.start.0,
        members: status.voters.iter().map(|it| it.0).collect(),
        log_replicas: status.log_replicas.iter().map(|it| it.0).collect(),
        learner: reader.learner().map(|it| it.0),
        node: None,
        faults: None,
        groups: Vec::new(),
    }
}
