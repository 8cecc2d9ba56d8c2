//! Long randomized runs. Messages are lost, duplicated and reordered, disks are slow, and replicas
//! are partitioned, or crash and lose their unflushed writes. All of the group's guarantees are
//! checked after each step. At the end the faults stop, and the group must make progress.
//!
//! A failure prints its seed, which is enough to reproduce the whole run.

use crate::group::invariant::{
    Committed, at_most_one_leader_per_term, commits_agree, committed_are_durable,
    leader_is_complete, logs_match,
};
use crate::group::script::world::{Event, World, config};
use crate::group::{
    AnnounceCommit, AtElection, Config, Drift, Lease, Payload, Request, Timer, Timing,
};
use crate::ids::{LogIndex, ReplicaId, RequestId, Tick};
use crate::quorum::ReplicaSet;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

const STEPS: usize = 3_000;

struct Random(SplitMix64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.0.next_u64() % bound as u64).unwrap()
    }

    fn one_in(&mut self, chances: usize) -> bool {
        self.below(chances) == 0
    }
}

/// A simulated world, with the global history that the checks need.
struct Run {
    random: Random,
    world: World<u64>,
    voters: ReplicaSet,
    /// The replica that is cut off in both directions.
    cut_off: Option<ReplicaId>,
    /// Every entry that any replica has ever considered committed.
    committed: Vec<Committed<u64>>,
    /// The commit index of each replica since its last restart.
    commits: Vec<LogIndex>,
    requests: u64,
    /// The command of each open write; commands are unique.
    writes: BTreeMap<RequestId, u64>,
    /// For each open read, the highest index that had been answered when the read was submitted.
    reads: BTreeMap<RequestId, LogIndex>,
    last_answered: LogIndex,
    /// The requests that were answered, kept to check that none is answered twice.
    ended: BTreeSet<RequestId>,
    seen: Seen,
}

/// Counts of interesting events, which show that a run has exercised the protocol.
#[derive(Clone, Copy, Debug, Default)]
struct Seen {
    elections: u32,
    writes: u32,
    reads: u32,
    unknown: u32,
    crashes: u32,
    ranges: u32,
    /// Entries that a later leader replaced.
    overwrites: u32,
    /// Steps after which some leader held a lease.
    leases: u32,
}

/// Returns settings that enable all timing features, for clocks that may run up to twice as fast as
/// each other.
fn timing() -> Timing {
    let drift = Drift { parts: 1, of: 3 };
    Timing {
        evidence: Some(Tick(60)),
        quorum_timeout: Some(Tick(300)),
        lease: Some(Lease { span: Tick(40), drift }),
        promise: None,
    }
}

fn options(seed: u64, replicas: u8) -> Config {
    Config {
        voters: ReplicaSet::first(replicas),
        append_entries_max: 1 + seed % 3,
        inflight_entries_max: 2 + seed % 5,
        at_election: [AtElection::AppendNoOp, AtElection::Wait][usize::from(seed % 4 == 3)],
        announce_commit: [AnnounceCommit::WithNextAppend, AnnounceCommit::AtOnce]
            [usize::from(seed % 2 == 1)],
        timing: if seed % 3 == 1 { timing() } else { Timing::default() },
        ..config()
    }
}

impl Run {
    fn new(seed: u64, replicas: u8) -> Self {
        let config = options(seed, replicas);
        Self {
            random: Random(SplitMix64::seed_from_u64(seed)),
            world: World::new(&config),
            voters: config.voters,
            cut_off: None,
            committed: Vec::new(),
            commits: config.voters.iter().map(|_| LogIndex::ZERO).collect(),
            requests: 0,
            writes: BTreeMap::new(),
            reads: BTreeMap::new(),
            last_answered: LogIndex::ZERO,
            ended: BTreeSet::new(),
            seen: Seen::default(),
        }
    }

    /// Performs one random action.
    fn step(&mut self) {
        let id = ReplicaId(u8::try_from(self.random.below(self.world.nodes.len())).unwrap());
        let on_the_way = self.world.network.len();
        for id in self.voters.iter() {
            let ticks = 1 + self.random.0.next_u64() % 2;
            self.world.pass(id, ticks);
        }
        match self.random.below(100) {
            0..50 if on_the_way > 0 => {
                // Messages usually arrive in order, but are sometimes reordered or duplicated.
                let position =
                    if self.random.one_in(4) { self.random.below(on_the_way) } else { 0 };
                let keep = self.random.one_in(20);
                self.deliver(position, keep);
            }
            50..55 if on_the_way > 0 => {
                let lost = self.random.below(on_the_way);
                self.world.network.remove(lost);
            }
            55..75 => self.persist_some(id),
            75..76 if self.world.is_armed(id, Timer::Election) => {
                self.world.fire(id, Timer::Election);
            }
            76..80 if self.world.is_armed(id, Timer::Heartbeat) => {
                self.world.fire(id, Timer::Heartbeat);
            }
            80..81 if self.world.is_armed(id, Timer::Quorum) => self.world.fire(id, Timer::Quorum),
            81..88 => {
                let id = self.contact(id);
                self.write(id);
            }
            88..94 => {
                let id = self.contact(id);
                self.read(id);
            }
            94..97 => self.world.report_applied(id),
            97 => self.world.checkpoint(id),
            98 if self.random.one_in(3) => {
                self.world.crash(id);
                self.commits[usize::from(id.0)] = LogIndex::ZERO;
                self.seen.crashes += 1;
            }
            99 => self.cut_off = self.random.one_in(2).then_some(id),
            _ => {}
        }
    }

    /// Delivers a message, or drops it if its sender or receiver is cut off.
    fn deliver(&mut self, position: usize, keep: bool) {
        let envelope = &self.world.network[position];
        if self.cut_off.is_some_and(|id| id == envelope.from || id == envelope.to) {
            self.world.network.remove(position);
        } else {
            self.world.deliver(position, keep);
        }
    }

    /// Makes a random prefix of the replica's pending I/Os durable.
    fn persist_some(&mut self, id: ReplicaId) {
        let pending = self.world.pending(id);
        if !pending.is_empty() {
            let upto = pending[self.random.below(pending.len())];
            self.world.persist(id, upto);
        }
    }

    /// Picks the replica that a client contacts, which is usually one in the leader role.
    fn contact(&mut self, any: ReplicaId) -> ReplicaId {
        let leads = |id: &ReplicaId| self.world.nodes[usize::from(id.0)].replica.is_leader();
        let leaders: Vec<_> = self.voters.iter().filter(leads).collect();
        if leaders.is_empty() || self.random.one_in(4) {
            return any;
        }
        leaders[self.random.below(leaders.len())]
    }

    fn write(&mut self, id: ReplicaId) -> RequestId {
        self.requests += 1;
        let request = RequestId(self.requests);
        self.writes.insert(request, self.requests);
        self.world.ask(id, request, Request::Write(self.requests));
        request
    }

    fn read(&mut self, id: ReplicaId) {
        self.requests += 1;
        let request = RequestId(self.requests);
        self.reads.insert(request, self.last_answered);
        self.world.ask(id, request, Request::Read);
    }

    /// Checks everything that the last step may have broken.
    fn observe(&mut self) {
        self.observe_commits();
        let events: Vec<_> = core::mem::take(&mut self.world.events);
        for (_, event) in events {
            self.observe_event(&event);
        }
        let world = &self.world;
        let replicas: Vec<_> = world.nodes.iter().map(|node| &node.replica).collect();
        assert!(at_most_one_leader_per_term(&replicas), "ELECTION-1");
        let durable = |id: ReplicaId| &world.nodes[usize::from(id.0)].disk.log;
        assert!(committed_are_durable(&self.committed, self.voters, durable), "COMMIT-1");
        let holds = |id: &ReplicaId| {
            let node = &world.nodes[usize::from(id.0)];
            node.replica.holds_lease(node.clock)
        };
        for holder in self.voters.iter().filter(holds) {
            let term = |id: ReplicaId| world.nodes[usize::from(id.0)].replica.term();
            let leads_later = |id: ReplicaId| {
                world.nodes[usize::from(id.0)].replica.is_leader() && term(id) > term(holder)
            };
            assert!(!self.voters.iter().any(leads_later), "LEASE-1");
            self.seen.leases += 1;
        }
        for (position, node) in world.nodes.iter().enumerate() {
            let (replica, log) = (&node.replica, &node.memory);
            assert!(commits_agree(&self.committed, replica.commit(), log), "COMMIT-3");
            if replica.is_leader() {
                assert!(leader_is_complete(&self.committed, replica.term(), log), "COMMIT-2");
            }
            for other in &world.nodes[position + 1..] {
                assert!(logs_match(log, &other.memory), "LOG-4");
            }
        }
    }

    fn observe_commits(&mut self) {
        for (position, node) in self.world.nodes.iter().enumerate() {
            let commit = node.replica.commit();
            assert!(commit >= self.commits[position], "a commit index went back");
            self.commits[position] = commit;
            for index in self.committed.len() as u64 + 1..=commit.0 {
                let entry = node.memory.entry(LogIndex(index)).expect("within the log");
                self.committed.push(Committed { entry, in_term: node.replica.term() });
            }
        }
    }

    fn observe_event(&mut self, event: &Event<u64>) {
        match *event {
            Event::Answers(id, index) => {
                let command = self.writes.remove(&id).expect("a write, answered once");
                let entry = &self.committed[usize::try_from(index.0).unwrap() - 1].entry;
                assert_eq!(entry.payload, Payload::Command(command), "answered from another entry");
                self.last_answered = self.last_answered.max(index);
                assert!(self.ended.insert(id), "answered twice");
                self.seen.writes += 1;
            }
            Event::Reads(id, index) => {
                let answered_before = self.reads.remove(&id).expect("a read, answered once");
                assert!(index >= answered_before, "READ-1: {id:?} misses a write");
                assert!(self.ended.insert(id), "answered twice");
                self.seen.reads += 1;
            }
            Event::Refuses(id, answer) => {
                assert!(self.ended.insert(id), "answered twice");
                self.seen.unknown += u32::from(answer == crate::group::Answer::Unknown);
            }
            Event::Halts(invariant) => panic!("halted: {invariant}"),
            Event::Leads(_) => self.seen.elections += 1,
            Event::SendsRange(..) => self.seen.ranges += 1,
            Event::Stages(..) | Event::Installs(_) => unreachable!("nothing is trimmed"),
            Event::Writes(..) | Event::Holds(..) | Event::Sends(..) | Event::Applies(..) => {}
        }
    }

    /// Stops the faults, and checks that a leader is elected, lost messages are made up for, and a
    /// write succeeds.
    fn heal(&mut self) {
        let ids: Vec<_> = self.voters.iter().collect();
        for &id in ids.iter().cycle().take(8 * ids.len()) {
            self.settle();
            let leader = self.leader().unwrap_or(id);
            for id in self.voters.iter() {
                self.world.pass(id, 1_000);
            }
            let led = self.world.is_armed(leader, Timer::Heartbeat);
            self.world.fire(leader, if led { Timer::Heartbeat } else { Timer::Election });
        }
        self.settle();
        let leader = self.leader().expect("somebody leads");
        let request = self.write(leader);
        self.settle();
        assert!(self.ended.contains(&request), "a write is answered");
        self.world.fire(leader, Timer::Heartbeat);
        self.settle();
        for node in &self.world.nodes {
            assert_eq!(node.replica.commit(), LogIndex(self.committed.len() as u64));
            assert_eq!(node.applied, self.world.nodes[0].applied, "all apply the same");
            assert_eq!(node.memory, node.disk.log);
        }
    }

    fn settle(&mut self) {
        self.world.settle();
        self.observe();
    }

    /// Returns the leader with the highest term.
    fn leader(&self) -> Option<ReplicaId> {
        let replica = |id: ReplicaId| &self.world.nodes[usize::from(id.0)].replica;
        let leaders = self.voters.iter().filter(|&id| replica(id).is_leader());
        leaders.max_by_key(|&id| replica(id).term())
    }
}

fn run(seed: u64, replicas: u8) -> Seen {
    let mut run = Run::new(seed, replicas);
    for _ in 0..STEPS {
        run.step();
        run.observe();
    }
    run.heal();
    Seen { overwrites: run.world.overwrites, ..run.seen }
}

/// A guard that prints the seed if the run panics.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if super::std::thread::panicking() {
            super::std::eprintln!("the run of seed {} broke", self.0);
        }
    }
}

#[test]
fn three_replicas_keep_every_promise() {
    let seen: Vec<_> = (0..24).map(Seed).map(|named| run(named.0, 3)).collect();
    // A run in which nothing happens would pass every check, so require a minimum of activity.
    let total = |count: fn(&Seen) -> u32| seen.iter().map(count).sum::<u32>();
    for (what, count, least) in [
        ("elections", total(|it| it.elections), 100),
        ("answered writes", total(|it| it.writes), 300),
        ("answered reads", total(|it| it.reads), 100),
        ("unknown writes", total(|it| it.unknown), 100),
        ("crashes", total(|it| it.crashes), 100),
        ("reads of released entries", total(|it| it.ranges), 100),
        ("replaced entries", total(|it| it.overwrites), 20),
        ("leases", total(|it| it.leases), 1_000),
    ] {
        assert!(count >= least, "only {count} {what}");
    }
}

/// In a group with an even number of replicas, a quorum needs more than half of them.
#[test]
fn four_replicas_keep_every_promise() {
    for seed in 100..104 {
        let named = Seed(seed);
        run(named.0, 4);
    }
}
