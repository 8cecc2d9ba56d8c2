//! Leader election: terms, votes and the hard state (Ongaro & Ousterhout 2014, sections 5.1, 5.2 and
//! 5.4.1).

use super::snapshot::Checkpoints;
use super::snapshot_sender::Probes;
use super::{
    Answer, AtElection, Deadline, Group, Leader, Message, Payload, Progress, Reads, Role, Tenure,
    Timer, Write,
};
use crate::ids::{IoNumber, LogEnd, ReplicaId, Term};
use crate::machine::{Effect, Effects};
use crate::quorum::{Quorum, ReplicaSet};
use alloc::collections::VecDeque;
use core::fmt::Debug;
use core::hash::Hash;

/// Why a replica campaigns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Campaign {
    /// The election timer fired.
    Timeout,
    /// The leader requested it, in a leadership transfer.
    Transfer,
}

impl<C: Clone + Debug + Eq + Ord + Hash> Group<C> {
    /// Starts a pre-vote or an election. Does neither within the pre-vote window or while a lease
    /// may hold, because a timer can fire early.
    pub(super) fn on_election_timeout(&mut self, effects: &mut Effects<Self>) {
        if self.is_leader() {
            return;
        }
        let waits = self.hears_leader(self.time.now) || self.is_bound(self.time.now);
        if !waits && self.is_log_replica() && self.config.timing.evidence.is_some() {
            // A storage replica forgets a silent leader when it starts a pre-vote. A log replica
            // never starts one, so it forgets the leader here.
            self.forget_leader();
        }
        if waits || !self.may_campaign() {
            self.arm_election(effects);
        } else if self.config.timing.evidence.is_some() {
            self.start_pre_vote(effects);
        } else {
            self.campaign(Campaign::Timeout, effects);
        }
    }

    /// Starts an election in the next term. Vote requests wait until the hard state is durable.
    pub(super) fn campaign(&mut self, why: Campaign, effects: &mut Effects<Self>) {
        debug_assert!(
            !self.is_leader() && !self.is_log_replica(),
            "PULL-1: a leader or a log replica campaigns"
        );
        self.enter(self.term.next());
        self.vote = Some(self.config.id);
        let vote_io = self.write_hard_state(effects);
        self.role = Role::Candidate { votes: ReplicaSet::default(), vote_io };
        let log_end = self.log.end();
        for peer in self.peers() {
            let by_transfer = why == Campaign::Transfer;
            let request = Message::RequestVote { term: self.term, log_end, by_transfer };
            effects.send(peer, request, self.disk.everything());
        }
        self.arm_election(effects);
    }

    /// Grants the vote to the first candidate of a term whose log is at least as up to date as
    /// ours.
    pub(super) fn on_request_vote(
        &mut self,
        from: ReplicaId,
        log_end: LogEnd,
        adopted: bool,
        effects: &mut Effects<Self>,
    ) {
        let unclaimed = self.vote.is_none_or(|vote| vote == from);
        let granted = unclaimed && self.log.end() <= log_end;
        let fresh = granted && self.vote.is_none();
        if granted {
            self.vote = Some(from);
        }
        if adopted || fresh {
            self.write_hard_state(effects);
        }
        if granted {
            effects.send(from, Message::Vote { term: self.term }, self.disk.everything());
            self.arm_election(effects);
        } else {
            self.refuse_vote(from, effects);
        }
    }

    /// Counts a vote in the current election. Votes of earlier terms never get here.
    pub(super) fn on_vote(&mut self, from: ReplicaId, effects: &mut Effects<Self>) {
        if let Role::Candidate { votes, .. } = &mut self.role {
            *votes = votes.with(from);
            self.tally(effects);
        }
    }

    /// Counts the candidate's own vote once it is durable. Until then a crash could undo it.
    pub(super) fn count_own_vote(&mut self, effects: &mut Effects<Self>) {
        if let Role::Candidate { votes, vote_io } = &mut self.role
            && self.disk.is_durable(*vote_io)
        {
            *votes = votes.with(self.config.id);
            self.tally(effects);
        }
    }

    /// Becomes leader if an election quorum has voted for this replica, unless its log holds an
    /// entry of the current term.
    ///
    /// Such an entry was pulled from a voter, and proves that the term already has a leader. That
    /// leader may have removed so many voters that the votes for this losing candidate form a
    /// quorum of the smaller configuration.
    fn tally(&mut self, effects: &mut Effects<Self>) {
        if let Role::Candidate { votes, .. } = self.role
            && self.log.end().term < self.term
            && Quorum::Election.is_met(votes, self.voters())
        {
            self.lead(effects);
        }
    }

    /// Becomes leader and starts probing the peers' logs.
    fn lead(&mut self, effects: &mut Effects<Self>) {
        debug_assert!(
            self.vote == Some(self.config.id),
            "ELECTION-2: a leader has not voted for itself"
        );
        let progress = Progress::unknown(self.log.last());
        let peers = self.peers().map(|peer| (peer, progress)).collect();
        // Any earlier leader's lease has expired or was given up.
        self.time.bound_until = Deadline::OVER;
        self.role = Role::Leader(Leader {
            peers,
            writes: VecDeque::new(),
            reads: Reads::default(),
            tenure: Tenure::default(),
            learner: None,
            checkpoints: Checkpoints::new(),
            probes: Probes::new(),
        });
        effects.push(Effect::Disarm { timer: Timer::Election });
        self.arm_heartbeat(effects);
        self.watch_quorum(effects);
        match self.config.at_election {
            AtElection::AppendNoOp => self.write_own(Payload::NoOp, effects),
            AtElection::Wait => {}
        }
        self.start_peers(effects);
    }

    /// Adopts `term` if it is newer, becomes a follower, and returns true. The caller persists the
    /// term.
    pub(super) fn adopt(&mut self, term: Term, effects: &mut Effects<Self>) -> bool {
        if term <= self.term {
            return false;
        }
        self.enter(term);
        self.vote = None;
        self.follow(None, effects);
        true
    }

    /// Enters a term and resets the pre-vote state. The wait for an earlier lease still applies.
    fn enter(&mut self, term: Term) {
        debug_assert!(term > self.term, "ELECTION-1: the term does not grow");
        self.term = term;
        self.time.heard_until = Deadline::OVER;
        self.time.polls = 0;
    }

    /// Becomes a follower of `leader` in the current term. A deposed leader ends its open requests.
    pub(super) fn follow(&mut self, leader: Option<ReplicaId>, effects: &mut Effects<Self>) {
        if let Some(evidence) = self.config.timing.evidence.filter(|_| leader.is_some()) {
            self.time.heard_until = Deadline::after(self.time.now, evidence);
        }
        let before = core::mem::replace(&mut self.role, Role::Follower { leader });
        let Role::Leader(deposed) = before else { return };
        for (_, id) in deposed.writes {
            let answer = Answer::Unknown;
            effects.push(Effect::Answer { id, answer, after: IoNumber::NONE });
        }
        let undone = deposed.learner.map(|it| it.id);
        for id in deposed.reads.into_open().chain(undone) {
            let answer = Answer::NotLeader { leader };
            effects.push(Effect::Answer { id, answer, after: IoNumber::NONE });
        }
        effects.push(Effect::Disarm { timer: Timer::Heartbeat });
        if self.config.timing.quorum_timeout.is_some() {
            effects.push(Effect::Disarm { timer: Timer::Quorum });
        }
        if deposed.tenure.transfer.is_some() {
            effects.push(Effect::Disarm { timer: Timer::Transfer });
        }
        self.arm_election(effects);
    }

    /// Answers a request of an earlier term with the current term, so that its sender steps down. A
    /// reply of an earlier term needs no answer.
    pub(super) fn on_stale_term(
        &mut self,
        from: ReplicaId,
        message: &Message<C>,
        effects: &mut Effects<Self>,
    ) {
        match message {
            Message::RequestVote { .. }
            | Message::Append { .. }
            | Message::Confirm { .. }
            | Message::RequestPreVote { .. }
            | Message::TakeOver { .. }
            | Message::Trim { .. }
            | Message::SnapshotPart { .. } => {
                let newer = Message::NewerTerm { term: self.term };
                effects.send(from, newer, self.disk.everything());
            }
            Message::Vote { .. }
            | Message::Appended { .. }
            | Message::Rejected { .. }
            | Message::Confirmed { .. }
            | Message::PreVote { .. }
            | Message::Checkpointed { .. }
            | Message::Staged { .. }
            | Message::Refused { .. }
            | Message::Pull { .. }
            | Message::Pulled { .. }
            | Message::NewerTerm { .. } => {}
        }
    }

    /// Persists the hard state: the term and the vote.
    pub(super) fn write_hard_state(&mut self, effects: &mut Effects<Self>) -> IoNumber {
        let io = self.disk.issue();
        let write = Write::Ballot { term: self.term, vote: self.vote };
        effects.push(Effect::Write { io, write });
        io
    }

    /// Resets the election timer. Jitter makes split votes rare.
    pub(super) fn arm_election(&self, effects: &mut Effects<Self>) {
        let delay = self.config.election_timeout;
        effects.push(Effect::Arm { timer: Timer::Election, delay, jitter: delay });
    }
}
