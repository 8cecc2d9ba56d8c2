//! The life of partitions: forks, the table catalog, and the deletion of dropped tables.
//!
//! A fork is ordered once. If no child appears, the parent's leader confirms a later revision: the
//! fork has then either been applied or can never be, and the leader's report says which.

use super::planner::{Leader, Planner};
use super::report::{Cut, Holding};
use super::state::{Extent, GroupRecord, Phase, Record, TableRecord, Task};
use super::step::Step;
use crate::host::{Birth, GroupId, Member, PeerList};
use crate::ids::ReplicaId;
use crate::keyspace::Descriptor;
use crate::keyspace::range::Token;
use crate::quorum::{Quorum, ReplicaSet};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

/// The most partitions that one look at a home group deletes.
const DELETIONS_PER_LOOK: usize = 256;

impl Planner {
    /// The partitions of a table or index, including planned ones.
    fn partitions_of(&self, table: u128, index: Option<&String>) -> impl Iterator<Item = GroupId> {
        let key = |token, group| (table, index.cloned(), Token(token), GroupId(group));
        self.map.range(key(0, 0)..=key(u128::MAX, u64::MAX)).map(|it| it.3)
    }

    /// The tables from `first` on and their indexes that have partitions, in one look-up each.
    pub(super) fn partitioned(&self, first: u128) -> impl Iterator<Item = (u128, Option<String>)> {
        let next = |previous: &&(u128, Option<String>, Token, GroupId)| {
            let end = (previous.0, previous.1.clone(), Token(u128::MAX), GroupId(u64::MAX));
            self.map.range(end..).next()
        };
        let first = self.map.range((first, None, Token(0), GroupId(0))..).next();
        core::iter::successors(first, next).map(|it| (it.0, it.1.clone()))
    }

    /// Orders the fork that the leader asks for, if there is one. Returns true also if the fork must wait.
    pub(super) fn begin_fork(
        &mut self,
        id: GroupId,
        parent: &GroupRecord,
        leader: &Leader,
    ) -> bool {
        let child = GroupId(self.state.counters.next_group);
        let is_current = |it: &&Holding| match (&parent.extent, it.cut) {
            (Some(extent), Some(Cut::After(_))) => *extent == it.extent,
            (None, Some(Cut::Detach)) => {
                let Extent { table, index, .. } = &it.extent;
                self.state.tables.contains_key(table)
                    && self.partitions_of(*table, index.as_ref()).next().is_none()
            }
            _ => false,
        };
        let wishes: Vec<&Holding> = leader.report.holdings.iter().filter(is_current).collect();
        // In turn, so that a table whose forks are refused does not hold up the others.
        let turn = usize::try_from(child.0).unwrap_or(0).checked_rem(wishes.len());
        let Some(&Holding { ref extent, cut: Some(cut), .. }) = turn.map(|it| wishes[it]) else {
            return false;
        };
        if !self.can_start_child(id, parent) {
            return false;
        }
        if !self.may_wake(leader.node) {
            return true;
        }
        let (left, right) = match cut {
            Cut::Detach => (None, Descriptor::WHOLE),
            Cut::After(at) => match extent.descriptor.split(extent.descriptor.epoch, at) {
                Ok((left, right)) => (Some(left), right),
                Err(_) => return false,
            },
        };
        let roster = child_roster(&parent.roster.members, parent.logs);
        let birth = Birth::new(child, roster.clone(), leader.report.members);
        let owned = Extent { descriptor: right, ..extent.clone() };
        let mut record = GroupRecord::new(roster, Some(owned));
        (record.phase, record.parent, record.shape) =
            (Phase::Planned, Some(id), self.child_shape(parent.shape));
        self.state.counters.next_group += 1;
        self.set_group(child, Some(record));
        let since = self.next_revision();
        self.edit(id, |parent| parent.task = Task::Fork { child, left, since });
        let (term, extent) = (leader.report.term, extent.clone());
        self.order(leader.node, Step::Fork { group: id, term, extent, cut, birth });
        true
    }

    /// Whether enough members would start a child. A member starts it only if the peer list names its
    /// store, which is unknown until its node has reported.
    fn can_start_child(&self, id: GroupId, parent: &GroupRecord) -> bool {
        let starts =
            |it: &&Member| self.is_working(id, it) && self.node_table.held(it.node, id).is_some();
        let storage = parent.members().filter(|it| !parent.is_log(it));
        let is_known =
            |it: &Member| self.state.nodes.contains_key(&it.node) || self.is_failed(id, it);
        let starting = parent.members().filter(starts).count();
        parent.members().all(is_known)
            && Quorum::both_are_met_by_count(starting, parent.members().count())
            && Quorum::Commit
                .is_met_by_count(storage.clone().filter(starts).count(), storage.count())
    }

    /// Ends the parent's task when the child has a leader or can never be born (`CONTROL-6`).
    pub(super) fn await_fork(&mut self, id: GroupId, leader: &Leader, child: GroupId, since: u64) {
        match self.state.groups.get(&child).map(|it| it.phase) {
            Some(Phase::Planned) if leader.report.last_child == Some(child) => {
                self.record_fork(child);
            }
            // Orders of the fork's own revision would confirm nothing about it.
            Some(Phase::Planned) if self.next_revision() == since => {}
            Some(Phase::Planned) => {
                if self.is_confirmed(id, leader, since + 1) {
                    self.set_group(child, None);
                    self.rest(id);
                }
            }
            Some(Phase::Born) => self.wait(id),
            Some(Phase::Running | Phase::Deleted) | None => {
                self.edit(id, |parent| parent.task = Task::Idle);
            }
        }
    }

    /// Whether a member has yet to apply a fork that starts a storage replica on its node. Without that member
    /// the child is one copy short, which may leave a single copy of its data (`CONTROL-6`).
    pub(super) fn has_pending_fork(&self, id: GroupId, member: &Member) -> bool {
        let Some(watch) = self.node_table.get(member.node) else { return false };
        let mut missing = watch.groups.range(id..).filter(|it| !watch.replicas.contains_key(it));
        missing.any(|&child_id| {
            let Some(child) = self.state.groups.get(&child_id) else { return false };
            let is_forked = |it: &Member| {
                !child.is_log(it)
                    && !self.is_failed(child_id, it)
                    && ![child.joining(), child.leaving()].contains(&Some(it.slot))
            };
            child.parent == Some(id) && child.member_on(member.node).is_some_and(is_forked)
        })
    }

    /// Enters both halves into the map in one update, so that the map never has a gap.
    fn record_fork(&mut self, child: GroupId) {
        self.edit(child, |child| child.phase = Phase::Born);
        let Some(parent) = self.state.groups.get(&child).and_then(|it| it.parent) else { return };
        self.edit(parent, |parent| {
            if let (Task::Fork { left: Some(left), .. }, Some(extent)) =
                (parent.task, &mut parent.extent)
            {
                extent.descriptor = left;
            }
        });
    }

    /// Follows a new group from its fork to its first leader. Returns whether the record changed.
    pub(super) fn advance_phase(
        &mut self,
        id: GroupId,
        group: &GroupRecord,
        leader: Option<&Leader>,
    ) -> bool {
        match (group.phase, leader) {
            (Phase::Planned, _)
                if group.members().any(|it| self.node_table.held(it.node, id).is_some()) =>
            {
                self.record_fork(id);
            }
            (Phase::Born, Some(_)) => {
                self.edit(id, |group| group.phase = Phase::Running);
                self.observed(id).missing_since = None;
                group.parent.into_iter().for_each(|parent| self.wake(parent));
            }
            _ => return false,
        }
        true
    }

    /// Brings the catalog in line with what a home group defines (`CONTROL-7`).
    pub(super) fn update_catalog(&mut self, home: GroupId, leader: &Leader) {
        for (table, _, name) in &leader.report.defined {
            if !self.state.tables.contains_key(table) {
                self.write(Record::Table(*table, Some(TableRecord { name: name.clone(), home })));
            }
        }
        let defined: BTreeSet<_> = leader.report.defined.iter().map(|it| (it.0, &it.1)).collect();
        let partitioned: Vec<_> = self.partitioned(0).collect();
        let own = self.state.tables.iter().filter(|it| it.1.home == home).map(|it| *it.0);
        let is_unused = |&table: &u128| {
            !defined.contains(&(table, &None)) && partitioned.iter().all(|it| it.0 != table)
        };
        for table in own.filter(is_unused).collect::<Vec<_>>() {
            self.write(Record::Table(table, None));
        }
        let before = core::mem::take(&mut self.observed(home).vanished);
        // A home group gives a source up when it detaches it. If it holds one that has partitions, those belong
        // to an earlier index of that name. During a fork the report may be older than the detach.
        let is_forking =
            self.state.groups.get(&home).is_some_and(|it| matches!(it.task, Task::Fork { .. }));
        let extents = leader.report.holdings.iter().map(|it| &it.extent).filter(|_| !is_forking);
        let held: BTreeSet<_> = extents.map(|it| (it.table, &it.index)).collect();
        let mut vanished = BTreeMap::new();
        for source in partitioned {
            let is_own = self.state.tables.get(&source.0).is_some_and(|it| it.home == home);
            let name = (source.0, &source.1);
            if !is_own || defined.contains(&name) && !held.contains(&name) {
                continue;
            }
            let since = before.get(&source).copied().unwrap_or(self.next_revision());
            if self.is_confirmed(home, leader, since) {
                let partitions = self.partitions_of(source.0, source.1.as_ref());
                for partition in partitions.take(DELETIONS_PER_LOOK).collect::<Vec<_>>() {
                    self.delete(partition);
                }
                self.wait(home);
            }
            // The confirmation says nothing about partitions that are born later under this name.
            if self.partitions_of(source.0, source.1.as_ref()).next().is_some() {
                vanished.insert(source, since);
            }
        }
        self.observed(home).vanished = vanished;
    }

    /// Replicas delete themselves when they get a peer list without them.
    fn delete(&mut self, partition: GroupId) {
        self.edit(partition, |group| {
            let roster = PeerList::new(group.roster.version + 1, Vec::new());
            *group = GroupRecord { phase: Phase::Deleted, ..GroupRecord::new(roster, None) };
        });
        self.count_leader(partition, None);
    }
}

/// The first peer list of a child: the parent's members, each with a replica of the same kind.
#[must_use]
pub fn child_roster(parent: &[Member], logs: ReplicaSet) -> PeerList {
    let of_kind = |is_log: bool, first: u8| {
        let members = parent.iter().filter(move |it| logs.contains(it.slot) == is_log);
        members.zip(first..).map(|(member, slot)| Member { slot: ReplicaId(slot), ..*member })
    };
    let members = of_kind(false, 0).chain(of_kind(true, Member::FIRST_LOG_SLOT.0));
    let members = members.zip(1..).map(|(member, serial)| Member { serial, ..member });
    PeerList::new(1, members.collect())
}
