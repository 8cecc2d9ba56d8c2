//! The messages between the coordinator of a recovery and the surviving nodes. The order of the
//! variants and fields is part of the wire format.

use super::Node;
use crate::control::messages::{decode, encode};
use crate::peer_service::PeerService;
use ringleader_protocols::control::{Overview, Record};
use ringleader_protocols::history::Creations;
use ringleader_protocols::host::{GroupId, NodeId, PeerList};
use ringleader_protocols::recovery::{Force, Recovery, Survivor};
use ringleader_table::recovery::Part;
use ringleader_wire::Command;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The parameters of a recovery, as given by the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub lost: BTreeSet<NodeId>,
    /// Whether a group without a survivor may be recreated empty.
    pub create_empty: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    #[default]
    None,
    Running,
    Done,
    Failed,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    pub state: Stage,
    /// A description of the current step, or the reason why the recovery has failed.
    pub detail: String,
    /// Descriptions of the data that was lost in addition to the latest writes.
    pub notes: BTreeSet<String>,
}

/// The state of the last recovery, which every node stores. The attempt is *open* until the
/// recovery has finished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) recovery: Recovery,
    pub(super) is_open: bool,
    /// The groups that may have lost entries. They accept no client writes while the attempt is
    /// open.
    pub(super) rewound: BTreeSet<GroupId>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Starts a recovery. A node accepts this request only from itself.
    Begin(Order),
    Progress,
    /// Asks what the node knows about the cluster, and which of the given nodes it can still get an
    /// answer from.
    Node(BTreeSet<NodeId>),
    /// Asks for a page of the node's replicas, starting at this group.
    Replicas(GroupId),
    /// Asks for a page of the control group's records, starting at this position.
    Records(usize),
    /// Stores the attempt. The node answers once the attempt is durable.
    Store(Attempt),
    Force(GroupId, Force),
    Recreate(GroupId, u64),
    /// Commits an entry in a group that the node leads.
    Write(GroupId, Command),
    /// Asks for the node's `RangeReports`.
    Holdings,
    /// Gives a replica a later peer list of its group.
    Peers(GroupId, PeerList),
    /// Asks for the table creations that the node's home group replicas have applied.
    Creations,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Done,
    Progress(Progress),
    Node(Box<NodeFacts>),
    Replicas { replicas: Vec<Replica>, next: Option<GroupId>, is_changing: bool },
    Records(Vec<Record>),
    Written(Command),
    Holdings(RangeReports),
    Creations(BTreeMap<GroupId, Creations>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct NodeFacts {
    pub(super) attempt: Attempt,
    pub(super) cache: Overview,
    pub(super) homes: Vec<GroupId>,
    pub(super) peers: Vec<NodeId>,
    pub(super) answering: Vec<NodeId>,
    pub(super) is_coordinator: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Replica {
    pub(super) group: GroupId,
    pub(super) raft: Survivor,
    /// Whether the replica is the leader, and has applied both its configuration and an entry of
    /// its own term.
    pub(super) is_settled_leader: bool,
    pub(super) last_child: Option<GroupId>,
    pub(super) parts: Vec<Part>,
    /// The table creations that the replica has applied. They arrive in a separate response.
    #[serde(skip)]
    pub(super) creations: Creations,
}

/// The other places that may hold data, besides a node's replicas, and whether the node's store is
/// outdated.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct RangeReports {
    /// Whether an operator has kept the node's store even though it has lost data.
    pub(super) is_outdated: bool,
    /// The directories of the stores that the node has set aside.
    pub(super) set_aside: Vec<String>,
    pub(super) has_archive: bool,
    pub(super) has_regions: bool,
}

/// Sends a request to a node, and returns its response or an error message for the operator.
pub(super) async fn ask(node: &Node, to: NodeId, request: &Request) -> Result<Response, String> {
    match node.call(to, PeerService::Recovery.into(), encode(request)).await {
        Ok(answer) => decode(&answer).unwrap_or_else(|| Err(not_understood(to))),
        Err(_) => Err(format!("node {to} does not answer; start it, or name it as lost")),
    }
}

pub(super) fn not_understood(node: NodeId) -> String {
    format!("the answer of node {node} is too long, or from another release")
}
