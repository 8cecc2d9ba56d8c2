//! A driver for Raft replicas on a calm network: disks and messages are prompt, and timers fire only on demand.

use ringleader_core::group::{Answer, Ask, Config, Durable, Group, Message, Request, Timer, Told};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(super) type Raft = Group<u8>;

/// The number of inputs after which the replicas must have come to rest.
const INPUTS_MAX: usize = 20_000;

const SNAPSHOT_PARTS: u32 = 2;

#[derive(Clone)]
struct Replica {
    raft: Raft,
    config: Config,
    disk: Durable<u8>,
    checkpointed: LogIndex,
    /// The number of parts that are staged of a snapshot.
    staged: u32,
    armed: BTreeSet<Timer>,
}

#[derive(Clone, Default)]
pub(super) struct Cluster {
    replicas: Vec<Replica>,
    pub(super) now: Tick,
    /// The replica that is cut off.
    pub(super) down: Option<ReplicaId>,
    /// The inputs that are due, in order. A message follows the write that it waits for.
    due: VecDeque<(ReplicaId, Input<Raft>)>,
    requests: u64,
    /// For each request that has ended, the entry that answers it, or its refusal.
    answers: BTreeMap<RequestId, Result<LogIndex, Answer>>,
}

impl Cluster {
    /// Starts `count` replicas from empty disks. Their configurations differ from `config` only in the id.
    pub(super) fn new(config: &Config, count: u8) -> Self {
        let mut cluster = Self::default();
        for id in (0..count).map(ReplicaId) {
            cluster.start(Config { id, ..config.clone() }, Durable::default(), LogIndex::ZERO);
        }
        cluster
    }

    fn start(&mut self, config: Config, disk: Durable<u8>, checkpointed: LogIndex) {
        let (id, mut effects) = (config.id, Effects::new());
        let recovered = Recovered { durable: disk.clone(), checkpointed, wiped: false };
        let raft = Raft::recover(&config, recovered, self.now, &mut effects);
        let replica =
            Replica { raft, config, disk, checkpointed, staged: 0, armed: BTreeSet::new() };
        match self.replicas.get_mut(usize::from(id.0)) {
            Some(old) => *old = replica,
            None => self.replicas.push(replica),
        }
        self.carry_out(id, effects);
    }

    pub(super) fn restart(&mut self, id: ReplicaId) {
        let Replica { config, disk, checkpointed, .. } = self.replica(id).clone();
        self.start(config, disk, checkpointed);
        self.settle();
    }

    fn replica(&mut self, id: ReplicaId) -> &mut Replica {
        &mut self.replicas[usize::from(id.0)]
    }

    pub(super) fn raft(&self, id: ReplicaId) -> &Raft {
        &self.replicas[usize::from(id.0)].raft
    }

    /// Lets `call` use a replica as its driver would, and runs the cluster until it is at rest.
    pub(super) fn call(&mut self, id: ReplicaId, call: impl FnOnce(&mut Raft, &mut Effects<Raft>)) {
        let mut effects = Effects::new();
        call(&mut self.replica(id).raft, &mut effects);
        self.carry_out(id, effects);
        self.settle();
    }

    /// Fires a timer if it is armed, and runs the cluster until it is at rest.
    pub(super) fn fire(&mut self, id: ReplicaId, timer: Timer) {
        if self.disarm(id, timer) {
            self.due.push_back((id, Input::Timer(timer)));
            self.settle();
        }
    }

    /// Disarms a timer, and returns whether it was armed.
    pub(super) fn disarm(&mut self, id: ReplicaId, timer: Timer) -> bool {
        self.replica(id).armed.remove(&timer)
    }

    pub(super) fn is_armed(&self, id: ReplicaId, timer: Timer) -> bool {
        self.replicas[usize::from(id.0)].armed.contains(&timer)
    }

    pub(super) fn checkpointed(&self, id: ReplicaId) -> LogIndex {
        self.replicas[usize::from(id.0)].checkpointed
    }

    /// Submits the requests at the same moment, and returns the answers that they get without any timer.
    pub(super) fn ask<const N: usize>(
        &mut self,
        at: ReplicaId,
        requests: [Request<u8>; N],
    ) -> [Option<Result<LogIndex, Answer>>; N] {
        let ids = requests.map(|request| {
            self.requests += 1;
            let id = RequestId(self.requests);
            self.due.push_back((at, Input::Request { id, request }));
            id
        });
        self.settle();
        ids.map(|id| self.answers.remove(&id))
    }

    /// Makes a replica's state durable. A log replica has no state, and only drops entries from memory.
    pub(super) fn checkpoint(&mut self, id: ReplicaId) {
        let replica = self.replica(id);
        let told = if replica.raft.is_log_replica() {
            Told::Applied(replica.raft.commit())
        } else {
            replica.checkpointed = replica.raft.applying();
            Told::Checkpointed(replica.checkpointed)
        };
        self.due.push_back((id, Input::Told(told)));
        self.settle();
    }

    fn settle(&mut self) {
        for _ in 0..INPUTS_MAX {
            let Some((id, input)) = self.due.pop_front() else { return };
            let (now, mut effects) = (self.now, Effects::new());
            self.replica(id).raft.step(now, input, &mut effects);
            self.carry_out(id, effects);
        }
        panic!("the replicas never come to rest");
    }

    fn send(&mut self, from: ReplicaId, to: ReplicaId, message: Message<u8>) {
        if self.down.is_none_or(|it| it != from && it != to) {
            self.due.push_back((to, Input::Receive { from, message }));
        }
    }

    fn carry_out(&mut self, id: ReplicaId, mut effects: Effects<Raft>) {
        for effect in effects.drain() {
            match effect {
                Effect::Write { io, write } => {
                    Raft::fold(&mut self.replica(id).disk, &write);
                    self.due.push_back((id, Input::Persisted(io)));
                }
                Effect::Send { to, message, .. } => self.send(id, to, message),
                Effect::Answer { id, answer, .. } => _ = self.answers.insert(id, Err(answer)),
                Effect::Arm { timer, .. } => _ = self.replica(id).armed.insert(timer),
                Effect::Disarm { timer } => _ = self.replica(id).armed.remove(&timer),
                Effect::Ask(ask) => self.serve(id, &ask),
                Effect::Halt { invariant } => panic!("{id:?} halts: {invariant}"),
            }
        }
    }

    fn serve(&mut self, at: ReplicaId, ask: &Ask<u8>) {
        let log = &self.replicas[usize::from(at.0)].disk.log;
        let read =
            |prev: LogEnd, last: LogEnd| log.entries_after(prev.index, last.index.0 - prev.index.0);
        let mut tell = |told| self.due.push_back((at, Input::Told(told)));
        match *ask {
            Ask::Apply { upto } => tell(Told::Applied(upto)),
            Ask::Stage { mark, part, last, .. } => {
                if last {
                    tell(Told::Staged(mark));
                }
                self.replica(at).staged = part + 1;
            }
            Ask::Install { mark } => {
                tell(Told::Installed(mark.end.index));
                let replica = self.replica(at);
                assert_eq!(replica.staged, SNAPSHOT_PARTS, "a part of the state is missing");
                (replica.checkpointed, replica.staged) = (mark.end.index, 0);
            }
            Ask::AnswerFrom { id, index } | Ask::ReadReady { id, index } => {
                self.answers.insert(id, Ok(index));
            }
            Ask::SendRange { to, term, prev, last, commit } => {
                self.send(
                    at,
                    to,
                    Message::Append { term, prev, entries: read(prev, last), commit },
                );
            }
            Ask::SendPulled { to, term, prev, last, log_end } => {
                let (entries, commit) = (read(prev, last), last.index);
                self.send(at, to, Message::Pulled { term, prev, entries, log_end, commit });
            }
            Ask::SendSnapshot { to, term, mark, part } => {
                let (last, content) = (part + 1 == SNAPSHOT_PARTS, Vec::new());
                self.send(at, to, Message::SnapshotPart { term, mark, part, last, content });
            }
        }
    }
}
