//! The durable state of the control plane: a set of records, and a revision that counts updates.

use crate::host::{GroupId, Member, NodeId, PeerList};
use crate::keyspace::Descriptor;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;

/// The description that a node reports of itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct NodeInfo {
    /// The id of the node's store. It changes when the node loses its data.
    pub store: u64,
    /// The node's failure domain. Nodes with an empty zone are assumed to fail independently.
    pub zone: String,
    /// The node's share of the replicas, relative to the other nodes. A node with weight 0 gets
    /// only log replicas.
    pub weight: u32,
    /// The address at which other nodes reach this node.
    pub peer_address: String,
    /// The address at which clients reach this node.
    pub api_address: String,
}

impl NodeInfo {
    /// The weight of a node that has no setting for it.
    pub const DEFAULT_WEIGHT: u32 = 100;

    /// A node with the default weight and no addresses.
    #[must_use]
    pub fn new(store: u64, zone: &str) -> Self {
        Self {
            store,
            zone: zone.into(),
            weight: Self::DEFAULT_WEIGHT,
            peer_address: String::new(),
            api_address: String::new(),
        }
    }
}

/// Whether a node is meant to hold data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum NodeState {
    /// The node holds its share of the replicas.
    Active,
    /// The node's replicas are being moved to other nodes.
    Draining,
    /// The node has been drained and may be switched off.
    Removed,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct NodeRecord {
    /// The node's id.
    pub id: NodeId,
    /// Whether the node is meant to hold data.
    pub state: NodeState,
    /// The description that the node last reported.
    pub info: NodeInfo,
    /// The revision that last changed this record.
    pub changed: u64,
}

impl NodeRecord {
    /// An active node.
    #[must_use]
    pub fn new(id: NodeId, info: NodeInfo) -> Self {
        Self { id, state: NodeState::Active, info, changed: 0 }
    }
}

/// A range of tokens of a table or of one of its global indexes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Extent {
    /// The id of the table.
    pub table: u128,
    /// The name of the global index, or `None` for the table itself.
    pub index: Option<String>,
    /// The range and its epoch.
    pub descriptor: Descriptor,
}

impl Extent {
    /// Creates the extent of a table, or of one of its indexes, that `descriptor` describes.
    #[must_use]
    pub fn new(table: u128, index: Option<String>, descriptor: Descriptor) -> Self {
        Self { table, index, descriptor }
    }

    pub(super) fn is_of(&self, table: u128, index: Option<&str>) -> bool {
        self.table == table && self.index.as_deref() == index
    }
}

/// How many replicas of each kind a group should have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Shape {
    /// Storage replicas.
    pub storage: usize,
    /// Log replicas.
    pub logs: usize,
}

/// What the control plane is doing to a group. `since` is the revision that began the task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Task {
    /// No task is running.
    Idle,
    /// Giving a home group its first peer list.
    Adopt {
        /// The revision that began the task.
        since: u64,
    },
    /// Making a member of the peer list a voter.
    Add {
        /// The new member.
        slot: ReplicaId,
        /// The member to remove once the add is done.
        replaces: Option<ReplicaId>,
    },
    /// Removing a member from the configuration, and then from the peer list.
    Remove {
        /// The member.
        slot: ReplicaId,
        /// The revision that began the task.
        since: u64,
    },
    /// Splitting the group, or detaching a table from it.
    Fork {
        /// The new group.
        child: GroupId,
        /// The range that the parent keeps after a split, or `None` for a detach.
        left: Option<Descriptor>,
        /// The revision that began the task.
        since: u64,
    },
}

/// The phase of a group's life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Phase {
    /// The fork that creates the group was ordered, and may or may not take effect.
    Planned,
    /// The fork has taken effect, but the group has not had a leader yet.
    Born,
    /// The group has had a leader.
    Running,
    /// The group's table was dropped. The record is kept, so that nodes that come back later delete
    /// their replicas.
    Deleted,
}

/// A replication group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct GroupRecord {
    /// The group's peer list. Version 0 means that this is a home group that the planner does not
    /// manage yet, and the list is only a copy of its reported members.
    pub roster: PeerList,
    /// The members that are log replicas.
    pub logs: ReplicaSet,
    /// The number of replicas of each kind that the group should have.
    pub shape: Shape,
    /// The serial number for the next member that is added.
    pub next_serial: u64,
    /// Slots that were dropped from the peer list and may not be reused yet.
    pub retired: ReplicaSet,
    /// The task that the control plane is running on the group.
    pub task: Task,
    /// The phase of the group's life cycle.
    pub phase: Phase,
    /// The group that this group is forked from.
    pub parent: Option<GroupId>,
    /// The range that the group owns, if it is a partition.
    pub extent: Option<Extent>,
    /// The revision that last changed this record.
    pub changed: u64,
}

impl GroupRecord {
    /// Creates the record of a running group with this peer list. The kind of each member is
    /// derived from its slot.
    #[must_use]
    pub fn new(peer_list: PeerList, extent: Option<Extent>) -> Self {
        let logs = peer_list.members.iter().filter(|it| it.is_log_replica()).map(|it| it.slot);
        let logs = logs.collect();
        Self { extent, ..Self::with_kinds(peer_list, logs) }
    }

    pub(super) fn with_kinds(peer_list: PeerList, logs: ReplicaSet) -> Self {
        let count = logs.iter().count();
        Self {
            shape: Shape { storage: peer_list.members.len() - count, logs: count },
            next_serial: peer_list.members.iter().map(|it| it.serial).max().unwrap_or(0) + 1,
            roster: peer_list,
            logs,
            retired: ReplicaSet::default(),
            task: Task::Idle,
            phase: Phase::Running,
            parent: None,
            extent: None,
            changed: 0,
        }
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Member> + Clone {
        self.roster.members.iter()
    }

    pub(super) fn member(&self, slot: ReplicaId) -> Option<&Member> {
        self.members().find(|it| it.slot == slot)
    }

    pub(super) fn member_on(&self, node: NodeId) -> Option<&Member> {
        self.members().find(|it| it.node == node)
    }

    pub(super) fn is_log(&self, member: &Member) -> bool {
        self.logs.contains(member.slot)
    }

    /// Returns whether the control plane chooses the group's members.
    #[must_use]
    pub fn is_managed(&self) -> bool {
        self.roster.version > 0
    }

    /// Returns the nodes of the group's storage replicas, except for a replica that is still being
    /// added.
    #[must_use]
    pub fn storage_nodes(&self) -> Vec<NodeId> {
        let serves = |it: &&Member| !self.is_log(it) && Some(it.slot) != self.joining();
        self.members().filter(serves).map(|it| it.node).collect()
    }

    /// The member that is being added.
    pub(super) fn joining(&self) -> Option<ReplicaId> {
        if let Task::Add { slot, .. } = self.task { Some(slot) } else { None }
    }

    /// The member that is being removed.
    pub(super) fn leaving(&self) -> Option<ReplicaId> {
        if let Task::Remove { slot, .. } = self.task { Some(slot) } else { None }
    }

    /// The members that are left when the task is done.
    pub(super) fn staying(&self) -> impl Iterator<Item = &Member> {
        let replaced = if let Task::Add { replaces, .. } = self.task { replaces } else { None };
        let gone = replaced.or(self.leaving());
        self.members().filter(move |it| Some(it.slot) != gone)
    }
}

/// A table of the catalog. Its home group holds its definition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct TableRecord {
    /// The table's name.
    pub name: String,
    /// The table's home group.
    pub home: GroupId,
}

/// A value that another subsystem keeps in the control plane. Every node caches it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Value {
    /// The revision that wrote the value.
    pub version: u64,
    /// The content. `None` records a deletion.
    pub bytes: Option<Vec<u8>>,
}

/// The revision, and the next unused ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Counters {
    /// How many updates were applied.
    pub revision: u64,
    /// The id of the next node that joins.
    pub next_node: u64,
    /// The id of the next partition.
    pub next_group: u64,
}

impl Default for Counters {
    fn default() -> Self {
        let next_node = NodeId::FIRST_JOINED.0;
        Self { revision: 0, next_node, next_group: GroupId::FIRST_PARTITION.0 }
    }
}

/// The unit in which the state is stored and changed. A record that holds `None` is a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Record {
    /// The counters.
    Counters(Counters),
    /// A node.
    Node(NodeRecord),
    /// A group.
    Group(GroupId, Option<GroupRecord>),
    /// A table, by its id.
    Table(u128, Option<TableRecord>),
    /// A value, by its key.
    Value(String, Value),
}

impl Record {
    /// The key under which the record is stored. A later record replaces one with the same key.
    #[must_use]
    pub fn key(&self) -> Vec<u8> {
        match self {
            Self::Counters(_) => Vec::from([0]),
            Self::Node(node) => [&[1][..], &node.id.0.to_be_bytes()].concat(),
            Self::Group(id, _) => [&[2][..], &id.0.to_be_bytes()].concat(),
            Self::Table(id, _) => [&[3][..], &id.to_be_bytes()].concat(),
            Self::Value(key, _) => [&[4][..], key.as_bytes()].concat(),
        }
    }

    /// Returns whether this record deletes what is stored under its key.
    #[must_use]
    pub fn is_deletion(&self) -> bool {
        matches!(self, Self::Group(_, None) | Self::Table(_, None))
    }
}

/// One entry of the control group's log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Update {
    /// The revision that the update was planned on.
    pub expected: u64,
    /// The records to write. They always include the counters.
    pub records: Vec<Record>,
}

impl Update {
    /// Returns whether the update takes effect on a state with this revision (`CONTROL-1`).
    #[must_use]
    pub fn applies_to(&self, revision: u64) -> bool {
        self.expected == revision
    }
}

/// All records, in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct State {
    /// The revision, and the next unused ids.
    pub counters: Counters,
    /// Every node that has ever reported.
    pub nodes: BTreeMap<NodeId, NodeRecord>,
    /// Home groups, the control group and partitions.
    pub groups: BTreeMap<GroupId, GroupRecord>,
    /// The catalog, by table id.
    pub tables: BTreeMap<u128, TableRecord>,
    /// The values of other subsystems.
    pub values: BTreeMap<String, Value>,
}

impl State {
    /// Writes one record.
    pub fn insert(&mut self, record: Record) {
        match record {
            Record::Counters(counters) => self.counters = counters,
            Record::Node(node) => drop(self.nodes.insert(node.id, node)),
            Record::Group(id, Some(group)) => drop(self.groups.insert(id, group)),
            Record::Group(id, None) => drop(self.groups.remove(&id)),
            Record::Table(id, Some(table)) => drop(self.tables.insert(id, table)),
            Record::Table(id, None) => drop(self.tables.remove(&id)),
            Record::Value(key, value) => drop(self.values.insert(key, value)),
        }
    }

    /// Applies an update, and says whether it took effect.
    pub fn apply(&mut self, update: &Update) -> bool {
        let applies = update.applies_to(self.counters.revision);
        if applies {
            update.records.iter().cloned().for_each(|record| self.insert(record));
        }
        applies
    }
}
