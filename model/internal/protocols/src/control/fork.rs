//! The life cycle of partitions: forks, the table catalog, and the deletion of dropped tables. A
//! *fork* creates a child group on its parent's nodes, either to split a partition or to detach a
//! table or index from its home group.
//!
//! A fork is ordered only once. If no child appears, the planner has the parent's leader confirm a
//! later revision. After that the fork has either been applied or can never be applied, and the
//! leader's report says which.

use super::planner::{Leader, Planner};
use super::report::{Cut, RangeReport};
use super::state::{Extent, GroupRecord, Phase, Record, TableRecord, Task};
use super::step::Step;
use crate::host::{GroupId, InitialConfig, Member, PeerList};
use crate::keyspace::Descriptor;
use crate::keyspace::range::Token;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::{Quorum, ReplicaSet};

/// The maximum number of partitions that are deleted in one visit to a home group.
const DELETIONS_PER_LOOK: usize = 256;

impl Planner {
    /// The partitions of a table or index, including planned ones.
    fn partitions_of(&self, table: u128, index: Option<&String>) -> impl Iterator<Item = GroupId> {
        let key = |token, group| (table, index.cloned(), Token(token), GroupId(group));
        self.map.range(key(0, 0)..=key(u128::MAX, u64::MAX)).map(|it| it.3)
    }

    /// Returns each table and index that has partitions, starting at table id `first`. Each one
    /// costs a single map lookup.
    pub(super) fn partitioned(&self, first: u128) -> impl Iterator<Item = (u128, Option<String>)> {
        let next = |previous: &&(u128, Option<String>, Token, GroupId)| {
            let end = (previous.0, previous.1.clone(), Token(u128::MAX), GroupId(u64::MAX));
            self.map.range(end..).next()
        };
        let first = self.map.range((first, None, Token(0), GroupId(0))..).next();
        core::iter::successors(first, next).map(|it| (it.0, it.1.clone()))
    }

    /// Orders a fork that the leader has requested, if there is one. Returns true if the fork was
    /// ordered or has to wait.
    pub(super) fn begin_fork(
        &mut self,
        id: GroupId,
        parent: &GroupRecord,
        leader: &Leader,
    ) -> bool {
        let child = GroupId(self.state.counters.next_group);
        let is_current = |it: &&RangeReport| match (&parent.extent, it.cut) {
            (Some(extent), Some(Cut::After(_))) => *extent == it.extent,
            (None, Some(Cut::Detach)) => {
                let Extent { table, index, .. } = &it.extent;
                self.state.tables.contains_key(table)
                    && self.partitions_of(*table, index.as_ref()).next().is_none()
            }
            _ => false,
        };
        let wishes: Vec<&RangeReport> = leader.report.holdings.iter().filter(is_current).collect();
        // Rotate among the requests, so that a table whose forks are refused does not hold up the
        // others.
        let turn = usize::try_from(child.0).unwrap_or(0).checked_rem(wishes.len());
        let Some(&RangeReport { ref extent, cut: Some(cut), .. }) = turn.map(|it| wishes[it])
        else {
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
        let peer_list = child_peer_list(&parent.roster.members, parent.logs);
        let initial_config = InitialConfig::new(child, peer_list.clone(), leader.report.members);
        let owned = Extent { descriptor: right, ..extent.clone() };
        let mut record = GroupRecord::new(peer_list, Some(owned));
        (record.phase, record.parent, record.shape) =
            (Phase::Planned, Some(id), self.child_shape(parent.shape));
        self.state.counters.next_group += 1;
        self.set_group(child, Some(record));
        let since = self.next_revision();
        self.edit(id, |parent| parent.task = Task::Fork { child, left, since });
        let (term, extent) = (leader.report.term, extent.clone());
        self.order(leader.node, Step::Fork { group: id, term, extent, cut, birth: initial_config });
        true
    }

    /// Returns whether enough of the parent's members would start a child. A member starts the
    /// child only if the peer list names its store, and the store is unknown until the member's
    /// node has reported.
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

    /// Ends the parent's fork task once the child has a leader or can never be created
    /// (`CONTROL-6`).
    pub(super) fn await_fork(&mut self, id: GroupId, leader: &Leader, child: GroupId, since: u64) {
        match self.state.groups.get(&child).map(|it| it.phase) {
            Some(Phase::Planned) if leader.report.last_child == Some(child) => {
                self.record_fork(child);
            }
            // Wait for a later revision. A confirmation with the fork's own revision would not rule
            // the fork out.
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

    /// Returns whether a member has yet to apply a fork that would start a storage replica on its
    /// node. Until it does, the child is one replica short, which may leave only a single copy of
    /// the child's data (`CONTROL-6`).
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

    /// Records that a fork has happened. Both halves enter the partition map in the same update, so
    /// that the map never has a gap.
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

    /// Advances a new group's phase, once one of its replicas is reported and again once it has a
    /// leader. Returns whether the record changed.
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

    /// Updates the table catalog to match the tables and indexes that a home group defines, and
    /// deletes the partitions of those that are gone (`CONTROL-7`).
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
        // A home group stops holding a table or index when it detaches it. So if it holds one that
        // also has partitions, those partitions belong to an earlier index of the same name. This
        // check is skipped during a fork, because the report may be older than the detach.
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
            // Forget the entry once its partitions are gone, because the confirmation does not
            // cover partitions that are later created under the same name.
            if self.partitions_of(source.0, source.1.as_ref()).next().is_some() {
                vanished.insert(source, since);
            }
        }
        self.observed(home).vanished = vanished;
    }

    /// Marks a partition as deleted and empties its peer list. A replica deletes itself when it
    /// receives a peer list that does not include it.
    fn delete(&mut self, partition: GroupId) {
        self.edit(partition, |group| {
            let peer_list = PeerList::new(group.roster.version + 1, Vec::new());
            *group = GroupRecord { phase: Phase::Deleted, ..GroupRecord::new(peer_list, None) };
        });
        self.count_leader(partition, None);
    }
}

/// The first peer list of a child: the parent's members, each with a replica of the same kind.
#[must_use]
pub fn child_peer_list(parent: &[Member], logs: ReplicaSet) -> PeerList {
    let of_kind = |is_log: bool, first: u8| {
        let members = parent.iter().filter(move |it| logs.contains(it.slot) == is_log);
        members.zip(first..).map(|(member, slot)| Member { slot: ReplicaId(slot), ..*member })
    };
    let members = of_kind(false, 0).chain(of_kind(true, Member::FIRST_LOG_SLOT.0));
    let members = members.zip(1..).map(|(member, serial)| Member { serial, ..member });
    PeerList::new(1, members.collect())
}
