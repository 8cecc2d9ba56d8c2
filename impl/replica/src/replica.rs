//! The interpreter of one replica's effects.

use crate::action::{Action, Event, LogRecord, Outcome, Refusal, Role, Status};
use crate::apply::Applying;
use crate::barrier::Barrier;
use crate::flight::{Deviation, Flight, Replay};
use crate::layout::Layout;
use crate::limits::{
    BASE_ENTRIES_MAX, BASE_INTERVAL_BYTES, CHECKPOINT_BYTES, HELD_BACK_BYTES, LOG_PER_CHECKPOINT,
    OPEN_REQUESTS_MAX,
};
use crate::log_batch::{Extent, LogBatch};
use crate::outbox::Outbox;
use crate::read_batch::ReadBatches;
use crate::recovery::{FoundLog, OnDisk, RecoverError, fold};
use crate::relocation::LastCopy;
use crate::snapshots::Snapshots;
use crate::state::{ReplicatedState, StateError};
use crate::stored::{Stored, StoredRange};
use crate::write_pause::{Paused, WritePause};
use ringleader_core::group::{
    Answer, Ask, Change, Config, Durable, Group, Message, Request, Timer, Told, Trim, Write,
    invariant,
};
use ringleader_core::ids::{IoNumber, LogEnd, LogIndex, ReplicaId, RequestId, Term, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_core::quorum::ReplicaSet;
use ringleader_storage::wal::{Lsn, ReadError, Record};
use ringleader_wire::limits::{COMMAND_LENGTH_MAX, ENTRIES_LENGTH_MAX, ENTRY_OVERHEAD};
use ringleader_wire::recording::Recording;
use ringleader_wire::{Command, record};
use std::collections::{BTreeMap, VecDeque};

/// A request that has not ended.
#[derive(Debug)]
pub(crate) struct Open {
    /// The id that the host gave the request. The Raft machine uses a separate number, so that
    /// batched writes are numbered consecutively.
    id: RequestId,
    pub(crate) asked: Asked,
}

/// The kind of an open request.
#[derive(Debug)]
pub(crate) enum Asked {
    Write,
    Read { query: Command },
    Transfer,
    Change,
}

/// An effect that waits for the disk.
#[derive(Debug)]
enum Held {
    Send { to: ReplicaId, message: Message<Command> },
    Answer { id: RequestId, answer: Answer },
}

/// Thresholds that the protocol leaves to its driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// A checkpoint starts after this many bytes of applied commands.
    pub checkpoint_bytes: usize,
    /// A base record, which lets the front of the log be deleted, is written after this many bytes.
    pub base_interval_bytes: usize,
    /// The number of bytes of applied commands for which a stalled peer may hold back cleanup. For
    /// that long, a learner that makes no progress keeps the log from being trimmed, and a snapshot
    /// receiver pins its checkpoint.
    pub held_back_bytes: usize,
    /// Whether the flight recording is checked.
    pub replay: Replay,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            checkpoint_bytes: CHECKPOINT_BYTES,
            base_interval_bytes: BASE_INTERVAL_BYTES,
            held_back_bytes: HELD_BACK_BYTES,
            replay: Replay::default(),
        }
    }
}

/// One replica: the Raft machine, the state machine that it applies entries to, and all pending
/// requests and effects.
pub struct Replica<S: ReplicatedState> {
    pub(crate) group: Group<Command>,
    pub(crate) state: S,
    pub(crate) tuning: Tuning,
    trim: Trim,
    election_timeout: Tick,
    /// The replicas that are configured as log replicas, including those that have not been added
    /// to the group yet.
    log_replicas: ReplicaSet,
    effects: Effects<Group<Command>>,
    /// Effects that wait for an I/O.
    held: Barrier<Held>,
    /// Requests that have not ended, by their numbers. Invariant: at most `OPEN_REQUESTS_MAX`.
    pub(crate) open: BTreeMap<RequestId, Open>,
    /// The number of the last request.
    last_request: RequestId,
    /// The latest writes, which the Raft machine will get as one input. Invariant: they fit in one
    /// append, unless there is only one.
    pub(crate) writes: Vec<Command>,
    /// The encoded length of `writes` in an append.
    writes_length: usize,
    pause: WritePause,
    /// The request to answer when each entry is applied. Invariant: all indexes are above
    /// `applied`.
    pub(crate) answers: BTreeMap<LogIndex, RequestId>,
    pub(crate) read_batches: ReadBatches,
    /// Reads that wait for an entry to be applied.
    pub(crate) reads: BTreeMap<LogIndex, Vec<RequestId>>,
    /// Reads whose read index has been applied, oldest first. They may be answered from any later
    /// state too.
    pub(crate) ready_reads: VecDeque<RequestId>,
    pub(crate) applying: Applying,
    pub(crate) last_copy: LastCopy,
    /// The last entry that the state machine has applied, no-ops included.
    pub(crate) applied: LogIndex,
    /// The last entry that the state machine should apply. Invariant: at least `applied`.
    pub(crate) apply_upto: LogIndex,
    pub(crate) snapshots: Snapshots<S::Snapshot>,
    pub(crate) stored: Stored,
    pub(crate) layout: Layout,
    /// What the records in flight do to the log, oldest first.
    pub(crate) records: VecDeque<(IoNumber, Extent)>,
    /// The I/O of the last record that was handed to the driver.
    pub(crate) last_record: IoNumber,
    pub(crate) outbox: Outbox,
    log_batch: LogBatch,
    actions: Vec<Action>,
    /// The host's responses that have not been passed to the Raft machine yet.
    pub(crate) told: VecDeque<Told>,
    /// Whether the driver has set permanent learners. If so, this replica may be one of them.
    has_learners: bool,
    halted: Option<&'static str>,
    flight: Flight,
}

impl<S: ReplicatedState> Replica<S> {
    /// Starts a replica from the records of its log and a state machine that has applied a prefix
    /// of that log.
    ///
    /// # Errors
    /// When the log cannot be read, is inconsistent, or lacks entries that the state machine has
    /// applied.
    pub fn recover<R: IntoIterator<Item = Result<Record, ReadError>>>(
        config: &Config,
        tuning: Tuning,
        state: S,
        log: FoundLog<R>,
        now: Tick,
    ) -> Result<Self, RecoverError> {
        let held = (!config.log_replicas.contains(config.id)).then(|| state.applied());
        Ok(Self::start(config, tuning, state, fold(log, held)?, now)?)
    }

    /// Starts a replica from the durable state that was rebuilt from its records.
    pub(crate) fn start(
        config: &Config,
        tuning: Tuning,
        state: S,
        OnDisk { durable, positions, bases }: OnDisk,
        now: Tick,
    ) -> Result<Self, StateError> {
        let has_state = !config.log_replicas.contains(config.id);
        let checkpointed = if has_state { state.applied() } else { LogIndex::ZERO };
        let start = durable.log.start().index;
        let mut effects = Effects::new();
        let group = Group::recover(
            config,
            Recovered { durable, checkpointed, wiped: false },
            now,
            &mut effects,
        );
        let flight = Flight::new(group.clone(), tuning.replay);
        let mut replica = Self {
            flight,
            group,
            state,
            tuning,
            trim: config.trim,
            election_timeout: config.election_timeout,
            log_replicas: config.log_replicas,
            effects,
            held: Barrier::new(),
            open: BTreeMap::new(),
            last_request: RequestId(0),
            writes: Vec::new(),
            writes_length: 0,
            pause: WritePause::new(config),
            answers: BTreeMap::new(),
            read_batches: ReadBatches::default(),
            reads: BTreeMap::new(),
            ready_reads: VecDeque::new(),
            applying: Applying::default(),
            last_copy: LastCopy::default(),
            applied: checkpointed,
            apply_upto: checkpointed,
            // All replicas apply the same bytes, so give each a different head start. Otherwise
            // they would all checkpoint at the same time.
            snapshots: Snapshots::new(
                checkpointed,
                usize::from(config.id.0 % 3) * (tuning.checkpoint_bytes / 3),
            ),
            stored: Stored::recovered(checkpointed),
            layout: Layout { positions, bases, start },
            records: VecDeque::new(),
            last_record: IoNumber::NONE,
            outbox: Outbox::default(),
            log_batch: LogBatch::default(),
            actions: Vec::new(),
            told: VecDeque::new(),
            has_learners: false,
            halted: None,
        };
        replica.tell_members();
        replica.carry_out_all()?;
        replica.tell(now)?;
        Ok(replica)
    }

    /// Handles one event. The driver may pass any number of events before it calls
    /// [`Replica::take_actions`]. Consecutive writes are batched into one input of the Raft
    /// machine, and so are the strong reads that need a round of confirmations.
    ///
    /// # Errors
    /// When the state machine's storage fails. The replica must not be used any more.
    ///
    /// # Panics
    /// In debug builds, when an invariant of the machine is broken.
    pub fn step(&mut self, now: Tick, event: Event) -> Result<(), StateError> {
        self.accept(now, event)?;
        self.answer_reads(&mut || true)
    }

    /// Handles one event like [`Replica::step`], but does not answer the reads that become ready.
    /// [`Replica::apply_while`] answers them later.
    ///
    /// # Errors
    /// When the state machine's storage fails. The replica must not be used any more.
    ///
    /// # Panics
    /// In debug builds, when an invariant of the machine is broken.
    pub fn accept(&mut self, now: Tick, event: Event) -> Result<(), StateError> {
        if !matches!(event, Event::Write { .. }) {
            self.flush_writes(now)?;
        }
        match event {
            Event::Timer(timer @ Timer::Election) if !self.may_lead() => {
                let delay = self.election_timeout;
                self.actions.push(Action::Arm { timer, delay, jitter: delay });
                Ok(())
            }
            Event::Receive { message: Message::TakeOver { .. }, .. } if !self.may_lead() => Ok(()),
            Event::Timer(timer) => {
                let is_heartbeat = timer == Timer::Heartbeat && self.halted.is_none();
                if is_heartbeat {
                    self.pause.on_heartbeat(&self.group);
                }
                self.feed(now, Input::Timer(timer))?;
                if is_heartbeat { self.confirm_if_stalled(now) } else { Ok(()) }
            }
            Event::Receive { from, message } => self.feed(now, Input::Receive { from, message }),
            Event::Write { id, command } => self.write(now, id, command),
            Event::Read { id, query } => {
                self.open(id, Asked::Read { query }).map_or(Ok(()), |id| self.batch_read(now, id))
            }
            Event::ReadEventual { id, query } => {
                // A log replica redirects to the leader.
                let has_state = !self.group.is_log_replica();
                let request = if has_state { Request::ReadEventual } else { Request::Read };
                self.request(now, id, Asked::Read { query }, request)
            }
            Event::Transfer { id, to } => {
                self.request(now, id, Asked::Transfer, Request::Transfer { to })
            }
            Event::Change { id, mut change } => {
                if let Change::Add(new) = change
                    && self.log_replicas.contains(new)
                {
                    change = Change::AddLog(new);
                }
                self.change(now, id, change)
            }
            Event::Durable { io, positions } => self.on_durable(now, io, &positions),
        }?;
        self.resume_writes(now)
    }

    /// Returns whether this replica may try to become the leader. It may not if it is a permanent
    /// learner (`LEARNER-1`), or while its state could not serve requests. Suppressing an election
    /// is safe, because to Raft it looks like a late timer or a lost message.
    fn may_lead(&self) -> bool {
        (!self.has_learners || self.group.may_be_voter()) && self.state.can_lead()
    }

    /// Sets the permanent learners. See [`Group::set_lasting_learners`].
    pub(crate) fn set_learners(
        &mut self,
        now: Tick,
        learners: ReplicaSet,
    ) -> Result<(), StateError> {
        self.has_learners = true;
        self.flush_writes(now)?;
        if self.halted.is_none() && self.group.set_lasting_learners(learners, &mut self.effects) {
            // This call changes the Raft machine without an input that could be replayed, so start
            // a new flight recording.
            self.flight = Flight::new(self.group.clone(), self.tuning.replay);
            self.carry_out_all()?;
        }
        self.tell(now)
    }

    /// Returns the last entry that this replica has durably trimmed from its log.
    #[must_use]
    pub fn durable_start(&self) -> LogIndex {
        self.layout.start
    }

    /// Returns the last checkpointed entry. A restart applies only the entries after it.
    #[must_use]
    pub fn checkpointed(&self) -> LogIndex {
        self.snapshots.checkpointed()
    }

    /// Returns the state machine if it can serve a linearizable read right now, that is, if it
    /// reflects every write that was answered before `now`. The caller must read the clock for
    /// `now` after the read has arrived.
    ///
    /// This is a fast path for [`Event::Read`] that needs no request and no encoding. If it returns
    /// `None`, the caller must use the event.
    #[must_use]
    pub fn readable(&self, now: Tick) -> Option<&S> {
        let alone = self.halted.is_none() && self.group.holds_lease(now);
        (alone && self.group.commit() <= self.applied && !self.snapshots.is_swapping())
            .then_some(&self.state)
    }

    /// Returns the state machine, if this replica has one that can be read. This is the fast path
    /// for [`Event::ReadEventual`].
    #[must_use]
    pub fn readable_eventually(&self) -> Option<&S> {
        let has_state = !self.group.is_log_replica() && !self.snapshots.is_swapping();
        (self.halted.is_none() && has_state).then_some(&self.state)
    }

    /// Returns the Raft machine's most recent inputs, for diagnosing a violated invariant.
    #[must_use]
    pub fn recording(&self) -> Recording {
        self.flight.recording(self.halted.is_none().then_some(&self.group))
    }

    /// Replays the machine's most recent inputs and returns their number.
    ///
    /// # Errors
    /// When the replay leads to other effects or another state.
    pub fn replay_flight(&self) -> Result<usize, Deviation> {
        // The recording of a halted replica ends at the halt and lacks later inputs, so it cannot
        // be compared with the current state.
        if self.halted.is_some() { Ok(0) } else { self.flight.replay(&self.group) }
    }

    fn is_of_another_kind(&self) -> bool {
        let (members, id) = (self.group.members(), self.group.id());
        members.voters.contains(id)
            && members.log_replicas.contains(id) != self.group.is_log_replica()
    }

    /// Appends all actions that the driver must carry out to `actions`.
    ///
    /// # Errors
    /// When the state machine's storage fails. The replica must not be used any more.
    pub fn take_actions(&mut self, now: Tick, actions: &mut Vec<Action>) -> Result<(), StateError> {
        self.flush_writes(now)?;
        self.flush_reads(now)?;
        if self.log_batch.is_empty() && self.outbox.is_empty() {
            actions.append(&mut self.actions);
            return Ok(());
        }
        actions.extend(self.outbox.drain().map(|(to, message)| Action::Send { to, message }));
        let mut base_after = None;
        for (record, extent) in self.log_batch.drain() {
            let interval = self.tuning.base_interval_bytes;
            if self.layout.bases.is_due_after(record.bytes.len(), interval)
                && self.trim != Trim::Never
            {
                base_after = Some(record.io);
            }
            self.records.push_back((record.io, extent));
            self.last_record = record.io;
            actions.push(Action::Log(record));
        }
        // Write the base record after all records of the batch, because it summarizes the Raft
        // machine's current log.
        let (term, vote, log) = (self.group.term(), self.group.vote(), self.group.log());
        if let Some(io) = base_after.filter(|_| log.last().0 - log.released().0 <= BASE_ENTRIES_MAX)
        {
            let bytes = record::encode_base(Durable { term, vote, log: log.clone() });
            let io = self.records.back().map_or(io, |(last, _)| *last);
            self.records.push_back((io, Extent::Base));
            actions.push(Action::Log(LogRecord { io, bytes }));
        }
        actions.append(&mut self.actions);
        Ok(())
    }

    /// Makes the applied state durable, so that a restart need not apply those entries again.
    ///
    /// # Errors
    /// When the state machine's storage fails. The replica must not be used any more.
    pub fn checkpoint(&mut self) -> Result<(), StateError> {
        self.snapshots.interval.begin();
        self.state.checkpoint()
    }

    /// Returns the replica's role, indexes and configuration.
    #[must_use]
    pub fn status(&self) -> Status {
        let group = &self.group;
        let role = match self.halted {
            Some(_) => Role::Halted,
            None if group.is_leader() => Role::Leader,
            None if group.is_candidate() => Role::Candidate,
            None => Role::Follower,
        };
        Status {
            term: group.term(),
            role,
            leader: self.leader(),
            commit: group.commit(),
            applied: self.applied,
            last: group.log().last(),
            start: group.log().start().index,
            voters: group.voters(),
            log_replicas: group.members().log_replicas,
            is_of_another_kind: self.is_of_another_kind(),
        }
    }

    /// Returns the leader, if this replica knows it and has not halted.
    #[must_use]
    pub(crate) fn leader(&self) -> Option<ReplicaId> {
        if self.halted.is_some() { None } else { self.group.leader() }
    }

    /// Returns whether the replica has stopped because an invariant was violated.
    #[must_use]
    pub const fn is_halted(&self) -> bool {
        self.halted.is_some()
    }

    /// Returns the Raft machine, for checking invariants across a group.
    #[must_use]
    pub fn group(&self) -> &Group<Command> {
        &self.group
    }

    /// Returns the state machine.
    #[must_use]
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Accepts a write and batches it with those that follow.
    fn write(&mut self, now: Tick, id: RequestId, command: Command) -> Result<(), StateError> {
        if command.len() > COMMAND_LENGTH_MAX {
            self.refuse(id, Refusal::TooLong);
            return Ok(());
        }
        if self.open.len() + self.pause.queued() >= OPEN_REQUESTS_MAX {
            self.refuse(id, Refusal::Overloaded);
            return Ok(());
        }
        if let Some(queue) = self.pause.queue() {
            queue.push((id, command));
            return Ok(());
        }
        let length = ENTRY_OVERHEAD + command.len();
        if self.writes_length + length > ENTRIES_LENGTH_MAX {
            self.flush_writes(now)?;
        }
        if self.open(id, Asked::Write).is_some() {
            self.writes_length += length;
            self.writes.push(command);
        }
        Ok(())
    }

    /// Requests a membership change. If a removal would be refused only because too few of the
    /// remaining members hold the latest entries, pauses writes first so that they can catch up.
    fn change(&mut self, now: Tick, id: RequestId, change: Change) -> Result<(), StateError> {
        let Some(id) = self.open(id, Asked::Change) else { return Ok(()) };
        if self.group.lacks_copies_for(change) && self.pause.begin(Some((id, change))) {
            return Ok(());
        }
        self.feed(now, Input::Request { id, request: Request::Change(change) })
    }

    /// If a write pause has ended, submits the removal and the writes that were waiting for it.
    fn resume_writes(&mut self, now: Tick) -> Result<(), StateError> {
        let Some(Paused { removal, writes, .. }) = self.pause.take_if_over(&self.group) else {
            return Ok(());
        };
        if let Some((id, change)) = removal {
            self.feed(now, Input::Request { id, request: Request::Change(change) })?;
        }
        writes.into_iter().try_for_each(|(id, command)| self.write(now, id, command))
    }

    /// Gives the machine the batched writes.
    fn flush_writes(&mut self, now: Tick) -> Result<(), StateError> {
        if self.writes.is_empty() {
            return Ok(());
        }
        let id = RequestId(self.last_request.0 - self.writes.len() as u64 + 1);
        let request = Request::WriteAll(std::mem::take(&mut self.writes));
        self.writes_length = 0;
        self.feed(now, Input::Request { id, request })
    }

    fn request(
        &mut self,
        now: Tick,
        id: RequestId,
        asked: Asked,
        request: Request<Command>,
    ) -> Result<(), StateError> {
        match self.open(id, asked) {
            Some(id) => self.feed(now, Input::Request { id, request }),
            None => Ok(()),
        }
    }

    /// Registers a request and returns the number that the Raft machine will use for it. Returns
    /// `None` if the request is refused.
    fn open(&mut self, id: RequestId, asked: Asked) -> Option<RequestId> {
        if let Some(invariant) = self.halted {
            self.refuse(id, Refusal::Halted(invariant));
            return None;
        }
        if self.open.len() + self.pause.queued() >= OPEN_REQUESTS_MAX {
            self.refuse(id, Refusal::Overloaded);
            return None;
        }
        let number = self.next_request();
        self.open.insert(number, Open { id, asked });
        Some(number)
    }

    pub(crate) fn next_request(&mut self) -> RequestId {
        self.last_request.0 += 1;
        self.last_request
    }

    fn refuse(&mut self, id: RequestId, refusal: Refusal) {
        self.actions.push(Action::Reply { id, outcome: Outcome::Refused(refusal) });
    }

    /// Gives the Raft machine one input and carries out the resulting effects.
    pub(crate) fn feed(
        &mut self,
        now: Tick,
        input: Input<Group<Command>>,
    ) -> Result<(), StateError> {
        self.step_group(now, input);
        self.carry_out_all()?;
        self.tell(now)
    }

    fn step_group(&mut self, now: Tick, input: Input<Group<Command>>) {
        let is_recorded = self.halted.is_none();
        if is_recorded {
            self.flight.before(&self.group, now, &input);
        }
        self.group.step(now, input, &mut self.effects);
        if is_recorded {
            self.flight.after(self.effects.as_slice());
        }
    }

    /// Gives the machine the pending host responses and carries out their effects.
    pub(crate) fn tell(&mut self, now: Tick) -> Result<(), StateError> {
        while let Some(told) = self.told.pop_front() {
            self.step_group(now, Input::Told(told));
            self.carry_out_all()?;
        }
        debug_assert_eq!(invariant::replica_is_sound(&self.group), Ok(()));
        Ok(())
    }

    fn carry_out_all(&mut self) -> Result<(), StateError> {
        let mut effects = std::mem::take(&mut self.effects);
        let done = effects.drain().try_for_each(|effect| self.carry_out(effect));
        self.effects = effects;
        done
    }

    fn carry_out(&mut self, effect: Effect<Group<Command>>) -> Result<(), StateError> {
        match effect {
            Effect::Write { io, write } => {
                if matches!(write, Write::Install { .. }) {
                    // Stop applying. The snapshot will replace the state, and the entries that were
                    // still to be applied are not in the log anymore.
                    self.apply_upto = self.applied;
                }
                if let Write::Append { entries, .. } = &write {
                    self.applying.appended(entries);
                }
                self.log_batch.push(io, write);
            }
            Effect::Send { to, message, after } => {
                self.when_durable(after, Held::Send { to, message });
            }
            Effect::Answer { id, answer, after } => {
                self.when_durable(after, Held::Answer { id, answer });
            }
            Effect::Arm { timer, delay, jitter } => {
                self.actions.push(Action::Arm { timer, delay, jitter });
            }
            Effect::Disarm { timer } => self.actions.push(Action::Disarm { timer }),
            Effect::Ask(ask) => return self.on_ask(ask),
            Effect::Halt { invariant } => self.halt(invariant),
        }
        Ok(())
    }

    fn when_durable(&mut self, after: IoNumber, held: Held) {
        if let Some(held) = self.held.pass(after, held) {
            self.release(held);
        }
    }

    fn release(&mut self, held: Held) {
        let (id, answer) = match held {
            Held::Send { to, message } => return self.outbox.push(to, message),
            Held::Answer { id, answer } => (id, answer),
        };
        let outcome = match answer {
            Answer::Unknown => Outcome::Unknown,
            Answer::NotLeader { leader } => Outcome::NotLeader { leader },
            Answer::GivesWay => Outcome::GivesWay,
            Answer::Refused => Outcome::Refused(Refusal::NoTransfer),
            Answer::ChangeRefused(why) => Outcome::Refused(Refusal::Change(why)),
        };
        self.read_batches.take(id).for_each(|id| self.reply(id, outcome.clone()));
    }

    fn on_ask(&mut self, ask: Ask<Command>) -> Result<(), StateError> {
        match ask {
            Ask::Apply { upto } => self.apply_upto = upto,
            Ask::AnswerFrom { id, index } => {
                let before = self.answers.insert(index, id);
                assert!(before.is_none(), "entry {} answers two requests", index.0);
            }
            Ask::ReadReady { id, index } => self.on_read_index(id, index),
            Ask::SendRange { to, term, prev, last, commit } => {
                self.send_stored(to, term, (prev, last), commit);
            }
            Ask::SendPulled { to, term, prev, last, log_end } => {
                let mut range =
                    StoredRange::new(&self.layout.positions, (to, term), (prev, last), last.index);
                range.pulled_from = Some(log_end);
                self.actions.push(Action::SendStored(range));
            }
            Ask::SendSnapshot { to, term, mark, part } => {
                return self.send_snapshot((to, term), (mark, part));
            }
            Ask::Stage { mark, part, content, last } => {
                return self.stage((mark, part), (&content, last));
            }
            Ask::Install { mark } => return self.install(mark),
        }
        Ok(())
    }

    fn send_stored(
        &mut self,
        to: ReplicaId,
        term: Term,
        (prev, last): (LogEnd, LogEnd),
        commit: LogIndex,
    ) {
        if let Some(entries) = self.stored.in_memory(prev.index, last.index) {
            assert_eq!(entries.last().map(|it| it.term), Some(last.term), "applied entries stay");
            self.outbox.push(to, Message::Append { term, prev, entries, commit });
        } else {
            let range = StoredRange::new(&self.layout.positions, (to, term), (prev, last), commit);
            self.actions.push(Action::SendStored(range));
        }
    }

    fn on_durable(&mut self, now: Tick, io: IoNumber, positions: &[Lsn]) -> Result<(), StateError> {
        for &position in positions {
            let (of, extent) = self.records.pop_front().expect("only issued records are durable");
            assert!(of <= io, "record of I/O {} is durable, {} is not", io.0, of.0);
            if let Some(below) = self.layout.note(extent, position) {
                self.actions.push(Action::TrimLog { below });
            }
        }
        if let Some(&end) = positions.last() {
            self.snapshots.interval.log_ends(end);
            self.layout
                .bases
                .log_ends(end, LOG_PER_CHECKPOINT * self.tuning.base_interval_bytes as u64);
        }
        self.held.advance(io);
        while let Some(released) = self.held.take_released() {
            for held in released {
                self.release(held);
            }
        }
        self.feed(now, Input::Persisted(io))
    }

    pub(crate) fn reply(&mut self, id: RequestId, outcome: Outcome) {
        let Some(Open { id, .. }) = self.open.remove(&id) else {
            panic!("request {} is answered twice", id.0);
        };
        self.actions.push(Action::Reply { id, outcome });
    }

    /// Frees the memory that only a busy replica needs. The flight recording starts over.
    pub(crate) fn shrink(&mut self) {
        self.flight = Flight::new(self.group.clone(), self.tuning.replay);
        self.stored.shrink();
        (self.effects, self.outbox, self.log_batch) = Default::default();
        self.actions.shrink_to_fit();
        self.records.shrink_to_fit();
        self.ready_reads.shrink_to_fit();
    }

    /// Stops the replica, and ends every open request: reads are refused, and writes have an unknown
    /// outcome.
    pub(crate) fn halt(&mut self, invariant: &'static str) {
        self.halted = Some(invariant);
        self.held.clear();
        self.answers.clear();
        self.read_batches = ReadBatches::default();
        self.reads.clear();
        self.ready_reads.clear();
        self.applying.waiting_reads.clear();
        self.writes.clear();
        self.writes_length = 0;
        for Open { id, asked } in std::mem::take(&mut self.open).into_values() {
            let outcome = match asked {
                Asked::Write | Asked::Change => Outcome::Unknown,
                Asked::Read { .. } | Asked::Transfer => {
                    Outcome::Refused(Refusal::Halted(invariant))
                }
            };
            self.actions.push(Action::Reply { id, outcome });
        }
        for (id, _) in self.pause.take().into_iter().flat_map(|paused| paused.writes) {
            self.refuse(id, Refusal::Halted(invariant));
        }
        self.actions.push(Action::Halted { invariant });
    }
}
