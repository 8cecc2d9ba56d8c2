//! Summarizes the health of all groups in a census, whose size does not depend on the number of
//! groups.

use super::founding;
use ringleader_protocols::control::{GroupHealth, Health, NodeRecord, NodeState, Planner};
use ringleader_protocols::host::{GroupId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The maximum number of groups that are listed by name in a set.
const NAMED_MAX: usize = 5;

/// The results that a node has just obtained by probing all nodes. They override the nodes'
/// reports, which may be seconds old.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Evidence {
    pub prober: NodeId,
    /// The nodes that answered and whose disks do not hang, with the ids of their stores. An id is 0 if it is unknown.
    pub answered: BTreeMap<NodeId, u64>,
    /// The replicas on those nodes that lack committed entries, or that their leaders cannot reach.
    pub lagging: BTreeSet<(NodeId, GroupId)>,
    /// The nodes whose disks are full. This set is sent separately, because no field can be added
    /// to the wire format of this struct.
    #[serde(skip)]
    pub full: BTreeSet<NodeId>,
}

/// A summary of a set of groups: their number, and the names of the first few.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Groups {
    pub count: usize,
    names: Vec<String>,
}

impl Groups {
    pub fn add(&mut self, group: GroupId, table: Option<&str>) {
        self.add_name(|| match table {
            _ if group == GroupId::CONTROL => "the control group".to_owned(),
            _ if group.is_home() => format!("home group {group}"),
            Some(table) => format!("partition {group} of {table}"),
            None => format!("partition {group}"),
        });
    }

    fn add_name(&mut self, name: impl FnOnce() -> String) {
        self.count += 1;
        if self.names.len() < NAMED_MAX {
            self.names.push(name());
        }
    }

    /// Returns `beginning` followed by the list of these groups, or `None` if there are no groups.
    pub fn after(&self, beginning: &str) -> Option<String> {
        (self.count > 0).then(|| format!("{beginning} {self}"))
    }
}

impl fmt::Display for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names.join(", "))?;
        match self.count.saturating_sub(self.names.len()) {
            0 => Ok(()),
            rest => write!(f, " and {rest} more"),
        }
    }
}

/// Why a replica is still on a draining node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Obstacle {
    NoLeader,
    NoSpareNode,
    MemberDown(NodeId),
    Moving,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NodeCensus {
    pub replicas: usize,
    pub is_dead: bool,
    /// Whether the present control leader has ever heard from the node.
    pub has_reported: bool,
    /// The groups that cannot do without the node.
    pub needed_by: Groups,
    pub obstacles: BTreeMap<Obstacle, Groups>,
}

/// A summary of how much more failure the groups can tolerate.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outlook {
    /// The number of further nodes that can fail while every group still accepts writes.
    pub survives: usize,
    /// The groups that refuse writes because too few of their members have free disk space.
    pub without_room: Groups,
    /// The setting `copies` and the number of nodes, if there are fewer nodes than copies.
    pub lacks_nodes: Option<(usize, usize)>,
}

/// The health of all groups and nodes. The order of the fields, here and in the types above, is
/// part of the wire format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Census {
    pub groups: usize,
    pub without_leader: Groups,
    pub short: Groups,
    /// The groups that the prober must wait for if its store is new.
    pub awaited: Groups,
    /// The available groups among the home groups and the control group.
    pub available: BTreeSet<GroupId>,
    pub nodes: BTreeMap<NodeId, NodeCensus>,
    /// The outlook, or `None` until a group is counted. It is sent separately from the
    /// other fields.
    #[serde(skip)]
    pub outlook: Option<Outlook>,
}

impl Census {
    /// Takes a census of the planner's groups.
    pub(super) fn of_planner(planner: &Planner, evidence: &Evidence) -> Self {
        let (state, mut census) = (planner.state(), Self::default());
        let present = state.nodes.values().filter(|it| it.state != NodeState::Removed).count();
        // A cluster is meant to have one node if it was founded alone and has never had another.
        // Any other cluster lacks copies while it has too few nodes for them.
        let most = if state.nodes.len() <= 1 && founding::awaited(state).is_none() {
            0
        } else {
            planner.copies().count().unwrap_or_else(|| planner.wanted_copies(GroupId(0)))
        };
        for table in planner.miscovered_tables() {
            let name = state.tables.get(&table).map_or("a table", |it| &it.name);
            census
                .without_leader
                .add_name(|| format!("the keys of {name} that have no partition or several"));
        }
        for group in planner.census() {
            let extent = state.groups.get(&group.id).and_then(|it| it.extent.as_ref());
            let table = extent.and_then(|it| state.tables.get(&it.table));
            let wanted = planner.wanted_copies(group.id).min(most);
            census.add((group, wanted), table.map(|it| it.name.as_str()), &state.nodes, evidence);
        }
        if let Some(outlook) = &mut census.outlook {
            outlook.lacks_nodes =
                planner.copies().count().filter(|&it| it > present).map(|it| (it, present));
        }
        for &id in state.nodes.keys() {
            census.nodes.entry(id).or_default();
        }
        for (&id, node) in &mut census.nodes {
            let (health, has_reported) = planner.census_of_node(id);
            (node.is_dead, node.has_reported) = (health == Health::Dead, has_reported);
        }
        census
    }

    /// Adds a group to the census. The group is short of copies if it has fewer than `wanted`
    /// storage replicas, even if the cluster has fewer nodes than that.
    pub fn add(
        &mut self,
        (mut group, wanted): (GroupHealth, usize),
        table: Option<&str>,
        records: &BTreeMap<NodeId, NodeRecord>,
        evidence: &Evidence,
    ) {
        let id = group.id;
        for member in &mut group.members {
            let recorded = records.get(&member.node).map_or(0, |it| it.info.store);
            let is_same = |&store: &u64| store == recorded || store == 0 || recorded == 0;
            member.works &= evidence.answered.get(&member.node).is_some_and(is_same);
            member.works &= !evidence.lagging.contains(&(member.node, id));
        }
        self.groups += 1;
        if !group.is_available() {
            self.without_leader.add(id, table);
        } else if id < GroupId::FIRST_PARTITION {
            self.available.insert(id);
        }
        if group.is_short() || group.storage < wanted {
            self.short.add(id, table);
        }
        if group.delays(evidence.prober, records.get(&evidence.prober).is_none_or(takes_storage)) {
            self.awaited.add(id, table);
        }
        self.look_ahead(group.clone(), table, &evidence.full);
        for member in &group.members {
            let node = self.nodes.entry(member.node).or_default();
            node.replicas += 1;
            if !group.can_spare(member.node) || needs_room_of(&group, member.node, &evidence.full) {
                node.needed_by.add(id, table);
            }
            if records.get(&member.node).is_some_and(|it| it.state == NodeState::Draining) {
                let obstacle = obstacle(&group, member.node, records, evidence);
                node.obstacles.entry(obstacle).or_default().add(id, table);
            }
        }
    }

    /// Adds a group to the outlook. A member with a full disk does not count toward a write quorum.
    fn look_ahead(&mut self, mut group: GroupHealth, table: Option<&str>, full: &BTreeSet<NodeId>) {
        let first = || Outlook { survives: usize::MAX, ..Outlook::default() };
        let outlook = self.outlook.get_or_insert_with(first);
        let is_available = group.is_available();
        for member in &mut group.members {
            member.works &= !full.contains(&member.node);
        }
        outlook.survives =
            outlook.survives.min(if is_available { group.tolerated_losses() } else { 0 });
        if is_available && !group.can_commit() {
            outlook.without_room.add(group.id, table);
        }
    }
}

/// Returns whether a group accepts writes now but would refuse them without `node`, because the
/// disks of other members are full.
fn needs_room_of(group: &GroupHealth, node: NodeId, full: &BTreeSet<NodeId>) -> bool {
    let takes_writes_without = |stopped: Option<NodeId>| {
        let mut group = group.clone();
        for member in &mut group.members {
            member.works &= !full.contains(&member.node) && Some(member.node) != stopped;
        }
        group.can_commit()
    };
    !full.is_empty() && takes_writes_without(None) && !takes_writes_without(Some(node))
}

/// Returns whether a node is meant to hold data.
pub fn takes_storage(node: &NodeRecord) -> bool {
    node.state == NodeState::Active && node.info.weight > 0
}

fn obstacle(
    group: &GroupHealth,
    draining: NodeId,
    records: &BTreeMap<NodeId, NodeRecord>,
    evidence: &Evidence,
) -> Obstacle {
    let live = evidence.answered.keys().filter_map(|it| records.get(it));
    let active = live.filter(|it| it.state == NodeState::Active && !evidence.full.contains(&it.id));
    if !group.is_available() {
        Obstacle::NoLeader
    } else if let Some(down) = group.members.iter().find(|it| !it.works && it.node != draining) {
        Obstacle::MemberDown(down.node)
    } else if active.clone().count() < group.storage + group.logs
        || active.filter(|it| takes_storage(it)).count() < group.storage
    {
        Obstacle::NoSpareNode
    } else {
        Obstacle::Moving
    }
}
