//! The placement of groups on nodes in the control plane's model, and the check that it is
//! balanced.

use super::{Control, Group, World};
use ringleader_protocols::control::{NodeState, State, Task};
use ringleader_protocols::host::{GroupId, NodeId};

/// The load, in percent, at or above which a node must give up a partition.
const OVERLOADED: u32 = 80;

/// The nodes of a group's voters, in ascending order, and the node of its leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Placement {
    pub(super) nodes: Vec<NodeId>,
    pub(super) leader: NodeId,
}

impl World {
    pub(super) fn voters(&self, id: GroupId) -> Vec<NodeId> {
        let voters = self.groups[&id].log.members.voters;
        let members = self.stored.groups.get(&id).into_iter().flat_map(|it| &it.roster.members);
        let mut nodes: Vec<_> =
            members.filter(|it| voters.contains(it.slot)).map(|it| it.node).collect();
        nodes.sort_unstable();
        nodes
    }

    /// Returns a group's placement if the group is settled: it has three working storage replicas,
    /// no other replica, and no task.
    fn settled(&self, id: GroupId, group: &Group) -> Option<Placement> {
        let (record, members) = (self.stored.groups.get(&id)?, group.log.members);
        let is_settled = record.task == Task::Idle
            && record.roster.members.len() == 3
            && self.running(id) == members.voters
            && members.storage_voters().size() == 3;
        Some(Placement { nodes: self.voters(id), leader: group.leader.filter(|_| is_settled)? })
    }

    /// Returns the same cluster in a normal form, if a move has just ended and no other is under
    /// way. The result has a new planner, its slots are in the order of their nodes, and every
    /// counter is reset.
    pub(in crate::control) fn restarted(&self, model: &Control) -> Option<Self> {
        let placements = self.groups.iter().map(|(&id, group)| self.settled(id, group));
        let origin = placements.collect::<Option<Vec<_>>>().filter(|it| *it != self.origin)?;
        let mut stored = State::default();
        stored.nodes.clone_from(&self.stored.nodes);
        stored.nodes.values_mut().for_each(|node| node.changed = 0);
        let mut world = Self::placed(model, origin, stored);
        for (node, before) in world.nodes.values_mut().zip(self.nodes.values()) {
            (node.is_dead, node.capacity) = (before.is_dead, before.capacity);
        }
        (world.budget, world.seen, world.paused) = (self.budget, self.seen, self.paused);
        world.round(model.policy(), false);
        Some(world)
    }

    /// Checks `CONTROL-9`: no single move would spread a group's replicas more evenly over the
    /// zones, or relieve an overloaded node. If there is no load, no move would even out the
    /// numbers of replicas or of leaders either. Moves to a small disk are not considered.
    pub(in crate::control) fn is_balanced(&self) -> bool {
        let is_active = |node: &NodeId| self.stored.nodes[node].state == NodeState::Active;
        let usable = || {
            self.nodes
                .keys()
                .copied()
                .filter(|it| self.runs(*it) && is_active(it) && self.nodes[it].capacity.is_none())
        };
        let replicas =
            |node| self.groups.keys().filter(|&&id| self.voters(id).contains(&node)).count();
        let load = |node| self.led_by(node).map(|it| it.load).sum::<u32>();
        let has_load = self.groups.values().any(|it| it.load > 0);
        self.groups.iter().all(|(&id, group)| {
            let (voters, Some(leader)) = (self.voters(id), group.leader) else { return false };
            let improves = |from: NodeId, to: NodeId| {
                let others =
                    || voters.iter().filter(|&&it| it != from).map(|it| self.nodes[it].zone);
                let crowding = |node| {
                    others().filter(|it| !it.is_empty() && *it == self.nodes[&node].zone).count()
                };
                crowding(to) < crowding(from)
                    || !has_load
                        && crowding(to) == crowding(from)
                        && replicas(to) + 1 < replicas(from)
            };
            usable().all(|to| {
                let relieves =
                    load(leader) >= OVERLOADED && load(to) == 0 && group.load < load(leader);
                let leads_fewer = self.led_by(to).count() + 1 < self.led_by(leader).count();
                !relieves
                    && if voters.contains(&to) {
                        has_load || !leads_fewer
                    } else {
                        voters.iter().all(|&from| !improves(from, to))
                    }
            })
        })
    }

    /// Describes the voters and the leader of each group, for traces.
    pub(in crate::control) fn in_words(&self) -> String {
        let describe = |(&id, group): (&GroupId, &Group)| {
            let voters: Vec<_> = self.voters(id).iter().map(|it| it.0.to_string()).collect();
            let leader = group.leader.map_or_else(|| "none".to_owned(), |it| it.0.to_string());
            format!("group {} on {}, leader {leader}", id.0, voters.join(" "))
        };
        self.groups.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
}
