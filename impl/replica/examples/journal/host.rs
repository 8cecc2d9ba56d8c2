//! A driver of the replication group that imports no crate of this workspace but the core: it feeds the machine and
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

/// The lines in one part of a snapshot.
const PART_LINES: usize = 8;

/// The journal's own storage. A save replaces all of it atomically.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Stored {
    /// The journal up to an entry.
    pub(crate) checkpoint: (LogIndex, Vec<Line>),
    /// The leader's snapshot, which may replace the checkpoint.
    pub(crate) staged: Option<(LogIndex, Vec<Line>)>,
}

/// What happens to a replica.
#[derive(Debug)]
pub(crate) enum Event {
    /// Time has passed.
    Woken,
    /// A peer has said something.
    Received { from: ReplicaId, message: Message<Line> },
    /// A client writes a line, reads the journal or changes the membership.
    Asked { id: RequestId, request: Request<Line> },
    /// So many more writes are durable.
    Synced(usize),
    /// It is time for a checkpoint.
    Checkpoint,
    /// The oldest save is durable.
    Saved,
}

/// What a replica wants done.
#[derive(Debug)]
pub(crate) enum Action {
    /// Make this durable, after everything before it.
    Write(Write<Line>),
    /// Make this the content of the storage, after all saves before it.
    Save(Stored),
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
    /// The untrimmed entries: the machine keeps only those that are not applied yet.
    log: BTreeMap<LogIndex, Entry<Line>>,
    applied: LogIndex,
    pub(crate) journal: Vec<Line>,
    /// What the storage holds durably.
    stored: Stored,
    /// The saves in flight, and what the machine hears after each.
    saving: VecDeque<(Stored, Option<Told>)>,
    /// The parts of a snapshot that have arrived.
    staging: Vec<Line>,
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
    /// Starts a replica on the writes that its disk holds, in order, and on its last save.
    pub(crate) fn start(config: &Config, disk: &[Write<Line>], stored: Stored, now: Tick) -> Self {
        let mut durable = Durable::default();
        let mut log = BTreeMap::new();
        for write in disk {
            Group::fold(&mut durable, write);
            put(&mut log, write);
        }
        // The entries after the checkpoint are applied again.
        let (applied, journal) = stored.checkpoint.clone();
        let disk = Recovered { durable, checkpointed: applied, wiped: false };
        let mut effects = Effects::new();
        let group = Group::recover(config, disk, now, &mut effects);
        let mut host = Self {
            group,
            effects,
            log,
            applied,
            journal,
            stored,
            saving: VecDeque::new(),
            staging: Vec::new(),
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
            // A checkpoint of the old journal must not overwrite a snapshot that is being installed.
            Event::Checkpoint if self.group.is_installing() => {}
            Event::Checkpoint if self.applied == self.latest().checkpoint.0 => {}
            Event::Checkpoint => {
                let checkpoint = (self.applied, self.journal.clone());
                let staged = self.latest().staged.clone();
                self.save(Stored { checkpoint, staged }, Told::Checkpointed(self.applied));
            }
            Event::Saved => {
                let (stored, told) = self.saving.pop_front().expect("a save is in flight");
                self.stored = stored;
                if let Some(Told::Installed(index)) = told {
                    (self.applied, self.journal) = self.stored.checkpoint.clone();
                    self.apply(index);
                }
                if let Some(told) = told {
                    self.feed(now, Input::Told(told));
                }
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
                    Effect::Ask(ask) => told.extend(self.answer(ask)),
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

    /// The generator `xorshift64*`, written out so that a copy of this file needs no further crate.
    fn draw(&mut self) -> u64 {
        self.random = (self.random | 1) ^ (self.random << 13);
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 16
    }

    fn answer(&mut self, ask: Ask<Line>) -> Option<Told> {
        match ask {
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
                let range =
                    self.log.range(prev.index.next()..).take_while(|it| *it.0 <= last.index);
                let entries: Vec<_> = range.map(|(_, entry)| entry.clone()).collect();
                let is_whole = entries.len() as u64 == last.index.0 - prev.index.0;
                // Otherwise they were replaced or trimmed meanwhile, and the leader asks again.
                if is_whole && entries.last().is_some_and(|entry| entry.term == last.term) {
                    let message = Message::Append { term, prev, entries, commit };
                    self.actions.push(Action::Send { to, message });
                }
            }
            Ask::SendSnapshot { to, term, mark, part } => {
                let (index, journal) = &self.stored.checkpoint;
                if *index != mark.end.index {
                    return Some(Told::Gone(to));
                }
                let mut rest = journal.iter().skip(part as usize * PART_LINES).cloned();
                let content = rest.by_ref().take(PART_LINES).collect();
                let message =
                    Message::SnapshotPart { term, mark, part, last: rest.len() == 0, content };
                self.actions.push(Action::Send { to, message });
            }
            Ask::Stage { mark, part, content, last } => {
                if part == 0 {
                    self.staging.clear();
                    // This snapshot will overwrite one that is still being saved.
                    for (_, told) in &mut self.saving {
                        told.take_if(|it| matches!(it, Told::Staged(_)));
                    }
                }
                self.staging.extend(content);
                if last {
                    let staged = Some((mark.end.index, std::mem::take(&mut self.staging)));
                    self.save(Stored { staged, ..self.latest().clone() }, Told::Staged(mark));
                }
            }
            Ask::Install { mark } => match self.stored.staged.clone() {
                Some(checkpoint) if checkpoint.0 == mark.end.index => {
                    self.save(Stored { checkpoint, staged: None }, Told::Installed(mark.end.index));
                }
                _ => self.actions.push(Action::Halted("the snapshot to install is not staged")),
            },
        }
        None
    }

    /// What the storage will hold once every save is durable.
    fn latest(&self) -> &Stored {
        self.saving.back().map_or(&self.stored, |(stored, _)| stored)
    }

    /// Saves a new content of the storage. The machine hears `told` once that is durable.
    fn save(&mut self, stored: Stored, told: Told) {
        self.actions.push(Action::Save(stored.clone()));
        self.saving.push_back((stored, Some(told)));
    }

    fn apply(&mut self, upto: LogIndex) {
        while self.applied < upto {
            self.applied = self.applied.next();
            if let Payload::Command(line) = &self.log[&self.applied].payload {
                self.journal.push(line.clone());
            }
            self.writes.remove(&self.applied).into_iter().for_each(|id| self.done(id));
        }
        let later = self.reads.split_off(&self.applied.next());
        std::mem::replace(&mut self.reads, later)
            .into_values()
            .flatten()
            .for_each(|id| self.done(id));
    }

    fn done(&mut self, id: RequestId) {
        self.actions.push(Action::Done { id, journal: self.journal.clone() });
    }
}

/// Adds a write to a log in memory.
fn put(log: &mut BTreeMap<LogIndex, Entry<Line>>, write: &Write<Line>) {
    match write {
        Write::Append { after, entries } => {
            log.split_off(&after.next());
            log.extend((after.0 + 1..).map(LogIndex).zip(entries.iter().cloned()));
        }
        Write::Trim { upto } => *log = log.split_off(&upto.next()),
        Write::Install { .. } => log.clear(),
        Write::Ballot { .. } => {}
    }
}
