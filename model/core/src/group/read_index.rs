//! Read-index: linearizable reads without a log entry (Ongaro's dissertation, section 6.4). The
//! leader notes its commit index and starts a *round*, in which a commit quorum confirms that it is
//! still the leader. It then answers the read from a state that includes the noted index.
//!
//! Only a round that started *after* a read arrived can serve it, so reads that arrive during a round
//! wait for the next. One round serves all waiting reads.

use super::{Answer, Ask, Deadline, Group, Message, Rename, Role};
use crate::ids::{IoNumber, LogIndex, ReplicaId, RequestId, Tick};
use crate::machine::{Effect, Effects};
use crate::quorum::{Quorum, ReplicaSet};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

/// A leader's pending reads and read-index rounds.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Reads {
    /// Number of the last round started in this term.
    last_round: u64,
    /// The round in flight, if any.
    round: Option<Round>,
    /// The reads that wait for the next round.
    waiting: Vec<RequestId>,
}

/// A round of [`Message::Confirm`] in flight.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Round {
    /// The commit index when the round was started.
    index: LogIndex,
    /// The end of the lease that the round grants, counted from when it was sent.
    lease_until: Deadline,
    /// The replicas that have confirmed, including the leader.
    confirmed: ReplicaSet,
    /// The reads that the round serves.
    reads: Vec<RequestId>,
}

impl Reads {
    /// Whether a confirmation by `peer` of round `number` would count.
    pub(super) fn awaits(&self, peer: ReplicaId, number: u64) -> bool {
        let open = self.round.as_ref().filter(|_| self.last_round == number);
        open.is_some_and(|round| !round.confirmed.contains(peer))
    }

    /// Whether a round is in flight.
    pub(super) fn has_round(&self) -> bool {
        self.round.is_some()
    }

    /// The same rounds with every replica renamed.
    pub(super) fn rename(&self, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Self {
        let mut renamed = self.clone();
        if let Some(round) = &mut renamed.round {
            round.confirmed = round.confirmed.rename(name);
        }
        renamed
    }

    /// Number of the last round started.
    pub(super) fn last_round(&self) -> u64 {
        self.last_round
    }

    /// Shifts the stored deadline so that time is counted from `origin`.
    pub(super) fn rebase(&mut self, origin: Tick) {
        if let Some(round) = &mut self.round {
            round.lease_until.rebase(origin);
        }
    }

    /// Every read that is not yet answered.
    pub(super) fn into_open(self) -> impl Iterator<Item = RequestId> {
        self.round.into_iter().flat_map(|round| round.reads).chain(self.waiting)
    }
}

impl<C: Clone + Debug + Eq + Ord + Hash> Group<C> {
    /// Handles a linearizable read. A leader serves it at once under a lease, and otherwise queues
    /// it for a round.
    pub(super) fn on_read(&mut self, id: RequestId, effects: &mut Effects<Self>) {
        if self.holds_lease(self.time.now) {
            effects.push(Effect::Ask(Ask::ReadReady { id, index: self.commit }));
            return;
        }
        let Role::Leader(leader) = &mut self.role else {
            let answer = Answer::NotLeader { leader: self.leader() };
            effects.push(Effect::Answer { id, answer, after: IoNumber::NONE });
            return;
        };
        leader.reads.waiting.push(id);
        self.start_round(effects);
    }

    /// Reads the local state once it has applied `token`. No leader needs to be known.
    pub(super) fn on_read_eventual(
        &self,
        id: RequestId,
        token: LogIndex,
        effects: &mut Effects<Self>,
    ) {
        if self.is_log_replica() {
            let answer = Answer::Refused; // It has no state (`PULL-2`).
            effects.push(Effect::Answer { id, answer, after: IoNumber::NONE });
            return;
        }
        effects.push(Effect::Ask(Ask::ReadReady { id, index: token }));
    }

    /// Returns whether the commit index covers every write that an earlier leader may have
    /// answered. This is the case once an entry of our own term is committed.
    pub(super) fn knows_commit(&self) -> bool {
        self.log.term_at(self.commit) == Some(self.term)
    }

    /// Starts a round for the waiting reads, unless one is in flight.
    pub(super) fn start_round(&mut self, effects: &mut Effects<Self>) {
        let Role::Leader(leader) = &self.role else { return };
        if leader.reads.round.is_none() && !leader.reads.waiting.is_empty() {
            self.open_round(effects);
        }
    }

    /// Starts a round. Does nothing if the leader has not yet committed an entry of its own term,
    /// because its commit index may be out of date until then.
    pub(super) fn open_round(&mut self, effects: &mut Effects<Self>) {
        let (index, lease_until) = (self.commit, self.lease_of_a_round());
        let knows_commit = self.knows_commit();
        let Role::Leader(leader) = &mut self.role else { return };
        if !knows_commit {
            return;
        }
        let reads = &mut leader.reads;
        debug_assert!(reads.round.is_none(), "READ-1: a round in flight is replaced");
        reads.last_round += 1;
        let confirmed = ReplicaSet::default().with(self.config.id);
        let waiting = core::mem::take(&mut reads.waiting);
        reads.round = Some(Round { index, lease_until, confirmed, reads: waiting });
        self.repeat_round(effects);
        self.finish_round(effects);
    }

    /// Sends, or resends, the round in flight.
    pub(super) fn repeat_round(&mut self, effects: &mut Effects<Self>) {
        if let Role::Leader(leader) = &self.role
            && let Some(round) = &leader.reads.round
        {
            let (term, number) = (self.term, leader.reads.last_round);
            for peer in self.peers().filter(|&peer| !round.confirmed.contains(peer)) {
                effects.send(peer, Message::Confirm { term, round: number }, IoNumber::NONE);
            }
        }
    }

    /// Confirms a leader's round. The reply need not wait for the disk: it only reports the current
    /// term, and a leader of a later term needs an election quorum that has persisted that later
    /// term.
    pub(super) fn on_confirm(&mut self, from: ReplicaId, round: u64, effects: &mut Effects<Self>) {
        if self.is_leader() {
            self.halt("ELECTION-1: another replica leads our term", effects);
            return;
        }
        self.follow(Some(from), effects);
        self.arm_election(effects);
        self.bind();
        effects.send(from, Message::Confirmed { term: self.term, round }, IoNumber::NONE);
    }

    /// Counts a peer's confirmation.
    pub(super) fn on_confirmed(
        &mut self,
        from: ReplicaId,
        number: u64,
        effects: &mut Effects<Self>,
    ) {
        if let Role::Leader(leader) = &mut self.role
            && leader.reads.awaits(from, number)
            && let Some(round) = &mut leader.reads.round
        {
            round.confirmed = round.confirmed.with(from);
            self.finish_round(effects);
        }
    }

    /// Ends the round and serves its reads if a commit quorum has confirmed it. That quorum
    /// intersects every election quorum, so no later leader was elected before the round began.
    pub(super) fn finish_round(&mut self, effects: &mut Effects<Self>) {
        let voters = self.voters();
        let Role::Leader(leader) = &mut self.role else { return };
        if let Some(round) =
            leader.reads.round.take_if(|it| Quorum::Commit.is_met(it.confirmed, voters))
        {
            debug_assert!(
                round.index <= self.commit,
                "READ-1: the commit index fell during a round"
            );
            for id in round.reads {
                effects.push(Effect::Ask(Ask::ReadReady { id, index: round.index }));
            }
            self.extend_lease(round.lease_until);
            self.start_round(effects);
        }
    }
}
