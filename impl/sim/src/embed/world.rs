//! The event loop and the fault injection. The loop drives each member's host as a real node does.

use super::application::Dialect;
use super::check::Description;
use super::client::{CLIENTS, Clients};
use super::member::{FOUNDERS, MEMBERS, Member, failure};
use super::on_disk::INTERRUPTED;
use super::oracle::{Oracle, SharedOracle};
use super::scripted::Scripted;
use super::subject::{InMemory, OUTDATED, Subject};
use super::{Coverage, Failure};
use crate::conditions::MS;
use crate::queue::Queue;
use crate::random::Random;
use crate::violation::{UNDECIDED, Violation};
use ringleader_core::group::Change;
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::NodeId;
use ringleader_replica::embed::{self, EmbeddedState as _, GROUP, Limits};
use ringleader_replica::group_commit::write_groups;
use ringleader_replica::host::HostAction;
use ringleader_replica::{Event as Request, Outcome, Role, Status, Tuning};
use ringleader_wire::packet::Packet;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

/// The faults end by this time, even if the clients have not finished.
const FAULTS_END: u64 = 20_000 * MS;
/// The time limit of a run. Only a run that is stuck takes this long.
const DURATION_MAX: u64 = 120_000 * MS;

/// An input to a member's process.
pub(super) enum Input {
    Packet(NodeId, Packet),
    Request(Request),
    Wake,
    /// The log write in flight completes.
    Written,
    Task(u64),
    /// A background job of the state runs.
    Job(u64),
}

pub(super) enum Event {
    /// An input for the given member and incarnation. It is dropped if the member has restarted
    /// since.
    Member(u8, u64, Input),
    Start(u8),
    /// A client sends its next attempt.
    Attempt(usize),
    /// A client of a check takes its next step.
    Step(usize),
    /// A client receives the outcome of an attempt. A timeout is delivered as an unknown outcome.
    Answer(RequestId, Outcome),
    Fault,
    HealNetwork,
}

pub(super) struct World<'a, U: Subject> {
    pub(super) now: u64,
    /// How far the clock has jumped ahead of `now`.
    pub(super) jumped: u64,
    /// How far a leader's clock may be ahead.
    skew: u64,
    /// The versions of the old release and of the new one.
    versions: [u64; 2],
    /// Whether a client of a check has not ended yet.
    has_scripts: bool,
    pub(super) random: Random,
    pub(super) oracle: SharedOracle<U::Machine>,
    pub(super) clients: Clients,
    pub(super) coverage: &'a mut Coverage,
    queue: Queue<Event>,
    members: Vec<Member<U::State>>,
    subject: &'a U,
    settings: (Tuning, Limits),
    /// The share of messages that are lost, duplicated or delayed, per million.
    loss: u32,
    /// The ids whose removal was requested.
    retired: ReplicaSet,
    /// The membership changes that are still in progress.
    changes: BTreeSet<RequestId>,
    last_number: u64,
}

/// Runs clients that send these commands, and compares the copies on these queries.
pub(super) fn run(
    seed: u64,
    subject: &impl Subject,
    inputs: Inputs,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    new_world(seed, subject, (inputs, None), coverage)?.run(None)
}

/// Runs the clients of a check. The copies are compared on `queries`, and on those of the clients.
pub(super) fn run_check<'a>(
    seed: u64,
    description: &'a Description<'a>,
    queries: Vec<Vec<u8>>,
    (coverage, reached): (&mut Coverage, &'a mut [bool]),
) -> Result<(), Failure> {
    let subject = InMemory(&description.new, description.old.as_ref());
    let mut scripted = Scripted::new(description, reached);
    let world = new_world(seed, &subject, ((Vec::new(), queries), Some(description)), coverage);
    world.and_then(|mut it| it.run(Some(&mut scripted))).map_err(|violation| {
        let is_decided = violation.check != UNDECIDED;
        let diagram =
            if is_decided { scripted.story.draw(&violation.check) } else { String::new() };
        Failure::new(violation, Some(seed), diagram)
    })
}

/// The commands and the queries that were drawn before a run.
pub(super) type Inputs = (Vec<Vec<u8>>, Vec<Vec<u8>>);

fn new_world<'a, U: Subject>(
    seed: u64,
    subject: &'a U,
    (inputs, check): (Inputs, Option<&Description<'_>>),
    coverage: &'a mut Coverage,
) -> Result<World<'a, U>, Violation> {
    let mut random = Random::fork(seed, 1);
    // Use tiny limits, so that a short run reaches them. With the largest value, members crash
    // before their first snapshot.
    let bytes = random.pick(&[300, 300, 1500, 1500, 1 << 20]);
    let tuning = Tuning {
        checkpoint_bytes: bytes,
        base_interval_bytes: 2 * bytes,
        held_back_bytes: bytes,
        ..Tuning::default()
    };
    let mut limits = Limits::default();
    // An evicted session would give a client of a check more faults than its bound allows.
    if check.is_none() {
        limits.sessions = random.pick(&[2, limits.sessions]);
        limits.answer_bytes = random.pick(&[200, limits.answer_bytes]);
    }
    limits.chunk_bytes = (machine_bytes(&inputs.0) / 8).max(200);
    let (old, new) =
        check.map_or_default(|it| (it.old.as_ref().map(|it| it.version), it.new.version));
    let dialect = check.map_or_else(Dialect::of_bytes, |it| it.dialect);
    Ok(World {
        now: 0,
        jumped: 0,
        skew: check.map_or(1000 * MS, |it| it.skew),
        versions: [old.unwrap_or(new), new],
        has_scripts: check.is_some(),
        oracle: SharedOracle::new(Oracle::new(subject.references()?, inputs, (dialect, new))),
        clients: Clients::new(),
        coverage,
        queue: Queue::default(),
        members: (0..MEMBERS).map(|id| Member::new(old.is_some() && id < FOUNDERS)).collect(),
        subject,
        settings: (tuning, limits),
        loss: random.pick(&[2000, 30_000]),
        retired: ReplicaSet::default(),
        changes: BTreeSet::new(),
        last_number: 0,
        random,
    })
}

/// Estimates the size of the final state. The chunk size is derived from it, so that a snapshot has
/// several parts but not thousands.
fn machine_bytes(commands: &[Vec<u8>]) -> usize {
    commands.iter().map(Vec::len).sum::<usize>().min(1 << 20)
}

impl<U: Subject> World<'_, U> {
    fn run(&mut self, mut scripted: Option<&mut Scripted<'_>>) -> Result<(), Violation> {
        (0..FOUNDERS).for_each(|id| self.after((0, 0), Event::Start(id)));
        (0..CLIENTS).for_each(|client| self.after((0, 500 * MS), Event::Attempt(client)));
        for client in 0..scripted.as_ref().map_or(0, |it| it.clients()) {
            self.after((0, 5000 * MS), Event::Step(client));
        }
        self.after((500 * MS, 1000 * MS), Event::Fault);
        while let Some((at, event)) = self.queue.pop().filter(|&(at, _)| at < DURATION_MAX) {
            self.now = at;
            if matches!(event, Event::Fault)
                && self.are_clients_done()
                && self.has_settled()
                && scripted.as_mut().map_or(Ok(true), |it| self.finish(it))?
            {
                return self.clients.check_outcomes(&self.oracle.lock());
            }
            let handled = self.handle(event, scripted.as_deref_mut());
            let followed = scripted.as_mut().map_or(Ok(()), |it| self.follow(it));
            self.oracle.lock().violation.take().map_or(handled.and(followed), Err)?;
        }
        let what =
            if self.has_scripts { "a client did not end" } else { "the cluster did not catch up" };
        Err(Violation::new("LIVENESS", format!("{what} after the faults")))
    }

    fn handle(
        &mut self,
        event: Event,
        scripted: Option<&mut Scripted<'_>>,
    ) -> Result<(), Violation> {
        self.has_scripts = scripted.as_ref().is_some_and(|it| !it.are_done());
        match event {
            Event::Member(id, incarnation, input) => {
                let turn = self.turn(id, incarnation, input);
                return turn.or_else(|error| self.survive(id, error));
            }
            Event::Start(id) => return self.start(id).or_else(|error| self.survive(id, error)),
            Event::Answer(id, outcome) => {
                return match scripted.and_then(|it| Some((it.waiting_for(id)?, it))) {
                    Some((client, it)) => self.on_outcome(it, client, outcome),
                    None => self.on_answer(id, outcome),
                };
            }
            Event::Attempt(client) => self.attempt(client),
            Event::Step(client) => return self.step(scripted.expect("it has steps"), client),
            Event::Fault => {
                scripted.filter(|_| self.has_scripts).map_or(Ok(()), |it| self.pass_time(it))?;
                return self.inject();
            }
            Event::HealNetwork => self.members.iter_mut().for_each(|it| it.side = false),
        }
        Ok(())
    }

    /// Restarts a member that has stopped for an expected reason, and returns any other error.
    fn survive(&mut self, id: u8, error: Violation) -> Result<(), Violation> {
        if error.detail.contains(INTERRUPTED) {
            self.coverage.interrupted_restores += 1;
            self.crash(id)
        } else if error.detail.contains(OUTDATED) && self.members[usize::from(id)].is_old {
            self.upgrade(id)
        } else {
            Err(error)
        }
    }

    fn upgrade(&mut self, id: u8) -> Result<(), Violation> {
        self.members[usize::from(id)].is_old = false;
        self.coverage.upgrades += 1;
        self.crash(id)
    }

    pub(super) fn has_old_member(&self) -> bool {
        self.members.iter().any(|it| it.is_old)
    }

    pub(super) fn position_of_any_member(&mut self) -> usize {
        let running = self.running();
        let id = if running.is_empty() { 0 } else { self.random.pick(&running) };
        self.members[usize::from(id)].position.load(Relaxed)
    }

    /// Returns the time with which a leader stamps a write.
    pub(super) fn stamp(&mut self) -> u64 {
        self.clock().saturating_add(self.random.between(0, self.skew))
    }

    /// Returns the time of the leader's first timer.
    pub(super) fn next_timer(&self) -> Option<u64> {
        let replica = self.members[usize::from(self.leader()?.0)].replica()?;
        replica.state().bookkeeping().timeline().timers().next()
    }

    fn are_clients_done(&self) -> bool {
        self.clients.are_done() && !self.has_scripts
    }

    /// Schedules an event after a random delay within these bounds.
    pub(super) fn after(&mut self, (least, most): (u64, u64), event: Event) {
        self.queue.arrange(self.now + self.random.between(least, most), event);
    }

    /// Schedules an input for the current process of a member.
    pub(super) fn input(&mut self, delay: (u64, u64), id: u8, input: Input) {
        self.after(delay, Event::Member(id, self.members[usize::from(id)].incarnation, input));
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn is_calm(&self) -> bool {
        self.now > FAULTS_END || self.are_clients_done()
    }

    /// Decides at random whether a fault hits a message. `weight` multiplies the probability.
    pub(super) fn is_unlucky(&mut self, weight: u32) -> bool {
        !self.is_calm() && self.random.chance(weight * self.loss)
    }

    /// Returns the members whose processes are running.
    pub(super) fn running(&self) -> Vec<u8> {
        (0..MEMBERS).filter(|&id| self.members[usize::from(id)].process.is_some()).collect()
    }

    /// Returns the leader with the highest term, and its status.
    fn leader(&self) -> Option<(u8, Status)> {
        let all =
            (0..).zip(&self.members).filter_map(|(id, it)| Some((id, it.replica()?.status())));
        all.filter(|(_, it)| it.role == Role::Leader).max_by_key(|(_, it)| it.term)
    }

    /// Returns whether every voter has applied every command, and the last migration.
    fn has_settled(&self) -> bool {
        let position = self.oracle.lock().position();
        let version = self.oracle.lock().effect(position).map_or(0, |it| it.version);
        let is_current = |id: ReplicaId| {
            let member = &self.members[usize::from(id.0)];
            member.process.is_some() && member.position.load(Relaxed) == position
        };
        self.leader().is_some_and(|(_, it)| {
            version == self.versions[1] && it.applied == it.last && it.voters.iter().all(is_current)
        })
    }

    fn start(&mut self, id: u8) -> Result<(), Violation> {
        let member = &mut self.members[usize::from(id)];
        if member.process.is_none() {
            member.start(
                (id, self.now),
                (self.subject, &self.oracle),
                self.settings,
                &mut self.random,
            )?;
            self.coverage.restores += std::mem::take(&mut self.oracle.lock().restores);
            self.input((0, 0), id, Input::Wake);
        }
        Ok(())
    }

    fn inject(&mut self) -> Result<(), Violation> {
        self.after((100 * MS, 900 * MS), Event::Fault);
        let (running, leader) = (self.running(), self.leader());
        if let Some((leader, status)) = leader {
            self.write_what_is_due(leader, status.voters);
        }
        if let Some(id) = (0..FOUNDERS).find(|&id| self.members[usize::from(id)].is_old)
            && (self.is_calm() || self.random.chance(300_000))
        {
            return self.upgrade(id);
        }
        if self.is_calm() || running.is_empty() {
            return Ok(());
        }
        let any = self.random.pick(&running);
        let victim = leader.filter(|_| self.random.chance(400_000)).map_or(any, |(id, _)| id);
        match self.random.below(10) {
            0 => running.into_iter().try_for_each(|id| self.crash(id))?,
            1..=3 => self.crash(victim)?,
            4..=5 => {
                self.members[usize::from(victim)].side = true;
                self.coverage.partitions += 1;
                self.after((200 * MS, 2000 * MS), Event::HealNetwork);
            }
            _ => leader.into_iter().for_each(|(id, status)| self.change_members(id, status.voters)),
        }
        Ok(())
    }

    /// Asks a leader to announce the members' versions, to migrate, and to fire the timers that are due.
    fn write_what_is_due(&mut self, leader: u8, voters: ReplicaSet) {
        let stamp = self.stamp();
        let state =
            self.members[usize::from(leader)].replica().expect("it leads").state().bookkeeping();
        let own =
            |id: ReplicaId| self.versions[usize::from(!self.members[usize::from(id.0)].is_old)];
        let silent = voters.iter().filter(|&id| state.version_of(id.into()) != own(id));
        let mut requests: Vec<_> =
            silent.map(|id| embed::Request::Announce(id.into(), own(id))).collect();
        let reached = voters.iter().map(own).min().filter(|&it| it > state.timeline().version());
        let due = state.timeline().timers().take_while(|&it| it <= stamp).count() as u64;
        requests.extend(reached.map(embed::Request::Migrate));
        requests.extend((due > 0).then_some(embed::Request::Fire(due)));
        for request in requests {
            let command = embed::Request::stamped(&request.encode(), stamp);
            let request = Request::Write { id: RequestId(self.next_number()), command };
            self.input((0, 0), leader, Input::Request(request));
        }
    }

    fn crash(&mut self, id: u8) -> Result<(), Violation> {
        self.members[usize::from(id)].crash(id, self.subject, &mut self.random)?;
        self.coverage.crashes += 1;
        self.after((10 * MS, 1500 * MS), Event::Start(id));
        Ok(())
    }

    /// Adds an unused member if the cluster has three voters, and removes a voter if it has more.
    fn change_members(&mut self, leader: u8, voters: ReplicaSet) {
        let is_unused = |id: &ReplicaId| !voters.contains(*id) && !self.retired.contains(*id);
        let change = if voters.size() > FOUNDERS.into() {
            let id = self.random.pick(&voters.iter().collect::<Vec<_>>());
            self.retired = self.retired.with(id);
            Change::Remove(id)
        } else if let Some(id) = (0..MEMBERS).map(ReplicaId).find(is_unused) {
            self.after((0, 0), Event::Start(id.0));
            Change::Add(id)
        } else {
            return;
        };
        let id = RequestId(self.next_number());
        self.changes.insert(id);
        self.input((0, 0), leader, Input::Request(Request::Change { id, change }));
    }

    /// Runs one turn of a member's driver: passes an input to the host, and carries out the
    /// resulting actions.
    fn turn(&mut self, id: u8, incarnation: u64, input: Input) -> Result<(), Violation> {
        let member = &mut self.members[usize::from(id)];
        let is_current = member.incarnation == incarnation;
        let Some(process) = member.process.as_mut().filter(|_| is_current) else { return Ok(()) };
        let (now, mut actions) = (process.clocks(self.now), Vec::new());
        let host = &mut process.host;
        match input {
            Input::Packet(from, packet) => host.receive(now, from, packet).map_err(failure)?,
            Input::Request(request) => drop(host.request(now, GROUP, request).map_err(failure)?),
            Input::Wake => drop(process.wakes_at.take_if(|at| *at <= self.now)),
            Input::Written => {
                let records = std::mem::take(&mut process.in_flight);
                let records = records.iter().map(|(stream, record)| (*stream, record));
                for (stream, written) in write_groups(&mut process.wal, records).map_err(failure)? {
                    host.durable(now, stream, written).map_err(failure)?;
                }
            }
            Input::Task(number) => {
                let task = process.tasks.remove(&number).expect("a task runs once");
                host.complete(now, task.run(&process.wal.reader())).map_err(failure)?;
            }
            Input::Job(number) => {
                process.jobs.remove(&number).expect("a job runs once")();
                host.repeat_pending(GROUP);
            }
        }
        // A time slice may end anywhere.
        host.work(now, || !self.random.chance(100_000)).map_err(failure)?;
        host.take_actions(now, &mut actions).map_err(failure)?;
        self.coverage.transfers += std::mem::take(&mut self.oracle.lock().restores);
        self.coverage.restores += std::mem::take(&mut self.oracle.lock().reopens);
        actions.into_iter().try_for_each(|action| self.carry_out(id, action))?;
        self.schedule_jobs(id);
        self.schedule(id);
        Ok(())
    }

    fn carry_out(&mut self, id: u8, action: HostAction) -> Result<(), Violation> {
        let number = self.next_number();
        let Some(process) = &mut self.members[usize::from(id)].process else { return Ok(()) };
        match action {
            HostAction::Send { to, packet } => self.send(id, to, &packet),
            HostAction::Log { stream, record } => process.queued.push((stream, record)),
            HostAction::TrimLog { below } => {
                process.wal.trimmer().trim(below).map_err(failure)?;
            }
            HostAction::Run(task) => {
                process.tasks.insert(number, task);
                self.input((0, 40 * MS), id, Input::Task(number));
            }
            HostAction::Reply { id, outcome, .. } if self.changes.remove(&id) => {
                self.coverage.membership_changes += u64::from(matches!(outcome, Outcome::Done(_)));
            }
            HostAction::Reply { id, outcome, .. } => {
                if !self.is_unlucky(3) {
                    self.after((200, 2 * MS), Event::Answer(id, outcome));
                }
            }
            HostAction::Halted { invariant, .. } => return Err(failure(invariant)),
            HostAction::Assigned { .. } | HostAction::Changed { .. } | _ => {}
        }
        Ok(())
    }

    fn send(&mut self, from: u8, to: NodeId, packet: &Packet) {
        let to = to.configured().expect("members have small ids").0;
        let side = |id: u8| self.members[usize::from(id)].side;
        if side(from) != side(to) || self.is_unlucky(1) {
            return;
        }
        for _ in 0..=u8::from(self.is_unlucky(1)) {
            let most = if self.is_unlucky(1) { 400 * MS } else { 300 };
            self.input((200, most), to, Input::Packet(NodeId(from.into()), packet.clone()));
        }
    }

    fn schedule_jobs(&mut self, id: u8) {
        let member = &self.members[usize::from(id)];
        for job in member.process.as_ref().map_or_default(|it| it.new_jobs.take()) {
            let number = self.next_number();
            self.members[usize::from(id)]
                .process
                .as_mut()
                .expect("it runs")
                .jobs
                .insert(number, job);
            let most = self.random.pick(&[MS, MS, MS, 40 * MS]);
            self.input((0, most), id, Input::Job(number));
        }
    }

    /// Starts the next log write, and schedules a wake-up for the member's next deadline.
    fn schedule(&mut self, id: u8) {
        let now = self.now;
        let Some(process) = &mut self.members[usize::from(id)].process else { return };
        let writes = process.in_flight.is_empty() && !process.queued.is_empty();
        if writes {
            process.in_flight = std::mem::take(&mut process.queued);
        }
        let deadline =
            process.host.next_deadline().map(|at| (process.started + at.0).max(now + 10));
        if let Some(at) = deadline.filter(|&it| process.wakes_at.is_none_or(|wakes| it < wakes)) {
            process.wakes_at = Some(at);
            self.input((at - now, at - now), id, Input::Wake);
        }
        if writes {
            self.input((100, 3 * MS), id, Input::Written);
        }
    }
}
