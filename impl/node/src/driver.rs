//! The driver: the task that connects one replica to the log, the links, the timers and the clients.
//!
//! Each turn of its loop applies committed entries and answers reads for a bounded time, hands on what the
//! replica has produced, and then waits. It wakes for a completed log write, for inputs, for a timer, or at
//! once if entries are left. The order of that `select` is fixed: log completions come first, because they
//! release the acknowledgements that everything else waits for.
//!
//! Backpressure: while too much waits for the log, the driver takes no input, so the input channel fills and
//! its senders stop reading their sockets. If the disk then stalls, inputs are refused instead.

use crate::clock::Clock;
use crate::crash_dump;
use crate::handle::{ChangeOutcome, Outcome, RefusedBecause};
use crate::limits::{
    INPUT_BATCH_MAX, LOG_BACKLOG_BYTES_MAX, LOG_BACKLOG_RECORDS_MAX, LOG_STALL,
    ROUTE_RETRY_INTERVAL, SLOW_APPLY,
};
use crate::link::Link;
use crate::log_thread::{Completion, LogEnd};
use crate::pipe::Reply;
use crate::requests::{Number, PeerRequest, Requests, Stage};
use crate::start::NodeError;
use ringleader_core::group::{Change, Message, Timer};
use ringleader_core::ids::{LogIndex, ReplicaId, RequestId, Tick};
use ringleader_replica::flight::Replay;
use ringleader_replica::{
    Action, Event, Replica, ReplicatedState, Role, Status, StoredError, StoredRange, Timers,
};
use ringleader_replica::{Outcome as ReplicaOutcome, Refusal};
use ringleader_storage::wal::{Lsn, WriteError};
use ringleader_wire::Command;
use ringleader_wire::frame::{
    Answered, Forward, ForwardOutcome, ForwardRequest, Frame, Incarnation,
};
use ringleader_wire::limits::ANSWER_LENGTH_MAX;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

/// What reaches the core task, beside completions of the log and timers.
#[derive(Debug)]
pub(crate) enum Input {
    /// A client of this node asks.
    Request { request: ForwardRequest, reply: Reply },
    /// A client of this node asks what its replica has applied, however old that is.
    ReadHere { query: Command, reply: oneshot::Sender<Outcome> },
    /// A peer's node spoke. No greeting is among the frames.
    Frames { from: ReplicaId, incarnation: Incarnation, frames: Vec<Frame> },
    /// The link to a peer broke.
    LinkDown(ReplicaId),
    /// Entries for a peer that lags could not be read from the log.
    Unreadable(StoredError),
    /// The log could not be trimmed.
    Untrimmed(WriteError),
    /// Who takes part is to change.
    Change { change: Change, reply: oneshot::Sender<ChangeOutcome> },
    /// Another replica is to lead. Dropped when this one does not lead any more, or must go on.
    HandOver { done: oneshot::Sender<()> },
    /// The node is to stop.
    Stop,
}

/// The core task's state.
pub(crate) struct Driver<S: ReplicatedState> {
    pub(crate) id: ReplicaId,
    pub(crate) incarnation: Incarnation,
    /// Lent to [`crate::Reader`] while this task waits.
    pub(crate) replica: Rc<RefCell<Replica<S>>>,
    pub(crate) log: LogEnd,
    pub(crate) links: BTreeMap<ReplicaId, Link>,
    pub(crate) stored_reads: mpsc::Sender<StoredRange>,
    /// Their clock counts from `started` on, and stands still while the machine is suspended.
    pub(crate) timers: Timers,
    pub(crate) started: Instant,
    pub(crate) status: Rc<Cell<Status>>,
    pub(crate) requests: Requests,
    pub(crate) clock: Clock,
    pub(crate) hand_over: Option<HandOver>,
    /// Changes of the group that were asked for here.
    pub(crate) changes: BTreeMap<Number, oneshot::Sender<ChangeOutcome>>,
    /// Below where each replica of the node needs the log no more, by its group.
    pub(crate) trims: watch::Sender<Vec<Lsn>>,
    /// Which of them this one is.
    pub(crate) group: usize,
    /// Where to write what led to a broken invariant.
    pub(crate) crash_dumps: Option<PathBuf>,
    pub(crate) replay: Replay,
    /// For how long the replica applies entries and answers reads before it takes inputs again.
    pub(crate) apply_slice: Duration,
    pub(crate) backlog: Backlog,
    /// While the backlog is long: from when on the disk counts as stalled.
    pub(crate) stalls_at: Option<Instant>,
    /// When unsent requests are tried again.
    pub(crate) retry_at: Option<Instant>,
    /// The leader when requests were last tried.
    pub(crate) last_leader: Option<ReplicaId>,
    /// What each peer was last told to be committed.
    pub(crate) told: BTreeMap<ReplicaId, LogIndex>,
    /// A peer's client was answered, and that peer does not know yet that its write is committed.
    pub(crate) owes_news: bool,
    pub(crate) actions: Vec<Action>,
}

/// Records on their way to the disk.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
}

impl Backlog {
    pub(crate) fn is_long(&self) -> bool {
        self.records >= LOG_BACKLOG_RECORDS_MAX || self.bytes >= LOG_BACKLOG_BYTES_MAX
    }
}

/// This leader gives way to a peer.
#[derive(Debug)]
pub(crate) struct HandOver {
    to: ReplicaId,
    /// Dropped at the end of it.
    _done: oneshot::Sender<()>,
}

/// Whether the loop goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    GoOn,
    Stop,
}

impl<S: ReplicatedState> Driver<S> {
    /// Runs until the node is stopped or its storage fails.
    pub(crate) async fn run(mut self, mut inputs: mpsc::Receiver<Input>) -> Result<(), NodeError> {
        let mut batch = Vec::with_capacity(INPUT_BATCH_MAX);
        let mut sleep = Box::pin(sleep_until(Instant::now()));
        self.carry_out()?;
        let ended = loop {
            let to_apply = self.apply()?;
            self.finish_batch()?;
            if to_apply {
                // Inputs may always be ready. The links must get their turn all the same.
                tokio::task::yield_now().await;
            }
            let is_stalled = self.watch_disk();
            // The sleep is moved only when it would end too late; if too early, it starts again.
            let deadline = self.next_deadline();
            if deadline.is_some_and(|at| at < sleep.deadline()) || sleep.is_elapsed() {
                sleep.as_mut().reset(deadline.unwrap_or_else(far_away));
            }
            tokio::select! {
                biased;
                () = self.log.completed() => {}
                count = inputs.recv_many(&mut batch, INPUT_BATCH_MAX), if is_stalled || !self.backlog.is_long() => {
                    if count == 0 {
                        break Ok(());
                    }
                }
                () = &mut sleep => {}
                () = std::future::ready(()), if to_apply => {}
            }
            while batch.len() < INPUT_BATCH_MAX
                && !self.backlog.is_long()
                && let Ok(input) = inputs.try_recv()
            {
                batch.push(input);
            }
            if is_stalled {
                batch = batch.into_iter().filter_map(turn_away).collect();
            }
            match self.handle(&mut batch) {
                Ok(Flow::GoOn) => {}
                Ok(Flow::Stop) => break Ok(()),
                Err(error) => break Err(error),
            }
        };
        self.requests.end_all();
        if self.replay == Replay::Checked {
            crash_dump::replay(&self.replica.borrow());
        }
        // After a failure of the storage nothing more may be written to it.
        ended?;
        self.replica.borrow_mut().checkpoint()?;
        Ok(())
    }

    /// Whether the disk has stalled. Timers of the replica have us look often enough.
    fn watch_disk(&mut self) -> bool {
        let stalls_at = || self.stalls_at.unwrap_or_else(|| Instant::now() + LOG_STALL);
        self.stalls_at = self.backlog.is_long().then(stalls_at);
        self.stalls_at.is_some_and(|at| at <= Instant::now())
    }

    /// Applies entries and answers reads for one slice of time. Returns whether more wait.
    fn apply(&mut self) -> Result<bool, NodeError> {
        let start = Instant::now();
        let has_time = || start.elapsed() < self.apply_slice;
        let to_apply = self.replica.borrow_mut().apply_while(self.clock.now(), has_time)?;
        let took = start.elapsed();
        if took > SLOW_APPLY {
            tracing::warn!(ms = took.as_millis(), "applying entries held the protocol thread");
        }
        Ok(to_apply)
    }

    fn handle(&mut self, batch: &mut Vec<Input>) -> Result<Flow, NodeError> {
        self.take_completions()?;
        let arrived = Instant::now();
        for input in batch.drain(..) {
            match input {
                Input::Request { request, reply } => {
                    let number = self.requests.open(request, reply, arrived);
                    if let Some(number) = number {
                        self.route(number)?;
                    }
                }
                Input::ReadHere { query, reply } => {
                    let request = ForwardRequest::Read(query.clone());
                    if let Some(number) = self.requests.open(request, reply.into(), arrived) {
                        self.read_here(number, query)?;
                    }
                }
                Input::Frames { from, incarnation, frames } => {
                    for frame in frames {
                        self.on_frame(from, incarnation, frame)?;
                    }
                }
                Input::LinkDown(peer) => {
                    self.requests.link_broke(peer);
                    self.hand_over.take_if(|it| it.to == peer);
                }
                Input::HandOver { done } => self.begin_hand_over(done)?,
                Input::Unreadable(error) => return Err(error.into()),
                Input::Untrimmed(error) => return Err(error.into()),
                Input::Change { change, reply } => self.begin_change(change, reply)?,
                Input::Stop => return Ok(Flow::Stop),
            }
        }
        // After the inputs: a timer that they arm again has not fired.
        let now = Instant::now();
        self.carry_out()?;
        while let Some(timer) = self.timers.take_due(self.timer_time(now)) {
            self.step(Event::Timer(timer))?;
            self.carry_out()?;
        }
        Ok(Flow::GoOn)
    }

    /// The replica handles one event, now. Reads that become ready are answered by [`Driver::apply`].
    fn step(&mut self, event: Event) -> Result<(), NodeError> {
        Ok(self.replica.borrow_mut().accept(self.clock.now(), event)?)
    }

    fn take_completions(&mut self) -> Result<(), NodeError> {
        let mut completions = Vec::new();
        let alive = self.log.drain(&mut completions);
        for completion in completions {
            match completion {
                Completion::Durable(written) => {
                    self.backlog.records -= written.positions.len();
                    self.backlog.bytes -= written.bytes;
                    self.stalls_at = None;
                    self.step(written.into_event())?;
                }
                Completion::Failed(error) => return Err(error.into()),
            }
        }
        if alive { Ok(()) } else { Err(NodeError::LogThreadGone) }
    }

    fn on_frame(
        &mut self,
        from: ReplicaId,
        incarnation: Incarnation,
        frame: Frame,
    ) -> Result<(), NodeError> {
        match frame {
            Frame::Message(message) => {
                self.step(Event::Receive { from, message })?;
            }
            Frame::Forward(Forward { incarnation: of, id, request }) if of == incarnation => {
                let number = self.requests.open_for(PeerRequest { from, incarnation, number: id });
                self.ask_replica(number, request)?;
            }
            Frame::Answered(Answered { incarnation: of, id, outcome })
                if of == self.incarnation =>
            {
                self.on_answered(from, id, outcome);
            }
            // To or from a process that has ended, or a greeting, which is not handed on.
            Frame::Forward(_)
            | Frame::Answered(_)
            | Frame::Hello(_)
            | Frame::Group(_)
            | Frame::Machine(_)
            | Frame::Repair(_) => {}
        }
        Ok(())
    }

    /// The leader's node has answered, or says that it does not lead.
    fn on_answered(&mut self, from: ReplicaId, number: Number, outcome: ForwardOutcome) {
        // An answer counts only from where the request was sent to last.
        let stage = self.requests.client(number).map(|client| client.stage);
        if stage != Some(Stage::Sent(from)) {
            return;
        }
        match outcome {
            ForwardOutcome::Done(answer) => self.requests.end(number, Outcome::Done(answer)),
            ForwardOutcome::NotLeader { .. } => self.requests.postpone(number),
            ForwardOutcome::Refused => {
                self.requests.end(number, Outcome::Refused(RefusedBecause::LeaderBusy));
            }
            ForwardOutcome::Unknown => self.requests.end(number, Outcome::Unknown),
        }
    }

    /// Hands a client's request to this replica if it leads, or to the leader's node.
    fn route(&mut self, number: Number) -> Result<(), NodeError> {
        let (leader, halted) = {
            let replica = self.replica.borrow();
            (replica.leader(), replica.is_halted())
        };
        let Some(client) = self.requests.client(number) else { return Ok(()) };
        let request = client.request.clone();
        if leader == Some(self.id) || halted {
            client.stage = Stage::Here;
            return self.ask_replica(number, request);
        }
        let incarnation = self.incarnation;
        let forward = Frame::Forward(Forward { incarnation, id: number, request });
        match leader.and_then(|leader| self.links.get(&leader).map(|link| (leader, link))) {
            Some((leader, link)) if link.push(&forward) => client.stage = Stage::Sent(leader),
            Some(_) | None => self.requests.postpone(number),
        }
        Ok(())
    }

    /// Has this replica answer a query from what it has applied. Should it not, the request goes on
    /// as a strong read, which is an eventual one as well.
    fn read_here(&mut self, number: Number, query: Command) -> Result<(), NodeError> {
        if self.replica.borrow().group().is_log_replica() {
            return self.route(number);
        }
        if let Some(client) = self.requests.client(number) {
            client.stage = Stage::Here;
        }
        let id = RequestId(number);
        self.step(Event::ReadEventual { id, query })
    }

    fn ask_replica(&mut self, number: Number, request: ForwardRequest) -> Result<(), NodeError> {
        let id = RequestId(number);
        let event = match request {
            ForwardRequest::Write(command) => Event::Write { id, command },
            ForwardRequest::Read(query) => Event::Read { id, query },
        };
        self.step(event)
    }

    /// Only a leader changes its group: whoever asks elsewhere is told who that is.
    fn begin_change(
        &mut self,
        change: Change,
        reply: oneshot::Sender<ChangeOutcome>,
    ) -> Result<(), NodeError> {
        let number = self.requests.next();
        self.changes.insert(number, reply);
        let id = RequestId(number);
        self.step(Event::Change { id, change })
    }

    /// The replica has ended a request, of a client or of a peer.
    fn on_reply(&mut self, number: Number, outcome: ReplicaOutcome) {
        if let Some(reply) = self.changes.remove(&number) {
            // Whoever asked may be gone.
            let _ = reply.send(outcome.into());
            return;
        }
        if let Some(peer) = self.requests.take_peer(number) {
            self.answer_peer(peer, outcome);
            return;
        }
        match outcome {
            ReplicaOutcome::Done(answer) => self.requests.end(number, Outcome::Done(answer)),
            ReplicaOutcome::NotLeader { .. } => self.requests.postpone(number),
            ReplicaOutcome::Refused(refusal) => {
                self.requests.end(number, Outcome::Refused(refusal.into()));
            }
            ReplicaOutcome::Unknown => self.requests.end(number, Outcome::Unknown),
            // Nobody waits for a leader to begin to give way, only for the end of it.
            ReplicaOutcome::GivesWay => {}
        }
    }

    /// Has the peer lead that holds most of the log, of those that can be spoken to.
    fn begin_hand_over(&mut self, done: oneshot::Sender<()>) -> Result<(), NodeError> {
        let reachable = self.links.iter().filter(|(_, link)| link.is_up()).map(|(&id, _)| id);
        let to = {
            let replica = self.replica.borrow();
            let held = |&peer: &ReplicaId| replica.group().progress(peer).map(|it| it.matched);
            let may_lead = replica.group().members().storage_voters();
            reachable
                .filter(|peer| may_lead.contains(*peer) && held(peer).is_some())
                .max_by_key(held)
        };
        let Some(to) = to else { return Ok(()) };
        self.hand_over = Some(HandOver { to, _done: done });
        let id = RequestId(self.requests.next());
        tracing::info!(to = to.0, "handing over");
        self.step(Event::Transfer { id, to })
    }

    fn answer_peer(&mut self, peer: PeerRequest, outcome: ReplicaOutcome) {
        let outcome = match outcome {
            ReplicaOutcome::Done(answer) if answer.len() <= ANSWER_LENGTH_MAX => {
                ForwardOutcome::Done(answer)
            }
            ReplicaOutcome::Done(answer) => {
                let length = answer.len();
                tracing::error!(length, limit = ANSWER_LENGTH_MAX, "an answer is too long to send");
                ForwardOutcome::Unknown
            }
            ReplicaOutcome::NotLeader { leader } => ForwardOutcome::NotLeader { leader },
            ReplicaOutcome::Refused(
                Refusal::Overloaded
                | Refusal::TooLong
                | Refusal::Halted(_)
                | Refusal::NoTransfer
                | Refusal::Change(_),
            ) => ForwardOutcome::Refused,
            ReplicaOutcome::Unknown => ForwardOutcome::Unknown,
            ReplicaOutcome::GivesWay => unreachable!("no peer asks for a transfer"),
        };
        let PeerRequest { from, incarnation, number } = peer;
        let commit = self.replica.borrow().group().commit();
        self.owes_news |= self.told.get(&from).is_none_or(|told| *told < commit);
        let answered = Frame::Answered(Answered { incarnation, id: number, outcome });
        if let Some(link) = self.links.get(&from) {
            // An answer that is dropped leaves the request unknown, on the node that asked.
            link.push(&answered);
        }
    }

    /// Carries out what the replica asks for. Replies may lead to new events, and these to more.
    fn carry_out(&mut self) -> Result<(), NodeError> {
        let mut actions = std::mem::take(&mut self.actions);
        self.replica.borrow_mut().take_actions(self.clock.now(), &mut actions)?;
        for action in actions.drain(..) {
            match action {
                Action::Send { to, message } => {
                    if let Message::Append { commit, .. } = &message {
                        self.told.insert(to, *commit);
                    }
                    if let Some(link) = self.links.get(&to) {
                        // A message may be lost.
                        link.push(&Frame::Message(message));
                    }
                }
                Action::SendStored(range) => {
                    // So may one that is not read.
                    let _ = self.stored_reads.try_send(range);
                }
                Action::Log(record) => {
                    self.backlog.records += 1;
                    self.backlog.bytes += record.bytes.len();
                    self.log.push(record);
                }
                Action::Reply { id, outcome } => self.on_reply(id.0, outcome),
                Action::Arm { timer, delay, jitter } => {
                    let now = self.timer_time(Instant::now());
                    self.timers.arm(timer, delay, jitter, now);
                }
                Action::Disarm { timer } => self.timers.disarm(timer),
                Action::TrimLog { below } => {
                    self.trims.send_modify(|all| all[self.group] = below);
                }
                Action::Halted { invariant } => {
                    tracing::error!(invariant, "this replica has stopped: an invariant is broken");
                    self.write_crash_dump();
                    self.timers.disarm_all();
                }
            }
        }
        self.actions = actions;
        Ok(())
    }

    fn write_crash_dump(&self) {
        let Some(directory) = &self.crash_dumps else { return };
        let name = format!("group-{}-{:016x}.flight", self.group, self.incarnation.0);
        crash_dump::keep(&directory.join(name), self.replica.borrow().recording());
    }

    /// Hands on what the batch led to: one buffer per peer, replies, the status.
    fn finish_batch(&mut self) -> Result<(), NodeError> {
        self.carry_out()?;
        self.tell_news()?;
        let now = Instant::now();
        self.retry_unsent(now)?;
        self.requests.expire(now);
        for link in self.links.values() {
            link.flush();
        }
        let (before, status) = (self.status.get(), self.replica.borrow().status());
        if (before.term, before.role, before.leader) != (status.term, status.role, status.leader) {
            let (term, leader) = (status.term.0, status.leader.map(|it| it.0));
            tracing::info!(term, leader, role = ?status.role, "role");
        }
        self.hand_over.take_if(|_| status.role != Role::Leader);
        self.status.set(status);
        Ok(())
    }

    /// Whoever has written through a peer often reads there next, without asking us. So that peer hears
    /// with the answer that the write is committed, unless entries that are under way will soon say so.
    fn tell_news(&mut self) -> Result<(), NodeError> {
        if std::mem::take(&mut self.owes_news) && !self.replica.borrow().group().owes_answers() {
            self.step(Event::Timer(Timer::Heartbeat))?;
            self.carry_out()?;
        }
        Ok(())
    }

    /// Tries requests that no leader has: when the leader changes, and every now and then.
    fn retry_unsent(&mut self, now: Instant) -> Result<(), NodeError> {
        if !self.requests.has_unsent() {
            self.retry_at = None;
            return Ok(());
        }
        let leader = self.replica.borrow().leader();
        let due = self.retry_at.is_some_and(|at| at <= now);
        if due || leader != self.last_leader {
            self.last_leader = leader;
            self.retry_at = None;
            for number in self.requests.take_unsent() {
                self.route(number)?;
            }
            self.carry_out()?;
        }
        if self.requests.has_unsent() && self.retry_at.is_none() {
            self.retry_at = Some(now + ROUTE_RETRY_INTERVAL);
        }
        Ok(())
    }

    fn next_deadline(&self) -> Option<Instant> {
        let timer = self.timers.next().map(|at| self.started + Duration::from_micros(at.0));
        let deadlines = [timer, self.retry_at, self.requests.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// A moment on the clock of the timers.
    fn timer_time(&self, now: Instant) -> Tick {
        let elapsed = now.saturating_duration_since(self.started).as_micros();
        Tick(u64::try_from(elapsed).expect("a node does not run for 500,000 years"))
    }
}

/// Refuses or drops an input that may add much to the backlog of a stalled disk; returns any other.
fn turn_away(input: Input) -> Option<Input> {
    if let Input::Request { reply, .. } = input {
        reply.send(Outcome::Refused(RefusedBecause::Stalled));
        return None;
    }
    (!matches!(input, Input::Frames { .. })).then_some(input)
}

/// A sleep that nothing needs.
fn far_away() -> Instant {
    Instant::now() + Duration::from_hours(1)
}
