//! The requests that operators and other subsystems make to the control plane. A successful request
//! takes effect with the next plan's update, so it must not be answered before that update is
//! committed.

use super::node_table::Health;
use super::planner::Planner;
use super::state::{NodeInfo, NodeRecord, NodeState, Record, Value};
use crate::host::{GroupId, NodeId};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// The maximum size of a value and its key together, in bytes.
pub const VALUE_BYTES_MAX: usize = 256 << 10;

/// Why the control plane refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Refusal {
    /// The cluster has no such node.
    UnknownNode(NodeId),
    /// Never given. It keeps the numbers of the following variants on the wire.
    Unused1,
    /// This live node already has the address of the node that wants to join.
    AddressInUse(NodeId),
    /// Without the node, this group could not keep its number of replicas.
    TooFewNodes(GroupId),
    /// Never given, like [`Self::Unused1`].
    Unused4,
    /// Never given, like [`Self::Unused1`].
    Unused5,
    /// The value does not have the expected version.
    Conflict,
    /// The value is longer than [`VALUE_BYTES_MAX`].
    TooLarge,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownNode(node) => write!(f, "the cluster has no node {}", node.0),
            Self::AddressInUse(node) => write!(f, "node {} has this peer address", node.0),
            Self::TooFewNodes(group) => write!(
                f,
                "too few nodes would be left for the replicas of group {}; add a node first, or lower `copies` with \
                 `ringleader settings --set copies=N`",
                group.0
            ),
            Self::Unused1 | Self::Unused4 | Self::Unused5 => f.write_str("it is refused"),
            Self::Conflict => f.write_str("the value has changed"),
            Self::TooLarge => write!(f, "a value has at most {VALUE_BYTES_MAX} bytes"),
        }
    }
}

impl Planner {
    /// Assigns an id to a new node. A repeated request gets the same id, unless that node was
    /// removed in the meantime.
    ///
    /// Nodes are identified by their store and not by their address. If a silent node had the same
    /// address, it keeps its id and may return at another address.
    ///
    /// # Errors
    /// When a live node has the address.
    pub fn join(&mut self, info: NodeInfo) -> Result<NodeId, Refusal> {
        let mut present = self.state.nodes.values().filter(|it| it.state != NodeState::Removed);
        if let Some(same) = present.clone().find(|it| it.info.store == info.store) {
            return Ok(same.id);
        }
        let has_address = |it: &&NodeRecord| {
            it.info.peer_address == info.peer_address
                && self.node_table.health(it.id) == Health::Live
        };
        if let Some(other) = present.find(has_address) {
            return Err(Refusal::AddressInUse(other.id));
        }
        let id = NodeId(self.state.counters.next_node);
        self.state.counters.next_node += 1;
        self.set_node(NodeRecord::new(id, info));
        Ok(id)
    }

    /// Starts to move all replicas off a node. If `cancel` is set, makes the node active again
    /// instead.
    ///
    /// # Errors
    /// When there is no such node, or too few nodes would be left.
    pub fn drain(&mut self, node: NodeId, cancel: bool) -> Result<(), Refusal> {
        // A node from the configuration file has no record if it was lost before its first report.
        // It can still be drained, even if it has been replaced since.
        let mut homes = self.state.groups.range(..GroupId::CONTROL).map(|it| it.1);
        let was_founder =
            |slot| homes.any(|it| it.is_managed() && it.roster.founders.voters.contains(slot));
        let is_member = self.node_table.get(node).is_some_and(|it| !it.groups.is_empty())
            || node.configured().is_some_and(was_founder);
        let unheard = || NodeRecord::new(node, NodeInfo { weight: 0, ..NodeInfo::new(0, "") });
        let record = self.state.nodes.get(&node).cloned().or_else(|| is_member.then(unheard));
        let record = record.ok_or(Refusal::UnknownNode(node))?;
        if cancel == (record.state == NodeState::Active) {
            return Ok(());
        }
        let others = self.state.nodes.values().filter(|it| {
            it.id != node
                && it.state == NodeState::Active
                && self.node_table.health(it.id) != Health::Dead
        });
        let (all, with_room) = (others.clone().count(), others.filter(|it| it.info.weight > 0));
        let with_room = with_room.count();
        let mut groups = self.node_table.get(node).into_iter().flat_map(|it| &it.groups);
        let cramped = groups.find(|&&id| {
            let shape = self.state.groups.get(&id).map_or_default(|it| it.shape);
            let shape = self.wanted_shape(id, shape);
            id != GroupId::CONTROL
                && (shape.storage > with_room || shape.storage + shape.logs > all)
        });
        if let Some(&group) = cramped.filter(|_| !cancel) {
            return Err(Refusal::TooFewNodes(group));
        }
        let state = if cancel { NodeState::Active } else { NodeState::Draining };
        self.set_node(NodeRecord { state, ..record });
        Ok(())
    }

    /// Writes or deletes a value if its version is `expected`, where 0 stands for an absent value.
    /// Returns the new version.
    ///
    /// As long as a value exists whose key begins with `hold/N/`, node N does not finish draining.
    ///
    /// # Errors
    /// When the value has another version, or is too long.
    pub fn put(
        &mut self,
        key: String,
        expected: u64,
        bytes: Option<Vec<u8>>,
    ) -> Result<u64, Refusal> {
        if key.len() + bytes.as_ref().map_or(0, Vec::len) > VALUE_BYTES_MAX {
            return Err(Refusal::TooLarge);
        }
        let version = self.next_revision();
        let old = self.state.values.get(&key);
        // Also refuse a second write to the key in the same update, because both writes would get
        // the same version.
        if old.filter(|it| it.bytes.is_some()).map_or(0, |it| it.version) != expected
            || old.is_some_and(|it| it.version == version)
        {
            return Err(Refusal::Conflict);
        }
        self.overview_revision = version;
        self.write(Record::Value(key, Value { version, bytes }));
        Ok(version)
    }
}

impl Planner {
    /// Forces an update, so that the revision advances and is newer than everything that has
    /// happened so far.
    pub fn advance(&mut self) {
        self.write(Record::Counters(self.state.counters));
    }
}
