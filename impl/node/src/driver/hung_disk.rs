//! Makes a leader whose disk hangs give way to its followers.
//!
//! Heartbeats need no disk, so such a leader would keep its followers from campaigning although it
//! cannot complete any write. It cannot transfer its leadership either, because a transfer waits
//! for those writes. The driver therefore drops the leader's messages, just as a network might, and
//! the followers elect a new leader.
//!
//! The messages are dropped only in a group in which a follower has stored an entry that the
//! leader's disk has not, and a majority of the members have working disks. If all disks hang, the
//! leader stays in place and continues to serve reads.

use super::Driver;
use crate::limits::{DISK_SUSPECT, OVERTAKEN_MAX};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::host::replica_health::HealthLevel;
use ringleader_replica::host::Host;
use ringleader_replica::{Replica, ReplicatedState};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The state of the log commit that is in progress.
#[derive(Debug, Default)]
pub(crate) struct OpenCommit {
    /// The time since which records have been waiting without any commit completing.
    since: Cell<Option<Instant>>,
    /// For each group, the time at which its followers were first seen ahead of this node during
    /// the current wait.
    overtaken: RefCell<BTreeMap<GroupId, Instant>>,
    has_warned: Cell<bool>,
    /// The duration of the last completed commit.
    last: Cell<Duration>,
}

impl OpenCommit {
    /// Notes that records wait for the disk.
    pub(super) fn begin(&self, now: Instant) {
        self.since.set(self.since.get().or(Some(now)));
    }

    /// Notes that a commit has ended.
    pub(super) fn end(&self, now: Instant) {
        self.last.set(self.age(now));
        self.since.set(None);
        self.overtaken.borrow_mut().clear();
        self.has_warned.set(false);
    }

    /// Returns the duration of the last completed commit.
    pub(super) fn last_duration(&self) -> Duration {
        self.last.get()
    }

    /// Returns how long the commit has taken so far.
    pub(crate) fn age(&self, now: Instant) -> Duration {
        self.since.get().map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }
}

impl<S: ReplicatedState + 'static> Driver<S> {
    /// Returns whether the messages of this node's replica of a group are to be dropped.
    pub(super) fn gives_way(&self, group: GroupId) -> bool {
        let commit = &self.local.open_commit;
        if commit.age(self.instant) < DISK_SUSPECT
            || self.local.with_host(|host| self.is_overtaken(host, group)) != Some(true)
        {
            return false;
        }
        let since = *commit.overtaken.borrow_mut().entry(group).or_insert(self.instant);
        let gives_way = self.instant - since >= OVERTAKEN_MAX;
        if gives_way && !commit.has_warned.replace(true) {
            tracing::warn!("the disk hangs, so this node lets others lead its groups");
        }
        gives_way
    }

    /// Returns whether this node leads a group whose other members could elect a leader, and in which a storage replica
    /// has stored an entry that this node has not.
    fn is_overtaken(&self, host: &Host<S>, group: GroupId) -> bool {
        let Some(raft) = host.replica(group).map(Replica::group) else { return false };
        let (mut ahead, mut voting) = (ReplicaSet::default(), ReplicaSet::default());
        for slot in raft.voters().without(raft.id()).iter() {
            let Some(node) = host.node_of(group, slot) else { continue };
            let is_ahead = raft.progress(slot).is_some_and(|it| it.matched > raft.durable_end());
            if is_ahead && self.network.is_up(node) {
                (ahead, voting) = (ahead.with(slot), voting.with(slot));
            } else if self
                .network
                .replica_health(node)
                .is_some_and(|it| it.disk == HealthLevel::Sound)
            {
                // A member with a healthy disk can vote even if it is behind, for example because
                // it needs a snapshot from this node's hung disk.
                voting = voting.with(slot);
            }
        }
        Quorum::both_are_met(voting, raft.voters())
            && ahead.and(raft.members().storage_voters()).size() > 0
    }
}
