//! A real [`Group`] on a disk that syncs at once. The checker's own models cover slow disks.

use super::Shared;
use ringleader_core::group::{AnnounceCommit, AtElection, Config, Durable, Group, Timing, Trim};
use ringleader_core::ids::{IoNumber, LogIndex, ReplicaId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::spec::{aside, is_narrating};
use std::fmt::Debug;
use std::hash::Hash;

/// Returns the configuration of replica `id` in a group of three, with pre-vote and log trimming.
pub(crate) fn config(id: u8) -> Config {
    Config {
        id: ReplicaId(id),
        voters: ReplicaSet::first(3),
        log_replicas: ReplicaSet::default(),
        election_timeout: Tick(2),
        heartbeat_interval: Tick(1),
        append_entries_max: 8,
        inflight_entries_max: 8,
        at_election: AtElection::AppendNoOp,
        announce_commit: AnnounceCommit::WithNextAppend,
        timing: Timing { evidence: Some(Tick(1)), ..Timing::default() },
        trim: Trim::BelowEveryCheckpoint,
    }
}

/// A replica and its log on disk. Its clock stands still, except for [`Raft::wait`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Raft<C> {
    pub(crate) group: Group<C>,
    pub(crate) disk: Shared<Durable<C>>,
}

impl<C: Clone + Debug + Eq + Ord + Hash> Raft<C> {
    pub(crate) fn recover(config: &Config, disk: Durable<C>, checkpointed: LogIndex) -> Self {
        let recovered = Recovered { durable: disk.clone(), checkpointed, wiped: false };
        Self {
            group: Group::recover(config, recovered, Tick(0), &mut Effects::new()),
            disk: disk.into(),
        }
    }

    /// Returns the replica as it would be after a crash.
    pub(crate) fn restarted(&self, config: &Config, checkpointed: LogIndex) -> Self {
        Self::recover(config, Durable::clone(&self.disk), checkpointed)
    }

    /// Lets the pre-vote window expire.
    pub(crate) fn forget_leader(&mut self) {
        self.wait(Tick(1));
    }

    /// Lets time pass.
    pub(crate) fn wait(&mut self, span: Tick) {
        self.group.rebase(span, IoNumber::NONE);
    }

    /// Takes a step and syncs its writes. Returns the remaining effects, except for those that arm
    /// or disarm timers.
    pub(crate) fn step(&mut self, input: Input<Group<C>>) -> Vec<Effect<Group<C>>> {
        #[expect(clippy::wildcard_enum_match_arm, reason = "only a message can be ignored")]
        let told = match &input {
            Input::Receive { from, message } if is_narrating() => {
                let why = crate::why_ignored(&self.group, Tick(0), *from, message);
                why.map(|why| (why, self.clone()))
            }
            _ => None,
        };
        let effects = self.call(|group, effects| group.step(Tick(0), input, effects));
        if let Some((why, _)) = told.filter(|it| it.1 == *self && effects.is_empty()) {
            aside(|| format!("Raft ignores it: {why}"));
        }
        effects
    }

    /// Calls any method of the group that has effects, and handles the effects as `step` does.
    pub(crate) fn call(
        &mut self,
        method: impl FnOnce(&mut Group<C>, &mut Effects<Group<C>>),
    ) -> Vec<Effect<Group<C>>> {
        let (mut effects, mut others) = (Effects::new(), Vec::new());
        let (mut next, mut synced) = (None, IoNumber::NONE);
        method(&mut self.group, &mut effects);
        loop {
            for effect in effects.drain() {
                if let Effect::Write { io, write } = effect {
                    Group::fold(&mut self.disk, &write);
                    (next, synced) = (Some(Input::Persisted(io)), io);
                } else if !matches!(effect, Effect::Arm { .. } | Effect::Disarm { .. }) {
                    others.push(effect);
                }
            }
            let Some(input) = next.take() else { break };
            self.group.step(Tick(0), input, &mut effects);
        }
        self.group.rebase(Tick(0), synced);
        others
    }
}
