//! The host runs all replicas of one node over one shared log, one store and one timer queue. Like
//! [`Replica`], it does no I/O. Both the server and the simulator run it.
//!
//! A write takes this path on its leader:
//! 1. [`Host::request`] passes the write to the group's replica, which batches it with adjacent
//!    writes and appends them.
//! 2. [`Host::take_actions`] yields a log record, and an append for each follower.
//! 3. [`Host::durable`] reports that the record is on disk, and [`Host::receive`] delivers the
//!    followers' acknowledgments. Once a majority has the entry, it is committed, and the group is
//!    queued for a turn in `work`.
//! 4. [`Host::work`] applies the entry. If the store must read its disk first, the group waits for
//!    a [`Task`].
//! 5. [`Host::take_actions`] yields the reply.
//!
//! A driver repeats four steps:
//! 1. It passes in what has happened: [`Host::receive`], [`Host::request`], [`Host::assign`],
//!    [`Host::durable`], [`Host::complete`].
//! 2. [`Host::work`] fires timers, applies entries and answers reads, one group after another.
//! 3. [`Host::take_actions`] yields the packets, log records, replies and disk tasks.
//! 4. It waits for an input or for [`Host::next_deadline`], unless `work` has returned true.
//!
//! A pass of this loop spends time only on the groups that have had an input.
//!
//! Invariants, in addition to those in the core's registry:
//! * `HOST-1` each stream of the log belongs to one replica.
//! * `HOST-2` the log is never trimmed beyond a record that a replica needs.
//! * `HOST-3` a running replica keeps its peer id, and the version of its peer list never
//!   decreases.
//! * `HOST-4` a replica has at most one entry in the timer queue.
//!
//! | Module | Contents |
//! |---|---|
//! | `action` | the actions that a driver carries out for the host |
//! | `hosted` | one replica with its timers and its peer list |
//! | `start` | recovery, in one pass over the log |
//! | `lifecycle` | peer lists; creating, forking and removing replicas |
//! | `peers` | addresses and admission of packets |
//! | `sleep` | node-level heartbeats; suspending the timers of idle groups |
//! | `log_space` | trimming the shared log, and relocation |
//! | `flow`, `window`, `node_window` | bounding the bytes in flight to followers |
//! | `log_reads` | reading old entries for peers that lag |
//! | `recorder` | the events of a full flight recording |
//! | `recovery` | forcing a configuration after the loss of a majority |
//! | `self_managed` | permanent learners, checkpoints on request, and states with their own disk threads |

mod action;
mod flow;
mod hosted;
mod lifecycle;
mod log_reads;
mod log_space;
mod node_window;
mod peers;
mod recorder;
mod recovery;
mod self_managed;
mod sleep;
mod start;
mod window;

pub use action::{Done, HostAction, Task, TaskKind};
pub use lifecycle::give_up_configured;
pub use recovery::WriteFilter;
pub use ringleader_protocols::host::AssignRefusal;
pub use start::PROBES;
pub use start::{HostConfig, JOURNALS, Opener, States};

use crate::action::{Action, Event, Outcome, Refusal};
use crate::group_commit::Written;
use crate::repair::{Offer, RepairSnapshot};
use crate::replica::Replica;
use crate::state::{ReplicatedState, StateError};
use action::Finished;
use flow::{FlowControl, Sender};
use hosted::HostedReplica;
use lifecycle::Lifecycle;
use log_space::LogSpace;
use recorder::Recorder;
use ringleader_core::group::Timer;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_protocols::host::sleep::Sleep;
use ringleader_protocols::host::{GroupId, NodeId, PeerList};
use ringleader_storage::store::Store;
use ringleader_wire::full_recording;
use sleep::Sleeping;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The readings of a driver's two clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The time on the clock that leases use. This clock keeps running while the computer is
    /// suspended.
    pub clock: Tick,
    /// The time on the clock that timers and [`Host::next_deadline`] use.
    pub timers: Tick,
}

/// The replicas of one node. See the module's documentation.
///
/// If any method returns an error, the store or the log has failed, and the host must not be used
/// again.
pub struct Host<S: ReplicatedState> {
    config: HostConfig,
    peers: BTreeSet<NodeId>,
    /// The round-trip times to the peers whose links are slow.
    round_trips: BTreeMap<NodeId, Tick>,
    /// The shared store, or `None` with [`States::Fixed`].
    store: Option<Store>,
    replicas: BTreeMap<GroupId, Box<HostedReplica<S>>>,
    /// The group of each stream of the log.
    streams: BTreeMap<u64, GroupId>,
    lifecycle: Lifecycle<S>,
    /// The timer queue. Each group with an armed timer has one entry, at or before the deadline of
    /// its earliest timer.
    timers: BTreeSet<(Tick, GroupId)>,
    /// The groups that may have something to apply or to answer, in the order of their turns.
    ready: VecDeque<GroupId>,
    /// The groups that may have actions.
    touched: Vec<GroupId>,
    /// The groups that wait for a job of the store.
    pending: BTreeSet<GroupId>,
    /// The groups that have applied entries since their last checkpoint.
    unflushed: BTreeSet<GroupId>,
    sleeping: Sleeping,
    log_space: LogSpace,
    flow: FlowControl,
    actions: Vec<HostAction>,
    /// A buffer for one replica's actions. It is empty between calls, and is kept only to reuse its
    /// allocation.
    scratch: Vec<Action>,
    recorder: Option<Box<Recorder>>,
    /// The filter that decides which writes are accepted. It is set only during a recovery.
    write_filter: Option<WriteFilter>,
    /// Whether the replicas ignore their peers, because the store is outdated and awaits a recovery.
    is_isolated: bool,
}

#[expect(clippy::missing_errors_doc, reason = "the type's documentation covers all methods")]
impl<S: ReplicatedState> Host<S> {
    /// Sets the other nodes of the cluster.
    pub fn set_peers(&mut self, peers: impl IntoIterator<Item = NodeId>) {
        self.peers = peers.into_iter().filter(|&peer| peer != self.config.node).collect();
        self.sleeping.neighbors = None;
    }

    /// Sets the round-trip times to the peers whose links are slow. A group with a member on such a
    /// peer raises its election timeout to several round trips, if the configured timeout is
    /// shorter. Leases keep their length, so safety does not depend on these times.
    pub fn set_round_trips(&mut self, round_trips: impl IntoIterator<Item = (NodeId, Tick)>) {
        let round_trips: BTreeMap<_, _> = round_trips.into_iter().collect();
        if round_trips != self.round_trips {
            self.round_trips = round_trips;
            self.replicas.values_mut().for_each(|it| it.follow_links(&self.round_trips));
        }
    }

    /// Passes a request to this node's replica of a group. The outcome arrives later as a
    /// [`HostAction::Reply`]. Returns false if the node has no replica of the group.
    pub fn request(&mut self, now: Now, group: GroupId, event: Event) -> Result<bool, StateError> {
        if let Event::Write { id, .. } = event
            && self.is_behind(group)
        {
            let outcome = Outcome::Refused(Refusal::Overloaded);
            self.actions.push(HostAction::Reply { group, id, outcome });
            return Ok(true);
        }
        if let (Some(admits), Event::Write { id, command }) = (&self.write_filter, &event)
            && !admits(group, command)
        {
            let outcome = Outcome::NotLeader { leader: None };
            self.actions.push(HostAction::Reply { group, id: *id, outcome });
            return Ok(true);
        }
        if !matches!(event, Event::ReadEventual { .. }) {
            self.consult(now, group, Sleep::on_request)?;
        }
        self.feed(now, group, event)
    }

    /// Reports that records of a stream have become durable.
    pub fn durable(&mut self, now: Now, stream: u64, written: Written) -> Result<(), StateError> {
        if let Some(&position) = written.positions.last() {
            self.log_space.log_reaches(position);
        }
        // The records of a replica that was removed meanwhile are ignored.
        let Some(&group) = self.streams.get(&stream) else { return Ok(()) };
        self.record(group, || full_recording::Event::Synced(written.io));
        self.feed(now, group, written.into_event()).map(drop)
    }

    /// Reports the result of a [`Task`] that the driver has run.
    pub fn complete(&mut self, now: Now, done: Done) -> Result<(), StateError> {
        match done.0 {
            Finished::Job(done) => {
                let Some(store) = &self.store else { return Ok(()) };
                let before = store.durable_version();
                store.complete(done).map_err(StateError::new)?;
                let mut woken = std::mem::take(&mut self.pending);
                if store.durable_version() > before {
                    woken.append(&mut self.unflushed);
                }
                for group in woken {
                    if let Some(hosted) = self.touch(group) {
                        hosted.replica.resume();
                    }
                }
                self.carry_out_durable_changes(now)
            }
            Finished::Read(read) => self.on_log_read(now, *read),
            Finished::Gathered(streams) => self.on_gathered(now, streams.map_err(StateError::new)?),
        }
    }

    /// Fires the timers that are due. Then applies entries and answers reads, group after group, until `more`
    /// returns false. Returns whether work is left.
    pub fn work(&mut self, now: Now, mut more: impl FnMut() -> bool) -> Result<bool, StateError> {
        // Collect the replicas' actions first. An input may have re-armed a timer, which must then
        // not fire at its old deadline.
        self.collect(now)?;
        self.beat(now)?;
        self.fire_timers(now)?;
        for _ in 0..self.ready.len() {
            let Some(group) = self.ready.pop_front() else { break };
            self.take_turn(now, group, &mut more)?;
            if !more() {
                break;
            }
        }
        Ok(!self.ready.is_empty())
    }

    /// Appends all actions that the driver must carry out to `actions`.
    pub fn take_actions(
        &mut self,
        now: Now,
        actions: &mut Vec<HostAction>,
    ) -> Result<(), StateError> {
        self.collect(now)?;
        self.serve_waiting_groups(now)?;
        self.relocate_lagging(now)?;
        self.actions.extend(self.log_space.take_trim().map(|below| HostAction::TrimLog { below }));
        self.flow.log_reads.drop_idle(now);
        if let Some(store) = &self.store {
            let jobs = std::iter::from_fn(|| store.take_job());
            self.actions.extend(jobs.map(|job| HostAction::Run(Task::of_job(job))));
        }
        self.record_turn();
        actions.append(&mut self.actions);
        Ok(())
    }

    /// Returns when [`Host::work`] must be called next, on the timers' clock.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        let timer = self.timers.first().map(|&(at, _)| at);
        let at_once = (!self.ready.is_empty()).then_some(Tick(0));
        [timer, at_once, Some(self.beat_deadline()), self.flow.log_reads.next_deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Makes all applied entries durable in the store, and blocks until they are. No task may be
    /// running.
    pub fn checkpoint(&mut self) -> Result<(), StateError> {
        let store = self.store.clone();
        let mut all = || {
            let replicas = self.replicas.values_mut().map(|hosted| &mut hosted.replica);
            replicas.filter(|it| !it.snapshots.is_swapping()).try_for_each(Replica::checkpoint)
        };
        match store {
            Some(store) => store.blocking(all),
            None => all(),
        }
    }

    /// Makes a leader send the commit index to its followers now, unless entries in flight will
    /// soon carry it. This helps a client that has written through a follower, because it often
    /// reads from that follower next.
    pub fn announce_commit(&mut self, now: Now, group: GroupId) -> Result<(), StateError> {
        let Some(hosted) = self.replicas.get(&group) else { return Ok(()) };
        let raft = hosted.replica.group();
        if raft.is_leader() && hosted.announced < raft.commit() && !raft.owes_answers() {
            self.feed(now, group, Event::Timer(Timer::Heartbeat))?;
        }
        Ok(())
    }

    /// Advances the transfer of a repair snapshot. See `Replica::send_repair_snapshot`.
    pub fn send_repair_snapshot(
        &mut self,
        group: GroupId,
        transfer: &mut RepairSnapshot,
    ) -> Result<Offer<S::Snapshot>, StateError> {
        self.touch(group)
            .map_or(Ok(Offer::Withdrawn), |it| it.replica.send_repair_snapshot(transfer))
    }

    /// Returns this node's replica of a group.
    #[must_use]
    pub fn replica(&self, group: GroupId) -> Option<&Replica<S>> {
        self.replicas.get(&group).map(|hosted| &hosted.replica)
    }

    /// Returns the groups of which this node holds a replica.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.replicas.keys().copied()
    }

    /// Returns the groups whose replicas have stopped because an invariant was violated.
    pub fn halted(&self) -> impl Iterator<Item = GroupId> {
        self.replicas.iter().filter(|(_, it)| it.replica.is_halted()).map(|(&group, _)| group)
    }

    /// Returns the durable peer list of this node's replica of a group. A home group starts without
    /// a peer list.
    #[must_use]
    pub fn peer_list(&self, group: GroupId) -> Option<&PeerList> {
        Some(&self.replicas.get(&group)?.record.roster).filter(|peer_list| peer_list.version > 0)
    }

    /// Returns the node that holds a slot of a group.
    #[must_use]
    pub fn node_of(&self, group: GroupId, slot: ReplicaId) -> Option<NodeId> {
        Some(self.replicas.get(&group)?.record.roster.in_slot(slot)?.node)
    }

    /// Returns the node that leads a group, if this node's replica knows the leader.
    #[must_use]
    pub fn leader(&self, group: GroupId) -> Option<NodeId> {
        let hosted = self.replicas.get(&group)?;
        Some(hosted.record.roster.in_slot(hosted.replica.leader()?)?.node)
    }

    /// Returns whether this node leads the group and is throttling its writes, because the store or
    /// the state machine cannot keep up. The control group has few writes and is never throttled.
    #[must_use]
    pub fn is_behind(&self, group: GroupId) -> bool {
        self.replica(group).is_some_and(|replica| {
            // A state without a store (`States::Fixed`) applies entries immediately, so only the
            // log can slow it down, and the driver monitors the log.
            let lags = self.store.is_some() && replica.has_backlog();
            let is_slow = self.is_full_for(group) || lags;
            is_slow && replica.group().is_leader() && group != GroupId::CONTROL
        })
    }

    fn is_full(&self) -> bool {
        self.store.as_ref().is_some_and(Store::is_full)
    }

    /// Returns whether the store is full, and a group has had its share of it.
    fn is_full_for(&self, group: GroupId) -> bool {
        let Some(store) = self.store.as_ref().filter(|it| it.is_full()) else { return false };
        self.replicas.get(&group).is_some_and(|it| store.is_full_for(it.stream))
    }

    /// Returns the replica of a group, and queues the group for a turn and for the collection of
    /// its actions.
    fn touch(&mut self, group: GroupId) -> Option<&mut HostedReplica<S>> {
        let hosted = self.replicas.get_mut(&group)?;
        if !std::mem::replace(&mut hosted.is_ready, true) {
            self.ready.push_back(group);
        }
        if !std::mem::replace(&mut hosted.is_touched, true) {
            self.touched.push(group);
        }
        Some(hosted)
    }

    fn feed(&mut self, now: Now, group: GroupId, event: Event) -> Result<bool, StateError> {
        let Some(hosted) = self.touch(group) else { return Ok(false) };
        hosted.replica.accept(now.clock, event).map(|()| true)
    }

    fn fire_timers(&mut self, now: Now) -> Result<(), StateError> {
        while let Some(&(at, group)) = self.timers.first()
            && at <= now.timers
        {
            self.timers.pop_first();
            let Some(hosted) = self.replicas.get_mut(&group) else { continue };
            assert_eq!(hosted.queued_at.take(), Some(at), "HOST-4: group {group} is queued twice");
            if let Some(timer) = hosted.timers.take_due(now.timers)
                && self.admits_timer(now, group, timer)?
            {
                self.feed(now, group, Event::Timer(timer))?;
            }
            self.collect_from(now, group)?;
        }
        Ok(())
    }

    fn take_turn(
        &mut self,
        now: Now,
        group: GroupId,
        more: &mut impl FnMut() -> bool,
    ) -> Result<(), StateError> {
        let is_full = self.is_full_for(group);
        let Some(hosted) = self.replicas.get_mut(&group) else { return Ok(()) };
        if !std::mem::replace(&mut hosted.is_touched, true) {
            self.touched.push(group);
        }
        let replica = &mut hosted.replica;
        // Only followers pause when the store is full. A leader applies the writes that it has
        // accepted, so that no client is left without an answer. That work is bounded, because the
        // leader accepts no more writes.
        replica.applying.is_paused =
            is_full && !replica.group().is_leader() && group != GroupId::CONTROL;
        hosted.is_ready = replica.apply_while(now.clock, more)?;
        if hosted.is_ready {
            self.ready.push_back(group);
        }
        if replica.is_pending() {
            self.pending.insert(group);
        }
        if replica.state.applied() > replica.snapshots.checkpointed() {
            self.unflushed.insert(group);
        }
        let leads = replica.group().is_leader();
        for fork in std::mem::take(&mut replica.applying.forks) {
            self.on_fork(now, &fork, leads)?;
        }
        Ok(())
    }

    fn collect(&mut self, now: Now) -> Result<(), StateError> {
        let mut touched = std::mem::take(&mut self.touched);
        for group in touched.drain(..) {
            self.collect_from(now, group)?;
        }
        touched.append(&mut self.touched);
        self.touched = touched;
        Ok(())
    }

    /// Turns the actions of one replica into those of the host.
    fn collect_from(&mut self, now: Now, group: GroupId) -> Result<(), StateError> {
        let Some(hosted) = self.replicas.get_mut(&group) else { return Ok(()) };
        hosted.is_touched = false;
        if let Some(recorder) = &mut self.recorder {
            recorder.touched.insert(group);
        }
        hosted.replica.take_actions(now.clock, &mut self.scratch)?;
        if let Some(released) = hosted.relocation.take() {
            hosted.replica.relocate(released, &mut self.scratch);
        }
        if !self.round_trips.is_empty() {
            // The replica may be new, or have new members.
            hosted.follow_links(&self.round_trips);
        }
        let stream = hosted.stream;
        let mut sender = Sender::new(group, hosted, &mut self.flow);
        for action in self.scratch.drain(..) {
            let hosted = &mut *sender.hosted;
            let action = match action {
                Action::Send { to, message } => sender.send(to, message),
                Action::SendStored(range) => sender.read(range),
                Action::Log(record) => Some(HostAction::Log { stream, record }),
                Action::Reply { id, outcome } => Some(HostAction::Reply { group, id, outcome }),
                Action::Halted { invariant } => {
                    hosted.timers.disarm_all();
                    self.sleeping.rules.on_resigned(group);
                    Some(HostAction::Halted { group, invariant })
                }
                Action::TrimLog { below } => {
                    self.log_space.release(stream, below);
                    None
                }
                Action::Arm { timer, delay, jitter } => {
                    hosted.arm(timer, delay, jitter, now.timers);
                    None
                }
                Action::Disarm { timer } => {
                    hosted.timers.disarm(timer);
                    None
                }
            };
            self.actions.extend(action);
        }
        sender.pace(&mut self.actions);
        // Requeue the group only if its deadline has moved earlier. Most inputs move it later, and
        // so do not touch the queue.
        if let Some(at) = hosted.timers.next()
            && hosted.queued_at.is_none_or(|queued| at < queued)
        {
            if let Some(queued) = hosted.queued_at.replace(at) {
                self.timers.remove(&(queued, group));
            }
            self.timers.insert((at, group));
        }
        if hosted.has_resigned() {
            self.sleeping.rules.on_resigned(group);
        }
        if hosted.take_change() {
            self.actions.push(HostAction::Changed { group });
        }
        Ok(())
    }
}
