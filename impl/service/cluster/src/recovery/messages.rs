//! What the coordinator of a recovery says to the surviving nodes. The order of variants and fields is the wire form.

use super::Node;
use crate::control::messages::{decode, encode};
use ringleader_core::control::{Overview, Record};
use ringleader_core::history::Creations;
use ringleader_core::host::{GroupId, NodeId, PeerList};
use ringleader_core::recovery::{Force, Recovery, Survivor};
use ringleader_node::CallError;
use ringleader_platform::peer_service::{PeerService, has_few_services};
use ringleader_table::restore::Part;
use ringleader_wire::Command;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What an operator asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub lost: BTreeSet<NodeId>,
    /// Whether a group without a survivor may start again empty.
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
    /// The present step, or why the recovery has failed.
    pub detail: String,
    /// What was given up beyond the latest writes.
    pub notes: BTreeSet<String>,
}

/// The last recovery, as every node stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attempt {
    pub(super) recovery: Recovery,
    pub(super) is_open: bool,
    /// While it is open: the groups that may have lost entries. They take no writes of clients.
    pub(super) rewound: BTreeSet<GroupId>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Only from the node itself.
    Begin(Order),
    Progress,
    /// Asks what the node knows about the cluster, and which of these nodes answer it.
    Node(BTreeSet<NodeId>),
    /// Asks for a page of the node's replicas, from this group on.
    Replicas(GroupId),
    /// Asks for a page of the control group's records, from this position on.
    Records(usize),
    /// Is answered once the attempt is durable.
    Store(Attempt),
    Force(GroupId, Force),
    Recreate(GroupId, u64),
    /// Commits an entry in a group that the node leads.
    Write(GroupId, Command),
    /// Earlier releases do not know this request.
    Holdings,
    /// Gives a replica a later peer list of its group. Earlier releases do not know this request either.
    Peers(GroupId, PeerList),
    /// Asks for the creations that the node's replicas of home groups have applied. It is new with feature level 8.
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
    Holdings(Holdings),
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
    /// Whether it leads, and has applied its configuration and an entry of its own term.
    pub(super) is_settled_leader: bool,
    pub(super) last_child: Option<GroupId>,
    pub(super) parts: Vec<Part>,
    /// It comes in an answer of its own, which earlier releases do not give.
    #[serde(skip)]
    pub(super) creations: Creations,
}

/// What a node has or knows of beside its replicas.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Holdings {
    /// Whether an operator has kept its store although that has forgotten data.
    pub(super) is_outdated: bool,
    /// The directories of the stores that it has set aside.
    pub(super) set_aside: Vec<String>,
    pub(super) has_archive: bool,
    pub(super) has_regions: bool,
}

/// The answer of a node, or a sentence that says why there is none.
pub(super) async fn ask(node: &Node, to: NodeId, request: &Request) -> Result<Response, String> {
    match node.call(to, PeerService::Recovery.into(), encode(request)).await {
        Ok(answer) => decode(&answer).unwrap_or_else(|| Err(not_understood(to))),
        Err(CallError::NotSent) if has_few_services(node, to) && node.answers(to) => {
            Err(format!("node {to} runs a release without `recover`; upgrade it first"))
        }
        Err(_) => Err(format!("node {to} does not answer; start it, or name it as lost")),
    }
}

pub(super) fn not_understood(node: NodeId) -> String {
    format!("the answer of node {node} is too long, or from another release")
}
