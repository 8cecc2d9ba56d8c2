//! Moves of a healthy partition. In order of urgency: away from an overloaded node, into a zone that lacks
//! a replica, to a node with fewer replicas, and to a leader on a node with fewer leaders.
//!
//! A node's load comes from the partitions that it leads. So a partition leaves an overloaded node by a
//! transfer of leadership if some member has room, and by a copy to another node otherwise.

use super::placement::{Choice, Need};
use super::planner::{Leader, Planner};
use super::state::GroupRecord;
use super::step::Step;
use crate::host::{GroupId, Member, NodeId};
use crate::ids::ReplicaId;

/// From this load on, in percent, a node gets no replica and no leader for the sake of balance.
pub(super) const BUSY: u32 = 60;

/// From this load on, a node gives away its active partitions, one at a time.
const OVERLOADED: u32 = 80;

/// How many forks and transfers for balance the leaders of one node get in a tick. Each wakes a group for a
/// while, and thousands at once would delay heartbeats until elections begin.
const WAKES_PER_TICK: u32 = 16;

impl Planner {
    /// Counts a step that can wait against the limit of its node. If the limit is reached, an earlier step
    /// starts a sweep that returns to the group.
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

    /// The highest load at which another node may take over as the leader. It must not end up as loaded as
    /// the present one, or a single hot partition would move for ever.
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

    /// Replaces the leader's replica by one on a node with room, unless that crowds a zone. The removal
    /// of the old replica then transfers the leadership.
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

    /// Begins to move a storage replica, once every member has applied the group's forks. With the new replica the
    /// leader could trim its log, and a member that skips a fork by snapshot does not get the child's data.
    fn begin_move(&mut self, id: GroupId, group: &GroupRecord, old: ReplicaId, to: NodeId) -> bool {
        if group.members().any(|it| self.has_pending_fork(id, it)) {
            self.wait(id);
            return false;
        }
        self.begin_add(id, (to, false), Some(old))
    }

    /// The best node for a member's replica, and how many other members are in its zone.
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

    /// Moves a storage replica to a zone that has fewer of the group's, or to a node with fewer replicas.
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

    /// Moves a storage replica to a zone that has fewer of the group's.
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

    /// The working storage replica on another node that has room, is not busy and leads the fewest groups.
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
