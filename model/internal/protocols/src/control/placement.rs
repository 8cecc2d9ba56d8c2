//! Chooses the next task for an idle group, and the nodes on which its replicas are placed.
//!
//! The tasks, in order of priority: replace a failed member, restore the number of replicas, move
//! off draining nodes, remove surplus members, move off [full disks](super::disks), fork, and
//! [balance](super::balance).

use super::copies::Copies;
use super::node_table::{Health, Watch};
use super::planner::{Leader, Planner};
use super::state::{GroupRecord, Task};
use crate::host::{GroupId, Member, NodeId};
use alloc::vec::Vec;
use ringleader_core::ids::{ReplicaId, Tick};

/// How many of a zone's least loaded nodes are considered for a replica.
const CANDIDATES_PER_ZONE: usize = 32;

/// The number of retry intervals for which a group gets no fork and no rebalancing, after a
/// rebalancing transfer or a failed fork.
const REST: u64 = 10;

/// The result of the search for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Node(NodeId),
    /// The suitable nodes are at their limit of concurrent copies.
    Busy,
    None,
}

/// The requirements for the node that gets a new replica.
#[derive(Clone, Copy)]
pub(super) struct Need {
    pub(super) is_log: bool,
    /// The member that the new replica replaces. It is not counted in its zone.
    pub(super) replaces: Option<ReplicaId>,
    /// A node that must not be chosen, because it is reserved for another replica.
    pub(super) except: Option<NodeId>,
    /// The node must currently be receiving fewer than this many snapshots.
    pub(super) copies: u32,
    /// The node's load must be at most this, in percent.
    pub(super) load_max: u32,
    /// Whether the move is optional, because the group has all its replicas even without the new
    /// one.
    pub(super) is_optional: bool,
}

impl Planner {
    pub(super) fn choose_task(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) {
        let is_busy = if !group.is_managed() {
            leader.report.learner.is_some() || self.begin_adoption(id, group)
        } else if id == GroupId::CONTROL {
            self.reconcile(id, group, leader)
                || self.drop_displaced(id, group)
                || self.follow_first_home(group)
        } else {
            self.reconcile(id, group, leader)
                || self.drop_displaced(id, group)
                || self.resize(id, group)
                || self.heal(id, group, leader)
                || self.replenish(id, group, leader)
                || self.trim_surplus(id, group)
                || self.leave_full_disk(id, group, leader)
        };
        let is_idle = self.state.groups.get(&id).is_some_and(|it| it.task == Task::Idle);
        let is_resting = self.observed.get(&id).is_some_and(|it| self.now < it.rest_until);
        if is_idle && !is_resting {
            self.lead_with_room(id, group, leader);
        }
        let rest_until = self.observed(id).rest_until;
        if self.now < rest_until && self.policy.rebalance {
            self.wait(id);
        }
        if is_busy || self.now < rest_until || self.begin_fork(id, group, leader) {
            return;
        }
        let is_well = group.members().all(|it| self.is_working(id, it));
        if self.policy.rebalance && id >= GroupId::FIRST_PARTITION && is_well {
            self.balance(id, group, leader);
        }
        // A growing home group takes the first nodes that join, regardless of their zones, so
        // spread it out afterward.
        let grows = id.is_home()
            && group.is_managed()
            && (self.copies != Copies::Unset || self.policy.home_copies > 0);
        if self.policy.rebalance && grows && is_well {
            self.spread_over_zones(id, group);
        }
    }

    pub(super) fn rest(&mut self, id: GroupId) {
        self.observed(id).rest_until = self.end_of_rest();
    }

    pub(super) fn end_of_rest(&self) -> Tick {
        Tick(self.now.0 + self.policy.retry_after.0 * REST)
    }

    /// Starts to manage a home group that still has its first members, and returns whether it
    /// did. This happens if the group has to grow or shrink, or if another node can replace a
    /// member that is dead, halted, draining or on a full disk.
    fn begin_adoption(&mut self, id: GroupId, group: &GroupRecord) -> bool {
        let is_leaving = |it: &&Member| {
            let is_halted = self.node_table.held(it.node, id).is_some_and(|held| held.is_halted);
            is_halted || self.node_table.health(it.node) == Health::Dead || self.is_draining(it)
        };
        let is_replaceable = |it: &Member| {
            let need = Need { copies: u32::MAX, ..self.need(group.is_log(it), Some(it.slot)) };
            self.choose(id, group, need) != Choice::None
        };
        let can_leave_full_disk = |it: &Member| {
            self.is_full(it.node)
                && self.choose(id, group, self.need_of_full(group, it)) != Choice::None
        };
        let adopts = group.members().filter(is_leaving).any(is_replaceable)
            || group.members().any(can_leave_full_disk)
            || self.wanted_shape(id, group.shape) != group.shape;
        if adopts {
            let since = self.next_revision();
            self.edit(id, |group| group.task = Task::Adopt { since });
        }
        adopts
    }

    /// Removes a member whose machine has rejoined as another node, before that node is added.
    /// Otherwise the machine would have two votes, and the group could lose its majority if it
    /// failed again.
    fn drop_displaced(&mut self, id: GroupId, group: &GroupRecord) -> bool {
        let is_displaced = |it: &&Member| self.node_table.is_displaced(&self.state.nodes, it.node);
        let Some(old) = group.members().find(is_displaced) else { return false };
        if self.node_table.health(old.node) != Health::Dead {
            // The node may only have swapped addresses with another, and not have reported to this
            // planner yet.
            self.wait(id);
            return true;
        }
        let may_remove = self.works_without(id, group, old.slot);
        if may_remove {
            self.begin_remove(id, old.slot);
        }
        may_remove
    }

    /// Keeps the control group on the same nodes as group 0.
    fn follow_first_home(&mut self, control: &GroupRecord) -> bool {
        let id = GroupId::CONTROL;
        let Some(home) = self.state.groups.get(&GroupId(0)) else { return false };
        // Skip a draining node, because an add there would be canceled.
        let is_wanted = |it: &&Member| {
            Some(it.slot) != home.joining()
                && (!self.is_draining(it) || control.member_on(it.node).is_some())
        };
        let voters = home.members().filter(is_wanted);
        let wanted: Vec<(NodeId, bool)> = voters.map(|it| (it.node, home.is_log(it))).collect();
        let missing = wanted.iter().find(|(node, _)| {
            control.member_on(*node).is_none()
                && self.node_table.health(*node) == Health::Live
                && !self.is_full(*node)
        });
        if let Some(&wanted) = missing {
            return self.begin_add(id, wanted, None);
        }
        // A member stays while the node that should replace it has no room.
        let waits_for_room =
            wanted.iter().any(|it| control.member_on(it.0).is_none() && self.is_full(it.0));
        let is_surplus = |it: &Member| {
            !wanted.contains(&(it.node, control.is_log(it)))
                && (!waits_for_room || self.is_draining(it))
        };
        let unwanted = control.members().find(|it| {
            (self.is_lost(id, it) || is_surplus(it)) && self.works_without(id, control, it.slot)
        });
        let Some(unwanted) = unwanted else { return false };
        if self.may_shrink(id, control, unwanted) {
            self.begin_remove(id, unwanted.slot);
        }
        true
    }

    /// Replaces a failed member. A log replica is added first as a stand-in, because it needs no
    /// snapshot, provided that another node remains for the new storage replica. A node holds at
    /// most one replica of a group.
    fn heal(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) -> bool {
        let Some(failed) = group.members().find(|it| self.is_failed(id, it)) else { return false };
        let replaces = Some(failed.slot);
        let sound = group.members().filter(|it| !self.is_failed(id, it)).count();
        let may_remove = self.works_without(id, group, failed.slot);
        let lacks_voters = sound < group.shape.storage + group.shape.logs;
        if !lacks_voters && may_remove {
            self.begin_remove(id, failed.slot);
            return true;
        }
        let storage = self.need(false, replaces);
        let except = match self.choose(id, group, Need { copies: u32::MAX, ..storage }) {
            Choice::Node(node) if !group.is_log(failed) => Some(node),
            Choice::Node(_) | Choice::Busy | Choice::None => None,
        };
        let wants_stand_in = group.is_log(failed) || !self.has_one_live_copy(id, group);
        if (lacks_voters
            && wants_stand_in
            && self.place(id, group, leader, Need { except, ..self.need(true, replaces) }))
            || self.place(id, group, leader, storage)
        {
            return true;
        }
        // No other node can take the replica, so remove the lost member and let its own node get a
        // new one.
        let starts_anew = may_remove && self.is_lost(id, failed);
        if starts_anew {
            self.begin_remove(id, failed.slot);
        }
        starts_anew
    }

    /// Returns whether only one storage replica is live, while another is on a dead node that may
    /// return. In that case no log replica may stand in, because removing the dead member would
    /// discard the only other copy of the tables.
    fn has_one_live_copy(&self, id: GroupId, group: &GroupRecord) -> bool {
        let storage =
            group.members().filter(|it| !group.is_log(it) && Some(it.slot) != group.joining());
        let live = storage.clone().filter(|it| !self.is_failed(id, it)).count();
        live < 2 && storage.filter(|it| !self.is_lost(id, it)).count() > live
    }

    /// Returns whether copying data to the new member delays a log replica that could stand in for
    /// a failed member. A group adds only one member at a time, so the caller then cancels the
    /// copy.
    pub(super) fn delays_healing(&self, id: GroupId, group: &GroupRecord, new: &Member) -> bool {
        let sound = group.members().filter(|it| *it != new && !self.is_failed(id, it)).count();
        id != GroupId::CONTROL
            && !group.is_log(new)
            && sound < group.shape.storage + group.shape.logs
            && group.members().any(|it| self.is_failed(id, it))
            && !self.has_one_live_copy(id, group)
            && self.choose(id, group, self.need(true, None)) != Choice::None
    }

    /// The members of one kind that are neither failed nor draining.
    pub(super) fn lasting<'a>(
        &self,
        id: GroupId,
        group: &'a GroupRecord,
        is_log: bool,
    ) -> Vec<&'a Member> {
        let lasts = |it: &&Member| !self.is_failed(id, it) && !self.is_draining(it);
        group.members().filter(|it| group.is_log(it) == is_log).filter(lasts).collect()
    }

    /// Adds a storage replica or a log replica if the group has too few of that kind.
    fn replenish(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) -> bool {
        let logs = self.lasting(id, group, true);
        let draining = |is_log| {
            let mut members = group.members().filter(|it| group.is_log(it) == is_log);
            members.find(|it| self.is_draining(it)).map(|it| it.slot)
        };
        if self.lasting(id, group, false).len() < group.shape.storage {
            let stand_in = logs.last().filter(|_| logs.len() > group.shape.logs);
            let need = self.need(false, stand_in.map(|it| it.slot).or(draining(false)));
            if self.place(id, group, leader, need) {
                return true;
            }
            // The only node that could take the storage replica holds the log replica that stands
            // in for it, so remove that log replica first.
            let has_room = |it: &&&Member| {
                self.node_table.get(it.node).is_some_and(|it| it.weight > 0)
                    && self.has_room(it.node, id, need)
            };
            let is_well = group.members().all(|it| self.is_working(id, it));
            let blocking = stand_in.filter(has_room).filter(|_| is_well);
            return blocking.inspect(|it| self.begin_remove(id, it.slot)).is_some();
        }
        let need = self.need(true, draining(true));
        logs.len() < group.shape.logs && self.place(id, group, leader, need)
    }

    /// Removes a member that the group does not need (`CONTROL-5`).
    fn trim_surplus(&mut self, id: GroupId, group: &GroupRecord) -> bool {
        let (storage, logs) = (self.lasting(id, group, false), self.lasting(id, group, true));
        let is_replaced = |old: &&Member| {
            let is_log = group.is_log(old);
            let others = group.members().filter(|it| it != old && group.is_log(it) == is_log);
            others.count() >= if is_log { group.shape.logs } else { group.shape.storage }
        };
        let mut draining = group.members().filter(|it| self.is_draining(it));
        let surplus = draining.find(is_replaced).or_else(|| {
            let kind = if logs.len() > group.shape.logs { &logs } else { &storage };
            let is_over = storage.len() >= group.shape.storage
                && logs.len() >= group.shape.logs
                && storage.len() + logs.len() > group.shape.storage + group.shape.logs;
            let burden = |it: &&Member| {
                (
                    !self.is_working(id, it),
                    self.is_full(it.node),
                    self.burden(id, group, it),
                    it.slot,
                )
            };
            kind.iter().copied().max_by_key(burden).filter(|_| is_over)
        });
        let others_work =
            |old: &&Member| group.members().all(|it| it == *old || self.is_working(id, it));
        let Some(surplus) = surplus.filter(others_work) else { return false };
        if self.may_shrink(id, group, surplus) {
            self.begin_remove(id, surplus.slot);
        }
        true
    }

    pub(super) fn need(&self, is_log: bool, replaces: Option<ReplicaId>) -> Need {
        let copies = if is_log { u32::MAX } else { self.policy.copies_per_node };
        Need { is_log, replaces, except: None, copies, load_max: u32::MAX, is_optional: false }
    }

    /// Starts to add a replica. Returns true if the add has begun or has to wait, and false if no
    /// node can take the replica.
    pub(super) fn place(
        &mut self,
        id: GroupId,
        group: &GroupRecord,
        leader: &Leader,
        need: Need,
    ) -> bool {
        let may_send = self.node_table.get(leader.node).is_some_and(|it| it.sending < need.copies);
        match self.choose(id, group, need) {
            Choice::None => false,
            Choice::Node(node) if may_send => {
                self.begin_add(id, (node, need.is_log), need.replaces)
            }
            Choice::Node(_) | Choice::Busy => {
                self.wait(id);
                true
            }
        }
    }

    pub(super) fn zone_of(&self, node: NodeId) -> &str {
        self.state.nodes.get(&node).map_or("", |it| &it.info.zone)
    }

    /// Counts the group's members in `zone`, leaving out `except` and failed members.
    pub(super) fn crowding(
        &self,
        id: GroupId,
        group: &GroupRecord,
        zone: &str,
        except: Option<ReplicaId>,
    ) -> usize {
        let others = group.members().filter(|it| Some(it.slot) != except);
        let in_zone = others.filter(|it| !zone.is_empty() && self.zone_of(it.node) == zone);
        in_zone.filter(|it| !self.is_failed(id, it)).count()
    }

    /// Returns how badly a member is placed, as a sort key: the number of other members in its
    /// zone, then its node's share of replicas.
    pub(super) fn burden(&self, id: GroupId, group: &GroupRecord, member: &Member) -> (usize, u64) {
        let crowding = self.crowding(id, group, self.zone_of(member.node), Some(member.slot));
        (crowding, self.node_table.get(member.node).map_or(0, |it| it.share(it.planned)))
    }

    /// Chooses the least loaded suitable node from the zones that hold the fewest of the group's
    /// replicas. If the cluster keeps permanent log replicas, those prefer a node with weight 0.
    pub(super) fn choose(&self, id: GroupId, group: &GroupRecord, need: Need) -> Choice {
        let has = |node: NodeId, test: &dyn Fn(&Watch) -> bool| {
            self.node_table.get(node).is_some_and(test)
        };
        let best = self.node_table.candidates.iter().filter_map(|(zone, nodes)| {
            let mut suitable = nodes.iter().take(CANDIDATES_PER_ZONE).filter(|&&(_, node)| {
                group.member_on(node).is_none()
                    && need.except != Some(node)
                    && self.has_room(node, id, need)
                    && has(node, &|it| {
                        (need.is_log || it.weight > 0) && it.load_percent <= need.load_max
                    })
            });
            suitable.clone().next()?;
            let prefers_small = need.is_log && self.policy.log_copies > 0;
            let is_small = |node| prefers_small && has(node, &|it| it.weight == 0);
            let small = suitable.clone().find(|&&(_, node)| is_small(node));
            let free = small.or_else(|| {
                suitable.find(|&&(_, node)| has(node, &|it| it.receiving < need.copies))
            });
            let crowding = self.crowding(id, group, zone, need.replaces);
            Some((crowding, small.is_none(), free.is_none(), free))
        });
        match best.min() {
            Some((.., Some(&(_, node)))) => Choice::Node(node),
            Some((.., None)) => Choice::Busy,
            None => Choice::None,
        }
    }
}
