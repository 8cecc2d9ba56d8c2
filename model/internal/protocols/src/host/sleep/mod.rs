//! Sleeping groups: an idle group sends no heartbeats, and its nodes exchange one [`Beat`] for all their groups.
//!
//! A replica sleeps when its host suspends its timers. Raft's safety does not depend on timers, so
//! every rule here concerns only progress. A sleeping replica still receives messages and serves
//! eventual reads.
//!
//! ```text
//! leader                                       follower
//!   idle, and every reachable voter
//!   holds the whole log        -- Sleep -->    has applied the whole log: sleeps
//!   all have answered: sleeps  <-- Asleep --
//! ```
//!
//! | Who wakes | When | How soon |
//! |---|---|---|
//! | A leader | A request other than an eventual read, a vote request, or [`Notice::Awake`] | At once |
//! | A follower | An append, a round or a vote request | At once |
//! | A leader | A member's node returns or restarts, or the majority falls silent | Queued |
//! | A follower | The leader's node falls silent or restarts, or the leader resigns | Queued |
//!
//! A sleeping follower ignores pre-vote requests of its term, because the beats of its leader's
//! node take the place of heartbeats.
//!
//! Invariants:
//! * `SLEEP-1` a group cannot get stuck: a connected majority can always reach a state in which it
//!   has a leader, every connected replica has applied the whole log, and all of them sleep. This
//!   holds even with a dead member.
//! * `SLEEP-2` a follower falls asleep only when it has applied every entry of its leader.
//! * `SLEEP-3` one lost or late message, or the restart of a follower, causes no election.
//! * `SLEEP-4` one tick wakes a bounded number of groups, and a group that gets traffic wakes
//!   without waiting in that queue.
//!
//! Source: the hibernating regions of `TiKV`, and the quiescent ranges of `CockroachDB`.

mod peers;

pub use peers::{Beat, Stamp};

use super::{GroupId, NodeId, PeerList};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use peers::{News, Peers};
use ringleader_core::group::{self, Group, Message};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId};
use ringleader_core::quorum::{Quorum, ReplicaSet};

/// The limits of one node. A tick is one heartbeat interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Config {
    /// A node counts as silent once more than this many ticks have passed without a beat from it.
    pub silence_ticks: u32,
    /// How many heartbeats a leader sends after a request before it tries to sleep.
    pub idle_heartbeats: u32,
    /// How many times a leader sends [`Notice::Sleep`] before it sends a heartbeat again.
    pub attempts: u32,
    /// How many queued groups one tick wakes.
    pub wakes_per_tick: usize,
    /// The maximum number of resignations that a beat lists. A receiver that has missed more than
    /// that wakes every group that it shares with the sender.
    pub resignations_listed: usize,
}

impl Config {
    /// The limits for groups with these timeouts. Silence is noticed within one election timeout.
    #[must_use]
    pub fn of(group: &group::Config) -> Self {
        let ticks = group.election_timeout.0 / group.heartbeat_interval.0.max(1);
        let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
        Self {
            silence_ticks: ticks.max(2),
            idle_heartbeats: ticks.saturating_mul(2),
            attempts: (ticks / 4).max(1),
            wakes_per_tick: 128,
            resignations_listed: 16,
        }
    }
}

/// What the replicas of one group tell each other about sleeping. A notice may be lost or late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Notice {
    /// From the leader: its log is committed up to this end, so the follower may sleep.
    Sleep(LogEnd, Stamp),
    /// From a follower: it has applied the log up to this end, and is asleep.
    Asleep(LogEnd),
    /// From a follower: it has woken up, and needs heartbeats.
    Awake,
}

/// What the host must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a notice about a group to a node.
    Send(NodeId, GroupId, Notice),
    /// Suspend the timers of a replica.
    Pause(GroupId),
    /// Restart each suspended timer of a replica, with its full delay.
    Resume(GroupId),
    /// Restart the suspended timers of a follower whose leader has already been silent for an
    /// election timeout. Only the jitter remains to be waited.
    ResumeOverdue(GroupId),
}

/// A replica of this node, as its host holds it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Local<'a, C> {
    /// The replica's group.
    pub id: GroupId,
    /// The replica's Raft state.
    pub raft: &'a Group<C>,
    /// The replica's peer list.
    pub roster: &'a PeerList,
}

impl<'a, C: Clone + Debug + Eq + Ord + Hash> Local<'a, C> {
    /// The replica with these parts.
    #[must_use]
    pub const fn new(id: GroupId, raft: &'a Group<C>, peer_list: &'a PeerList) -> Self {
        Self { id, raft, roster: peer_list }
    }

    fn node_of(&self, slot: ReplicaId) -> Option<NodeId> {
        self.roster.in_slot(slot).map(|member| member.node)
    }

    /// The other voters, and their nodes.
    fn peers(&self) -> impl Iterator<Item = (ReplicaId, NodeId)> {
        let slots = self.raft.voters().without(self.raft.id()).iter();
        slots.filter_map(|slot| Some((slot, self.node_of(slot)?)))
    }

    fn leads(&self) -> bool {
        self.raft.is_leader() && !self.raft.is_halted()
    }

    /// Whether this is a leader with no work in progress.
    fn is_idle_leader(&self) -> bool {
        let (raft, end) = (self.raft, self.raft.log().end());
        let is_settled = end.term == raft.term() && raft.applying() == end.index;
        let is_changing = raft.learner().is_some() || raft.gives_way_to().is_some();
        // Stay awake while there are permanent learners. Only voters are asked before sleeping, so a
        // lagging learner would be left behind.
        let has_learners = raft.lasting_learners().size() > 0;
        self.leads() && is_settled && !is_changing && !raft.has_open_round() && !has_learners
    }
}

/// How close a replica is to sleeping. A replica without a phase is awake.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase {
    /// A leader that sends this many more heartbeats before it tries to sleep.
    Busy { heartbeats: u32 },
    /// A leader that waits for its followers to sleep.
    Drowsy { attempts: u32, asleep: ReplicaSet },
    /// A sleeping leader, which needs `needed` of its `peers` for a commit quorum.
    Leading { peers: Vec<NodeId>, needed: usize },
    /// A sleeping follower.
    Following { leader: NodeId },
}

impl Phase {
    const fn is_asleep(&self) -> bool {
        matches!(self, Self::Leading { .. } | Self::Following { .. })
    }
}

/// The sleeping replicas of one node. See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sleep {
    config: Config,
    own: Beat,
    peers: Peers,
    phases: BTreeMap<GroupId, Phase>,
    /// The groups whose local leader has sent [`Notice::Sleep`]. If such a leader resigns, that
    /// must be announced, because its followers may be asleep.
    trusted: BTreeSet<GroupId>,
    /// The replicas that are queued to be woken by a tick. Invariant: they are all asleep.
    queue: BTreeSet<GroupId>,
}

impl Sleep {
    /// A node whose replicas are all awake. `incarnation` must differ from that of its last start.
    #[must_use]
    pub fn new(config: Config, incarnation: u64) -> Self {
        Self {
            config,
            own: Beat { stamp: Stamp { incarnation, resignations: 0 }, resigned: Vec::new() },
            peers: Peers::default(),
            phases: BTreeMap::new(),
            trusted: BTreeSet::new(),
            queue: BTreeSet::new(),
        }
    }

    /// Returns whether a replica is asleep, that is, whether its timers are suspended.
    #[must_use]
    pub fn is_asleep(&self, group: GroupId) -> bool {
        self.phases.get(&group).is_some_and(Phase::is_asleep)
    }

    /// Returns the beat that the host sends at each tick to every node with which it shares a
    /// group.
    #[must_use]
    pub const fn beat(&self) -> &Beat {
        &self.own
    }

    /// Handles a beat from another node, and queues the replicas that have to wake because of it.
    pub fn on_beat(&mut self, from: NodeId, beat: &Beat) {
        match self.peers.on_beat(from, beat) {
            News::Unknown => self.enqueue(from, |_, _, _| true),
            News::Resigned(groups) => {
                let follows = Phase::Following { leader: from };
                let orphans = groups.iter().filter(|it| self.phases.get(it) == Some(&follows));
                self.queue.extend(orphans);
            }
        }
    }

    /// Counts one heartbeat interval, and wakes some of the queued replicas.
    pub fn tick(&mut self, out: &mut Vec<Output>) {
        for silent in self.peers.tick(self.config.silence_ticks) {
            self.enqueue(silent, |heard, peers, needed| {
                peers.iter().filter(|peer| heard.hears(**peer)).count() < needed
            });
        }
        for _ in 0..self.config.wakes_per_tick {
            let Some(group) = self.queue.pop_first() else { break };
            debug_assert!(
                self.is_asleep(group),
                "SLEEP-4: group {group} is awake, and waits in the queue"
            );
            self.wake(group, None, out);
        }
    }

    /// Queues the sleeping followers whose leader is on `node`. Also queues each sleeping leader
    /// that has a peer on `node`, if `affects` returns true for it.
    fn enqueue(&mut self, node: NodeId, affects: fn(&Peers, &[NodeId], usize) -> bool) {
        let affected = self.phases.iter().filter(|(_, phase)| match phase {
            Phase::Following { leader } => *leader == node,
            Phase::Leading { peers, needed } => {
                peers.contains(&node) && affects(&self.peers, peers, *needed)
            }
            Phase::Busy { .. } | Phase::Drowsy { .. } => false,
        });
        self.queue.extend(affected.map(|(group, _)| group));
    }

    /// Wakes a replica, or ends its attempt to sleep. `cause` is the node whose message triggered
    /// this, if any.
    fn wake(&mut self, group: GroupId, cause: Option<NodeId>, out: &mut Vec<Output>) {
        let Some(phase) = self.phases.get_mut(&group) else { return };
        match *phase {
            Phase::Busy { .. } => return,
            Phase::Drowsy { .. } => *phase = Phase::Busy { heartbeats: 1 },
            Phase::Leading { .. } => {
                *phase = Phase::Busy { heartbeats: 1 };
                out.push(Output::Resume(group));
            }
            Phase::Following { leader } => {
                self.phases.remove(&group);
                if cause == Some(leader) || self.peers.hears(leader) {
                    out.push(Output::Resume(group));
                } else {
                    out.push(Output::ResumeOverdue(group));
                }
                out.push(Output::Send(leader, group, Notice::Awake));
            }
        }
        self.queue.remove(&group);
    }

    /// Wakes a leader for a request. Call this before a replica gets any request other than an
    /// eventual read. A follower stays asleep, because it only redirects the client to its leader.
    pub fn on_request<C>(&mut self, local: &Local<'_, C>, out: &mut Vec<Output>)
    where
        C: Clone + Debug + Eq + Ord + Hash,
    {
        if local.leads() || self.queue.contains(&local.id) {
            self.wake(local.id, None, out);
        }
        if local.leads() {
            self.phases.insert(local.id, Phase::Busy { heartbeats: self.config.idle_heartbeats });
        }
    }

    /// Wakes a replica if a Raft message requires it, and returns whether to deliver the message.
    /// Call this before the replica gets the message.
    pub fn on_message<C>(
        &mut self,
        local: &Local<'_, C>,
        from: NodeId,
        message: &Message<C>,
        out: &mut Vec<Output>,
    ) -> bool
    where
        C: Clone + Debug + Eq + Ord + Hash,
    {
        if message.term() == local.raft.term() {
            // These messages only finish earlier work, so they need not wake the replica.
            if let Message::Appended { .. }
            | Message::Confirmed { .. }
            | Message::Checkpointed { .. }
            | Message::Trim { .. } = message
            {
                return true;
            }
            let is_following = matches!(self.phases.get(&local.id), Some(Phase::Following { .. }));
            let trusts_leader = is_following && !self.queue.contains(&local.id);
            if trusts_leader && matches!(message, Message::RequestPreVote { .. }) {
                return false;
            }
        }
        self.wake(local.id, Some(from), out);
        true
    }

    /// Advances an idle leader toward sleep. Call this when its heartbeat timer is due. Returns
    /// whether to pass the timer to the replica. If not, the host rearms the timer.
    pub fn on_heartbeat<C>(&mut self, local: &Local<'_, C>, out: &mut Vec<Output>) -> bool
    where
        C: Clone + Debug + Eq + Ord + Hash,
    {
        let awaited = self.awaited(local);
        let phase = self.phases.entry(local.id).or_insert(Phase::Busy { heartbeats: 1 });
        let (attempts, asleep) = match *phase {
            Phase::Busy { heartbeats: 0 } => (0, ReplicaSet::default()),
            Phase::Busy { heartbeats } => {
                *phase = Phase::Busy { heartbeats: heartbeats - 1 };
                return true;
            }
            Phase::Drowsy { attempts, asleep } => (attempts, asleep),
            Phase::Leading { .. } | Phase::Following { .. } => return false,
        };
        let Some(awaited) = awaited.filter(|_| attempts < self.config.attempts) else {
            *phase = Phase::Busy { heartbeats: 0 };
            return true;
        };
        *phase = Phase::Drowsy { attempts: attempts + 1, asleep };
        self.trusted.insert(local.id);
        let notice = Notice::Sleep(local.raft.log().end(), self.own.stamp);
        let awake = local.peers().filter(|it| awaited.contains(it.0) && !asleep.contains(it.0));
        out.extend(awake.map(|(_, node)| Output::Send(node, local.id, notice)));
        self.sleep_if_last(local, out);
        false
    }

    /// Returns the followers that must be asleep before their leader sleeps, which are all
    /// followers whose nodes are not silent. Returns `None` while the group must stay awake.
    fn awaited<C>(&self, local: &Local<'_, C>) -> Option<ReplicaSet>
    where
        C: Clone + Debug + Eq + Ord + Hash,
    {
        let (raft, last) = (local.raft, local.raft.log().last());
        let heard = local.peers().filter(|(_, node)| self.peers.hears(*node));
        let awaited: ReplicaSet = heard.map(|(slot, _)| slot).collect();
        let has_quorum = Quorum::Commit.is_met(awaited.with(raft.id()), raft.voters());
        let is_current = |slot| raft.progress(slot).is_some_and(|it| it.matched == last);
        (local.is_idle_leader() && has_quorum && awaited.iter().all(is_current)).then_some(awaited)
    }

    /// Puts a drowsy leader to sleep once all its awaited followers are asleep. The set is
    /// recomputed, because a node may have come back since the leader asked.
    fn sleep_if_last<C>(&mut self, local: &Local<'_, C>, out: &mut Vec<Output>)
    where
        C: Clone + Debug + Eq + Ord + Hash,
    {
        let Some(&Phase::Drowsy { asleep, .. }) = self.phases.get(&local.id) else { return };
        if self.awaited(local).is_some_and(|awaited| awaited.and(asleep) == awaited) {
            let (commit, last) = (local.raft.commit(), local.raft.log().last());
            debug_assert_eq!(commit, last, "SLEEP-2: a group sleeps with uncommitted entries");
            debug_assert!(
                self.trusted.contains(&local.id),
                "SLEEP-1: a resignation would go unannounced"
            );
            let peers = local.peers().map(|(_, node)| node).collect();
            let needed = Quorum::Commit.size(local.raft.voters().size() as usize) - 1;
            self.phases.insert(local.id, Phase::Leading { peers, needed });
            out.push(Output::Pause(local.id));
        }
    }

    /// Handles a notice from the replica on node `from`. `applied` is the index up to which the
    /// local state machine has applied the log.
    pub fn on_notice<C>(
        &mut self,
        local: &Local<'_, C>,
        applied: LogIndex,
        (from, notice): (NodeId, Notice),
        out: &mut Vec<Output>,
    ) where
        C: Clone + Debug + Eq + Ord + Hash,
    {
        let (raft, group) = (local.raft, local.id);
        let Some((slot, _)) = local.peers().find(|(_, node)| *node == from) else { return };
        match notice {
            Notice::Sleep(end, stamp) => {
                let follows = raft.leader() == Some(slot) && raft.term() == end.term;
                let applied = if raft.is_log_replica() { raft.commit() } else { applied };
                let is_current = raft.log().end() == end && applied == end.index;
                // Require the node's current stamp. With an older stamp, the leader may have
                // resigned since, and no later beat would report that again.
                let is_fresh = self.peers.stamp(from) == Some(stamp);
                if follows && is_current && is_fresh && !raft.is_halted() {
                    let before = self.phases.insert(group, Phase::Following { leader: from });
                    if !before.is_some_and(|phase| phase.is_asleep()) {
                        out.push(Output::Pause(group));
                    }
                    out.push(Output::Send(from, group, Notice::Asleep(end)));
                }
            }
            Notice::Asleep(end) => {
                if let Some(Phase::Drowsy { asleep, .. }) = self.phases.get_mut(&group)
                    && end == raft.log().end()
                {
                    *asleep = asleep.with(slot);
                    self.sleep_if_last(local, out);
                }
            }
            Notice::Awake => match self.phases.get_mut(&group) {
                Some(Phase::Drowsy { asleep, .. }) => *asleep = asleep.without(slot),
                Some(Phase::Leading { .. }) => self.wake(group, Some(from), out),
                Some(Phase::Busy { .. } | Phase::Following { .. }) | None => {}
            },
        }
    }

    /// Handles a replica that has stopped leading, has halted or was removed. If it has told its
    /// followers to sleep, later beats announce the resignation to them.
    pub fn on_resigned(&mut self, group: GroupId) {
        self.phases.remove(&group);
        self.queue.remove(&group);
        if self.trusted.remove(&group) {
            self.own.stamp.resignations += 1;
            self.own.resigned.push(group);
            debug_assert!(
                self.own.resigned.len() as u64 <= self.own.stamp.resignations,
                "SLEEP-1: a beat lists more resignations than it counts"
            );
            if self.own.resigned.len() > self.config.resignations_listed {
                self.own.resigned.remove(0);
            }
        }
    }
}
