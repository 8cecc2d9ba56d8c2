//! Rates the health of this node's disk and links at each tick, and transfers leadership away from
//! the node if either is rated as failed.
//!
//! The rules are in [`ringleader_protocols::host::replica_health`]. A transfer waits until the leader's own
//! disk has stored its writes, so it cannot complete if the disk hangs entirely.
//! [`super::hung_disk`] handles that case.

use super::Driver;
use crate::NodeError;
use crate::limits::{
    ANNOUNCEMENT_TICKS, DISK_PROBE_TICKS, DISK_QUICK, DISK_SLOW, GRADING, STORE_HUNG, WATCH_TICK,
    YIELD_MAX, YIELD_REST, YIELDS_PER_TICK,
};
use ringleader_core::ids::{IoNumber, ReplicaId};
use ringleader_protocols::host::replica_health::{
    Gauge, HealthLevel, ReplicaHealth, Sample, Voter, successor,
};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::host::{Host, PROBES};
use ringleader_replica::{LogRecord, Replica, ReplicatedState};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The current problems with a node's disk and links.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Impairments {
    /// How long the log or the store has waited for the disk without any result.
    pub disk_wait: Duration,
    /// Whether the disk has been slow for a while, and still is.
    pub is_disk_slow: bool,
    /// The peers that this node has, for some time, been able to reach only through a relay.
    pub broken_links: Vec<NodeId>,
    /// Whether the node should avoid leading any group that another node could lead.
    pub is_unfit: bool,
}

/// The health-check state that the driver keeps between ticks.
#[derive(Default)]
pub(super) struct Watch {
    pub(super) next_tick: Option<Instant>,
    ticks: u32,
    disk: Gauge,
    links: Gauge,
    /// The start time of the latest attempt to transfer each group's leadership away.
    yielding: BTreeMap<GroupId, Instant>,
}

impl Watch {
    pub(super) fn replica_health(&self) -> ReplicaHealth {
        ReplicaHealth { disk: self.disk.health_level(), links: self.links.health_level() }
    }

    /// Returns whether the group's leader is holding back writes so that its leadership transfer
    /// can complete.
    pub(super) fn holds_writes(&self, group: GroupId, now: Instant) -> bool {
        self.yielding.get(&group).is_some_and(|&since| now < since + YIELD_MAX)
    }
}

impl<S: ReplicatedState + 'static> Driver<S> {
    /// Runs the periodic checks if a tick is due. Missed ticks are skipped, so that a pause of this
    /// process is not mistaken for a failure of its peers.
    pub(super) fn tick(&mut self) -> Result<(), NodeError> {
        if self.watch.next_tick.is_some_and(|at| self.instant < at) {
            return Ok(());
        }
        self.watch.next_tick = Some(self.instant + WATCH_TICK);
        self.watch.ticks = self.watch.ticks.wrapping_add(1);
        self.local.stopwatch.log_slow_requests(self.instant);
        for peer in self.network.tick_paths() {
            self.lose_way(peer);
        }
        if self.watch.ticks.is_multiple_of(2)
            && let Some(before) = self.instant.checked_sub(4 * WATCH_TICK)
        {
            self.recall_reads(before);
        }
        self.measure_links();
        let before = self.watch.replica_health();
        self.assess_links();
        if self.disk.is_none() {
            return Ok(());
        }
        self.assess_disk();
        let replica_health = self.watch.replica_health();
        if replica_health != before || self.watch.ticks.is_multiple_of(ANNOUNCEMENT_TICKS) {
            self.network.announce_replica_health(replica_health);
        }
        if replica_health.disk == HealthLevel::Failed && before.disk != HealthLevel::Failed {
            tracing::warn!(
                "the disk is slow, so this node hands its leaders to nodes with sound disks"
            );
        }
        self.yield_leaders(replica_health)
    }

    fn assess_links(&mut self) {
        let (broken, before) = (self.network.broken_links(), self.watch.links.health_level());
        let sample = if broken.is_empty() { Sample::Quick } else { Sample::Slow };
        self.watch.links.tick(sample, GRADING);
        let has_failed = self.watch.links.health_level() == HealthLevel::Failed;
        if has_failed && before != HealthLevel::Failed {
            let peers = broken.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
            tracing::warn!(
                peers,
                "a link is broken, so requests take a detour through another node"
            );
        }
        self.local.impairments.borrow_mut().broken_links =
            if has_failed { broken } else { Vec::new() };
    }

    fn assess_disk(&mut self) {
        let (now, local) = (self.instant, &self.local);
        let disk = self.disk.as_ref().expect("a client has no grades");
        let (log_wait, store_wait) = (local.open_commit.age(now), disk.workers.wait(now));
        // The store counts as slow only if it hangs. If it is merely slow because of the load on
        // this node's leaders, it would be just as slow on the next node.
        let sample = match log_wait.max(local.open_commit.last_duration()) {
            wait if wait >= DISK_SLOW || store_wait >= STORE_HUNG => Sample::Slow,
            wait if wait >= DISK_QUICK => Sample::Middling,
            _ => Sample::Quick,
        };
        self.watch.disk.tick(sample, GRADING);
        let replica_health = self.watch.replica_health();

        // An idle disk is rated by its last commit. If that commit was slow, write a probe record
        // to get a fresh measurement.
        let is_undecided = sample == Sample::Slow && replica_health.disk == HealthLevel::Suspect;
        let is_due = is_undecided || self.watch.ticks.is_multiple_of(DISK_PROBE_TICKS);
        if sample != Sample::Quick && is_due && disk.log.queue().is_empty() {
            disk.log.queue().push(PROBES, LogRecord { io: IoNumber::NONE, bytes: vec![0] });
        }
        let mut impairments = local.impairments.borrow_mut();
        impairments.disk_wait = store_wait;
        impairments.is_disk_slow =
            replica_health.disk == HealthLevel::Failed && sample == Sample::Slow;
        impairments.is_unfit = !replica_health.may_take_over();
    }

    /// Begins or repeats the transfer of each group that another member should lead.
    fn yield_leaders(&mut self, replica_health: ReplicaHealth) -> Result<(), NodeError> {
        let mut earlier = std::mem::take(&mut self.watch.yielding);
        if replica_health.disk != HealthLevel::Failed && replica_health.links != HealthLevel::Failed
        {
            return Ok(());
        }
        let wanted = self.local.with_host(|host| {
            host.groups()
                .filter_map(|group| Some((group, self.successor(host, group, replica_health)?)))
                .collect::<Vec<_>>()
        });
        let mut begun = 0;
        for (group, to) in wanted.unwrap_or_default() {
            let since = earlier.remove(&group).filter(|&since| self.instant < since + YIELD_REST);
            begun += usize::from(since.is_none());
            if since.is_some() || begun <= YIELDS_PER_TICK {
                self.watch.yielding.insert(group, since.unwrap_or(self.instant));
            }
            if self.watch.holds_writes(group, self.instant) {
                self.begin_transfer(group, to, oneshot::channel().0)?;
            }
        }
        Ok(())
    }

    fn successor(&self, host: &Host<S>, group: GroupId, own: ReplicaHealth) -> Option<ReplicaId> {
        let raft = host.replica(group).map(Replica::group).filter(|it| it.is_leader())?;
        let voter = |slot| {
            let node = host.node_of(group, slot);
            let has_all = raft.progress(slot).is_some_and(|it| it.matched >= raft.commit());
            Voter {
                slot,
                replica_health: node.and_then(|it| self.network.replica_health(it)),
                is_current: has_all && raft.members().storage_voters().contains(slot),
                is_cut_off: node.is_some_and(|it| self.network.paths.has_relay_route(it)),
            }
        };
        let mut others: Vec<_> = raft.voters().without(raft.id()).iter().map(voter).collect();
        // Start at a member that depends on the group id, so that the groups do not all move to the
        // same node.
        let first = usize::from(group.0.to_le_bytes()[0]).checked_rem(others.len())?;
        others.rotate_left(first);
        successor(own, &others)
    }
}
