//! The simulated operator. It repairs or replaces damaged nodes, replaces some healthy nodes, and
//! sometimes repeats or cancels the addition of a member. This module also chooses the quorum that
//! is healed at the end of a run.

use super::node::{Node, Presence};
use super::world::{OPERATOR, World};
use crate::violation::Violation;
use ringleader_core::group::{Change, Group, Message, Payload};
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_replica::Event;
use ringleader_replica::repair::{Offer, RepairSnapshot};
use ringleader_wire::Command;

/// The operator acts on about one in this many polls.
const ACTS_EVERY: u64 = 3;

/// The operator's state.
#[derive(Debug, Default)]
pub(crate) struct Operator {
    /// The member that has lost, or may have lost, its log or disk. It stays here until it has left
    /// the group.
    gone: Option<u8>,
    /// How many healthy members are still to be replaced. If an election interrupts the addition of
    /// a spare, that spare waits until there is another reason to add a member.
    pub(crate) swaps: u32,
    /// How many spare nodes have been used.
    joined: u8,
    /// The repair whose snapshot is being prepared, if any.
    repair: Option<Repair>,
    /// How many nodes were repaired.
    pub(crate) repairs: u64,
}

/// A repair in progress.
#[derive(Debug)]
struct Repair {
    lost: usize,
    donor: (usize, u32),
    repair_snapshot: RepairSnapshot,
}

impl World {
    /// Returns the leader's Raft state, if its configuration is committed and it has no learner.
    fn settled(&self) -> Option<&Group<Command>> {
        let group = self.nodes[self.leader()?].group()?;
        let is_settled = group.members_index() <= group.commit() && group.learner().is_none();
        is_settled.then_some(group)
    }

    /// Returns whether the group can afford to lose this node's data, and if so records the loss.
    /// At most one node is lost at a time.
    pub(crate) fn may_lose(&mut self, at: usize) -> bool {
        let node = self.nodes[at].id;
        let voters = self.settled().map(Group::voters);
        if let Some(gone) = self.operator.gone {
            let has_left = voters.is_some_and(|voters| !voters.contains(ReplicaId(gone)));
            if gone != node.0 && !has_left {
                return false;
            }
        }
        if self.plan.spares > 0 && voters.is_none_or(|voters| !voters.contains(node)) {
            return false;
        }
        self.operator.gone = Some(node.0);
        true
    }

    /// Records that a node that might have been lost has restarted with all its data.
    pub(crate) fn is_back(&mut self, at: usize) {
        if self.operator.gone == Some(self.nodes[at].id.0) {
            self.operator.gone = None;
        }
    }

    /// Takes the next step of repairing or replacing nodes.
    pub(crate) fn operate(&mut self) -> Result<(), Violation> {
        // Odd seeds repair a lost node, possibly during its replacement. In even seeds it stays
        // lost.
        if self.plan.seed % 2 == 1 {
            self.repair()?;
        }
        if self.plan.spares == 0 || self.random.below(ACTS_EVERY) > 0 {
            return Ok(());
        }
        let Some(group) = self.settled() else { return self.reconsider_add() };
        let voters = group.voters();
        let gone = self.operator.gone.map(ReplicaId).filter(|&gone| voters.contains(gone));
        let spare = self.plan.nodes + self.operator.joined;
        if voters.contains(ReplicaId(spare)) {
            self.operator.joined += 1;
            return Ok(());
        }
        if voters.size() > u32::from(self.plan.nodes) {
            let members: Vec<ReplicaId> = voters.iter().collect();
            let any = members[self.random.index(members.len())];
            return self.ask_change(Change::Remove(gone.unwrap_or(any)));
        }
        let is_wanted = gone.is_some() || self.operator.swaps > 0;
        if !is_wanted || spare >= self.plan.nodes + self.plan.spares {
            return Ok(());
        }
        let at = usize::from(spare);
        if self.nodes[at].presence == Presence::Spare {
            self.operator.swaps = self.operator.swaps.saturating_sub(u32::from(gone.is_none()));
            self.reachable.push(spare);
            self.start(at)?;
        }
        self.ask_change(Change::Add(ReplicaId(spare)))
    }

    /// Occasionally repeats or cancels the addition of a member that is in progress.
    fn reconsider_add(&mut self) -> Result<(), Violation> {
        let learner = self.leader().and_then(|at| self.nodes[at].group()?.learner());
        let Some(learner) = learner else { return Ok(()) };
        match self.random.below(8) {
            0 => {
                // Count the spare as used. The request may arrive after the learner has become a
                // voter, and the id of a removed voter must not be reused.
                self.operator.joined = self.operator.joined.max(learner.0 - self.plan.nodes + 1);
                self.ask_change(Change::Remove(learner))
            }
            1 | 2 => self.ask_change(Change::Add(learner)),
            _ => Ok(()),
        }
    }

    /// Makes a lost node request a snapshot from a random node, which may be a stale leader.
    fn request_repair(&mut self) -> Option<Repair> {
        let gone = self.operator.gone.map(usize::from);
        let lost = gone.filter(|&at| self.nodes[at].presence == Presence::Lost)?;
        let at = self.random.index(self.nodes.len());
        let repair_snapshot =
            self.nodes[at].process.as_ref()?.replica.repair_snapshot(self.nodes[lost].id)?;
        Some(Repair { lost, donor: (at, self.nodes[at].incarnation), repair_snapshot })
    }

    /// Takes the next step of a repair.
    fn repair(&mut self) -> Result<(), Violation> {
        let Some(mut repair) = self.operator.repair.take().or_else(|| self.request_repair()) else {
            return Ok(());
        };
        let (at, incarnation) = repair.donor;
        let Some(process) = self.process_of(at, incarnation) else { return Ok(()) };
        let copy = match process.replica.send_repair_snapshot(&mut repair.repair_snapshot) {
            Ok(Offer::NotYet) => {
                self.operator.repair = Some(repair);
                return Ok(());
            }
            Ok(Offer::Withdrawn) => return Ok(()),
            Ok(Offer::Ready(mark, snapshot)) => self.nodes[repair.lost].restore(mark, snapshot),
            Err(error) => Err(error),
        };
        if let Err(error) = copy {
            return self.storage_failed(at, &error.to_string());
        }
        self.operator.repairs += 1;
        self.record_step(repair.lost, || format!("is repaired from node {at}"));
        self.start(repair.lost)?;
        self.oracle.check_group(&self.nodes)
    }

    fn ask_change(&mut self, change: Change) -> Result<(), Violation> {
        let Some(at) = self.leader() else { return Ok(()) };
        self.record_step(at, || match change {
            Change::Remove(node) => format!("is asked to remove node {}", node.0),
            Change::Add(node) | Change::AddLog(node) => format!("is asked to add node {}", node.0),
        });
        self.ask_node(at, OPERATOR, |id| Event::Change { id, change })
    }

    /// Returns whether a reachable learner is catching up, or a configuration is uncommitted.
    pub(crate) fn is_change_in_progress(&self) -> bool {
        let group = self.leader().and_then(|at| self.nodes[at].group());
        group.is_some_and(|group| {
            let joins = group.learner().is_some_and(|id| self.reachable.contains(&id.0));
            joins || group.members_index() > group.commit()
        })
    }

    /// Drops membership changes that no leader has handled yet.
    pub(crate) fn withdraw_changes(&mut self) {
        for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            process.inbox.retain(|event| !matches!(event, Event::Change { .. }));
        }
    }

    /// Returns every configuration that may still take part in a decision. These are the last
    /// committed configuration, all later ones, and those that would result from promoting a
    /// learner.
    pub(crate) fn configurations(&self) -> Vec<ReplicaSet> {
        let (committed_at, committed) = self.oracle.members();
        let mut all = vec![committed];
        let of_node = |node: &Node| {
            let durable = node.durable().log.members().map(|(at, members)| (at, members.voters));
            let held = node.group().map(|group| (group.members_index(), group.voters()));
            let with_learner = node.group().and_then(|group| {
                group.learner().map(|id| (group.log().last().next(), group.voters().with(id)))
            });
            [durable, held, with_learner]
        };
        let here = self.nodes.iter().filter(|node| node.is_here());
        for (at, voters) in here.flat_map(of_node).flatten().chain(self.configurations_in_flight())
        {
            if at > committed_at && !all.contains(&voters) {
                all.push(voters);
            }
        }
        all
    }

    /// Returns the configurations in append messages that have not been handled yet. The leader
    /// that sent such a configuration may have lost its own copy.
    fn configurations_in_flight(&self) -> Vec<(LogIndex, ReplicaSet)> {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let arrived = processes.flat_map(|it| &it.inbox).filter_map(|event| {
            if let Event::Receive { message, .. } = event { Some(message) } else { None }
        });
        let mut all = Vec::new();
        for message in self.envelopes.iter().map(|it| &it.message).chain(arrived) {
            let (Message::Append { prev, entries, .. } | Message::Pulled { prev, entries, .. }) =
                message
            else {
                continue;
            };
            for (index, entry) in (prev.index.0 + 1..).zip(entries) {
                if let Payload::Members(members) = &entry.payload {
                    all.push((LogIndex(index), members.voters));
                }
            }
        }
        all
    }

    /// Chooses a small set of nodes that satisfies both quorums of every configuration that may
    /// still take part in a decision.
    pub(crate) fn choose_quorum(&mut self) -> Vec<u8> {
        let configurations = self.configurations();
        let here = self.nodes.iter().filter(|node| node.is_here());
        let mut candidates: Vec<ReplicaId> = here.map(|node| node.id).collect();
        let mut quorum = ReplicaSet::default();
        let lacks = |quorum: ReplicaSet, of: &ReplicaSet| !Quorum::both_are_met(quorum, *of);
        while configurations.iter().any(|of| lacks(quorum, of)) {
            assert!(!candidates.is_empty(), "a plan damages one log at most");
            let next = candidates.swap_remove(self.random.index(candidates.len()));
            if configurations.iter().any(|of| lacks(quorum, of) && of.contains(next)) {
                quorum = quorum.with(next);
            }
        }
        quorum.iter().map(|id| id.0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::legacy::plan::{Plan, Size};
    use crate::network::Envelope;
    use ringleader_core::group::{Entry, Membership};
    use ringleader_core::ids::{LogEnd, Term};

    /// A leader sends a configuration of four nodes, and loses power just before the healing phase.
    /// Healing two nodes is then not enough.
    #[test]
    fn the_heal_counts_a_configuration_that_is_only_in_flight() {
        let plan = Plan { nodes: 3, spares: 1, ..Plan::of_seed(0, Size::default()) };
        let mut world = World::new(&plan, None);
        world.nodes.iter_mut().for_each(|node| node.presence = Presence::Here);
        assert_eq!(world.choose_quorum().len(), 2);
        let members = Membership { voters: ReplicaSet::first(4), ..Membership::default() };
        let (term, prev, commit) = (Term(1), LogEnd::default(), LogIndex::ZERO);
        let entries = vec![Entry { term, payload: Payload::Members(members) }];
        let message = Message::Append { term, prev, entries, commit };
        world.envelopes.put(Envelope { from: ReplicaId(0), to: ReplicaId(1), message });
        assert_eq!(world.choose_quorum().len(), 3);
    }
}
