//! The driver of one replica, for a process that Maelstrom partitions but never kills.
//!
//! Memory therefore serves as the disk, and a write counts as durable as soon as it is carried out.
//! A driver with a real disk must instead report [`Input::Persisted`] when the sync returns, and
//! until then hold back every effect whose `after` names that I/O or a later one.

use crate::store::{Command, Store, WriteResult};
use ringleader_core::group::{
    self, AnnounceCommit, Ask, AtElection, Config, Entry, Group, Message, Payload, Request, Timer,
    Timing, Told, Trim, Write,
};
use ringleader_core::ids::{IoNumber, LogIndex, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered, StateMachine};
use ringleader_core::quorum::ReplicaSet;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// An action that the replica needs its node to carry out.
#[derive(Debug)]
pub(crate) enum Action {
    /// Send this message over the network.
    Send { to: ReplicaId, message: Message<Command> },
    /// The store has applied a write.
    Written { id: RequestId, answer: WriteResult },
    /// A read may be answered from the store as it is now.
    Readable { id: RequestId },
    /// A request has ended without reaching the store.
    Ended { id: RequestId, answer: group::Answer },
    /// An invariant is broken: the process must end.
    Halt { invariant: &'static str },
}

/// One replica, its log and its store.
pub(crate) struct Host {
    group: Group<Command>,
    effects: Effects<Group<Command>>,
    pub(crate) store: Store,
    /// The whole log. It is kept here because the Raft machine keeps only the entries that are not
    /// applied yet.
    log: Vec<Entry<Command>>,
    applied: LogIndex,
    /// For each pending write's log index, the request that is answered when that entry is applied.
    writes: BTreeMap<LogIndex, RequestId>,
    /// Reads that wait for an entry to be applied.
    reads: BTreeMap<LogIndex, Vec<RequestId>>,
    timers: BTreeMap<Timer, Instant>,
    started: Instant,
    random: RandomState,
    drawn: u64,
}

impl Host {
    /// Starts a replica of a group of `size`.
    pub(crate) fn start(id: ReplicaId, size: u8, actions: &mut Vec<Action>) -> Self {
        let config = config(id, size);
        let mut effects = Effects::new();
        let group = Group::recover(&config, Recovered::default(), Tick(0), &mut effects);
        let mut host = Self {
            group,
            effects,
            store: Store::default(),
            log: Vec::new(),
            applied: LogIndex::ZERO,
            writes: BTreeMap::new(),
            reads: BTreeMap::new(),
            timers: BTreeMap::new(),
            started: Instant::now(),
            random: RandomState::new(),
            drawn: 0,
        };
        host.carry_out(actions);
        host
    }

    /// Returns the leader, if this replica knows it.
    pub(crate) fn leader(&self) -> Option<ReplicaId> {
        self.group.leader()
    }

    /// Handles a peer's message.
    pub(crate) fn receive(
        &mut self,
        from: ReplicaId,
        message: Message<Command>,
        actions: &mut Vec<Action>,
    ) {
        self.feed(Input::Receive { from, message }, actions);
    }

    /// Handles a client request. The answer appears among the actions, now or later.
    pub(crate) fn request(
        &mut self,
        id: RequestId,
        request: Request<Command>,
        actions: &mut Vec<Action>,
    ) {
        self.feed(Input::Request { id, request }, actions);
    }

    /// Returns the time until the next timer is due.
    pub(crate) fn until_next_timer(&self) -> Duration {
        let next = self.timers.values().min();
        next.map_or(Duration::MAX, |at| at.saturating_duration_since(Instant::now()))
    }

    /// Fires the timers that are due.
    pub(crate) fn fire(&mut self, actions: &mut Vec<Action>) {
        let now = Instant::now();
        let due = self.timers.iter().filter(|(_, at)| **at <= now);
        for timer in due.map(|(timer, _)| *timer).collect::<Vec<_>>() {
            self.timers.remove(&timer);
            self.feed(Input::Timer(timer), actions);
        }
    }

    fn feed(&mut self, input: Input<Group<Command>>, actions: &mut Vec<Action>) {
        self.step(input);
        self.carry_out(actions);
    }

    fn step(&mut self, input: Input<Group<Command>>) {
        let now = Tick(u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX));
        self.group.step(now, input, &mut self.effects);
    }

    /// Carries out all effects in order and feeds the results back, until no effect is left.
    fn carry_out(&mut self, actions: &mut Vec<Action>) {
        let mut told = VecDeque::new();
        loop {
            let mut durable = IoNumber::NONE;
            for effect in self.effects.drain().collect::<Vec<_>>() {
                match effect {
                    Effect::Write { io, write } => {
                        self.write(write);
                        durable = io;
                    }
                    // `after` can be ignored, because the write that it names has already been
                    // carried out, and so is durable.
                    Effect::Send { to, message, after: _ } => {
                        actions.push(Action::Send { to, message });
                    }
                    Effect::Answer { id, answer, after: _ } => {
                        actions.push(Action::Ended { id, answer });
                    }
                    Effect::Arm { timer, delay, jitter } => self.arm(timer, delay, jitter),
                    Effect::Disarm { timer } => drop(self.timers.remove(&timer)),
                    Effect::Ask(ask) => told.extend(self.answer(&ask, actions)),
                    Effect::Halt { invariant } => actions.push(Action::Halt { invariant }),
                }
            }
            if durable > IoNumber::NONE {
                self.step(Input::Persisted(durable));
            } else if let Some(told) = told.pop_front() {
                self.step(Input::Told(told));
            } else {
                return;
            }
        }
    }

    fn write(&mut self, write: Write<Command>) {
        match write {
            Write::Append { after, entries } => {
                self.log.truncate(place(after));
                self.log.extend(entries);
            }
            // The hard state need not outlive the process, and this log is never trimmed.
            Write::Ballot { .. } | Write::Trim { .. } | Write::Install { .. } => {}
        }
    }

    fn arm(&mut self, timer: Timer, delay: Tick, jitter: Tick) {
        self.drawn += 1;
        let share = self.random.hash_one(self.drawn) % (jitter.0 + 1);
        self.timers.insert(timer, Instant::now() + Duration::from_micros(delay.0 + share));
    }

    fn answer(&mut self, ask: &Ask<Command>, actions: &mut Vec<Action>) -> Option<Told> {
        match *ask {
            Ask::Apply { upto } => {
                self.apply(upto, actions);
                return Some(Told::Applied(upto));
            }
            Ask::AnswerFrom { id, index } => drop(self.writes.insert(index, id)),
            Ask::ReadReady { id, index } if index <= self.applied => {
                actions.push(Action::Readable { id });
            }
            Ask::ReadReady { id, index } => self.reads.entry(index).or_default().push(id),
            // There are no log replicas here.
            Ask::SendPulled { .. } => {}
            Ask::SendRange { to, term, prev, last, commit } => {
                let entries = self.log.get(place(prev.index)..place(last.index));
                let entries = entries.map_or_default(<[_]>::to_vec);
                // If the term differs, the entries have been replaced. Send nothing then, and the
                // leader will retry.
                if entries.last().is_some_and(|entry| entry.term == last.term) {
                    let message = Message::Append { term, prev, entries, commit };
                    actions.push(Action::Send { to, message });
                }
            }
            // Logs are never trimmed here, so no correct peer sends a snapshot or needs one.
            Ask::SendSnapshot { to, .. } => return Some(Told::Gone(to)),
            Ask::Stage { mark, .. } | Ask::Install { mark } => return Some(Told::Failed(mark)),
        }
        None
    }

    fn apply(&mut self, upto: LogIndex, actions: &mut Vec<Action>) {
        while self.applied < upto {
            let index = self.applied.next();
            if let Payload::Command(command) = &self.log[place(self.applied)].payload {
                let answer = self.store.apply(index, command);
                if let Some(id) = self.writes.remove(&index) {
                    actions.push(Action::Written { id, answer });
                }
            }
            self.applied = index;
            let ready = self.reads.remove(&index).into_iter().flatten();
            actions.extend(ready.map(|id| Action::Readable { id }));
        }
    }
}

/// Returns the position in the log vector of the entry after `index`. The vector begins with
/// entry 1.
fn place(index: LogIndex) -> usize {
    usize::try_from(index.0).expect("a log that fits into memory")
}

/// Returns the replica's configuration, with timeouts for a network latency of about 10 ms.
fn config(id: ReplicaId, size: u8) -> Config {
    const MS: u64 = 1_000;
    Config {
        id,
        voters: ReplicaSet::first(size),
        log_replicas: ReplicaSet::default(),
        election_timeout: Tick(500 * MS),
        heartbeat_interval: Tick(80 * MS),
        append_entries_max: 256,
        inflight_entries_max: 1_024,
        at_election: AtElection::AppendNoOp,
        announce_commit: AnnounceCommit::WithNextAppend,
        // Leases are off, so every read takes a read-index round and no read depends on a clock.
        timing: Timing {
            evidence: Some(Tick(250 * MS)),
            quorum_timeout: Some(Tick(1_000 * MS)),
            lease: None,
            promise: None,
        },
        trim: Trim::Never,
    }
}
