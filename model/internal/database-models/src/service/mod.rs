//! Random runs in which an operator uses one Raft group on a calm network, and knows the result of every step.
//!
//! The other models of Raft let any message be lost and any timer fire. They therefore cannot tell a request that
//! succeeds at once from one that waits for the next heartbeat, or from one that is refused for no reason.
//!
//! * `SERVICE-1` while a quorum is connected, a valid request succeeds without any timer, and an invalid one is refused.
//! * `SERVICE-2` a leader that is cut off steps down, and election timeouts give the group another one.
//! * `SERVICE-3` heartbeats bring every connected replica up to date and reset its election timer, and checkpoints
//!   trim the log.
//! * `SERVICE-4` what a replica tells its driver about members, learners, repairs and its lease is true.
//! * `SERVICE-5` a timer that fires early has no effect, and neither has a malformed message.
//! * `SERVICE-6` a replica halts at a message that contradicts a committed entry, or that shows a second leader of its
//!   term. It replaces an uncommitted entry whose payload differs from the leader's.

mod driver;
mod strays;

use crate::seeded::{Run, Series, pick};
use driver::{Cluster, Raft};
use ringleader_core::group::{
    Answer, Change, ChangeRefusal, Config, Lease, Membership, Request, Timer, Trim,
};
use ringleader_core::ids::{LogIndex, ReplicaId, Term};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_engine::Spec;
use ringleader_engine::search::random::Random;
use strays::Target;

const REPLICAS: u8 = 7;
const STEPS: usize = 40;
/// The heartbeats within which a replica must catch up. A snapshot is sent again only after two rejected probes.
const HEARTBEATS: usize = 5;

pub(crate) fn specs() -> Vec<Spec> {
    let series = Series {
        name: "service",
        subject: "replication",
        question: "whether a calm group serves every request at once, and resists stray inputs",
        bounds: "7 replicas, 40 steps, 1 replica cut off at a time, messages and disks on time",
        nodes: REPLICAS,
        runs: 1_000,
    };
    vec![series.spec::<Service>()]
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Elect,
    Write,
    Read,
    Heartbeats,
    Checkpoint,
    Change(Change),
    Learners(ReplicaSet),
    Transfer(ReplicaId),
    /// The leader's message to the target is lost, and the transfer times out.
    FailedTransfer(ReplicaId),
    Restart(ReplicaId),
    /// The replica is cut off, and the one that was cut off before is connected again.
    Cut(Option<ReplicaId>),
    Strays(ReplicaId),
}

#[derive(Clone)]
struct Service {
    config: Config,
    cluster: Cluster,
    leader: ReplicaId,
    members: Membership,
    /// The replicas that have left the group. Their ids are never used again.
    removed: ReplicaSet,
    /// The term in which the leader has given up its lease.
    leaseless: Option<Term>,
    steps: usize,
    violated: Option<&'static str>,
}

/// Returns the members after a change, or `None` if the change must be refused.
fn changed(Membership { voters, log_replicas }: Membership, change: Change) -> Option<Membership> {
    let (next_voters, log_replicas) = match change {
        Change::Add(id) => (voters.with(id), log_replicas),
        Change::AddLog(id) => (voters.with(id), log_replicas.with(id)),
        Change::Remove(id) => (voters.without(id), log_replicas.without(id)),
    };
    (next_voters != voters && next_voters != log_replicas)
        .then_some(Membership { voters: next_voters, log_replicas })
}

/// Returns whether these members can elect a leader and commit without the replica `down`.
fn works(members: Membership, down: Option<ReplicaId>) -> bool {
    let up = down.into_iter().fold(members.voters, ReplicaSet::without);
    Quorum::both_are_met(up, members.voters) && up.and(members.storage_voters()).size() > 0
}

impl Service {
    fn require(&mut self, property: &'static str, holds: bool) {
        self.violated = self.violated.or((!holds).then_some(property));
    }

    fn raft(&self) -> &Raft {
        self.cluster.raft(self.leader)
    }

    fn connected(&self, replicas: ReplicaSet) -> ReplicaSet {
        self.cluster.down.into_iter().fold(replicas, ReplicaSet::without)
    }

    /// Returns the connected replicas that receive the log, including the leader.
    fn receivers(&self) -> ReplicaSet {
        self.connected(
            self.raft().lasting_learners().iter().fold(self.members.voters, ReplicaSet::with),
        )
    }

    fn elect(&mut self) {
        let voters = self.connected(self.members.voters);
        for candidate in (0..3).flat_map(|_| voters.iter()) {
            self.cluster.now.0 += self.config.election_timeout.0;
            self.cluster.fire(candidate, Timer::Election);
            if self.cluster.raft(candidate).is_leader() {
                return self.has_elected("SERVICE-2", candidate);
            }
        }
        self.require("SERVICE-2", false);
    }

    fn has_elected(&mut self, property: &'static str, leader: ReplicaId) {
        self.leader = leader;
        let raft = self.raft();
        self.require(property, raft.is_leader() && raft.commit() == raft.log().last());
        self.heartbeats(HEARTBEATS);
    }

    fn heartbeats(&mut self, count: usize) {
        let (followers, rounds) = (self.receivers().without(self.leader), self.raft().rounds());
        followers.iter().for_each(|id| _ = self.cluster.disarm(id, Timer::Election));
        for _ in 0..count {
            self.cluster.fire(self.leader, Timer::Heartbeat);
            for id in self.receivers().iter() {
                let raft = self.cluster.raft(id);
                self.require(
                    "SERVICE-3",
                    raft.is_log_replica() || raft.applying() == raft.commit(),
                );
            }
        }
        for id in self.receivers().iter() {
            let raft = self.cluster.raft(id);
            self.require("SERVICE-3", raft.commit() == self.raft().log().last());
        }
        for id in followers.iter() {
            let raft = self.cluster.raft(id);
            let is_true = raft.may_be_voter() == self.members.voters.contains(id)
                && !raft.holds_lease(self.cluster.now);
            self.require("SERVICE-4", is_true);
            self.require("SERVICE-3", self.cluster.is_armed(id, Timer::Election));
        }
        self.check_lease();
        self.require("SERVICE-3", self.may_hold_lease() || self.raft().rounds() == rounds);
        let floor =
            self.members.storage_voters().iter().map(|it| self.cluster.checkpointed(it)).min();
        // A leader trims when it hears of a checkpoint, and a heartbeat prompts only other storage replicas to report one.
        let is_alone = self.members.storage_voters().size() == 1;
        let may_keep = is_alone || self.cluster.down.is_some() || self.config.trim == Trim::Never;
        self.require("SERVICE-3", may_keep || Some(self.raft().log().start().index) >= floor);
    }

    fn may_hold_lease(&self) -> bool {
        self.config.timing.lease.is_some() && self.leaseless != Some(self.raft().term())
    }

    /// Checks that the leader has its lease, after a read or a heartbeat that has renewed it.
    fn check_lease(&mut self) {
        self.require(
            "SERVICE-4",
            self.raft().holds_lease(self.cluster.now) == self.may_hold_lease(),
        );
    }

    fn write(&mut self) {
        let last = self.raft().log().last();
        let answers = self.cluster.ask(self.leader, [1, 2, 3].map(Request::Write));
        self.require("SERVICE-1", answers == [1, 2, 3].map(|it| Some(Ok(LogIndex(last.0 + it)))));
    }

    fn read(&mut self) {
        let commit = self.raft().commit();
        let answers = self.cluster.ask(self.leader, [Request::Read, Request::Read]);
        self.require("SERVICE-1", answers == [Some(Ok(commit)); 2]);
        self.check_lease();
    }

    fn checkpoint(&mut self) {
        self.heartbeats(1);
        let all = self.cluster.down.into_iter().fold(self.receivers(), ReplicaSet::with);
        all.iter().for_each(|id| self.cluster.checkpoint(id));
        self.heartbeats(1);
        let is_whole = self.cluster.down.is_none();
        for id in self.receivers().iter() {
            let log = self.cluster.raft(id).log();
            let start = log.start().index;
            let is_right = match self.config.trim {
                Trim::Never => start == LogIndex::ZERO,
                Trim::BelowEveryCheckpoint => start == log.last() || !is_whole,
            };
            self.require("SERVICE-3", is_right);
        }
    }

    fn change(&mut self, change: Change) {
        let (next, lacks_copies) =
            (changed(self.members, change), self.raft().lacks_copies_for(change));
        let (index, learners) = (self.raft().log().last().next(), self.raft().lasting_learners());
        let [answer] = self.cluster.ask(self.leader, [Request::Change(change)]);
        let expected = match next {
            None => Err(Answer::ChangeRefused(ChangeRefusal::NoChange)),
            Some(_) if lacks_copies => Err(Answer::ChangeRefused(ChangeRefusal::TooFewCopies)),
            Some(_) => Ok(index),
        };
        self.require("SERVICE-1", answer == Some(expected));
        self.require("SERVICE-4", !lacks_copies || next.is_some() && self.cluster.down.is_some());
        self.members = next.filter(|_| !lacks_copies).unwrap_or(self.members);
        self.require("SERVICE-4", self.raft().members() == self.members);
        if let (Change::Remove(id), Ok(_)) = (change, expected) {
            self.removed = self.removed.with(id);
        }
        if self.removed.contains(self.leader) {
            self.require("SERVICE-4", !self.raft().is_leader() && !self.raft().may_be_voter());
            return self.elect();
        }
        let learners = self.members.voters.iter().fold(learners, ReplicaSet::without);
        self.require("SERVICE-4", self.raft().lasting_learners() == learners);
    }

    fn set_learners(&mut self, wanted: ReplicaSet) {
        self.cluster
            .call(self.leader, |raft, effects| _ = raft.set_lasting_learners(wanted, effects));
        let learners = self.members.voters.iter().fold(wanted, ReplicaSet::without);
        self.require("SERVICE-4", self.raft().lasting_learners() == learners);
        for id in learners.iter() {
            let is_up = self.cluster.down != Some(id);
            self.require(
                "SERVICE-1",
                !is_up || self.cluster.raft(id).log().end() == self.raft().log().end(),
            );
            self.require("SERVICE-4", self.raft().log_reserved_for(id) != Some(LogIndex::ZERO));
            self.require("SERVICE-4", !self.cluster.raft(id).may_be_voter());
        }
    }

    fn transfer(&mut self, to: ReplicaId, is_lost: bool) {
        if is_lost {
            self.cluster.down = Some(to);
        }
        let answers = self.cluster.ask(self.leader, [Request::Transfer { to }]);
        self.require("SERVICE-1", answers == [Some(Err(Answer::GivesWay))]);
        if !is_lost {
            return self.has_elected("SERVICE-1", to);
        }
        self.cluster.fire(self.leader, Timer::Transfer);
        (self.cluster.down, self.leaseless) = (None, Some(self.raft().term()));
        self.require("SERVICE-4", !self.raft().holds_lease(self.cluster.now));
    }

    fn cut(&mut self, id: Option<ReplicaId>) {
        self.cluster.down = id;
        if id != Some(self.leader) {
            return self.heartbeats(HEARTBEATS);
        }
        // The first check of its quorum still counts the peers that the leader heard before the cut.
        (0..2).for_each(|_| self.cluster.fire(self.leader, Timer::Quorum));
        self.require("SERVICE-2", !self.raft().is_leader());
        self.elect();
    }

    fn strays(&mut self, peer: ReplicaId) {
        for (at, from) in [(peer, self.leader), (self.leader, peer)] {
            let target = Target { raft: self.cluster.raft(at), from, now: self.cluster.now };
            if at == self.leader || self.cluster.down != Some(at) {
                let resists = target.halts_at_contradictions() && target.compares_payloads();
                let ignores = target.ignores_nonsense();
                self.require("SERVICE-6", resists);
                self.require("SERVICE-5", ignores);
            }
        }
        if self.connected(self.members.voters).contains(peer) {
            self.heartbeats(1);
            self.cluster.fire(peer, Timer::Election);
            self.require("SERVICE-5", self.cluster.raft(peer).leader() == Some(self.leader));
            let (transfer, change) =
                (Request::Transfer { to: peer }, Request::Change(Change::Remove(peer)));
            let answers =
                self.cluster.ask(peer, [Request::Write(0), Request::Read, transfer, change]);
            let redirect = Some(Err(Answer::NotLeader { leader: Some(self.leader) }));
            self.require("SERVICE-1", answers == [redirect; 4]);
        }
        let raft = self.raft();
        let lags = |id| self.cluster.raft(id).log().end() != raft.log().end();
        let is_right = match raft.fence().map(|it| raft.may_repair_a_log(it)) {
            Some(true) => !self.members.storage_voters().iter().any(lags),
            Some(false) => self.cluster.down.is_some(),
            None => false,
        };
        self.require("SERVICE-4", is_right);
    }

    fn any_step(&self, random: &mut Random) -> Option<Step> {
        let all = (0..REPLICAS).map(ReplicaId).filter(|it| !self.removed.contains(*it));
        let (id, down) = (pick(random, all.clone())?, self.cluster.down);
        let is_successor =
            id != self.leader && self.connected(self.members.storage_voters()).contains(id);
        match random.below(14) {
            0..=2 => Some(Step::Write),
            3 => Some(Step::Read),
            4 => Some(Step::Heartbeats),
            5 => Some(Step::Checkpoint),
            6 | 7 => {
                let change = pick(
                    random,
                    [Change::Add, Change::AddLog, Change::Remove, Change::Remove],
                )?(id);
                let may_end = works(changed(self.members, change).unwrap_or(self.members), down);
                let is_reachable = down != Some(id) || change == Change::Remove(id);
                // A replica's kind is fixed by its configuration.
                let is_fit = self.members.voters.contains(id)
                    || (change == Change::AddLog(id)) == self.config.log_replicas.contains(id);
                (may_end && is_reachable && is_fit).then_some(Step::Change(change))
            }
            8 => {
                let storage = all.filter(|it| !self.config.log_replicas.contains(*it));
                Some(Step::Learners(storage.filter(|_| random.below(3) == 0).collect()))
            }
            9 if down.is_none() && random.below(2) == 0 => {
                is_successor.then_some(Step::FailedTransfer(id))
            }
            9 => is_successor.then_some(Step::Transfer(id)),
            10 => self.receivers().contains(id).then_some(Step::Restart(id)),
            11 => {
                // A replica that has missed a change may need the leader to learn who its peers are.
                let knows = down.is_none_or(|it| self.cluster.raft(it).members() == self.members);
                let cut = Some(id).filter(|it| Some(*it) != down);
                (works(self.members, cut) && (knows || id != self.leader)).then_some(Step::Cut(cut))
            }
            _ => self.raft().progress(id).map(|_| Step::Strays(id)),
        }
    }
}

const SNAPSHOT: &str = "a member that joined late has a snapshot";

impl Run for Service {
    type Step = Step;
    const CLAIMS: &[&'static str] =
        &["SERVICE-1", "SERVICE-2", "SERVICE-3", "SERVICE-4", "SERVICE-5", "SERVICE-6"];
    const SITUATIONS: &[&'static str] = &[SNAPSHOT];

    fn start(random: &mut Random) -> Self {
        let voters = [1, 2, 3, 3, 3, 4][random.below(6)];
        let mut config = Config::new(ReplicaId(0), ReplicaSet::first(voters));
        config.log_replicas =
            (2..voters).take(random.below(2)).chain(5..REPLICAS).map(ReplicaId).collect();
        (config.append_entries_max, config.inflight_entries_max) =
            [(1, 1), (2, 4), (64, 1024)][random.below(3)];
        config.timing.lease = (random.below(2) == 0).then_some(Lease::USUAL);
        if random.below(6) == 0 {
            config.trim = Trim::Never;
        }
        Self {
            cluster: Cluster::new(&config, REPLICAS),
            leader: ReplicaId(0),
            members: config.first_members(),
            config,
            removed: ReplicaSet::default(),
            leaseless: None,
            steps: 0,
            violated: None,
        }
    }

    fn choose(&self, random: &mut Random) -> Option<Step> {
        match self.steps {
            0 => Some(Step::Elect),
            STEPS => None,
            _ => (0..100).find_map(|_| self.any_step(random)),
        }
    }

    fn take(&mut self, step: &Step) {
        self.steps += 1;
        match *step {
            Step::Elect => self.elect(),
            Step::Write => self.write(),
            Step::Read => self.read(),
            Step::Heartbeats => self.heartbeats(1),
            Step::Checkpoint => self.checkpoint(),
            Step::Change(change) => self.change(change),
            Step::Learners(wanted) => self.set_learners(wanted),
            Step::Transfer(to) => self.transfer(to, false),
            Step::FailedTransfer(to) => self.transfer(to, true),
            Step::Strays(peer) => self.strays(peer),
            Step::Restart(id) => {
                self.cluster.restart(id);
                if id == self.leader { self.elect() } else { self.heartbeats(1) }
            }
            Step::Cut(id) => self.cut(id),
        }
    }

    fn violated(&self) -> Option<&'static str> {
        self.violated
    }

    fn has_reached(&self, _: &str) -> bool {
        let mut added = self.members.voters.iter().filter(|it| !self.config.voters.contains(*it));
        added.any(|it| self.cluster.raft(it).log().start().index > LogIndex::ZERO)
    }

    fn describe(&self) -> String {
        let Config { append_entries_max, trim, timing, .. } = &self.config;
        let lease = if timing.lease.is_some() { "leases" } else { "no leases" };
        format!(
            "{:?}, {append_entries_max} entries per append, trim {trim:?}, {lease}",
            self.members
        )
    }

    fn narrate(&self, step: &Step) -> ringleader_trace::Step {
        ringleader_trace::Step {
            node: self.leader.0,
            from: None,
            what: format!("{step:?}"),
            notes: Vec::new(),
        }
    }
}
