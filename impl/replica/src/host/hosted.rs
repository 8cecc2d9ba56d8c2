//! One replica of a host, with its timers, its peer list and its entries in the host's queues.

use super::action::HostAction;
use super::flow::Windows;
use crate::action::Role;
use crate::limits::FIRST_CAMPAIGN_INTERVAL;
use crate::relocation::Released;
use crate::replica::Replica;
use crate::state::ReplicatedState;
use crate::timers::Timers;
use ringleader_core::group::{Message, Timer};
use ringleader_core::ids::{LogIndex, ReplicaId, Term, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::{GroupId, NodeId, Record};
use ringleader_wire::Command;
use ringleader_wire::packet::{Envelope, Packet};
use std::collections::BTreeMap;

/// The number of consecutive leaderless terms that use the normal election timeout. This allows for
/// one election at startup and one split vote.
const PLAIN_ELECTIONS: u32 = 2;

/// The maximum number of times that the election timeout is doubled. Each leaderless term beyond
/// `PLAIN_ELECTIONS` doubles it once.
const DOUBLINGS_MAX: u32 = 4;

/// The minimum election timeout, in round trips. A voter hears from the winner one round trip after
/// it has voted. The jitter must also be several times a message's transit time, or most votes
/// would be split.
const ELECTION_ROUND_TRIPS: u64 = 4;

/// The properties whose change triggers a [`HostAction::Changed`]. The last field is the peer
/// list's version.
type Summary = (Term, Role, Option<ReplicaId>, ReplicaSet, u64);

#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct HostedReplica<S: ReplicatedState> {
    pub(super) replica: Replica<S>,
    /// The replica's durable record in the registry.
    pub(super) record: Record,
    /// The id of the replica's log stream, which is also the id of its view of the store.
    pub(super) stream: u64,
    pub(super) timers: Timers,
    pub(super) windows: Windows,
    /// The time of the replica's entry in the host's timer queue.
    pub(super) queued_at: Option<Tick>,
    /// Whether the replica is queued for a turn in `Host::work`.
    pub(super) is_ready: bool,
    /// Whether the replica is in the host's list of replicas that may have actions.
    pub(super) is_touched: bool,
    /// Whether the replica is asleep, in which case its timers are not armed.
    pub(super) is_asleep: bool,
    /// Whether the replica has been awake since the last call of `Host::take_awake`.
    pub(super) was_awake: bool,
    /// The commit index in the last append that the replica sent.
    pub(super) announced: LogIndex,
    /// The earliest time at which the replica may send its peer list again.
    pub(super) peer_list_due: Tick,
    /// How many more times the replica may campaign without waiting for a timeout, in order to
    /// become its group's first leader.
    pub(super) first_campaigns: u8,
    /// The last term in which the replica armed a timer, and the number of consecutive terms
    /// without an established leader.
    leaderless: (Term, u32),
    /// The longest round-trip time to another member over a slow link, or 0 if no link is slow.
    round_trip: Tick,
    /// A relocation to carry out right after the replica's next actions are collected.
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
            was_awake: false,
            announced: LogIndex::ZERO,
            peer_list_due: Tick(0),
            first_campaigns: 0,
            leaderless: (Term(0), 0),
            round_trip: Tick(0),
            relocation: None,
            reported: None,
        }
    }

    /// Returns the action that sends a message to the node in slot `to`. Drops the message if the
    /// peer list has no node in that slot.
    pub(super) fn send(
        &mut self,
        group: GroupId,
        to: ReplicaId,
        message: Message<Command>,
    ) -> Option<HostAction> {
        if let Message::Append { commit, .. } = &message {
            self.announced = *commit;
        }
        let Record { seat: peer_id, roster: peer_list, .. } = &self.record;
        let holder = peer_list.in_slot(to)?;
        let envelope = Envelope::new(group, *peer_id, holder.peer_id(), peer_list.version);
        Some(HostAction::Send { to: holder.node, packet: Packet::Raft(envelope, message) })
    }

    /// Sets `round_trip` to the longest round-trip time to any member of the group. Timers that are
    /// armed later take it into account.
    pub(super) fn follow_links(&mut self, round_trips: &BTreeMap<NodeId, Tick>) {
        let members = self.record.roster.members.iter();
        let longest = members.filter_map(|it| round_trips.get(&it.node)).max();
        self.round_trip = longest.copied().unwrap_or(Tick(0));
    }

    /// Arms a timer, adjusting its delay. The delay is shortened for a new group's first election,
    /// and lengthened for slow links and after repeated failed elections. Raft is safe no matter
    /// when a timer fires.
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
        // A leader counts as established only once it has committed an entry, because that commit
        // waits for the same disks as its election did.
        let is_new_leader =
            raft.is_leader() && raft.log().term_at(raft.commit()) != Some(raft.term());
        let count = if raft.leader().is_some() && !is_new_leader {
            0
        } else {
            count.saturating_add((raft.term() > term).into())
        };
        self.leaderless = (raft.term(), count);
        // Back off while waiting for votes. Votes must be made durable, so on a slow disk every
        // election would otherwise time out. A pre-vote needs no disk write.
        let waits_for_votes = timer == Timer::Election && !raft.is_asking();
        // Back off the quorum timer too. Until a leader's first commit, every response to it waits
        // for a follower's disk, so check-quorum would otherwise depose it.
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

    /// Returns whether the replica has stopped leading since the last [`HostAction::Changed`].
    pub(super) fn has_resigned(&self) -> bool {
        matches!(self.reported, Some((_, Role::Leader, ..))) && !self.replica.group().is_leader()
    }

    /// Returns whether a [`HostAction::Changed`] is due, and marks the change as reported.
    pub(super) fn take_change(&mut self) -> bool {
        let status = self.replica.status();
        let version = self.record.roster.version;
        let summary = (status.term, status.role, status.leader, status.voters, version);
        self.reported.replace(summary) != Some(summary)
    }
}
