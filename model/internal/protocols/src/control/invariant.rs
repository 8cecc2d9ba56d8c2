//! Assertions of the `CONTROL` invariants, which run whenever the planner changes a record or
//! issues an order.
//!
//! The assertions compare a change with the state and the reports from which the planner derived
//! it, so a wrong report cannot make them fail. The `control` models check whether the reports
//! really justify the change.

use super::planner::{Leader, Planner};
use super::state::{GroupRecord, Phase, Record, Task, Update};
use super::step::Step;
use crate::host::{GroupId, Member, NodeId};

/// Asserts `CONTROL-1`: an update creates the revision that directly follows the one it was planned
/// on.
pub(super) fn assert_update(update: &Update) {
    let is_next = |record: &Record| match record {
        Record::Counters(counters) => counters.revision == update.expected + 1,
        Record::Node(node) => node.changed == update.expected + 1,
        Record::Group(_, Some(group)) => group.changed == update.expected + 1,
        Record::Value(_, value) => value.version == update.expected + 1,
        Record::Group(_, None) | Record::Table(..) => true,
    };
    debug_assert!(update.records.iter().all(is_next), "CONTROL-1: another revision in {update:?}");
}

impl Planner {
    /// `CONTROL-2`: a step for a leader goes to the leader of the latest reported term, and names that term.
    pub(super) fn assert_order(&self, node: NodeId, step: &Step) {
        let leads = |term| {
            self.leader(step.group()).is_some_and(|it| it.node == node && it.report.term == term)
        };
        debug_assert!(step.term().is_none_or(leads), "CONTROL-2: {step:?} for node {node}");
    }

    /// Asserts that replacing the record of group `id` with `new` keeps the invariants. Call this
    /// before the record is replaced.
    pub(super) fn assert_change(&self, id: GroupId, new: Option<&GroupRecord>) {
        let Some(old) = self.state.groups.get(&id).filter(|_| cfg!(debug_assertions)) else {
            return;
        };
        let Some(new) = new else {
            let parent = old.parent.and_then(|parent| self.leader(parent));
            let is_given_up = parent.is_some_and(|it| it.report.last_child != Some(id));
            debug_assert!(old.phase == Phase::Planned && is_given_up, "CONTROL-6: {id} may exist");
            return;
        };
        debug_assert!(old.roster.version <= new.roster.version, "an old peer list of {id}");
        if new.phase == Phase::Deleted {
            let table = old.extent.as_ref().and_then(|it| self.state.tables.get(&it.table));
            let home = table.and_then(|it| self.leader(it.home));
            debug_assert!(
                old.phase == Phase::Deleted || home.is_some_and(|it| it.report.confirmed > 0),
                "CONTROL-7: {id} is deleted without a confirmed leader of its home group"
            );
        } else if old.is_managed() {
            self.assert_members(id, old, new);
            self.assert_task(id, old, new);
        }
    }

    fn assert_members(&self, id: GroupId, old: &GroupRecord, new: &GroupRecord) {
        let leader = self.leader(id);
        let may_go = |member: &Member| {
            let Task::Remove { slot, since } = old.task else { return false };
            let is_removed = |it: &Leader| !it.report.members.voters.contains(slot);
            let is_confirmed = |it: &&Leader| it.report.confirmed >= since;
            slot == member.slot && leader.filter(is_confirmed).is_some_and(is_removed)
        };
        for dropped in old.members().filter(|it| new.member(it.slot).is_none()) {
            debug_assert!(may_go(dropped), "CONTROL-3: {dropped:?} may be a voter of {id}");
        }
        for added in new.members().filter(|it| !old.roster.members.contains(it)) {
            let is_free = old.member(added.slot).is_none() && !old.retired.contains(added.slot);
            debug_assert!(is_free, "CONTROL-4: {added:?} reuses a slot of {id}");
            debug_assert!(old.member_on(added.node).is_none(), "ROSTER-3: {added:?} is in {id}");
        }
        debug_assert!(
            old.retired.and(new.retired) == old.retired
                || leader.is_some_and(|it| self.is_in_step(id, old, it)),
            "CONTROL-4: a slot of {id} is freed before every member has committed its removal"
        );
        debug_assert!(
            old.roster.members == new.roster.members || old.roster.version < new.roster.version,
            "two peer lists of {id} have one version"
        );
    }

    fn assert_task(&self, id: GroupId, old: &GroupRecord, new: &GroupRecord) {
        match old.task {
            Task::Add { slot, replaces: Some(replaced) } if new.leaving() == Some(replaced) => {
                let votes =
                    self.leader(id).is_some_and(|it| it.report.members.voters.contains(slot));
                debug_assert!(votes, "CONTROL-5: {id} loses a member before its replacement votes");
            }
            Task::Fork { child, .. } if new.task != old.task || new.roster != old.roster => {
                let phase = self.state.groups.get(&child).map(|it| it.phase);
                debug_assert!(
                    !matches!(phase, Some(Phase::Planned | Phase::Born)),
                    "CONTROL-6: {id} goes on before its child {child} has a leader"
                );
            }
            Task::Idle
            | Task::Adopt { .. }
            | Task::Add { .. }
            | Task::Remove { .. }
            | Task::Fork { .. } => {}
        }
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;
    use crate::control::{Policy, State};
    use crate::host::PeerList;
    use alloc::vec;
    use ringleader_core::ids::{ReplicaId, Tick};

    const GROUP: GroupId = GroupId::FIRST_PARTITION;

    fn edit(change: impl FnOnce(&mut GroupRecord)) {
        let mut planner = Planner::new(State::default(), Policy::healing_after(Tick(1)), Tick(0));
        let member = Member::new(ReplicaId(0), NodeId(0), 7, 1);
        planner.discover(GROUP, GroupRecord::new(PeerList::new(1, vec![member]), None));
        planner.edit(GROUP, change);
    }

    #[test]
    #[should_panic = "CONTROL-3"]
    fn dropping_a_member_without_a_confirmed_removal_fails() {
        edit(|group| group.roster = PeerList::new(2, vec![]));
    }

    #[test]
    #[should_panic = "CONTROL-7"]
    fn deleting_a_group_without_a_confirmed_leader_fails() {
        edit(|group| group.phase = Phase::Deleted);
    }
}
