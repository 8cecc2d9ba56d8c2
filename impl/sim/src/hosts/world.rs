//! The event loop: it drives each node's host as the server does, and carries mail between nodes.

use super::client::Client;
use super::control::ControlMail;
use super::node::{Node, Running, storage_failed};
use super::setup::{CLIENTS, Setup};
use super::table;
use super::tasks::{Ask, Owner, Reply, Tasks};
use crate::oracle::Violation;
use crate::plan::MS;
use crate::queue::Queue;
use crate::random::Random;
use ringleader_core::host::{GroupId, NodeId};
use ringleader_core::ids::{RequestId, Term};
use ringleader_replica::group_commit::write_groups;
use ringleader_replica::host::{HostAction, TaskKind};
use ringleader_wire::packet::Packet;
use std::collections::BTreeMap;

/// No run takes this long unless it is stuck.
const DURATION_MAX: u64 = 600_000 * MS;

/// What travels to a node.
#[derive(Clone, Debug)]
pub(super) enum Mail {
    Packet(NodeId, Packet),
    Control(ControlMail),
    Client(Ask),
}

/// What happens to one process.
#[derive(Debug)]
pub(super) enum Input {
    Mail(Mail),
    Wake,
    /// The log write in flight ends.
    Written,
    /// A disk task runs, or its result arrives.
    Task(u64),
    /// The agent reports, and the planner plans.
    Tick,
}

#[derive(Debug)]
pub(super) enum Event {
    /// For the node at this position, if its process is still that incarnation.
    Node(usize, u64, Input),
    /// A task's request is answered, or its timer ends.
    Resume(RequestId, Reply),
    Fault,
    /// All nodes lose power just after a fork.
    OutageAfterFork,
    Start(usize),
    HealNetwork,
    /// Looks whether the cluster has settled.
    Poll,
}

pub(super) struct World {
    pub(super) setup: Setup,
    pub(super) now: u64,
    pub(super) queue: Queue<Event>,
    pub(super) nodes: Vec<Node>,
    pub(super) tasks: Tasks,
    pub(super) random: Random,
    /// The leader of each term of each group, and its incarnation: a node that restarts must win a new term.
    pub(super) leaders: BTreeMap<(GroupId, Term), (NodeId, u64)>,
    pub(super) counts: BTreeMap<&'static str, u64>,
    /// Since when no fault is injected.
    pub(super) calm_since: Option<u64>,
    /// The last number of a task or of a node's own request.
    pub(super) last_number: u64,
    log: Option<fn(&str)>,
}

impl World {
    pub(super) fn new(setup: Setup, log: Option<fn(&str)>) -> Self {
        let seed = setup.seed;
        Self {
            now: 0,
            queue: Queue::default(),
            nodes: (0..setup.nodes as u64).map(|number| Node::new(seed, number)).collect(),
            tasks: Tasks::new(Random::fork(seed, 2), setup.operations),
            random: Random::fork(seed, 1),
            leaders: BTreeMap::new(),
            counts: BTreeMap::new(),
            calm_since: None,
            last_number: 0,
            log,
            setup,
        }
    }

    pub(super) fn run(&mut self) -> Result<(), Violation> {
        self.log(|world| format!("{:?}", world.setup));
        for at in 0..self.nodes.len() {
            let joins = if self.nodes[at].id.configured().is_some() { 0 } else { 3000 * MS };
            self.after((0, joins), Event::Start(at));
        }
        for number in 0..CLIENTS {
            self.spawn(Owner::Client, self.client(number).run())?;
        }
        self.after((self.setup.first_fault, self.setup.first_fault + 1000 * MS), Event::Fault);
        while let Some((at, event)) = self.queue.next().filter(|&(at, _)| at < DURATION_MAX) {
            self.now = at;
            match event {
                Event::Node(at, incarnation, input) => self.turn(at, incarnation, input)?,
                Event::Resume(id, reply) => self.resume(id, reply)?,
                Event::Fault => self.inject(),
                Event::OutageAfterFork => self.outage_after_fork(),
                Event::Start(at) => self.start(at)?,
                Event::HealNetwork => self.nodes.iter_mut().for_each(|node| node.side = false),
                Event::Poll if self.has_settled()? => return self.check_end(),
                Event::Poll => self.after((500 * MS, 500 * MS), Event::Poll),
            }
        }
        Err(Violation::new("LIVENESS", "the clients never finished".to_owned()))
    }

    pub(super) fn client(&self, number: u64) -> Client {
        Client::new(number, table::schema(&self.setup), self.tasks.handle.clone())
    }

    /// Schedules an event after a random delay within these bounds.
    pub(super) fn after(&mut self, (least, most): (u64, u64), event: Event) {
        self.queue.arrange(self.now + self.random.between(least, most), event);
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn log(&self, line: impl FnOnce(&Self) -> String) {
        if let Some(log) = self.log {
            log(&format!("{:>9} us  {}", self.now, line(self)));
        }
    }

    pub(super) fn position(&self, id: NodeId) -> Option<usize> {
        self.nodes.iter().position(|node| node.id == id)
    }

    /// Sends mail from the node at position `from`. It may be lost, duplicated and overtaken.
    pub(super) fn send(&mut self, from: usize, to: NodeId, mail: &Mail) {
        let Some(to) = self.position(to) else { return };
        let loss = if self.calm_since.is_none() { self.setup.loss } else { 0 };
        if self.nodes[from].side != self.nodes[to].side || self.random.chance(loss) {
            return;
        }
        for _ in 0..=u8::from(self.random.chance(loss)) {
            let most = if self.random.chance(loss) { 400 * MS } else { 300 };
            self.input((200, most), to, Input::Mail(mail.clone()));
        }
    }

    /// Schedules an input for the present process of a node.
    pub(super) fn input(&mut self, delay: (u64, u64), at: usize, input: Input) {
        self.after(delay, Event::Node(at, self.nodes[at].incarnation, input));
    }

    fn start(&mut self, at: usize) -> Result<(), Violation> {
        let peers: Vec<NodeId> = self.nodes.iter().map(|node| node.id).collect();
        if self.nodes[at].process.is_none() && !self.nodes[at].is_lost {
            self.log(|_| format!("node {} starts", peers[at]));
            self.nodes[at].start(self.now, &self.setup, &peers)?;
            self.input((0, 0), at, Input::Tick);
        }
        Ok(())
    }

    /// One turn of a node's driver.
    fn turn(&mut self, at: usize, incarnation: u64, input: Input) -> Result<(), Violation> {
        let node = &self.nodes[at];
        if node.incarnation != incarnation || node.process.is_none() {
            return Ok(());
        }
        if self.now < node.paused_until {
            self.queue.arrange(node.paused_until, Event::Node(at, incarnation, input));
            return Ok(());
        }
        self.take_input(at, input)?;
        let node = &mut self.nodes[at];
        let now = node.clocks(self.now);
        let Some(process) = &mut node.process else { return Ok(()) };
        let mut actions = Vec::new();
        // A time slice may end anywhere.
        let worked = process.host.work(now, || !node.random.chance(100_000));
        worked
            .and_then(|_| process.host.take_actions(now, &mut actions))
            .map_err(storage_failed)?;
        for action in actions {
            self.carry_out(at, action)?;
        }
        self.schedule(at);
        Ok(())
    }

    fn take_input(&mut self, at: usize, input: Input) -> Result<(), Violation> {
        let now = self.nodes[at].clocks(self.now);
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        match input {
            Input::Mail(Mail::Packet(from, packet)) => {
                process.host.receive(now, from, packet).map_err(storage_failed)?;
            }
            Input::Mail(Mail::Control(mail)) => self.on_control_mail(at, mail)?,
            Input::Mail(Mail::Client(ask)) => self.on_ask(at, ask)?,
            Input::Tick => self.on_tick(at)?,
            Input::Wake => drop(process.wakes_at.take_if(|wakes| *wakes <= self.now)),
            Input::Written => {
                let records = std::mem::take(&mut process.in_flight);
                let records = records.iter().map(|(stream, record)| (*stream, record));
                let written = write_groups(&mut process.wal, records).map_err(storage_failed)?;
                for (stream, written) in written {
                    process.host.durable(now, stream, written).map_err(storage_failed)?;
                }
            }
            Input::Task(number) => match process.tasks.remove(&number) {
                Some(Running::Queued(task)) => {
                    let done = task.run(&process.wal.reader());
                    process.tasks.insert(number, Running::Finished(done));
                    self.input((0, 2 * MS), at, Input::Task(number));
                }
                Some(Running::Finished(done)) => {
                    process.host.complete(now, done).map_err(storage_failed)?;
                }
                None => {}
            },
        }
        Ok(())
    }

    fn carry_out(&mut self, at: usize, action: HostAction) -> Result<(), Violation> {
        let (id, is_slow) = (self.nodes[at].id, self.now < self.nodes[at].slow_until);
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        match action {
            HostAction::Send { to, packet } => {
                if let Some(ringleader_core::group::Message::SnapshotPart { .. }) = packet.message()
                {
                    self.count("snapshot parts");
                }
                self.send(at, to, &Mail::Packet(id, packet));
            }
            HostAction::Log { stream, record } => {
                let is_copy = record.bytes.starts_with(&[3, 1]);
                process.queued.push((stream, record));
                if is_copy {
                    self.count("log copies");
                }
            }
            HostAction::TrimLog { below } => {
                process.wal.trimmer().trim(below).map_err(storage_failed)?;
            }
            HostAction::Run(task) => {
                let (name, most) = match task.kind() {
                    TaskKind::Fetch => ("fetches", 3 * MS),
                    TaskKind::LogRead => ("log reads", 10 * MS),
                    TaskKind::Flush | TaskKind::Compact | _ => ("flushes", self.setup.flush_max),
                };
                self.last_number += 1;
                process.tasks.insert(self.last_number, Running::Queued(task));
                let delay = (0, if is_slow { most + 1000 * MS } else { most });
                self.input(delay, at, Input::Task(self.last_number));
                self.count(name);
            }
            HostAction::Reply { group, id, outcome } => {
                if !self.on_control_reply(at, group, id, &outcome) {
                    self.on_reply(at, id, outcome);
                }
            }
            HostAction::Changed { group } => self.check_leader(at, group)?,
            HostAction::Halted { group, invariant } => {
                return Err(Violation::new(
                    "HALT",
                    format!("node {id}, group {group}: {invariant}"),
                ));
            }
            HostAction::Assigned { .. } | _ => {}
        }
        Ok(())
    }

    /// Starts the next log write, and sets the node's alarm.
    fn schedule(&mut self, at: usize) {
        let (started, now) = (self.nodes[at].started, self.now);
        let Some(process) = &mut self.nodes[at].process else { return };
        let writes = process.in_flight.is_empty() && !process.queued.is_empty();
        if writes {
            process.in_flight = std::mem::take(&mut process.queued);
        }
        let deadline = process.host.next_deadline().map(|at| (started + at.0).max(now + 10));
        let earlier = deadline.filter(|&it| process.wakes_at.is_none_or(|wakes| it < wakes));
        if let Some(deadline) = earlier {
            process.wakes_at = Some(deadline);
            self.input((deadline - now, deadline - now), at, Input::Wake);
        }
        if writes {
            self.input((100, 3 * MS), at, Input::Written);
        }
    }
}
