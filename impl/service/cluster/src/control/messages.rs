//! What nodes and routers say to the leader of the control group, and its answers.
//!
//! The order of variants and fields is the wire form.

use super::census::{Census, Evidence, Outlook};
use bytes::Bytes;
use ringleader_core::control::{
    NodeInfo, NodeReport, NodeView, Overview, PartitionView, Refusal, Room, Route,
};
use ringleader_core::history::{Era, Mark};
use ringleader_core::host::{GroupId, NodeId};
use ringleader_core::keyspace::range::Token;
use ringleader_wire::codec;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A request to the leader. `known` is the revision of the sender's cached overview.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    Report {
        report: NodeReport,
        known: u64,
    },
    /// Asks for every change that was committed before.
    Refresh {
        known: u64,
    },
    Put {
        key: String,
        expected: u64,
        bytes: Option<Vec<u8>>,
        known: u64,
    },
    Join(NodeInfo),
    Drain {
        node: NodeId,
        cancel: bool,
    },
    SetMember {
        group: GroupId,
        node: NodeId,
        is_member: bool,
    },
    /// Asks for a page of the routes of a table and its indexes.
    Routes {
        table: u128,
        from: (Option<String>, Token),
    },
    Nodes,
    /// Asks for a page of all partitions.
    Partitions {
        from: GroupId,
    },
    /// A leader of an earlier release answers [`Response::Unknown`].
    Census(Evidence),
    /// A request of a sender whose cache has this mark. This and the following requests need feature level 6.
    Marked(Mark, Box<Request>),
    /// Asks for a mark of the present moment, after the leader has judged the given one.
    Vouch(Option<Mark>),
    /// Says that something has gone back in this era.
    EndEra(Era),
    /// A report with the node's free space. A leader of an earlier release answers [`Response::Unknown`] to this and the
    /// following requests, and is then sent the plain form.
    ReportWithRoom {
        report: NodeReport,
        known: u64,
        room: Room,
    },
    /// Asks for the census and its outlook. The set holds the nodes whose disks are full.
    Outlook(Evidence, BTreeSet<NodeId>),
}

/// The leader's answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Response {
    /// The request had no effect. This node may lead.
    NotLeader(Option<NodeId>),
    /// The leader lost its leadership while it committed the request.
    Unknown,
    Refused(Refusal),
    Done,
    Reported {
        is_in_sequence: bool,
        changes: Option<Overview>,
    },
    Changes(Option<Overview>),
    Stored {
        version: u64,
        changes: Option<Overview>,
    },
    Joined {
        node: NodeId,
        home_groups: u32,
        peers: Vec<(NodeId, String)>,
    },
    Routes {
        routes: Vec<(Option<String>, Route)>,
        next: Option<(Option<String>, Token)>,
    },
    Nodes(Vec<NodeView>),
    Partitions {
        partitions: Vec<PartitionView>,
        next: Option<GroupId>,
    },
    Census(Box<Census>),
    Vouched(Mark),
    Outlook(Box<Census>, Outlook),
}

/// The wire form. One that would be too long is empty, which no receiver understands.
pub fn encode<T: Serialize>(message: &T) -> Bytes {
    let encoded = codec::encode(message, COMMAND_LENGTH_MAX);
    encoded
        .inspect_err(|error| tracing::error!(%error, "control message"))
        .unwrap_or_default()
        .into()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    codec::decode(bytes, COMMAND_LENGTH_MAX).ok()
}
