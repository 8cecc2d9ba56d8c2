//! What the planner tells routers, nodes and operators, compared with what is true.

use super::{TABLE, World};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_protocols::control::{GroupHealth, Health, NodeState, Overview, Phase};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::keyspace::range::Token;

impl World {
    /// Returns whether a group keeps both quorums and a storage replica without these slots.
    fn survives(&self, id: GroupId, lost: ReplicaSet) -> bool {
        let members = self.groups[&id].log.members;
        let left: ReplicaSet = self.running(id).iter().filter(|it| !lost.contains(*it)).collect();
        Quorum::both_are_met(left, members.voters) && left.and(members.storage_voters()).size() > 0
    }

    /// Returns the census, or nothing while the planner has yet to notice a fault.
    fn census(&self) -> Vec<GroupHealth> {
        let is_known = |(&id, node): (&NodeId, &super::Node)| {
            let (health, has_reported) = self.planner.census_of_node(id);
            let store = self.stored.nodes.get(&id).map(|it| it.info.store);
            if self.runs(id) {
                has_reported && !node.agent.has_news() && store == Some(node.store)
            } else {
                health != Health::Live
            }
        };
        let is_known = self.nodes.iter().all(is_known);
        self.planner.census().filter(|it| is_known && self.groups.contains_key(&it.id)).collect()
    }

    /// Checks `HEALTH-1`.
    pub(in crate::control) fn spares_only_needless_nodes(&self) -> bool {
        self.census().iter().all(|group| {
            let spared = group.members.iter().filter(|it| group.can_spare(it.node));
            let mut slots = spared.filter_map(|it| self.slot(group.id, it.node));
            slots.all(|slot| self.survives(group.id, ReplicaSet::default().with(slot)))
        })
    }

    /// Checks `HEALTH-4`. The worst losses are those of storage replicas, which have the lowest
    /// slots.
    pub(in crate::control) fn tolerates_the_reported_losses(&self) -> bool {
        self.census().iter().all(|group| {
            let voters = self.running(group.id).and(self.groups[&group.id].log.members.voters);
            let losses = group.tolerated_losses();
            losses == 0 || self.survives(group.id, voters.iter().take(losses).collect())
        })
    }

    /// Checks `HEALTH-3`, in a cluster that is as desired.
    pub(in crate::control) fn looks_healthy(&self) -> bool {
        let copies = self.wanted_copies();
        let is_healthy = |group: GroupHealth| {
            group.is_available()
                && !group.is_short()
                && group.leader == self.groups[&group.id].leader
                && group.tolerated_losses() == (copies - 1) / 2
                && self.planner.wanted_copies(group.id) == copies
                && group.members.iter().all(|it| group.can_spare(it.node) == (copies > 2))
                && self.nodes.keys().all(|it| !group.delays(*it, true))
        };
        self.planner.has_heard_homes() && self.planner.census().all(is_healthy)
    }

    /// Checks `CONTROL-14` for the partition map and the lists of partitions and nodes, in a
    /// cluster that is as desired.
    pub(in crate::control) fn is_shown_truly(&self) -> bool {
        let is_live = |id: &GroupId| self.stored.groups[id].phase != Phase::Deleted;
        let live = || self.groups.iter().filter(|it| is_live(it.0));
        let owning = live().filter(|it| *it.0 >= GroupId::FIRST_PARTITION);
        let mut owners: Vec<_> =
            owning.map(|(&id, it)| (id, it.log.owned, it.leader, self.voters(id))).collect();
        let routes = |from| -> Vec<_> {
            let routes = self.planner.routes(TABLE, None, from).map(|mut it| {
                let first = it.nodes.first().copied();
                it.nodes.sort_unstable();
                (it.group, Some(it.descriptor), first, it.nodes)
            });
            routes.collect()
        };
        let has_routes = routes(Token(0)) == owners || self.origin.len() > 1;
        let has_last_route = routes(Token(u128::MAX)).last() == owners.last();
        let is_partitioned =
            self.planner.partitioned_indexes(TABLE).eq(owners.first().map(|_| None));
        // A partition is listed with the name of its table, which only a home group reports.
        owners.retain(|_| self.stored.tables.contains_key(&TABLE));
        let listed = self.planner.partitions(GroupId(0)).map(|it| {
            let mut nodes: Vec<_> = it.replicas.iter().map(|it| it.node).collect();
            nodes.sort_unstable();
            (it.group, Some(it.holding.extent.descriptor), it.leader, nodes)
        });
        let has_nodes = self.planner.nodes().all(|it| {
            let (node, is_removed) = (it.record.id, it.record.state == NodeState::Removed);
            let replicas = live().filter(|(id, _)| self.voters(**id).contains(&node)).count();
            (it.health == Health::Live) == self.runs(node)
                && it.replicas == replicas
                && (replicas == 0 || !is_removed)
        });
        has_routes && has_last_route && is_partitioned && has_nodes && listed.eq(owners)
    }

    /// Brings the overviews of two nodes up to date: the first from the planner, and the second from
    /// the first. Returns whether both then equal the stored state, as `CONTROL-14` demands.
    pub(in crate::control) fn refresh(&self, [first, second]: &mut [Overview; 2]) -> bool {
        if self.planner.pending_revision() != self.stored.counters.revision {
            return true;
        }
        let _ = self.planner.overview(first.revision).map(|it| first.merge(it));
        let _ = first.since(second.revision).map(|it| second.merge(it));
        first == second
            && (&first.nodes, &first.values) == (&self.stored.nodes, &self.stored.values)
            && first.groups.iter().eq(self.stored.groups.range(..GroupId::FIRST_PARTITION))
    }
}
