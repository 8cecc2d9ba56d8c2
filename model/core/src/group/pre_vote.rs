//! Pre-vote: a replica asks whether it could win before it starts an election.
//!
//! A replica that is the only one to lose contact with the leader, because of a network partition,
//! a pause or a restart, must not depose the leader. So a follower whose election timer fires first
//! polls its peers in its *current* term, and campaigns only if an election quorum agrees.
//!
//! A peer refuses a pre-vote during the *pre-vote window*, a fixed time on its own clock after it
//! last heard from the leader. The window expires, so a dead leader is always replaced. Safety does
//! not depend on pre-votes: it holds even if any replica campaigns at any time.
//!
//! Source: Ongaro's dissertation, section 9.6 (pre-vote) and section 4.2.3 (peers that hear a
//! leader refuse); `DynamoDB` 2022, section 5 (replicas ask each other before a failover).
//!
//! Differences from the source:
//! * Pre-votes are numbered within a term, and only grants for the latest pre-vote count.
//! * A refusal is normally not sent, since it would have the same effect as a lost message. Only a
//!   log replica sends refusals.
//!
//! * `PREVOTE-1` a replica that grants a pre-vote is not the leader and is outside the pre-vote
//!   window.
//! * `PREVOTE-2` an election starts only with the pre-votes of an election quorum. There are two
//!   exceptions: a leadership transfer, and an election that is held in order to pull from a log
//!   replica that has also lost the leader.

use super::{Campaign, Group, Message, Role};
use crate::ids::{IoNumber, LogEnd, ReplicaId, Tick};
use crate::machine::Effects;
use crate::quorum::{Quorum, ReplicaSet};
use core::fmt::Debug;
use core::hash::Hash;

impl<C: Clone + Debug + Eq + Ord + Hash> Group<C> {
    /// Whether this replica is the leader, or is within the pre-vote window at `now`.
    #[must_use]
    pub fn hears_leader(&self, now: Tick) -> bool {
        self.is_leader() || !self.time.heard_until.is_over(now)
    }

    /// Whether this replica is a pre-candidate, that is, runs a pre-vote.
    #[must_use]
    #[doc(alias = "is_pre_candidate")]
    pub fn is_asking(&self) -> bool {
        matches!(self.role, Role::PreCandidate { .. })
    }

    /// The number of pre-votes that this replica has started in its term.
    #[must_use]
    pub fn polls(&self) -> u64 {
        self.time.polls
    }

    /// Restarts the numbering of pre-votes, so that a model has finitely many states. A grant that
    /// is still in flight may then count for a later pre-vote. That does not affect safety.
    pub fn reset_polls(&mut self) {
        self.time.polls = 0;
        if let Role::PreCandidate { poll, .. } = &mut self.role {
            *poll = 0;
        }
    }

    /// Whether a grant by `peer` would still count for the pre-vote `number`.
    #[must_use]
    pub fn awaits_agreement(&self, peer: ReplicaId, number: u64) -> bool {
        match self.role {
            Role::PreCandidate { poll, agreed } => poll == number && !agreed.contains(peer),
            Role::Follower { .. } | Role::Candidate { .. } | Role::Leader(_) => false,
        }
    }

    /// Starts a pre-vote in the current term.
    pub(super) fn start_pre_vote(&mut self, effects: &mut Effects<Self>) {
        self.time.polls += 1;
        let agreed = ReplicaSet::default().with(self.config.id);
        self.role = Role::PreCandidate { poll: self.time.polls, agreed };
        let (term, poll, log_end) = (self.term, self.time.polls, self.log.end());
        for peer in self.peers() {
            let request = Message::RequestPreVote { term, poll, log_end };
            effects.send(peer, request, self.disk.everything());
        }
        self.arm_election(effects);
        self.count_pre_votes(effects);
    }

    /// Grants a pre-vote if we have also stopped hearing from the leader, and would vote for a log
    /// that ends at `log_end`. A log replica with a more up-to-date log refuses explicitly: it
    /// cannot lead, so the requester has to pull from it.
    pub(super) fn on_request_pre_vote(
        &mut self,
        from: ReplicaId,
        poll: u64,
        log_end: LogEnd,
        effects: &mut Effects<Self>,
    ) {
        let now = self.time.now;
        if self.hears_leader(now) || self.is_bound(now) {
            return;
        }
        if self.log.end() <= log_end {
            effects.send(from, Message::PreVote { term: self.term, poll }, IoNumber::NONE);
        } else if self.is_log_replica() {
            self.refuse_vote(from, effects);
        }
    }

    /// Counts a granted pre-vote.
    pub(super) fn on_pre_vote(
        &mut self,
        from: ReplicaId,
        number: u64,
        effects: &mut Effects<Self>,
    ) {
        if let Role::PreCandidate { poll, agreed } = &mut self.role
            && *poll == number
        {
            *agreed = agreed.with(from);
            self.count_pre_votes(effects);
        }
    }

    fn count_pre_votes(&mut self, effects: &mut Effects<Self>) {
        if let Role::PreCandidate { agreed, .. } = self.role
            && Quorum::Election.is_met(agreed, self.voters())
        {
            self.campaign(Campaign::Timeout, effects);
        }
    }
}
