//! Rebalancing of healthy partitions. In order of priority, a partition moves off an overloaded
//! node, moves a replica into a zone that lacks one, moves a replica to a node with fewer replicas,
//! and moves its leadership to a node with fewer leaders.
//!
//! A node's load comes from the partitions that it leads. So a partition leaves an overloaded node
//! by a leadership transfer if another member's node has spare capacity. Otherwise its replica is
//! copied to another node.

use super::placement::{Choice, Need};
use super::planner::{Leader, Planner};
use super::state::GroupRecord;
use super::step::Step;
use crate::host::{GroupId, Member, NodeId};
use ringleader_core::ids::ReplicaId;

/// The load, in percent, at which a node stops receiving replicas and leaders from rebalancing.
pub(super) const BUSY: u32 = 60;

/// The load, in percent, at which a node starts to shed its active partitions, one at a time.
const OVERLOADED: u32 = 80;

/// The maximum number of forks and rebalancing transfers that the leaders on one node are given per
/// tick. Each of them wakes a group for a while, and thousands at once would delay heartbeats
/// enough to trigger elections.
const WAKES_PER_TICK: u32 = 16;

impl Planner {
    /// Counts a non-urgent step against its node's limit for this tick, and returns whether the
    /// step may go ahead. A group that is skipped is not forgotten, because one of the earlier
    /// steps starts a sweep that visits the group again.
    pub(super) fn may_wake(&mut self, node: NodeId) -> bool {
        if !self.policy.rebalance {
            return true;
        }
        let watch = self.node_table.watch(node, self.now);
        watch.wakes = watch.wakes.saturating_add(1);
        watch.wakes <= WAKES_PER_TICK
    }

    pub(super) fn balance(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) {
        // This corrects the count after a transfer that was ordered and did not happen.
        self.count_leader(id, Some(leader.node));
        if !self.shed(id, group, leader) && !self.move_replica(id, group, leader) {
            self.move_leader(id, group, leader);
        }
    }

    /// Returns the highest load that a node may have to take over from this leader. The new node
    /// must end up less loaded than the current one, or else a single hot partition would keep
    /// moving forever.
    fn load_max_of_successor(&self, leader: &Leader) -> Option<u32> {
        let from = self.node_table.get(leader.node)?;
        let own = u64::from(from.load_percent).saturating_mul(leader.report.requests());
        let own = u32::try_from(own.checked_div(from.requests).unwrap_or(0)).ok()?;
        Some(from.load_percent.max(BUSY).checked_sub(own + 1)?.min(BUSY - 1))
    }

    fn may_take_over(&self, node: NodeId, leader: &Leader) -> bool {
        let load_max = self.load_max_of_successor(leader);
        let onto = self.node_table.get(node);
        !self.is_full(node)
            && onto
                .is_some_and(|it| self.now >= it.leads_after && Some(it.load_percent) <= load_max)
    }

    /// Moves an active partition away from its leader's node, if that is overloaded.
    fn shed(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) -> bool {
        let from = self.node_table.get(leader.node);
        let is_due =
            from.is_some_and(|it| it.load_percent >= OVERLOADED && self.now >= it.sheds_after);
        if !is_due || leader.report.requests() == 0 {
            return false;
        }
        let successor = self.successor(id, group, leader.node);
        if let Some(to) = successor.filter(|it| self.may_take_over(it.node, leader)) {
            self.transfer(id, leader, to);
        } else if !self.shed_replica(id, group, leader) {
            return false;
        }
        self.node_table.watch(leader.node, self.now).sheds_after = self.end_of_rest();
        true
    }

    /// Replaces the leader's replica with one on a node that has spare capacity, unless that would
    /// put more of the group's replicas in one zone. Removing the old replica then transfers the
    /// leadership.
    fn shed_replica(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) -> bool {
        let (Some(own), Some(load_max)) =
            (group.member_on(leader.node), self.load_max_of_successor(leader))
        else {
            return false;
        };
        let is_free = self.node_table.get(leader.node).is_some_and(|it| it.sending == 0);
        let target = self.target(id, group, own, load_max).filter(|_| is_free);
        let target = target.filter(|&(_, crowding)| crowding <= self.burden(id, group, own).0);
        target.is_some_and(|(node, _)| self.begin_move(id, group, own.slot, node))
    }

    /// Starts to move a storage replica, but only once every member has applied the group's forks.
    /// With the new replica the leader could trim its log, and a member that then skips a fork by
    /// installing a snapshot would not get the child's data.
    fn begin_move(&mut self, id: GroupId, group: &GroupRecord, old: ReplicaId, to: NodeId) -> bool {
        if group.members().any(|it| self.has_pending_fork(id, it)) {
            self.wait(id);
            return false;
        }
        self.begin_add(id, (to, false), Some(old))
    }

    /// Returns the best node to move a member's replica to, and the number of other members in that
    /// node's zone.
    fn target(
        &self,
        id: GroupId,
        group: &GroupRecord,
        member: &Member,
        load_max: u32,
    ) -> Option<(NodeId, usize)> {
        let copies = self.copies_for_balance();
        let need =
            Need { copies, load_max, is_optional: true, ..self.need(false, Some(member.slot)) };
        let Choice::Node(node) = self.choose(id, group, need) else { return None };
        Some((node, self.crowding(id, group, self.zone_of(node), need.replaces)))
    }

    fn copies_for_balance(&self) -> u32 {
        self.policy.copies_per_node.div_ceil(2)
    }

    /// Moves a storage replica to a zone that has fewer of the group's replicas, or to a node with
    /// fewer replicas.
    fn move_replica(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) -> bool {
        if self.node_table.get(leader.node).is_none_or(|it| it.sending >= self.copies_for_balance())
        {
            return false;
        }
        let mut members = self.lasting(id, group, false);
        members.sort_by_cached_key(|it| core::cmp::Reverse(self.burden(id, group, it)));
        let better = members.into_iter().find_map(|member| {
            // Evening out the counts must not return load to a node that has shed it.
            let leads = member.node == leader.node;
            let load_max = if leads { self.load_max_of_successor(leader)? } else { BUSY - 1 };
            let (node, crowding) = self.target(id, group, member, load_max)?;
            let watch = self.node_table.get(node)?;
            let after = (crowding, watch.share(watch.planned + 1));
            (after < self.burden(id, group, member)).then_some((node, member.slot))
        });
        better.is_some_and(|(node, old)| self.begin_move(id, group, old, node))
    }

    /// Moves a storage replica to a zone that has fewer of the group's replicas.
    pub(super) fn spread_over_zones(&mut self, id: GroupId, group: &GroupRecord) {
        let better = self.lasting(id, group, false).into_iter().find_map(|member| {
            let (node, crowding) = self.target(id, group, member, u32::MAX)?;
            (crowding < self.burden(id, group, member).0).then_some((node, member.slot))
        });
        if let Some((node, old)) = better {
            self.begin_move(id, group, old, node);
        }
    }

    /// Transfers the leadership to a member whose node leads fewer groups.
    fn move_leader(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) {
        let Some(to) = self.successor(id, group, leader.node) else { return };
        let (Some(from), Some(onto)) =
            (self.node_table.get(leader.node), self.node_table.get(to.node))
        else {
            return;
        };
        let evens_out = onto.share(onto.leaders + 1) < from.share(from.leaders);
        if evens_out && self.may_take_over(to.node, leader) && self.may_wake(leader.node) {
            self.transfer(id, leader, to);
        }
    }

    pub(super) fn transfer(&mut self, id: GroupId, leader: &Leader, to: Member) {
        let term = leader.report.term;
        self.order(leader.node, Step::Transfer { group: id, term, to: to.slot });
        self.count_leader(id, Some(to.node));
        self.rest(id);
    }

    /// Picks the next leader among the working storage replicas on other nodes. It prefers a node
    /// that has disk space, is not being drained, is not busy and leads the fewest groups, in that
    /// order.
    pub(super) fn successor(&self, id: GroupId, group: &GroupRecord, of: NodeId) -> Option<Member> {
        let load = |it: &&Member| {
            self.node_table
                .get(it.node)
                .map(|it| (it.load_percent >= BUSY, it.share(it.leaders + 1)))
        };
        let may_lead = |it: &&Member| {
            let has_replica = self.node_table.held(it.node, id).is_some();
            it.node != of && !group.is_log(it) && self.is_working(id, it) && has_replica
        };
        group
            .members()
            .filter(may_lead)
            .min_by_key(|it| (self.is_full(it.node), self.is_draining(it), load(it)))
            .copied()
    }
}
