//! The control plane's agent on each node. It rejects outdated steps, and turns observations of the
//! local replicas into incremental reports.

use super::disks::Room;
use super::report::{NodeReport, ReplicaReport};
use super::state::NodeInfo;
use super::step::Step;
use crate::host::{GroupId, NodeId};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use ringleader_core::ids::Term;

/// The maximum number of changed replicas in one report. The rest follow in the next report.
const REPLICAS_PER_REPORT: usize = 2048;

/// The maximum number of ranges in one report whose only change is in their size or load.
const STATISTICS_PER_REPORT: usize = 64;

/// The volatile control state of one node. Losing it in a restart is safe, because a restarted node
/// can only lead in new terms, for which old steps are invalid.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Agent {
    node: NodeId,
    info: NodeInfo,
    incarnation: u64,
    sequence: u64,
    load_percent: u32,
    room: Room,
    /// The highest revision seen in any orders. Steps of earlier revisions are rejected.
    fence: u64,
    confirmed: BTreeMap<GroupId, u64>,
    replicas: BTreeMap<GroupId, ReplicaReport>,
    /// The groups with an unreported change that the planner may have to act on.
    changed: BTreeSet<GroupId>,
    /// The groups with unreported statistics, both as a queue (oldest first) and as a set.
    statistics: (VecDeque<GroupId>, BTreeSet<GroupId>),
    starts_afresh: bool,
}

impl Agent {
    /// The agent of a node that has just started.
    #[must_use]
    pub fn new(node: NodeId, info: NodeInfo, incarnation: u64) -> Self {
        Self {
            node,
            info,
            incarnation,
            sequence: 0,
            load_percent: 0,
            room: Room::default(),
            fence: 0,
            confirmed: BTreeMap::new(),
            replicas: BTreeMap::new(),
            changed: BTreeSet::new(),
            statistics: Default::default(),
            starts_afresh: true,
        }
    }

    /// Returns whether to execute a step from the orders of `revision` (`CONTROL-2`). `leads` is
    /// the term of the local replica, if it is the leader. The caller must hand admitted steps to
    /// the local replica in order, and must not forward them to another node.
    pub fn admits(&mut self, revision: u64, step: &Step, leads: Option<Term>) -> bool {
        self.fence = self.fence.max(revision);
        // A step without a term carries a peer list, whose own version protects against stale
        // updates.
        let Some(term) = step.term() else { return true };
        revision == self.fence && leads == Some(term)
    }

    /// Notes that the entry of a [`Step::Confirm`] was applied. It is reported with the next
    /// observation of the group.
    pub fn confirm(&mut self, group: GroupId, revision: u64) {
        let confirmed = self.confirmed.entry(group).or_default();
        *confirmed = revision.max(*confirmed);
    }

    /// Notes the present state of a local replica.
    pub fn observe(&mut self, mut report: ReplicaReport) {
        let group = report.group;
        if let Some(leader) = &mut report.leader {
            leader.confirmed = self.confirmed.get(&group).copied().unwrap_or(0);
        }
        match self.replicas.get(&group) {
            Some(before) if *before == report => return,
            Some(before) if !before.differs_materially(&report) => {
                if self.statistics.1.insert(group) {
                    self.statistics.0.push_back(group);
                }
            }
            Some(_) | None => drop(self.changed.insert(group)),
        }
        self.replicas.insert(group, report);
    }

    /// Notes how busy the node is, in percent of its capacity.
    pub fn set_load(&mut self, percent: u32) {
        self.load_percent = percent;
    }

    /// Notes the node's free space.
    pub fn set_room(&mut self, room: Room) {
        self.room = room;
    }

    /// Marks the node as busy until its load is set again, so that rebalancing moves no leader to
    /// it.
    pub fn decline_leaders(&mut self) {
        self.load_percent = self.load_percent.max(super::balance::BUSY);
    }

    /// Notes that the node holds only the replicas for which `exists` is true.
    pub fn retain(&mut self, exists: impl Fn(GroupId) -> bool) {
        let gone: Vec<GroupId> = self.replicas.keys().copied().filter(|&it| !exists(it)).collect();
        for group in gone {
            self.replicas.remove(&group);
            self.confirmed.remove(&group);
            self.changed.insert(group);
        }
    }

    /// The last observation of each local replica.
    pub fn replicas(&self) -> impl Iterator<Item = &ReplicaReport> {
        self.replicas.values()
    }

    /// Returns whether the next report holds changes that the planner may be waiting for.
    #[must_use]
    pub fn has_news(&self) -> bool {
        self.starts_afresh || !self.changed.is_empty()
    }

    /// Makes the following reports repeat the state of all replicas. Call this when the planner
    /// requests it.
    pub fn start_afresh(&mut self) {
        self.starts_afresh = true;
        self.changed = self.replicas.keys().copied().collect();
        self.statistics = Default::default();
    }

    /// Builds the next report. If a report is lost, the planner notices the gap in the sequence
    /// numbers when the following one arrives.
    pub fn report(&mut self) -> NodeReport {
        debug_assert!(
            self.statistics.0.len() == self.statistics.1.len(),
            "the queue and the set of statistics differ"
        );
        self.sequence += 1;
        let (mut replicas, mut gone) = (Vec::new(), Vec::new());
        for _ in 0..REPLICAS_PER_REPORT {
            let Some(group) = self.changed.pop_first() else { break };
            match self.replicas.get(&group) {
                Some(report) => replicas.push(report.clone()),
                None => gone.push(group),
            }
        }
        let mut ranges = 0;
        while ranges < STATISTICS_PER_REPORT {
            let Some(group) = self.statistics.0.pop_front() else { break };
            self.statistics.1.remove(&group);
            let Some(report) = self.replicas.get(&group) else { continue };
            ranges += report.leader.as_ref().map_or(1, |it| it.holdings.len());
            replicas.push(report.clone());
        }
        NodeReport {
            node: self.node,
            incarnation: self.incarnation,
            sequence: self.sequence,
            load_percent: self.load_percent,
            info: core::mem::take(&mut self.starts_afresh).then(|| self.info.clone()),
            replicas,
            gone,
            room: self.room,
        }
    }
}
