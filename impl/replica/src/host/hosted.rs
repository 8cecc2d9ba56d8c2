//! One replica of a host, with its timers, its peer list and its places in the host's queues.

use super::action::HostAction;
use super::flow::Windows;
use crate::action::Role;
use crate::limits::FIRST_CAMPAIGN_INTERVAL;
use crate::relocation::Released;
use crate::replica::Replica;
use crate::state::ReplicatedState;
use crate::timers::Timers;
use ringleader_core::group::{Message, Timer};
use ringleader_core::host::{GroupId, NodeId, Record};
use ringleader_core::ids::{LogIndex, ReplicaId, Term, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_wire::Command;
use ringleader_wire::packet::{Envelope, Packet};
use std::collections::BTreeMap;

/// The terms without a leader that have the plain election timeout: the one at a start, and one with a split vote.
const PLAIN_ELECTIONS: u32 = 2;

/// How often each further term doubles that timeout.
const DOUBLINGS_MAX: u32 = 4;

/// An election timeout lasts at least this many round trips. A voter hears from the winner one round trip after its vote,
/// and the jitter must be several times longer than a message takes, or most votes are split.
const ELECTION_ROUND_TRIPS: u64 = 4;

/// What [`HostAction::Changed`] is about. The last field is the peer list's version.
type Summary = (Term, Role, Option<ReplicaId>, ReplicaSet, u64);

pub(super) struct HostedReplica<S: ReplicatedState> {
    pub(super) replica: Replica<S>,
    /// Its durable record in the registry.
    pub(super) record: Record,
    /// Its stream of the log, which is also the id of its view of the store.
    pub(super) stream: u64,
    pub(super) timers: Timers,
    pub(super) windows: Windows,
    /// Its place in the timer queue.
    pub(super) queued_at: Option<Tick>,
    /// Whether it is in the queue of turns.
    pub(super) is_ready: bool,
    /// Whether it is in the list of replicas that may have actions.
    pub(super) is_touched: bool,
    /// Whether its timers are withheld.
    pub(super) is_asleep: bool,
    /// The commit index in the last append that it sent.
    pub(super) announced: LogIndex,
    /// When it may send its peer list again.
    pub(super) peer_list_due: Tick,
    /// How often it may still campaign early for the first leadership of its group.
    pub(super) first_campaigns: u8,
    /// The last term in which it has armed a timer, and how many terms in a row have had no established leader.
    leaderless: (Term, u32),
    /// The longest round trip to another member, if that is slow.
    round_trip: Tick,
    /// A relocation that follows its next actions.
    pub(super) relocation: Option<Released>,
    reported: Option<Summary>,
}

impl<S: ReplicatedState> HostedReplica<S> {
    pub(super) fn new(replica: Replica<S>, record: Record, stream: u64, seed: u64) -> Self {
        Self {
            replica,
            record,
            stream,
            timers: Timers::new(seed.wrapping_add(stream)),
            windows: Windows::default(),
            queued_at: None,
            is_ready: false,
            is_touched: false,
            is_asleep: false,
            announced: LogIndex::ZERO,
            peer_list_due: Tick(0),
            first_campaigns: 0,
            leaderless: (Term(0), 0),
            round_trip: Tick(0),
            relocation: None,
            reported: None,
        }
    }

    /// Addresses a message. One for a slot without a holder is lost.
    pub(super) fn send(
        &mut self,
        group: GroupId,
        to: ReplicaId,
        message: Message<Command>,
    ) -> Option<HostAction> {
        if let Message::Append { commit, .. } = &message {
            self.announced = *commit;
        }
        let Record { seat, roster, .. } = &self.record;
        let holder = roster.in_slot(to)?;
        let envelope = Envelope::new(group, *seat, holder.seat(), roster.version);
        Some(HostAction::Send { to: holder.node, packet: Packet::Raft(envelope, message) })
    }

    /// Takes the longest of these round trips to its members for its next timers.
    pub(super) fn follow_links(&mut self, round_trips: &BTreeMap<NodeId, Tick>) {
        let members = self.record.roster.members.iter();
        let longest = members.filter_map(|it| round_trips.get(&it.node)).max();
        self.round_trip = longest.copied().unwrap_or(Tick(0));
    }

    /// Arms a timer. Raft is safe whenever a timer fires, so a new group need not wait for a timeout.
    pub(super) fn arm(&mut self, timer: Timer, delay: Tick, jitter: Tick, now: Tick) {
        if self.is_asleep {
            return;
        }
        let raft = self.replica.group();
        // A forked log begins in term 1, so a higher term means that an election has begun.
        if timer == Timer::Election && self.first_campaigns > 0 && raft.term() == Term(1) {
            self.first_campaigns -= 1;
            let interval = FIRST_CAMPAIGN_INTERVAL.max(Tick(self.round_trip.0.saturating_mul(2)));
            let delay = if raft.is_asking() { interval } else { Tick(0) };
            return self.timers.arm(timer, delay, Tick(0), now);
        }
        let (term, count) = self.leaderless;
        // A leader is established only once it has committed an entry, which needs the same disks as its election.
        let is_new_leader =
            raft.is_leader() && raft.log().term_at(raft.commit()) != Some(raft.term());
        let count = if raft.leader().is_some() && !is_new_leader {
            0
        } else {
            count.saturating_add((raft.term() > term).into())
        };
        self.leaderless = (raft.term(), count);
        // Votes must be durable, so on a slow disk every election would time out. A pre-vote needs no disk.
        let waits_for_votes = timer == Timer::Election && !raft.is_asking();
        // Until its first commit, a leader gets only answers that wait for a disk, and check-quorum would depose it.
        let doublings = if waits_for_votes || timer == Timer::Quorum {
            count.saturating_sub(PLAIN_ELECTIONS).min(DOUBLINGS_MAX)
        } else {
            0
        };
        let round_trips = match timer {
            Timer::Heartbeat => 0,
            Timer::Election | Timer::Transfer => ELECTION_ROUND_TRIPS,
            Timer::Quorum => 2 * ELECTION_ROUND_TRIPS,
        };
        let least = self.round_trip.0.saturating_mul(round_trips);
        let [delay, jitter] = [delay, jitter].map(|Tick(span)| match span {
            0 => Tick(0),
            _ => Tick(span.saturating_mul(1 << doublings).max(least)),
        });
        self.timers.arm(timer, delay, jitter, now);
    }

    /// Whether it has stopped leading since the last [`HostAction::Changed`].
    pub(super) fn has_resigned(&self) -> bool {
        matches!(self.reported, Some((_, Role::Leader, ..))) && !self.replica.group().is_leader()
    }

    /// Whether a [`HostAction::Changed`] is due.
    pub(super) fn take_change(&mut self) -> bool {
        let status = self.replica.status();
        let version = self.record.roster.version;
        let summary = (status.term, status.role, status.leader, status.voters, version);
        self.reported.replace(summary) != Some(summary)
    }
}
