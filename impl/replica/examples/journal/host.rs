//! A driver of the replication group that imports nothing but the core: it feeds the machine and
//! carries out its effects, without doing any I/O itself. The runtime passes events to
//! [`Host::handle`] and carries out what [`Host::take`] returns.

use ringleader_core::group::{
    Answer, Ask, Config, Durable, Entry, Group, Message, Payload, Request, Timer, Told, Write,
};
use ringleader_core::ids::{IoNumber, LogIndex, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use std::collections::{BTreeMap, VecDeque};

/// What the log carries: a line of the journal.
pub(crate) type Line = String;

/// What happens to a replica.
#[derive(Debug)]
pub(crate) enum Event {
    /// Time has passed.
    Woken,
    /// A peer has said something.
    Received { from: ReplicaId, message: Message<Line> },
    /// Somebody writes a line, or reads the journal.
    Asked { id: RequestId, request: Request<Line> },
    /// So many more writes are durable.
    Synced(usize),
}

/// What a replica wants done.
#[derive(Debug)]
pub(crate) enum Action {
    /// Make this durable, after everything before it.
    Write(Write<Line>),
    /// Hand this to the network.
    Send { to: ReplicaId, message: Message<Line> },
    /// The line stands in the journal, or the journal may be read: this is it.
    Done { id: RequestId, journal: Vec<Line> },
    /// A request has ended otherwise.
    Ended { id: RequestId, answer: Answer },
    /// The replica must not go on.
    Halted(&'static str),
}

/// One replica, and the journal below it.
pub(crate) struct Host {
    group: Group<Line>,
    effects: Effects<Group<Line>>,
    /// The whole log: the machine keeps only what is not applied yet.
    log: Vec<Entry<Line>>,
    applied: LogIndex,
    journal: Vec<Line>,
    /// The last write that is durable.
    durable: IoNumber,
    /// What waits for a write to be durable.
    held: BTreeMap<IoNumber, Vec<Action>>,
    /// Which request is answered by applying which entry.
    writes: BTreeMap<LogIndex, RequestId>,
    /// Reads that wait for an entry to be applied.
    reads: BTreeMap<LogIndex, Vec<RequestId>>,
    timers: BTreeMap<Timer, Tick>,
    /// For the jitter of timers; replicas must not draw the same.
    random: u64,
    actions: Vec<Action>,
}

impl Host {
    /// Starts a replica on the writes that its disk holds, in the order in which they were asked for.
    pub(crate) fn start(config: &Config, disk: &[Write<Line>], now: Tick) -> Self {
        let mut durable = Durable::default();
        let mut log = Vec::new();
        for write in disk {
            Group::fold(&mut durable, write);
            put(&mut log, write);
        }
        // The journal lives in memory, so it begins empty and the log is applied again.
        let disk = Recovered { durable, checkpointed: LogIndex::ZERO, wiped: false };
        let mut effects = Effects::new();
        let group = Group::recover(config, disk, now, &mut effects);
        let mut host = Self {
            group,
            effects,
            log,
            applied: LogIndex::ZERO,
            journal: Vec::new(),
            durable: IoNumber::NONE,
            held: BTreeMap::new(),
            writes: BTreeMap::new(),
            reads: BTreeMap::new(),
            timers: BTreeMap::new(),
            random: now.0 ^ u64::from(config.id.0) << 32,
            actions: Vec::new(),
        };
        host.carry_out(now);
        host
    }

    /// Takes one event; `now` is read after it came, and never goes back.
    pub(crate) fn handle(&mut self, now: Tick, event: Event) {
        match event {
            Event::Woken => {
                let due: Vec<Timer> =
                    self.timers.iter().filter(|(_, at)| **at <= now).map(|(it, _)| *it).collect();
                for timer in due {
                    // An earlier one may have disarmed it, or set it again.
                    if self.timers.get(&timer).is_some_and(|at| *at <= now) {
                        self.timers.remove(&timer);
                        self.feed(now, Input::Timer(timer));
                    }
                }
            }
            Event::Received { from, message } => self.feed(now, Input::Receive { from, message }),
            Event::Asked { id, request } => self.feed(now, Input::Request { id, request }),
            Event::Synced(count) => {
                self.durable.0 += count as u64;
                let later = self.held.split_off(&IoNumber(self.durable.0 + 1));
                let ready = std::mem::replace(&mut self.held, later);
                self.actions.extend(ready.into_values().flatten());
                self.feed(now, Input::Persisted(self.durable));
            }
        }
    }

    /// What is to be done, in order.
    pub(crate) fn take(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    /// When the next timer is due.
    pub(crate) fn wakes(&self) -> Option<Tick> {
        self.timers.values().min().copied()
    }

    fn feed(&mut self, now: Tick, input: Input<Group<Line>>) {
        self.group.step(now, input, &mut self.effects);
        self.carry_out(now);
    }

    /// Carries out all effects in order, and tells the machine what came of its questions.
    fn carry_out(&mut self, now: Tick) {
        let mut told = VecDeque::new();
        loop {
            for effect in self.effects.drain().collect::<Vec<_>>() {
                match effect {
                    Effect::Write { write, .. } => {
                        put(&mut self.log, &write);
                        self.actions.push(Action::Write(write));
                    }
                    Effect::Send { to, message, after } => {
                        self.once_durable(after, Action::Send { to, message });
                    }
                    Effect::Answer { id, answer, after } => {
                        self.once_durable(after, Action::Ended { id, answer });
                    }
                    Effect::Arm { timer, delay, jitter } => {
                        let at = now.0 + delay.0 + self.draw() % (jitter.0 + 1);
                        self.timers.insert(timer, Tick(at));
                    }
                    Effect::Disarm { timer } => drop(self.timers.remove(&timer)),
                    Effect::Ask(ask) => told.extend(self.answer(&ask)),
                    Effect::Halt { invariant } => self.actions.push(Action::Halted(invariant)),
                }
            }
            let Some(told) = told.pop_front() else { return };
            self.group.step(now, Input::Told(told), &mut self.effects);
        }
    }

    fn once_durable(&mut self, after: IoNumber, action: Action) {
        if after <= self.durable {
            self.actions.push(action);
        } else {
            self.held.entry(after).or_default().push(action);
        }
    }

    /// The generator `xorshift64*`.
    fn draw(&mut self) -> u64 {
        self.random = (self.random | 1) ^ (self.random << 13);
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 16
    }

    fn answer(&mut self, ask: &Ask<Line>) -> Option<Told> {
        match *ask {
            Ask::Apply { upto } => {
                self.apply(upto);
                return Some(Told::Applied(upto));
            }
            Ask::AnswerFrom { id, index } => drop(self.writes.insert(index, id)),
            Ask::ReadReady { id, index } if index <= self.applied => self.done(id),
            Ask::ReadReady { id, index } => self.reads.entry(index).or_default().push(id),
            // There are no log replicas here.
            Ask::SendPulled { .. } => {}
            Ask::SendRange { to, term, prev, last, commit } => {
                let entries = self.log.get(place(prev.index)..place(last.index));
                let entries = entries.map(<[_]>::to_vec).unwrap_or_default();
                // Otherwise it has been replaced meanwhile, and the leader asks again.
                if entries.last().is_some_and(|entry| entry.term == last.term) {
                    let message = Message::Append { term, prev, entries, commit };
                    self.actions.push(Action::Send { to, message });
                }
            }
            // This log is never trimmed, so nobody sends or needs a snapshot.
            Ask::SendSnapshot { to, .. } => return Some(Told::Gone(to)),
            Ask::Stage { mark, .. } | Ask::Install { mark } => return Some(Told::Failed(mark)),
        }
        None
    }

    fn apply(&mut self, upto: LogIndex) {
        while self.applied < upto {
            let entry = &self.log[place(self.applied)];
            if let Payload::Command(line) = &entry.payload {
                self.journal.push(line.clone());
            }
            self.applied = self.applied.next();
            let write = self.writes.remove(&self.applied);
            let reads = self.reads.remove(&self.applied).unwrap_or_default();
            write.into_iter().chain(reads).for_each(|id| self.done(id));
        }
    }

    fn done(&mut self, id: RequestId) {
        self.actions.push(Action::Done { id, journal: self.journal.clone() });
    }
}

/// Adds a write to a log in memory.
fn put(log: &mut Vec<Entry<Line>>, write: &Write<Line>) {
    if let Write::Append { after, entries } = write {
        log.truncate(place(*after));
        log.extend(entries.iter().cloned());
    }
}

/// Where the entry after this index stands in a log that begins with entry 1.
fn place(index: LogIndex) -> usize {
    usize::try_from(index.0).expect("a log that fits into memory")
}
