//! The planner's main loop: it receives reports, maintains its indexes, and schedules the groups
//! that need a decision.
//!
//! The planner visits a group when a report about it arrives, when one of its nodes changes, when a
//! step is due to be repeated, and during a slow background sweep over all groups. So the work per
//! planning round does not grow with the size of the cluster.

use super::copies::Copies;
use super::invariant::assert_update;
use super::node_table::{Health, Held, NodeTable};
use super::report::{LeaderReport, NodeReport, ReplicaReport};
use super::state::{GroupRecord, NodeRecord, NodeState, Phase, Record, State, Task, Update};
use super::step::{Orders, Step};
use super::{Policy, elapsed};
use crate::host::{GroupId, NodeId};
use crate::keyspace::range::Token;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;
use ringleader_core::ids::{LogIndex, Tick};

/// The maximum number of groups that one plan visits. This limits the size of an update.
const GROUPS_PER_PLAN: usize = 2048;

/// The number of groups that the sweep visits per [`Policy::retry_after`], until it has visited
/// every group since the last change.
const GROUPS_PER_SWEEP: usize = 1024;

/// The number of groups that the sweep visits per interval once it has visited every group since
/// the last change.
const GROUPS_PER_IDLE_SWEEP: usize = 64;

/// The last report of a group's leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leader {
    pub(super) node: NodeId,
    pub(super) peer_list: u64,
    pub(super) committed_members: Option<LogIndex>,
    pub(super) report: LeaderReport,
    /// Whether the node has reported since then that it is no longer the leader.
    pub(super) has_stepped_down: bool,
}

/// The planner's volatile information about a group. A new planner starts without it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Observed {
    pub(super) leader: Option<Leader>,
    /// The node whose count of leaders includes this group.
    counted_leader: Option<NodeId>,
    /// The node whose request rate includes this group's requests, and the rate that was added.
    counted_requests: Option<(NodeId, u64)>,
    /// The node whose count of outgoing snapshots includes this group.
    pub(super) sender: Option<NodeId>,
    /// The steps that were sent recently, and when.
    sent: Vec<(NodeId, Step, Tick)>,
    /// The nodes that hold a replica of the group although they are not in its peer list.
    pub(super) strays: BTreeSet<NodeId>,
    /// The time since which some member has had no replica.
    pub(super) missing_since: Option<Tick>,
    /// The time since which the planner has been waiting to remove a surplus member, until the
    /// remaining members have reported.
    pub(super) shrinking_since: Option<Tick>,
    /// The earliest time at which the group may get another fork or rebalancing transfer.
    pub(super) rest_until: Tick,
    /// The tables and indexes whose partitions this home group no longer needs, each with the
    /// revision at which the planner noticed that.
    pub(super) vanished: BTreeMap<(u128, Option<String>), u64>,
}

/// The result of one planning round. Commit the update first, and send the orders only if it took
/// effect. If it did not, or if its outcome is unknown, drop the planner and create a new one from
/// the stored state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Plan {
    /// The entry for the control group's log.
    pub update: Update,
    /// The orders for each node.
    pub orders: Vec<(NodeId, Orders)>,
}

/// The state machine that makes the control plane's decisions. It runs on the leader of the control
/// group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Planner {
    pub(super) policy: Policy,
    pub(super) copies: Copies,
    /// The stored state, with the changes of the coming update.
    pub(super) state: State,
    pub(super) now: Tick,
    pub(super) node_table: NodeTable,
    pub(super) observed: BTreeMap<GroupId, Observed>,
    /// The partitions by table, index and first token. It includes planned ones.
    pub(super) map: BTreeSet<(u128, Option<String>, Token, GroupId)>,
    /// The last revision that changed the overview, which every node caches.
    pub(super) overview_revision: u64,
    /// The records of the coming update, by key.
    written: BTreeMap<Vec<u8>, Record>,
    /// The steps decided for the group that is being visited.
    steps: Vec<(NodeId, Step)>,
    due: BTreeSet<GroupId>,
    /// The groups to visit again after [`Policy::retry_after`].
    waiting: BTreeSet<GroupId>,
    last_tick: Tick,
    swept: GroupId,
    /// The number of groups that the sweep has yet to visit since the last change that may affect
    /// the balance.
    unswept: usize,
}

impl Planner {
    /// Creates a planner for a stored state. Every node counts as last heard from at `now`.
    #[must_use]
    pub fn new(mut state: State, policy: Policy, now: Tick) -> Self {
        let groups = core::mem::take(&mut state.groups);
        let mut planner = Self {
            policy,
            copies: Copies::Unset,
            overview_revision: state.counters.revision,
            state,
            now,
            node_table: NodeTable::default(),
            observed: BTreeMap::new(),
            map: BTreeSet::new(),
            written: BTreeMap::new(),
            steps: Vec::new(),
            due: BTreeSet::new(),
            waiting: BTreeSet::new(),
            last_tick: now,
            swept: GroupId(0),
            unswept: 0,
        };
        for node in planner.state.nodes.values() {
            planner.node_table.watch(node.id, now);
            planner.node_table.rank(node);
        }
        for (id, group) in groups {
            planner.index(id, &group, true);
            planner.state.groups.insert(id, group);
        }
        planner
    }

    /// The state, including changes that the next plan's update makes durable.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The revision that must be committed before everything in [`Self::state`] is durable.
    #[must_use]
    pub fn pending_revision(&self) -> u64 {
        self.state.counters.revision + u64::from(!self.written.is_empty())
    }

    /// Records a group that was not created by a planner, such as the control group. Does nothing
    /// if the group is already known.
    pub fn discover(&mut self, id: GroupId, group: GroupRecord) {
        if !self.state.groups.contains_key(&id) {
            self.state.counters.next_group = self.state.counters.next_group.max(id.0 + 1);
            self.set_group(id, Some(group));
        }
    }

    /// Processes a node's report. Returns false if an earlier report is missing, in which case the
    /// node must call [`super::Agent::start_afresh`].
    pub fn report(&mut self, now: Tick, report: NodeReport) -> bool {
        self.now = now;
        let NodeReport { node, incarnation, sequence, load_percent, info, replicas, gone, room } =
            report;
        let watch = self.node_table.watch(node, now);
        (watch.heard, watch.load_percent) = (now, load_percent);
        let previous = watch.session.filter(|it| it.0 == incarnation).map(|it| it.1);
        if previous.is_some_and(|it| it >= sequence) {
            return true; // A duplicate.
        }
        if info.is_none() && previous.is_none_or(|it| it + 1 != sequence) {
            return false;
        }
        watch.session = Some((incarnation, sequence));
        let was_silent = core::mem::replace(&mut watch.health, Health::Live) != Health::Live;
        let is_afresh = info.is_some();
        let has_new_room = core::mem::replace(&mut watch.room, room).is_full() != room.is_full();
        if let Some(info) = info {
            let held: Vec<GroupId> = watch.replicas.keys().copied().collect();
            for group in held {
                self.forget_replica(node, group);
            }
            match self.state.nodes.get(&node) {
                Some(known) if known.info == info => {}
                Some(known) => self.set_node(NodeRecord { info, ..known.clone() }),
                None => self.set_node(NodeRecord::new(node, info)),
            }
        }
        if was_silent || is_afresh {
            if self.policy.rebalance {
                // A node that has just started is still catching up, so move no leaders to it yet.
                self.node_table.watch(node, now).leads_after = self.end_of_rest();
            }
            self.node_changed(node);
        } else if has_new_room {
            self.node_changed(node);
        }
        for group in gone {
            self.forget_replica(node, group);
        }
        for replica in replicas {
            self.learn_replica(node, replica);
        }
        true
    }

    /// Returns whether [`Self::plan`] has work to do now, without waiting for the next
    /// [`Policy::retry_after`].
    #[must_use]
    pub fn has_work(&self) -> bool {
        !self.due.is_empty() || !self.written.is_empty()
    }

    /// Runs one planning round, and returns its update and orders if there are any. Call this after
    /// reports and requests, and at least once per [`Policy::retry_after`].
    pub fn plan(&mut self, now: Tick) -> Option<Plan> {
        self.now = now;
        if elapsed(self.last_tick, now) >= self.policy.retry_after {
            self.tick();
        }
        let mut orders: BTreeMap<NodeId, Vec<Step>> = BTreeMap::new();
        for _ in 0..GROUPS_PER_PLAN {
            let Some(group) = self.due.pop_first() else { break };
            debug_assert!(self.steps.is_empty(), "steps of another group are left over");
            self.decide(group);
            for (node, step) in self.unsent_steps(group) {
                orders.entry(node).or_default().push(step);
            }
        }
        if orders.is_empty() && self.written.is_empty() {
            return None;
        }
        let expected = self.state.counters.revision;
        let revision = self.next_revision();
        self.state.counters.revision = revision;
        let mut records = Vec::from([Record::Counters(self.state.counters)]);
        let written = core::mem::take(&mut self.written).into_values();
        records.extend(written.filter(|it| !matches!(it, Record::Counters(_))));
        let update = Update { expected, records };
        assert_update(&update);
        let orders = orders.into_iter().map(|(node, steps)| (node, Orders { revision, steps }));
        Some(Plan { update, orders: orders.collect() })
    }

    /// Returns the revision that the next update will create.
    pub(super) fn next_revision(&self) -> u64 {
        self.state.counters.revision + 1
    }

    fn tick(&mut self) {
        let since = elapsed(core::mem::replace(&mut self.last_tick, self.now), self.now);
        if since.0 > self.policy.retry_after.0 * 2 {
            self.node_table.discount(elapsed(self.policy.retry_after, since), self.now);
        }
        for node in self.node_table.age(&self.state.nodes, &self.policy, self.now) {
            self.node_changed(node);
        }
        self.finish_drains();
        if self.node_table.is_warming_up(self.now) {
            self.sweep_all();
        }
        self.due.append(&mut self.waiting);
        let after = self.state.groups.range((Bound::Excluded(self.swept), Bound::Unbounded));
        let around = after.chain(self.state.groups.range(..=self.swept));
        let count = self.unswept.clamp(GROUPS_PER_IDLE_SWEEP, GROUPS_PER_SWEEP);
        self.unswept = self.unswept.saturating_sub(count);
        for (&group, _) in around.take(count) {
            self.due.insert(group);
            self.swept = group;
        }
    }

    /// Marks draining nodes as removed once nothing depends on them.
    fn finish_drains(&mut self) {
        let mut homes = (0..self.policy.home_groups).map(|it| GroupId(it.into()));
        if !homes.all(|home| self.state.groups.contains_key(&home)) {
            return;
        }
        let is_empty = |node: &&NodeRecord| {
            let prefix = format!("hold/{}/", node.id.0);
            let values = self.state.values.range(prefix.clone()..);
            let mut holds = values.take_while(|(key, _)| key.starts_with(&prefix));
            self.node_table.get(node.id).is_none_or(|it| it.groups.is_empty())
                && holds.all(|(_, value)| value.bytes.is_none())
        };
        let draining = self.state.nodes.values().filter(|it| it.state == NodeState::Draining);
        for node in draining.filter(is_empty).cloned().collect::<Vec<_>>() {
            self.set_node(NodeRecord { state: NodeState::Removed, ..node });
        }
    }

    /// Takes the steps that were just decided, and drops those that were already sent within the
    /// retry interval.
    fn unsent_steps(&mut self, group: GroupId) -> Vec<(NodeId, Step)> {
        let mut steps = core::mem::take(&mut self.steps);
        if !steps.is_empty() {
            self.waiting.insert(group);
        }
        let (now, retry_after) = (self.now, self.policy.retry_after);
        let sent = &mut self.observed.entry(group).or_default().sent;
        sent.retain(|(.., at)| elapsed(*at, now) < retry_after);
        steps.retain(|(node, step)| !sent.iter().any(|it| it.0 == *node && it.1 == *step));
        sent.extend(steps.iter().map(|(node, step)| (*node, step.clone(), now)));
        steps
    }

    /// Orders a step for the group that is being visited.
    pub(super) fn order(&mut self, node: NodeId, step: Step) {
        self.assert_order(node, &step);
        self.steps.push((node, step));
    }

    /// Schedules a group to be visited again at the next tick.
    pub(super) fn wait(&mut self, group: GroupId) {
        self.waiting.insert(group);
    }

    /// Schedules a group to be visited in this round or the next.
    pub(super) fn wake(&mut self, group: GroupId) {
        self.due.insert(group);
    }

    /// Schedules every group to be visited, over as many rounds as that takes.
    pub(super) fn wake_all(&mut self) {
        self.due.extend(self.state.groups.keys());
    }

    pub(super) fn observed(&mut self, group: GroupId) -> &mut Observed {
        self.observed.entry(group).or_default()
    }

    pub(super) fn leader(&self, group: GroupId) -> Option<&Leader> {
        self.observed.get(&group)?.leader.as_ref()
    }

    fn learn_replica(&mut self, node: NodeId, report: ReplicaReport) {
        let ReplicaReport { group, roster: peer_list, committed_members, is_halted, leader } =
            report;
        let held = Held { peer_list, committed_members, is_halted };
        self.node_table.watch(node, self.now).replicas.insert(group, held);
        if self.state.groups.get(&group).is_some_and(|it| it.member_on(node).is_none()) {
            self.observed(group).strays.insert(node);
        }
        match leader {
            Some(report) if self.leader(group).is_none_or(|it| it.report.term <= report.term) => {
                if self.policy.rebalance {
                    self.note_new_leader(group, node);
                }
                self.count_requests(group, node, report.requests());
                let leader =
                    Leader { node, peer_list, committed_members, report, has_stepped_down: false };
                self.observed(group).leader = Some(leader);
                self.count_leader(group, Some(node));
            }
            Some(_) | None => self.forget_leader(node, group),
        }
        self.wake(group);
    }

    /// Handles a change of leader. If the planner did not order the change, no leaders are moved to
    /// the previous leader's node for a while, because that node may be dead or stopping although
    /// it still counts as live.
    fn note_new_leader(&mut self, group: GroupId, node: NodeId) {
        let Some(previous) = self.leader(group).map(|it| it.node).filter(|&it| it != node) else {
            return;
        };
        let is_leaving = self.state.groups.get(&group).is_some_and(|it| {
            it.leaving().is_some_and(|slot| it.member(slot).is_some_and(|it| it.node == previous))
        });
        if !is_leaving && self.observed(group).counted_leader != Some(node) {
            self.node_table.watch(previous, self.now).leads_after = self.end_of_rest();
        }
        self.sweep_all();
    }

    fn forget_replica(&mut self, node: NodeId, group: GroupId) {
        self.node_table.watch(node, self.now).replicas.remove(&group);
        self.observed(group).strays.remove(&node);
        self.forget_leader(node, group);
        self.wake(group);
    }

    /// Marks the group's leader on `node` as having stepped down. Its report is kept for the term
    /// and the statistics, but no further step is based on it.
    fn forget_leader(&mut self, node: NodeId, group: GroupId) {
        if let Some(leader) = self.observed(group).leader.as_mut().filter(|it| it.node == node) {
            (leader.report.is_settled, leader.has_stepped_down) = (false, true);
            self.count_requests(group, node, 0);
        }
    }

    /// Adds the group's requests per second to the total of `node`, replacing the group's previous
    /// contribution.
    fn count_requests(&mut self, group: GroupId, node: NodeId, requests: u64) {
        let counted = (requests > 0).then_some((node, requests));
        if let Some(old) = core::mem::replace(&mut self.observed(group).counted_requests, counted) {
            self.node_table.watch(old.0, self.now).requests -= old.1;
        }
        self.node_table.watch(node, self.now).requests += requests;
    }

    /// Moves the group from the leader count of its previous node to that of `node`.
    pub(super) fn count_leader(&mut self, group: GroupId, node: Option<NodeId>) {
        if let Some(old) = core::mem::replace(&mut self.observed(group).counted_leader, node) {
            self.node_table.watch(old, self.now).leaders -= 1;
        }
        if let Some(new) = node {
            self.node_table.watch(new, self.now).leaders += 1;
        }
    }

    /// Moves the group's outgoing snapshot from the count of its previous sender to that of `node`.
    pub(super) fn count_sender(&mut self, group: GroupId, node: Option<NodeId>) {
        if let Some(old) = core::mem::replace(&mut self.observed(group).sender, node) {
            self.node_table.watch(old, self.now).sending -= 1;
        }
        if let Some(new) = node {
            self.node_table.watch(new, self.now).sending += 1;
        }
    }

    /// Makes the sweep revisit every group to check its balance.
    fn sweep_all(&mut self) {
        if self.policy.rebalance {
            self.unswept = self.state.groups.len();
        }
    }

    fn node_changed(&mut self, node: NodeId) {
        self.sweep_all();
        if let Some(record) = self.state.nodes.get(&node) {
            self.node_table.rank(record);
        }
        self.due.extend(&self.node_table.watch(node, self.now).groups);
    }

    pub(super) fn write(&mut self, record: Record) {
        self.written.insert(record.key(), record.clone());
        self.state.insert(record);
    }

    pub(super) fn set_node(&mut self, node: NodeRecord) {
        let id = node.id;
        self.overview_revision = self.next_revision();
        self.write(Record::Node(NodeRecord { changed: self.next_revision(), ..node }));
        self.node_table.watch(id, self.now);
        self.node_changed(id);
    }

    /// Replaces or deletes the record of a group, and schedules the group for another visit.
    pub(super) fn set_group(&mut self, id: GroupId, mut group: Option<GroupRecord>) {
        self.assert_change(id, group.as_ref());
        let old = self.state.groups.remove(&id);
        if let Some(old) = &old {
            self.index(id, old, false);
        }
        if let Some(group) = &mut group {
            group.changed = self.next_revision();
            self.index(id, group, true);
            let dropped = old.iter().flat_map(GroupRecord::members).map(|it| it.node);
            let dropped = dropped.filter(|&node| group.member_on(node).is_none());
            let strays: Vec<_> =
                dropped.filter(|&it| self.node_table.held(it, id).is_some()).collect();
            let observed = self.observed(id);
            observed.strays.retain(|&node| group.member_on(node).is_none());
            observed.strays.extend(strays);
            observed.shrinking_since = None;
        }
        if !group.as_ref().is_some_and(|it| matches!(it.task, Task::Add { .. })) {
            self.count_sender(id, None);
        }
        if id < GroupId::FIRST_PARTITION {
            self.overview_revision = self.next_revision();
            self.wake(GroupId::CONTROL);
        }
        self.write(Record::Group(id, group));
        self.sweep_all();
        self.wake(id);
    }

    /// Changes the record of a group.
    pub(super) fn edit(&mut self, id: GroupId, change: impl FnOnce(&mut GroupRecord)) {
        let Some(mut group) = self.state.groups.get(&id).cloned() else { return };
        change(&mut group);
        self.set_group(id, Some(group));
    }

    fn index(&mut self, id: GroupId, group: &GroupRecord, add: bool) {
        self.node_table.count(id, group, add, self.now);
        for node in group.members().filter_map(|it| self.state.nodes.get(&it.node)) {
            self.node_table.rank(node);
        }
        if let Some(extent) = group.extent.as_ref().filter(|_| group.phase != Phase::Deleted) {
            let entry = (extent.table, extent.index.clone(), extent.descriptor.range.first(), id);
            if add {
                self.map.insert(entry);
            } else {
                self.map.remove(&entry);
            }
        }
    }
}
