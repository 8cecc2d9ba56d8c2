//! The views of the cluster that the planner provides to routers, nodes and operators.

use super::node_table::Health;
use super::planner::Planner;
use super::report::RangeReport;
use super::state::{GroupRecord, NodeRecord, Phase, State, Task, Value};
use crate::history::Era;
use crate::host::{GroupId, NodeId};
use crate::keyspace::Descriptor;
use crate::keyspace::range::Token;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// Where requests for a range of tokens go.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Route {
    /// The range and its epoch.
    pub descriptor: Descriptor,
    /// The group that owns the range.
    pub group: GroupId,
    /// The nodes of the group's storage replicas, with the leader first.
    pub nodes: Vec<NodeId>,
}

impl Route {
    /// The route with these fields.
    #[must_use]
    pub fn new(descriptor: Descriptor, group: GroupId, nodes: Vec<NodeId>) -> Self {
        Self { descriptor, group, nodes }
    }
}

/// The part of the control state that every node caches, or the changes to it since some revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Overview {
    /// The revision up to which this overview includes every change.
    pub revision: u64,
    /// The nodes.
    pub nodes: BTreeMap<NodeId, NodeRecord>,
    /// The home groups and the control group.
    pub groups: BTreeMap<GroupId, GroupRecord>,
    /// The values of other subsystems.
    pub values: BTreeMap<String, Value>,
}

fn changes(
    known: u64,
    revision: u64,
    nodes: &BTreeMap<NodeId, NodeRecord>,
    groups: &BTreeMap<GroupId, GroupRecord>,
    values: &BTreeMap<String, Value>,
) -> Option<Overview> {
    let known = if Era::of(known) < Era::of(revision) { 0 } else { known };
    let nodes = nodes.iter().filter(|it| it.1.changed > known);
    let groups = groups.range(..GroupId::FIRST_PARTITION).filter(|it| it.1.changed > known);
    let values = values.iter().filter(|it| it.1.version > known);
    (known < revision).then(|| Overview {
        revision,
        nodes: nodes.map(|(&id, node)| (id, node.clone())).collect(),
        groups: groups.map(|(&id, group)| (id, group.clone())).collect(),
        values: values.map(|(key, value)| (key.clone(), value.clone())).collect(),
    })
}

impl Overview {
    /// Returns the changes since revision `known`, or `None` if this overview is not newer.
    #[must_use]
    pub fn since(&self, known: u64) -> Option<Self> {
        changes(known, self.revision, &self.nodes, &self.groups, &self.values)
    }

    /// Merges the changes since this overview's revision or an earlier one. Returns whether they
    /// were newer than this overview.
    pub fn merge(&mut self, mut changes: Self) -> bool {
        let is_news = changes.revision > self.revision;
        if is_news {
            if Era::of(changes.revision) != Era::of(self.revision) {
                // Across eras, the changes are a complete overview. Drop the old content, because
                // anything that they lack belongs to a lost history.
                *self = Self::default();
            }
            self.revision = changes.revision;
            self.nodes.append(&mut changes.nodes);
            self.groups.append(&mut changes.groups);
            self.values.append(&mut changes.values);
        }
        is_news
    }
}

/// A replica, as shown to operators.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct ReplicaView {
    /// The replica's node.
    pub node: NodeId,
    /// The zone of that node.
    pub zone: String,
    /// Whether the replica is a log replica.
    pub is_log: bool,
}

/// A partition, or a table that is still in its home group, as shown to operators.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct PartitionView {
    /// The group that holds the range.
    pub group: GroupId,
    /// The name of the table.
    pub table: String,
    /// The range, with its size and load.
    pub holding: RangeReport,
    /// The node of the group's leader.
    pub leader: Option<NodeId>,
    /// The group's voters.
    pub replicas: Vec<ReplicaView>,
    /// The replica that is being added.
    pub joining: Option<ReplicaView>,
    /// What the control plane is doing to the group.
    pub task: Task,
}

/// A node, as shown to operators.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct NodeView {
    /// The node's stored record.
    pub record: NodeRecord,
    /// The node's health.
    pub health: Health,
    /// The number of groups of which the node is a member.
    pub replicas: usize,
    /// The number of groups that the node leads.
    pub leaders: u32,
    /// The node's load, in percent of its capacity.
    pub load_percent: u32,
}

impl Planner {
    /// Returns the changes to the overview since revision `known`, if there are any. They may be
    /// sent out only once the state's revision is committed, so call this right after
    /// [`Self::plan`].
    #[must_use]
    pub fn overview(&self, known: u64) -> Option<Overview> {
        let State { nodes, groups, values, .. } = &self.state;
        changes(known, self.overview_revision, nodes, groups, values)
    }

    /// Returns the routes of a table or index in token order, starting with the owner of `from`.
    /// There are no routes while the table or index is still in its home group.
    pub fn routes(
        &self,
        table: u128,
        index: Option<&str>,
        from: Token,
    ) -> impl Iterator<Item = Route> {
        let key = |token, group| (table, index.map(String::from), token, GroupId(group));
        let born = |id: GroupId| self.state.groups.get(&id).filter(|it| it.phase != Phase::Planned);
        let mut before = self.map.range(key(Token(0), 0)..=key(from, u64::MAX)).rev();
        let first = before.find(|it| born(it.3).is_some()).map_or(from, |it| it.2);
        let rest = self.map.range(key(first, 0)..=key(Token(u128::MAX), u64::MAX));
        rest.filter_map(move |&(.., id)| {
            let group = born(id)?;
            let mut nodes = group.storage_nodes();
            let leader = self.leader(id).map(|it| it.node);
            nodes.sort_by_key(|&it| {
                (self.node_table.health(it) != Health::Live, Some(it) != leader)
            });
            Some(Route { descriptor: group.extent.as_ref()?.descriptor, group: id, nodes })
        })
    }

    /// Returns the parts of a table that have partitions: `None` for the table itself, and the
    /// names of its global indexes.
    pub fn partitioned_indexes(&self, table: u128) -> impl Iterator<Item = Option<String>> {
        self.partitioned(table).take_while(move |it| it.0 == table).map(|it| it.1)
    }

    /// Whether the leader and the members of every home group have reported. Until then tables and zones
    /// may be missing from [`Self::partitions`].
    #[must_use]
    pub fn has_heard_homes(&self) -> bool {
        (0..self.policy.home_groups).map(|home| GroupId(home.into())).all(|home| {
            let is_known =
                |it: &GroupRecord| it.members().all(|it| self.state.nodes.contains_key(&it.node));
            self.leader(home).is_some() && self.state.groups.get(&home).is_some_and(is_known)
        })
    }

    /// Every node.
    pub fn nodes(&self) -> impl Iterator<Item = NodeView> {
        self.state.nodes.values().map(|record| {
            let watch = self.node_table.get(record.id);
            NodeView {
                record: record.clone(),
                health: self.node_table.health(record.id),
                replicas: watch.map_or(0, |it| it.groups.len()),
                leaders: watch.map_or(0, |it| it.leaders),
                load_percent: watch.map_or(0, |it| it.load_percent),
            }
        })
    }

    /// Returns the ranges that the groups hold, in group order, starting with group `from`.
    pub fn partitions(&self, from: GroupId) -> impl Iterator<Item = PartitionView> {
        self.state.groups.range(from..).flat_map(move |(&id, group)| {
            let holdings = self.holdings(id, group).into_iter();
            holdings.filter_map(move |holding| self.partition_view(id, group, holding))
        })
    }

    /// Returns the ranges of a group according to the partition map, with the last reported
    /// statistics.
    fn holdings(&self, id: GroupId, group: &GroupRecord) -> Vec<RangeReport> {
        let mut reported = self.leader(id).into_iter().flat_map(|it| &it.report.holdings);
        match &group.extent {
            _ if matches!(group.phase, Phase::Planned | Phase::Deleted) => Vec::new(),
            Some(extent) => {
                let own =
                    reported.find(|it| it.extent.is_of(extent.table, extent.index.as_deref()));
                let own = own.cloned().unwrap_or_else(|| RangeReport::new(extent.clone(), 0, 0));
                Vec::from([RangeReport { extent: extent.clone(), ..own }])
            }
            None => {
                let is_at_home = |it: &&RangeReport| {
                    self.routes(it.extent.table, it.extent.index.as_deref(), Token(0))
                        .next()
                        .is_none()
                };
                reported.filter(is_at_home).cloned().collect()
            }
        }
    }

    fn partition_view(
        &self,
        id: GroupId,
        group: &GroupRecord,
        holding: RangeReport,
    ) -> Option<PartitionView> {
        let (mut replicas, mut joining) = (Vec::new(), None);
        let voters = self.working_leader(id).map(|it| it.report.members.voters);
        for member in group.members() {
            let zone = self.state.nodes.get(&member.node).map(|it| it.info.zone.clone());
            let zone = zone.unwrap_or_default();
            let view = ReplicaView { node: member.node, zone, is_log: group.is_log(member) };
            let is_joining = group.joining() == Some(member.slot);
            if voters.map_or(!is_joining, |it| it.contains(member.slot)) {
                replicas.push(view);
            } else if is_joining {
                joining = Some(view);
            }
        }
        Some(PartitionView {
            group: id,
            table: self.state.tables.get(&holding.extent.table)?.name.clone(),
            holding,
            leader: self.working_leader(id).map(|it| it.node),
            replicas,
            joining,
            task: group.task,
        })
    }
}
