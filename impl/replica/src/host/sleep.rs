//! Lets idle groups sleep, as the core's [`Sleep`] decides. A sleeping replica runs no timers.
//! Instead, its node sends one *beat* (a node-level heartbeat) to each peer on behalf of all
//! groups.
//!
//! This module sends the beats, and suspends and restarts the replicas' timers.

use super::action::HostAction;
use super::hosted::HostedReplica;
use super::start::HostConfig;
use super::{Host, Now};
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::Timer;
use ringleader_core::ids::Tick;
use ringleader_protocols::host::sleep::{Beat, Config, Local, Notice, Output, Sleep};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_wire::Command;
use ringleader_wire::packet::Packet;
use std::collections::BTreeSet;

/// The core's sleep state machine, and the timer that drives it.
pub(super) struct Sleeping {
    pub(super) rules: Sleep,
    /// When the next beat is due, on the timers' clock.
    beat_due: Tick,
    /// Caches the peers that get beats. Any change of the peers, the replicas or a peer list resets it to `None`.
    pub(super) neighbors: Option<Vec<NodeId>>,
}

impl Sleeping {
    pub(super) fn new(config: &HostConfig) -> Self {
        let rules = Sleep::new(Config::of(&config.group), config.seed);
        Self { rules, beat_due: Tick(0), neighbors: None }
    }
}

impl<S: ReplicatedState> Host<S> {
    /// Returns whether this node's replica of a group is asleep, which means that it has no timer
    /// running.
    #[must_use]
    pub fn is_asleep(&self, group: GroupId) -> bool {
        self.sleeping.rules.is_asleep(group)
    }

    /// Returns the groups whose replicas have been awake at any time since the last call.
    pub fn take_awake(&mut self) -> Vec<GroupId> {
        let was_awake = |(&group, it): (_, &mut Box<HostedReplica<S>>)| {
            (std::mem::take(&mut it.was_awake) || !it.is_asleep).then_some(group)
        };
        self.replicas.iter_mut().filter_map(was_awake).collect()
    }

    pub(super) fn beat_deadline(&self) -> Tick {
        self.sleeping.beat_due
    }

    /// Sends the beats if they are due, and wakes the next queued replicas.
    pub(super) fn beat(&mut self, now: Now) -> Result<(), StateError> {
        let due = self.beat_deadline();
        if due > now.timers {
            return Ok(());
        }
        // Do not catch up on missed ticks. After a pause the peers' beats may still be unread in
        // the socket, so a burst of ticks could make live peers look silent.
        let interval = self.config.group.heartbeat_interval.0;
        self.sleeping.beat_due = Tick((due.0 + interval).max(now.timers.0 + interval.div_ceil(2)));
        let beat = self.sleeping.rules.beat();
        let send = |&to| HostAction::Send { to, packet: Packet::Beat(beat.clone()) };
        let neighbors = self.sleeping.neighbors.take().unwrap_or_else(|| self.find_neighbors());
        self.actions.extend(neighbors.iter().map(send));
        self.sleeping.neighbors = Some(neighbors);
        let mut outputs = Vec::new();
        self.sleeping.rules.tick(&mut outputs);
        self.obey(now, outputs)
    }

    /// Returns the peers that share a group with this node. Only these peers need its beats.
    fn find_neighbors(&self) -> Vec<NodeId> {
        let peer_lists = || self.replicas.values().map(|it| &it.record.roster);
        let listed: BTreeSet<_> =
            peer_lists().flat_map(|it| &it.members).map(|it| it.node).collect();
        // A home group without a peer list may be on any configured node.
        let lacks_a_list = peer_lists().any(|it| it.version == 0);
        let is_neighbor =
            |it: &NodeId| listed.contains(it) || lacks_a_list && it.configured().is_some();
        self.peers.iter().copied().filter(is_neighbor).collect()
    }

    pub(super) fn on_beat(&mut self, from: NodeId, beat: &Beat) {
        self.sleeping.rules.on_beat(from, beat);
    }

    pub(super) fn on_notice(
        &mut self,
        now: Now,
        from: NodeId,
        group: GroupId,
        notice: Notice,
    ) -> Result<(), StateError> {
        // Collect the replica's actions first, so that the sleep rules see a resignation before
        // they handle the notice.
        self.collect_from(now, group)?;
        let Some(applied) = self.replica(group).map(|replica| replica.applied) else {
            return Ok(());
        };
        self.consult(now, group, |rules, local, outputs| {
            rules.on_notice(local, applied, (from, notice), outputs);
        })
        .map(drop)
    }

    /// Returns whether a due timer should be delivered to its replica. A leader that is trying to
    /// fall asleep skips its heartbeat.
    pub(super) fn admits_timer(
        &mut self,
        now: Now,
        group: GroupId,
        timer: Timer,
    ) -> Result<bool, StateError> {
        if timer != Timer::Heartbeat
            || self.consult(now, group, Sleep::on_heartbeat)? != Some(false)
        {
            return Ok(true);
        }
        if let Some(hosted) = self.replicas.get_mut(&group) {
            hosted.arm(timer, self.config.group.heartbeat_interval, Tick(0), now.timers);
        }
        Ok(false)
    }

    /// Calls `ask` with the sleep rules and a replica's local state, and carries out the resulting
    /// outputs. Returns `None` if sleeping is disabled, or if the replica is missing or halted.
    pub(super) fn consult<T>(
        &mut self,
        now: Now,
        group: GroupId,
        ask: impl FnOnce(&mut Sleep, &Local<'_, Command>, &mut Vec<Output>) -> T,
    ) -> Result<Option<T>, StateError> {
        let running = self.replicas.get(&group).filter(|it| !it.replica.is_halted());
        let Some(hosted) = running else { return Ok(None) };
        let local = Local::new(group, hosted.replica.group(), &hosted.record.roster);
        let mut outputs = Vec::new();
        let answer = ask(&mut self.sleeping.rules, &local, &mut outputs);
        self.obey(now, outputs)?;
        Ok(Some(answer))
    }

    fn obey(&mut self, now: Now, outputs: Vec<Output>) -> Result<(), StateError> {
        for output in outputs {
            match output {
                Output::Send(to, group, notice) => {
                    self.actions
                        .push(HostAction::Send { to, packet: Packet::Sleep(group, notice) });
                }
                Output::Pause(group) => self.pause(now, group)?,
                Output::Resume(group) => {
                    self.resume(now, group, self.config.group.election_timeout);
                }
                Output::ResumeOverdue(group) => self.resume(now, group, Tick(0)),
            }
        }
        Ok(())
    }

    fn pause(&mut self, now: Now, group: GroupId) -> Result<(), StateError> {
        // Collect the replica's actions first, because `shrink` would drop them.
        self.collect_from(now, group)?;
        let Some(hosted) = self.replicas.get_mut(&group) else { return Ok(()) };
        (hosted.is_asleep, hosted.was_awake) = (true, true);
        hosted.timers.disarm_all();
        if let Some(at) = hosted.queued_at.take() {
            self.timers.remove(&(at, group));
        }
        hosted.replica.shrink();
        hosted.windows.shrink();
        Ok(())
    }

    /// Arms the timers of the replica's role. A follower campaigns after `election_delay` and the jitter.
    fn resume(&mut self, now: Now, group: GroupId, election_delay: Tick) {
        let config = &self.config.group;
        let (heartbeat, jitter) = (config.heartbeat_interval, config.election_timeout);
        let quorum_timeout = config.timing.quorum_timeout;
        let Some(hosted) = self.touch(group) else { return };
        hosted.is_asleep = false;
        let raft = hosted.replica.group();
        if raft.is_leader() {
            if let Some(delay) = quorum_timeout.filter(|_| raft.needs_peers_to_commit()) {
                hosted.arm(Timer::Quorum, delay, Tick(0), now.timers);
            }
            hosted.arm(Timer::Heartbeat, heartbeat, Tick(0), now.timers);
        } else {
            hosted.arm(Timer::Election, election_delay, jitter, now.timers);
        }
    }
}
