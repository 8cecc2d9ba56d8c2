//! The requests that nodes and routers send to the leader of the control group, and the leader's
//! responses.
//!
//! The order of the variants and fields is part of the wire format.

use super::census::{Census, Evidence, Outlook};
use bytes::Bytes;
use ringleader_protocols::control::{
    NodeInfo, NodeReport, NodeView, Overview, PartitionView, Refusal, Room, Route,
};
use ringleader_protocols::history::{Era, Mark};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::keyspace::range::Token;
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
    /// Asks for every change that was committed before this request.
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
    /// Never sent. It keeps the numbers of the following variants.
    Unused,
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
    /// Asks for a census of all groups.
    Census(Evidence),
    /// Another request, together with the history mark of the sender's cache.
    Marked(Mark, Box<Request>),
    /// Asks the leader to check the given mark for evidence of a rollback, and to return a mark of
    /// the current state.
    Vouch(Option<Mark>),
    /// Reports that a rollback was detected in this era.
    EndEra(Era),
    /// A report that includes the node's free space.
    ReportWithRoom {
        report: NodeReport,
        known: u64,
        room: Room,
    },
    /// Asks for the census and its outlook. The set holds the nodes whose disks are full.
    Outlook(Evidence, BTreeSet<NodeId>),
}

impl Request {
    /// Returns whether the sender merges the response into its cache. All variants are listed, so that a new request
    /// does not compile until this is decided.
    pub(super) fn updates_cache(&self) -> bool {
        match self {
            Self::Report { .. }
            | Self::ReportWithRoom { .. }
            | Self::Refresh { .. }
            | Self::Put { .. } => true,
            Self::Join(_)
            | Self::Drain { .. }
            | Self::Unused
            | Self::Routes { .. }
            | Self::Nodes
            | Self::Partitions { .. }
            | Self::Census(_)
            | Self::Marked(..)
            | Self::Vouch(_)
            | Self::EndEra(_)
            | Self::Outlook(..) => false,
        }
    }
}

/// The leader's answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Response {
    /// The receiver is not the leader, and the request had no effect. The id, if present, is a hint
    /// at the leader.
    NotLeader(Option<NodeId>),
    /// The outcome is unknown: the leader lost its leadership while it was committing the request,
    /// or did not understand it.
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

/// Encodes a message. A message that would be too long is logged and encoded as empty bytes, which
/// every receiver rejects.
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
