//! One turn of a node's event loop, in the same order as the server's driver.

use super::client::named_by;
use super::events::Scheduled;
use super::node::{Damage, Process, Started};
use super::plan::MS;
use super::world::{Phase, World};
use crate::fault::FaultKind;
use crate::network::Envelope;
use crate::violation::Violation;
use ringleader_core::group::invariant::promise_is_durable;
use ringleader_core::ids::{LogIndex, ReplicaId, Term, Tick};
use ringleader_replica::group_commit::{STREAM, write_group};
use ringleader_replica::{Action, Event, Outcome, ReplicatedState, StateError};
use ringleader_storage::wal::WriteError;

/// The most inputs handled in one turn.
const BATCH_MAX: usize = 64;

/// A node that stopped because its storage failed is started again after this long.
const RESTART_AFTER: u64 = 300 * MS;

/// Why a turn ended early.
enum Stop {
    Broken(Violation),
    Storage(String),
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Self::Broken(violation)
    }
}

impl From<StateError> for Stop {
    fn from(error: StateError) -> Self {
        Self::Storage(error.to_string())
    }
}

impl World {
    /// Returns a node's process, if it is still the given incarnation.
    pub(crate) fn process_of(&mut self, at: usize, incarnation: u32) -> Option<&mut Process> {
        let node = &mut self.nodes[at];
        node.process.as_deref_mut().filter(|_| node.incarnation == incarnation)
    }

    /// Starts a node that is down.
    pub(crate) fn start(&mut self, at: usize) -> Result<(), Violation> {
        let node = &mut self.nodes[at];
        let id = node.id.0;
        let started = node.start(self.now)?;
        let incarnation = node.incarnation;
        self.record_step(at, || match started {
            Started::Runs { .. } => format!("starts, process {incarnation}"),
            Started::Refused { what: Damage::Tree } => {
                "refuses to start: its tree is damaged, and its log is trimmed".to_owned()
            }
            Started::Refused { .. } => "refuses to start: its log is damaged".to_owned(),
            Started::Failed => "does not start: its disk fails".to_owned(),
        });
        match started {
            Started::Runs { tree_rebuilt } => {
                self.counts[FaultKind::TreeDamage] += u64::from(tree_rebuilt);
                self.is_back(at);
                self.turn(at)
            }
            Started::Refused { what } => {
                let is_tree = what == Damage::Tree;
                let kind = if is_tree { FaultKind::TreeDamage } else { FaultKind::LogDamage };
                self.counts[kind] += 1;
                Ok(())
            }
            Started::Failed => {
                self.nodes[at].note_disk_failure();
                self.queue.arrange(self.now + RESTART_AFTER, Scheduled::Starts { node: id });
                Ok(())
            }
        }
    }

    /// Lets a node handle its pending work, unless the node is down, paused or busy.
    pub(crate) fn turn(&mut self, at: usize) -> Result<(), Violation> {
        let now = self.now;
        let node = &mut self.nodes[at];
        if node.is_paused(now) {
            return Ok(());
        }
        let (id, incarnation) = (node.id.0, node.incarnation);
        let Some(mut process) = node.process.take() else { return Ok(()) };
        if now < process.busy_until {
            if !process.resume_scheduled {
                process.resume_scheduled = true;
                let what = Scheduled::Resumes { node: id, incarnation };
                self.queue.arrange(process.busy_until, what);
            }
            self.nodes[at].process = Some(process);
            return Ok(());
        }
        let done = self.work(at, &mut process);
        self.nodes[at].process = Some(process);
        match done {
            Ok(began_to_lead) => {
                if began_to_lead {
                    self.on_new_leader(at)?;
                }
                self.arrange_wake(at);
                Ok(())
            }
            Err(Stop::Broken(violation)) => Err(violation),
            Err(Stop::Storage(error)) => self.storage_failed(at, &error),
        }
    }

    /// Runs one turn of the event loop. Returns whether the replica has just become leader.
    fn work(&mut self, at: usize, process: &mut Process) -> Result<bool, Stop> {
        let local = self.nodes[at].clock.read(self.now);
        let before = self.recorder.is_some().then(|| process.replica.status());
        self.read_at_once(process, local)?;
        let mut handled = 0;
        for written in process.completed.drain(..) {
            process.replica.accept(local, written.into_event())?;
            handled += 1;
        }
        while handled < BATCH_MAX
            && let Some(event) = process.inbox.pop_front()
        {
            process.replica.accept(local, event)?;
            handled += 1;
        }
        if process.timers.next().is_some_and(|due| due <= local) {
            // The inputs may have reset the timer.
            self.carry_out(at, process)?;
        }
        while let Some(timer) = process.timers.take_due(local) {
            process.replica.accept(local, Event::Timer(timer))?;
            handled += 1;
            self.carry_out(at, process)?;
        }
        self.steps += handled as u64;
        let mut leads = false;
        if process.seen < process.replica.group().commit() {
            // Applied entries may be released, so the oracle checks them first.
            leads |= self.oracle.observe(process.replica.group(), &mut process.seen)?;
        }
        // The real server stops applying and reading when its time slice ends. To simulate that, a
        // third of the seeds stop early.
        let seed = self.plan.seed;
        let mut budget = if seed.is_multiple_of(3) { 0..seed / 3 % 4 } else { 0..u64::MAX };
        let to_apply = process.replica.apply_while(local, || budget.next().is_some())?;
        leads |= self.oracle.observe(process.replica.group(), &mut process.seen)?;
        self.carry_out(at, process)?;
        self.begin_write(at, process);
        // Inputs that arrive while the process is busy form one batch.
        process.busy_until = self.now + (handled as u64).div_ceil(4);
        if (to_apply || !process.inbox.is_empty()) && !process.resume_scheduled {
            process.resume_scheduled = true;
            let (node, incarnation) = (self.nodes[at].id.0, self.nodes[at].incarnation);
            let then = process.busy_until.max(self.now + 1);
            self.queue.arrange(then, Scheduled::Resumes { node, incarnation });
        }
        if let Some(before) = before {
            let after = process.replica.status();
            if (before.term, before.role) != (after.term, after.role) {
                let text = format!("{:?} t{}", after.role, after.term.0).to_lowercase();
                self.record_note(at, || text);
            }
            if before.commit != after.commit {
                self.record_note(at, || format!("commit {}", after.commit.0));
            }
        }
        Ok(leads)
    }

    /// Answers local reads ahead of earlier inputs, as the server does. Only every other attempt
    /// takes this shortcut, so that some reads always go through the queue.
    fn read_at_once(&mut self, process: &mut Process, local: Tick) -> Result<(), Stop> {
        let mut at = 0;
        while let Some(event) = process.inbox.get(at) {
            let (id, query, state) = if let Event::Read { id, query } = event {
                (*id, query, process.replica.readable(local))
            } else if let Event::ReadEventual { id, query } = event {
                (*id, query, process.replica.readable_eventually())
            } else {
                at += 1;
                continue;
            };
            let (_, attempt) = named_by(id);
            if let Some(state) = state.filter(|_| attempt.is_multiple_of(2)) {
                let answer = state.read(query)?;
                process.inbox.remove(at);
                self.reply(id, Outcome::Done(answer));
            } else {
                at += 1;
            }
        }
        Ok(())
    }

    /// Carries out the replica's pending actions.
    fn carry_out(&mut self, at: usize, process: &mut Process) -> Result<(), Stop> {
        let local = self.nodes[at].clock.read(self.now);
        let id = self.nodes[at].id;
        let mut actions = std::mem::take(&mut process.actions);
        process.replica.take_actions(local, &mut actions)?;
        for action in actions.drain(..) {
            match action {
                Action::Send { to, message } => {
                    self.say(at, Envelope { from: id, to, message })?;
                }
                Action::SendStored(range) => {
                    let read = process.reader(range.to).read(&range);
                    let messages = read.map_err(|error| Stop::Storage(error.to_string()))?;
                    for message in messages {
                        self.say(at, Envelope { from: id, to: range.to, message })?;
                    }
                }
                Action::Log(record) => process.queued.push(record),
                Action::Reply { id, outcome } => self.reply(id, outcome),
                Action::Arm { timer, delay, jitter } => {
                    process.timers.arm(timer, delay, jitter, local);
                }
                Action::Disarm { timer } => process.timers.disarm(timer),
                Action::TrimLog { below } => {
                    let trimmed = process.wal.trimmer().trim(below);
                    let start = trimmed.map_err(|error| Stop::Storage(error.to_string()))?;
                    self.nodes[at].durable_log.trim(below, start);
                    self.trims += 1;
                }
                Action::Halted { invariant } => {
                    let detail = format!("node {} halted", id.0);
                    return Err(Violation::new(&format!("HALT: {invariant}"), detail).into());
                }
            }
        }
        process.actions = actions;
        Ok(())
    }

    /// Sends a message, after checking `ELECTION-2`: whatever the message promises must already be
    /// durable.
    fn say(&mut self, at: usize, envelope: Envelope) -> Result<(), Violation> {
        if !promise_is_durable(self.nodes[at].durable(), envelope.to, &envelope.message) {
            let detail =
                format!("node {at} sends {:?}, which its disk does not back", envelope.message);
            return Err(Violation::new("ELECTION-2", detail));
        }
        self.send(envelope)
    }

    /// Starts writing all queued records, unless a write is already in flight.
    fn begin_write(&mut self, at: usize, process: &mut Process) {
        if process.flight.is_some() || process.queued.is_empty() {
            return;
        }
        process.flight = Some(std::mem::take(&mut process.queued));
        let node = &mut self.nodes[at];
        let (latency, slowed) = node.write_latency(self.now, self.plan.disk);
        self.counts[FaultKind::SlowDisk] += u64::from(slowed);
        let what = Scheduled::Written { node: node.id.0, incarnation: node.incarnation };
        self.queue.arrange(self.now + latency, what);
    }

    /// Completes the write in flight. The records go to the simulated disk only now, so that an
    /// earlier crash can leave any part of them on the disk.
    pub(crate) fn written(&mut self, at: usize, incarnation: u32) -> Result<(), Violation> {
        if self.process_of(at, incarnation).is_none() {
            return Ok(());
        }
        let node = &mut self.nodes[at];
        let process = node.process.as_mut().expect("looked up above");
        let flight = process.flight.take().expect("a write that ends was in flight");
        let first_operation = node.log_disk.operations();
        match write_group(&mut process.wal, STREAM, &flight) {
            Ok(written) => {
                let installed = node.durable_log.installed;
                let places = written.positions.iter().copied();
                node.durable_log.keep(&flight, places, Some(process.replica.group().log()));
                process.completed.push(written);
                // The log now begins with a snapshot that the tree does not hold yet. This window
                // is too short for a random power failure to hit, so inject one deliberately.
                let is_delicate = node.durable_log.installed > installed;
                if is_delicate && self.phase == Phase::Faults && self.random.chance(200_000) {
                    self.counts[FaultKind::PowerLoss] += 1;
                    self.cut_power(at, 100 * MS);
                    return Ok(());
                }
                self.turn(at)
            }
            Err(error) => {
                let kind = if matches!(error, WriteError::DiskFull { .. }) {
                    FaultKind::DiskFull
                } else {
                    node.failed_operation_since(first_operation)
                };
                self.counts[kind] += 1;
                node.leave_in_doubt(flight);
                self.storage_failed(at, &error.to_string())
            }
        }
    }

    /// Ends the process of a node whose storage has failed, as in production. Schedules a restart,
    /// as a supervisor would.
    pub(crate) fn storage_failed(&mut self, at: usize, error: &str) -> Result<(), Violation> {
        if self.nodes[at].tree_stops {
            self.counts[FaultKind::CrashInTree] += 1;
            self.cut_power(at, 100 * MS);
            return Ok(());
        }
        let node = &mut self.nodes[at];
        if !node.expects_disk_failure() {
            let detail = format!("node {at} stopped, and nothing was wrong with its disk: {error}");
            return Err(Violation::new("STORAGE", detail));
        }
        node.note_disk_failure();
        self.record_step(at, || format!("stops: {error}"));
        let node = &mut self.nodes[at];
        node.end();
        let what = Scheduled::Starts { node: node.id.0 };
        self.queue.arrange(self.now + RESTART_AFTER, what);
        self.break_connections(at);
        Ok(())
    }

    /// Schedules a wake-up for a node's next timer.
    pub(crate) fn arrange_wake(&mut self, at: usize) {
        let now = self.now;
        let node = &mut self.nodes[at];
        let Some(process) = &mut node.process else { return };
        let Some(due) = process.timers.next() else { return };
        let when = node.clock.when(due).max(now + 1);
        // If an earlier wake-up is already scheduled, it will check the timers again.
        if process.wakes_at.is_none_or(|at| at > when) {
            process.wakes_at = Some(when);
            let what = Scheduled::Wakes { node: node.id.0, incarnation: node.incarnation };
            self.queue.arrange(when, what);
        }
    }

    /// Checks `LEASE-1`: no replica becomes leader of a later term while an earlier leader still
    /// holds a lease for local reads.
    fn on_new_leader(&mut self, at: usize) -> Result<(), Violation> {
        let term_of = |at: usize| self.nodes[at].group().map(ringleader_core::group::Group::term);
        let Some(term) = term_of(at) else { return Ok(()) };
        for (other, node) in self.nodes.iter().enumerate() {
            let Some(group) = node.group().filter(|it| it.is_leader() && it.term() < term) else {
                continue;
            };
            if group.holds_lease(node.clock.read(self.now)) {
                let (old, new): (Term, Term) = (group.term(), term);
                return Err(Violation::new(
                    "LEASE-1",
                    format!(
                        "node {at} leads term {}, node {other} holds a lease in term {}",
                        new.0, old.0
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Adds a step to the trace, if the run is being recorded.
    pub(crate) fn record_step(&mut self, at: usize, what: impl FnOnce() -> String) {
        if let Some(recorder) = &mut self.recorder {
            recorder.step(self.nodes[at].id.0, None, what(), false);
        }
    }

    fn record_note(&mut self, at: usize, what: impl FnOnce() -> String) {
        if let Some(recorder) = &mut self.recorder {
            recorder.note(self.nodes[at].id.0, what());
        }
    }
}

/// Describes a replica in a few words.
pub(crate) fn describe(id: ReplicaId, process: Option<&Process>) -> String {
    let Some(process) = process else { return format!("node {} is down", id.0) };
    let status = process.replica.status();
    let (LogIndex(commit), LogIndex(last)) = (status.commit, status.last);
    let role = format!("{:?}", status.role).to_lowercase();
    format!("node {} {role} t{} commit {commit} of {last}", id.0, status.term.0)
}
