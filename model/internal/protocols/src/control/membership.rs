//! Decides the next step for one group: distributing its peer list, and carrying out its current
//! task.
//!
//! ```text
//! Idle -> Add (peer list, create, Change::Add) -> Remove (transfer, Change::Remove, confirm, peer list) -> Idle
//! ```

use super::elapsed;
use super::node_table::Health;
use super::planner::{Leader, Planner};
use super::state::{GroupRecord, NodeState, Phase, Task};
use super::step::Step;
use crate::host::{GroupId, Member, NodeId, PeerList};
use alloc::vec::Vec;
use ringleader_core::group::Change;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::{Quorum, ReplicaSet};

impl Planner {
    /// Visits one group and takes its next step. If a rule changes the group's record, the visit
    /// ends and the group is scheduled for another.
    pub(super) fn decide(&mut self, id: GroupId) {
        let leader = self.working_leader(id).cloned();
        if let Some(leader) = leader.as_ref().filter(|_| id.is_home()) {
            self.mirror_home(id, leader);
            self.update_catalog(id, leader);
        }
        let Some(group) = self.state.groups.get(&id).cloned() else { return };
        if self.advance_phase(id, &group, leader.as_ref()) || group.phase == Phase::Planned {
            return;
        }
        if group.is_managed() {
            self.send_peer_list(id, &group);
        }
        let Some(leader) = leader.filter(|it| it.peer_list == group.roster.version) else { return };
        match group.task {
            _ if group.phase != Phase::Running => {}
            Task::Idle => self.choose_task(id, &group, &leader),
            Task::Adopt { since } => self.adopt(id, since, &leader),
            Task::Add { slot, replaces } => self.add(id, &group, &leader, slot, replaces),
            Task::Remove { slot, since } => self.remove(id, &group, &leader, slot, since),
            Task::Fork { child, since, .. } => self.await_fork(id, &leader, child, since),
        }
    }

    /// The group's leader, if it is live and settled.
    pub(super) fn working_leader(&self, id: GroupId) -> Option<&Leader> {
        let is_live = |it: &&Leader| self.node_table.health(it.node) == Health::Live;
        self.leader(id).filter(is_live).filter(|it| it.report.is_settled)
    }

    /// Returns whether the leader's report is confirmed for `revision` or a later one. If it is
    /// not, orders the leader to confirm.
    pub(super) fn is_confirmed(&mut self, group: GroupId, leader: &Leader, revision: u64) -> bool {
        let is_confirmed = leader.report.confirmed >= revision;
        if !is_confirmed {
            self.order(leader.node, Step::Confirm { group, term: leader.report.term });
        }
        is_confirmed
    }

    /// Returns the id of a node's current store, or 0 if the node has never reported.
    pub(super) fn store_of(&self, node: NodeId) -> u64 {
        self.state.nodes.get(&node).map_or(0, |it| it.info.store)
    }

    /// Returns whether the member's data is gone or unusable, even if its node is healthy.
    pub(super) fn is_lost(&self, id: GroupId, member: &Member) -> bool {
        self.state.nodes.get(&member.node).is_some_and(|it| it.info.store != member.store)
            || self.node_table.held(member.node, id).is_some_and(|it| it.is_halted)
    }

    pub(super) fn is_failed(&self, id: GroupId, member: &Member) -> bool {
        self.is_lost(id, member) || self.node_table.health(member.node) == Health::Dead
    }

    pub(super) fn is_working(&self, id: GroupId, member: &Member) -> bool {
        !self.is_lost(id, member) && self.node_table.health(member.node) == Health::Live
    }

    pub(super) fn is_draining(&self, member: &Member) -> bool {
        self.state.nodes.get(&member.node).is_some_and(|it| it.state != NodeState::Active)
    }

    /// Whether the group can commit and elect without this member. Raft also refuses a removal unless a
    /// commit quorum of the remaining storage replicas is up to date.
    pub(super) fn works_without(&self, id: GroupId, group: &GroupRecord, slot: ReplicaId) -> bool {
        let others = group.members().filter(|it| it.slot != slot);
        let storage = others.clone().filter(|it| !group.is_log(it));
        let works = |it: &&Member| self.is_working(id, it);
        let working_storage = storage.clone().filter(works).count();
        Quorum::both_are_met_by_count(others.clone().filter(works).count(), others.count())
            && Quorum::Commit.is_met_by_count(working_storage, storage.count())
    }

    /// Copies the reported members of a home group into its record, until the planner manages
    /// that group.
    fn mirror_home(&mut self, id: GroupId, leader: &Leader) {
        let known = self.state.groups.get(&id);
        if leader.peer_list > 0 || known.is_some_and(GroupRecord::is_managed) {
            return;
        }
        let member = |slot: ReplicaId| {
            let node = NodeId(slot.0.into());
            Member { slot, node, store: self.store_of(node), serial: 0 }
        };
        let members = leader.report.members;
        let peer_list = PeerList::new(0, members.voters.iter().map(member).collect());
        let peer_list = peer_list.with_founders(leader.report.founders);
        if known.is_none_or(|it| it.roster != peer_list || it.logs != members.log_replicas) {
            let task = known.map_or(Task::Idle, |it| it.task);
            let mirror = GroupRecord::with_kinds(peer_list, members.log_replicas);
            self.set_group(id, Some(GroupRecord { task, ..mirror }));
        }
    }

    /// Takes over the management of a home group. Gives the group its first peer list, once a
    /// leader has confirmed the members in its record.
    fn adopt(&mut self, id: GroupId, since: u64, leader: &Leader) {
        if leader.report.learner.is_some() {
            self.edit(id, |group| group.task = Task::Idle);
        } else if self.is_confirmed(id, leader, since) {
            self.edit(id, |group| (group.roster.version, group.task) = (1, Task::Idle));
        }
    }

    /// Sends the peer list to the nodes that lack it, and creates the replicas that are missing.
    fn send_peer_list(&mut self, id: GroupId, group: &GroupRecord) {
        let peer_list = || group.roster.clone();
        let assign =
            |create, parent| Step::Assign { group: id, roster: peer_list(), create, parent };
        let missing_for = self.observed(id).missing_since.map(|since| elapsed(since, self.now).0);
        let is_overdue = missing_for.is_some_and(|it| it >= self.policy.create_after.0);
        let needs_every_vote =
            self.working_leader(id).is_none() && !group.members().all(|it| self.is_working(id, it));
        let mut is_missing = false;
        for member in group.members() {
            if !self.is_working(id, member) {
                continue;
            }
            let held = self.node_table.held(member.node, id).map(|it| it.peer_list);
            let is_new = group.joining() == Some(member.slot);
            match held {
                Some(version) if version >= group.roster.version => {}
                Some(_) => self.order(member.node, assign(is_new, None)),
                // Do not create a replica for a leaving member that missed the fork, unless the
                // group has no leader and may need that member's vote.
                None if group.leaving() == Some(member.slot) && !needs_every_vote => {}
                // Give the fork time to start this storage replica with its data. An empty replica
                // created now would prevent that.
                None if !is_new && !group.is_log(member) && !is_overdue => is_missing = true,
                None => {
                    is_missing |= is_overdue;
                    let may_fork = |parent: &GroupId| {
                        let record = self.state.groups.get(parent);
                        record.is_none_or(|it| it.member_on(member.node).is_some())
                    };
                    let parent =
                        group.parent.filter(|it| !is_new && !group.is_log(member) && may_fork(it));
                    self.order(member.node, assign(true, parent));
                }
            }
        }
        let now = self.now;
        let observed = self.observed(id);
        observed.missing_since = is_missing.then(|| observed.missing_since.unwrap_or(now));
        for node in observed.strays.iter().copied().collect::<Vec<_>>() {
            if self.node_table.health(node) == Health::Live {
                self.order(node, assign(false, None));
            }
        }
        if is_missing {
            self.wait(id);
        }
    }

    /// Whether every member has the peer list and has committed the leader's configuration
    /// (`CONTROL-4`).
    pub(super) fn is_in_step(&self, id: GroupId, group: &GroupRecord, leader: &Leader) -> bool {
        group.members().all(|member| {
            self.node_table.held(member.node, id).is_some_and(|held| {
                held.peer_list == group.roster.version
                    && held.committed_members == leader.committed_members
            })
        })
    }

    /// Returns a free slot for a new member. Slots are assigned round-robin, so that they are
    /// rarely reused.
    fn free_slot(&self, id: GroupId, group: &GroupRecord, is_log: bool) -> Option<ReplicaId> {
        let (first, slots) = (if is_log { Member::FIRST_LOG_SLOT.0 } else { 0 }, self.policy.slots);
        let turn = u8::try_from(group.next_serial % u64::from(slots)).ok()?;
        let is_configured = |slot: ReplicaId| {
            self.policy.configured.contains(slot)
                || group.roster.founders.voters.contains(slot)
                || self.state.nodes.contains_key(&NodeId(slot.0.into()))
        };
        (0..slots).map(|offset| ReplicaId(first + (turn + offset) % slots)).find(|&slot| {
            let is_taken = group.member(slot).is_some() || group.retired.contains(slot);
            !(is_taken || id.is_home() && is_configured(slot))
        })
    }

    /// Puts a new member into the peer list. Returns false if no slot is free.
    pub(super) fn begin_add(
        &mut self,
        id: GroupId,
        (node, is_log): (NodeId, bool),
        replaces: Option<ReplicaId>,
    ) -> bool {
        let Some(group) = self.state.groups.get(&id) else { return false };
        debug_assert!(group.is_managed() && group.member_on(node).is_none());
        let Some(slot) = self.free_slot(id, group, is_log) else { return false };
        let member = Member { slot, node, store: self.store_of(node), serial: group.next_serial };
        self.edit(id, |group| {
            group.roster.members.push(member);
            group.roster.members.sort_by_key(|it| it.slot);
            group.roster.version += 1;
            group.next_serial += 1;
            group.logs = if is_log { group.logs.with(slot) } else { group.logs };
            group.task = Task::Add { slot, replaces };
        });
        self.count_sender(id, self.leader(id).map(|it| it.node).filter(|_| !is_log));
        true
    }

    pub(super) fn begin_remove(&mut self, id: GroupId, slot: ReplicaId) {
        let since = self.next_revision();
        self.edit(id, |group| group.task = Task::Remove { slot, since });
    }

    fn add(
        &mut self,
        id: GroupId,
        group: &GroupRecord,
        leader: &Leader,
        slot: ReplicaId,
        replaces: Option<ReplicaId>,
    ) {
        let Some(member) = group.member(slot) else { return self.begin_remove(id, slot) };
        let report = &leader.report;
        let is_voter = report.members.voters.contains(slot);
        if is_voter {
            // Remove the replaced member only if all others work. If another member has failed in
            // the meantime, it is better to remove that one.
            let others_work = |old: &ReplicaId| {
                group.members().all(|it| it.slot == *old || self.is_working(id, it))
            };
            // A member on a full disk is removed in any case, because it cannot help to commit
            // writes.
            let is_full =
                |old: &ReplicaId| group.member(*old).is_some_and(|it| self.is_full(it.node));
            match replaces.filter(|old| others_work(old) || is_full(old)) {
                Some(old) => self.begin_remove(id, old),
                None => self.edit(id, |group| group.task = Task::Idle),
            }
        } else if self.is_lost(id, member)
            || !matches!(self.node_table.health(member.node), Health::Live | Health::Silent)
            || self.is_draining(member)
            || self.is_full(member.node)
            || self.delays_healing(id, group, member)
        {
            self.begin_remove(id, slot);
        } else if report.learner != Some(slot) && self.node_table.held(member.node, id).is_some() {
            let change = match report.learner {
                Some(other) => Change::Remove(other),
                None if group.is_log(member) => Change::AddLog(slot),
                None => Change::Add(slot),
            };
            self.order(leader.node, Step::Change { group: id, term: report.term, change });
        }
    }

    fn remove(
        &mut self,
        id: GroupId,
        group: &GroupRecord,
        leader: &Leader,
        slot: ReplicaId,
        since: u64,
    ) {
        let (report, term) = (&leader.report, leader.report.term);
        let is_voter = report.members.voters.contains(slot);
        let leads = group.member(slot).is_some_and(|it| it.node == leader.node);
        let successor = leads.then(|| self.successor(id, group, leader.node)).flatten();
        let is_needed = |it: &Member| self.is_working(id, it) && self.has_pending_fork(id, it);
        if is_voter && !self.works_without(id, group, slot) {
            self.edit(id, |group| group.task = Task::Idle);
        } else if is_voter && group.member(slot).is_some_and(is_needed) {
            self.wait(id);
        } else if let Some(to) = successor.filter(|_| is_voter) {
            self.order(leader.node, Step::Transfer { group: id, term, to: to.slot });
        } else if is_voter || report.learner == Some(slot) {
            let change = Change::Remove(report.learner.unwrap_or(slot));
            self.order(leader.node, Step::Change { group: id, term, change });
        } else if self.is_confirmed(id, leader, since) {
            self.edit(id, |group| {
                group.roster.members.retain(|it| it.slot != slot);
                group.roster.version += 1;
                group.logs = group.logs.without(slot);
                group.retired = group.retired.with(slot);
                group.task = Task::Idle;
            });
        }
    }

    /// Starts a task that makes the peer list match the Raft configuration, or frees retired slots.
    /// Returns whether the record changed.
    pub(super) fn reconcile(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) -> bool {
        let voters = leader.report.members.voters;
        let mut in_use = voters.iter().chain(leader.report.learner);
        let unlisted = in_use.find(|&slot| group.member(slot).is_none());
        let removed = group.members().map(|it| it.slot).find(|&slot| !voters.contains(slot));
        let stray = unlisted.filter(|&slot| self.works_without(id, group, slot)).or(removed);
        if let Some(slot) = stray {
            self.begin_remove(id, slot);
        } else if group.retired.size() > 0 && self.is_in_step(id, group, leader) {
            self.edit(id, |group| group.retired = ReplicaSet::default());
        } else {
            return false;
        }
        true
    }
}
