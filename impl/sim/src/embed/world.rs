//! The event loop and the fault injection. The loop drives each member's host as a real node does.

use super::Coverage;
use super::client::{CLIENTS, Clients};
use super::member::{FOUNDERS, MEMBERS, Member, failure};
use super::on_disk::INTERRUPTED;
use super::oracle::{Oracle, SharedOracle};
use super::subject::Subject;
use crate::conditions::MS;
use crate::queue::Queue;
use crate::random::Random;
use crate::violation::Violation;
use ringleader_core::group::Change;
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::NodeId;
use ringleader_replica::embed::{self, GROUP, Limits};
use ringleader_replica::group_commit::write_groups;
use ringleader_replica::host::HostAction;
use ringleader_replica::{Event as Request, Outcome, Role, Status, Tuning};
use ringleader_wire::Command;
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
    /// A client receives the outcome of an attempt. A timeout is delivered as an unknown outcome.
    Answer(RequestId, Outcome),
    Fault,
    HealNetwork,
}

pub(super) struct World<'a, U: Subject> {
    pub(super) now: u64,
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

pub(super) fn run(
    seed: u64,
    subject: &impl Subject,
    inputs: (Vec<Vec<u8>>, Vec<Vec<u8>>),
    coverage: &mut Coverage,
) -> Result<(), Violation> {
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
    limits.sessions = random.pick(&[2, limits.sessions]);
    limits.answer_bytes = random.pick(&[200, limits.answer_bytes]);
    limits.chunk_bytes = (machine_bytes(&inputs.0) / 8).max(200);
    let mut world = World {
        now: 0,
        oracle: SharedOracle::new(Oracle::new(subject.references()?, inputs)),
        clients: Clients::new(),
        coverage,
        queue: Queue::default(),
        members: (0..MEMBERS).map(|_| Member::new()).collect(),
        subject,
        settings: (tuning, limits),
        loss: random.pick(&[2000, 30_000]),
        retired: ReplicaSet::default(),
        changes: BTreeSet::new(),
        last_number: 0,
        random,
    };
    world.run()
}

/// Stamps a write as a leader would whose clock is up to a second ahead.
pub(super) fn stamped(request: &Command, now: u64, random: &mut Random) -> Command {
    const START: u64 = 1_800_000_000_000 * MS;
    embed::Request::stamped(request, START + now + random.below(1000 * MS))
}

/// Estimates the size of the final state. The chunk size is derived from it, so that a snapshot has
/// several parts but not thousands.
fn machine_bytes(commands: &[Vec<u8>]) -> usize {
    commands.iter().map(Vec::len).sum::<usize>().min(1 << 20)
}

impl<U: Subject> World<'_, U> {
    fn run(&mut self) -> Result<(), Violation> {
        (0..FOUNDERS).for_each(|id| self.after((0, 0), Event::Start(id)));
        (0..CLIENTS).for_each(|client| self.after((0, 500 * MS), Event::Attempt(client)));
        self.after((500 * MS, 1000 * MS), Event::Fault);
        while let Some((at, event)) = self.queue.pop().filter(|&(at, _)| at < DURATION_MAX) {
            self.now = at;
            if matches!(event, Event::Fault) && self.clients.are_done() && self.has_settled() {
                return self.clients.check_outcomes(&self.oracle.lock());
            }
            let handled = self.handle(event);
            self.oracle.lock().violation.take().map_or(handled, Err)?;
        }
        Err(Violation::new("LIVENESS", "the cluster did not catch up after its faults".to_owned()))
    }

    fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Member(id, incarnation, input) => match self.turn(id, incarnation, input) {
                Err(error) if error.detail.contains(INTERRUPTED) => {
                    self.coverage.interrupted_restores += 1;
                    return self.crash(id);
                }
                result => return result,
            },
            Event::Start(id) => return self.start(id),
            Event::Answer(id, outcome) => return self.on_answer(id, outcome),
            Event::Attempt(client) => self.attempt(client),
            Event::Fault => return self.inject(),
            Event::HealNetwork => self.members.iter_mut().for_each(|it| it.side = false),
        }
        Ok(())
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

    fn is_calm(&self) -> bool {
        self.now > FAULTS_END || self.clients.are_done()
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

    /// Returns whether every voter has applied every command.
    fn has_settled(&self) -> bool {
        let position = self.oracle.lock().position();
        let is_current = |id: ReplicaId| {
            let member = &self.members[usize::from(id.0)];
            member.process.is_some() && member.position.load(Relaxed) == position
        };
        self.leader()
            .is_some_and(|(_, it)| it.applied == it.last && it.voters.iter().all(is_current))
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
        if self.is_calm() || running.is_empty() {
            return Ok(());
        }
        if let Some((leader, _)) = leader {
            self.fire_timers(leader);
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

    /// Asks a leader to fire the timers that are due, if the machine has set any.
    fn fire_timers(&mut self, leader: u8) {
        let count = {
            let oracle = self.oracle.lock();
            oracle.positions[oracle.sent..].iter().filter(|it| it.is_none()).count() as u64
        };
        if count > 0 {
            let command =
                stamped(&embed::Request::Fire(count).encode(), self.now, &mut self.random);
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
