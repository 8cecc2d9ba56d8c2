//! Permanent learners: permanent non-voting replicas, which receive the log for as long as the driver
//! lists them.
//!
//! Permanent learners are not part of any configuration, so elections and commits do not depend on
//! them. The driver keeps their list in its replicated state, and gives it to each new leader. To
//! the leader, a permanent learner is a peer that is neither a voter nor being added.
//! [`Change::Add`](super::Change::Add) promotes a permanent learner like any other learner.
//!
//! Source: Ongaro's dissertation (2014), section 4.2.1, which uses non-voting members only to catch up.
//!
//! Invariants:
//! * `LEARNER-1` a permanent learner never leads. Leadership is not transferred to it, and the driver withholds its
//!   election timer unless [`Group::may_be_voter`].
//! * `LEARNER-2` a leader keeps the entries that a permanent learner needs next, until the driver gives up on that
//!   learner.
//! * `LEARNER-3` a membership change leaves the permanent learners in place.

use super::{Group, Progress, Role};
use crate::ids::{LogIndex, ReplicaId};
use crate::machine::Effects;
use crate::quorum::ReplicaSet;
use core::fmt::Debug;
use core::hash::Hash;

impl<C: Clone + Debug + Eq + Ord + Hash> Group<C> {
    /// Returns the replicas that receive this leader's log and are neither voters nor being added
    /// as voters.
    #[must_use]
    pub fn lasting_learners(&self) -> ReplicaSet {
        let Role::Leader(leader) = &self.role else { return ReplicaSet::default() };
        let (voters, promoted) = (self.voters(), self.learner());
        let peers = leader.peers.keys().copied();
        peers.filter(|&peer| !voters.contains(peer) && promoted != Some(peer)).collect()
    }

    /// Sets the permanent learners that this leader replicates to, and returns whether the set
    /// changed. Voters and the replica that is being added are ignored in `wanted`. The call does
    /// nothing on a replica that is not the leader, so the driver repeats it after each election.
    pub fn set_lasting_learners(
        &mut self,
        wanted: ReplicaSet,
        effects: &mut Effects<Self>,
    ) -> bool {
        let others = self.voters().with(self.config.id).iter().chain(self.learner());
        let (wanted, present) = (others.fold(wanted, ReplicaSet::without), self.lasting_learners());
        let progress = Progress::unknown(self.log.last());
        let Role::Leader(leader) = &mut self.role else { return false };
        if self.halted || wanted == present {
            return false;
        }
        for gone in present.iter().filter(|&it| !wanted.contains(it)) {
            leader.peers.remove(&gone);
            leader.probes.remove(&gone);
            leader.checkpoints.remove(&gone);
        }
        let added = || wanted.iter().filter(|&it| !present.contains(it));
        leader.peers.extend(added().map(|new| (new, progress)));
        added().for_each(|new| self.start_peer(new, effects));
        self.trim_all(effects);
        true
    }

    /// Returns whether this replica is a voter, or would become one again if the latest
    /// configuration, still uncommitted, were rolled back.
    #[must_use]
    pub fn may_be_voter(&self) -> bool {
        let before = self.log.members_at(self.members_index().previous());
        let before = before.map_or_else(|| self.first_members(), |(_, members)| members);
        let is_undecided = !self.members_are_committed() && before.voters.contains(self.config.id);
        self.voters().contains(self.config.id) || is_undecided
    }

    /// Returns the index after which this leader keeps its log for a permanent learner (`LEARNER-2`).
    /// Returns `None` if the learner has not answered yet, or needs entries that are already
    /// trimmed.
    #[must_use]
    pub fn log_reserved_for(&self, learner: ReplicaId) -> Option<LogIndex> {
        let needed = self.progress(learner)?.needs_log_after();
        (needed > LogIndex::ZERO && needed >= self.log.start().index).then_some(needed)
    }

    /// Forgets a permanent learner's progress, and trims the log as if that learner had never answered.
    pub(super) fn give_up_on_learner(&mut self, learner: ReplicaId, effects: &mut Effects<Self>) {
        let progress = Progress::unknown(self.log.last());
        if let Role::Leader(leader) = &mut self.role {
            leader.peers.insert(learner, progress);
            leader.probes.remove(&learner);
        }
        self.trim_all(effects);
    }
}
