//! One run: nodes, network and clients on one event queue and one thread.
//!
//! A run has three phases. In *Faults*, the planned faults are injected while clients work. In
//! *Quorum*, only a majority of the nodes is healed, and clients must be served within a time
//! limit. In *Scan*, every item is read. The reads, the client history and the replicas' data must
//! then agree.

use super::client::{self, Client, Ended, History, Next, REQUEST_TIMEOUT, named_by, request_id};
use super::events::{Scheduled, Slots};
use super::node::{Damage, ELECTION_TIMEOUT, Node};
use super::operator::Operator;
use super::oracle::Oracle;
use super::plan::{MS, OperationKind, Plan};
use super::report::Report;
use super::trace::Recorder;
use crate::describe::describe_message;
use crate::digest::Digest;
use crate::fault::{FaultCounts, FaultKind};
use crate::network::{Envelope, Network};
use crate::queue::Queue;
use crate::random::Random;
use crate::violation::Violation;
use ringleader_core::group::{Group, Message};
use ringleader_core::ids::RequestId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::{Event, Outcome};
use std::hash::Hash;

/// A run with more events than this counts as stuck. With 600 operations, most have about 9,000.
const EVENTS_MAX: u64 = 500_000;
/// The additional events allowed per operation.
const EVENTS_PER_OPERATION_MAX: u64 = 500;

/// The time within which clients must be served after healing. It allows for an isolated leader to
/// notice, for clients to time out once or twice, and for a few elections to fail.
const HEALED_MAX: u64 = 50 * ELECTION_TIMEOUT;

/// How often the run checks whether the current phase is over.
const POLL_INTERVAL: u64 = 50 * MS;

/// The number of operations per client in the *Quorum* phase, where they must succeed.
const HEALED_OPERATIONS: u64 = 3;

/// The number of events between comparisons of the nodes' whole logs.
const GROUP_CHECK_EVERY: u64 = 8_192;

/// The client id under which the table is created.
pub(crate) const MAKER: u8 = 255;
/// The client id of transfers and membership changes.
pub(crate) const OPERATOR: u8 = 254;

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Faults,
    /// A quorum has been healed. All operations from history record `first` on must succeed.
    Quorum {
        first: usize,
        deadline: u64,
    },
    /// Clients read all items. As in `Quorum`, all operations from history record `first` on must
    /// succeed.
    Scan {
        first: usize,
        deadline: u64,
    },
    /// Clients send no more requests.
    Settling {
        until: u64,
        /// The total number of entries that the nodes had applied when this phase began.
        applied: u64,
    },
    Over,
}

/// A run under way.
pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) now: u64,
    pub(crate) queue: Queue<Scheduled>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) network: Network,
    pub(crate) envelopes: Slots<Envelope>,
    answers: Slots<(u8, u32, Outcome)>,
    pub(crate) clients: Vec<Client>,
    pub(crate) history: History,
    pub(crate) oracle: Oracle,
    pub(crate) counts: FaultCounts,
    pub(crate) phase: Phase,
    /// The nodes that clients send to.
    pub(crate) reachable: Vec<u8>,
    pub(crate) operator: Operator,
    /// How often a log was trimmed.
    pub(crate) trims: u64,
    /// How often a candidate received entries that it had pulled.
    pulls: u64,
    /// Whether the table has been created.
    table_made: bool,
    asked_by_us: u32,
    pub(crate) digest: Digest,
    pub(crate) events: u64,
    pub(crate) steps: u64,
    pub(crate) random: Random,
    pub(crate) recorder: Option<Recorder>,
}

impl World {
    pub(crate) fn new(plan: &Plan, recorder: Option<Recorder>) -> Self {
        let (seed, nodes) = (plan.seed, plan.nodes + plan.spares);
        Self {
            now: 0,
            queue: Queue::default(),
            nodes: (0..nodes).map(|number| Node::new(plan, number)).collect(),
            network: Network::new(seed, nodes, plan.network),
            envelopes: Slots::default(),
            answers: Slots::default(),
            clients: (0..plan.clients).map(|id| Client::new(seed, id)).collect(),
            history: History::new(plan.keys),
            oracle: Oracle::new(ReplicaSet::first(plan.nodes)),
            counts: FaultCounts::default(),
            phase: Phase::Faults,
            reachable: (0..plan.nodes).collect(),
            operator: Operator::default(),
            trims: 0,
            pulls: 0,
            table_made: false,
            asked_by_us: 0,
            digest: Digest::new(),
            events: 0,
            steps: 0,
            random: Random::fork(seed, 2),
            recorder,
            plan: plan.clone(),
        }
    }

    /// Runs to the end, or to the first violation.
    pub(crate) fn run(&mut self) -> Result<(), Violation> {
        self.begin()?;
        while let Some((at, what)) = self.queue.pop() {
            self.now = at;
            self.events += 1;
            self.happen(what)?;
            if self.events.is_multiple_of(GROUP_CHECK_EVERY) {
                self.oracle.check_group(&self.nodes)?;
            }
            if self.phase == Phase::Over {
                break;
            }
            let most = EVENTS_MAX + self.plan.operations.len() as u64 * EVENTS_PER_OPERATION_MAX;
            if self.events > most {
                let detail = format!("{most} events, and {:?}", self.phase);
                return Err(Violation::new("END", detail));
            }
        }
        self.check_end()
    }

    fn begin(&mut self) -> Result<(), Violation> {
        for node in 0..usize::from(self.plan.nodes) {
            self.start(node)?;
        }
        for (number, planned) in (0..).zip(&self.plan.faults) {
            self.queue.arrange(planned.at, Scheduled::Fault { number });
        }
        for client in &mut self.clients {
            let id = client.id;
            let own = self.plan.operations.iter().filter(move |it| it.client == id);
            client.give(own.map(|it| (it.at, it.key, it.kind)));
        }
        for client in 0..self.clients.len() {
            self.arrange_client(client);
        }
        self.queue.arrange(POLL_INTERVAL, Scheduled::Poll);
        Ok(())
    }

    fn happen(&mut self, what: Scheduled) -> Result<(), Violation> {
        self.digest.add(self.now);
        match what {
            Scheduled::Arrives { slot } => self.arrive(slot),
            Scheduled::Resumes { node, incarnation } => {
                self.digest.add(1 << 8 | u64::from(node));
                let at = usize::from(node);
                if let Some(process) = self.process_of(at, incarnation) {
                    process.resume_scheduled = false;
                    return self.turn(at);
                }
                Ok(())
            }
            Scheduled::Wakes { node, incarnation } => {
                self.digest.add(2 << 8 | u64::from(node));
                let (at, now) = (usize::from(node), self.now);
                if let Some(process) = self.process_of(at, incarnation) {
                    // Ignore this wake-up if an earlier one has replaced it.
                    if process.wakes_at == Some(now) {
                        process.wakes_at = None;
                        return self.turn(at);
                    }
                }
                Ok(())
            }
            Scheduled::Written { node, incarnation } => {
                self.digest.add(3 << 8 | u64::from(node));
                self.written(usize::from(node), incarnation)
            }
            Scheduled::Asks { client, attempt } => {
                self.digest.add(4 << 8 | u64::from(client));
                self.ask(usize::from(client), attempt);
                Ok(())
            }
            Scheduled::Asked { client, attempt, node } => {
                self.digest.add(5 << 8 | u64::from(client));
                self.asked(client, attempt, usize::from(node))
            }
            Scheduled::Answered { slot } => {
                let (client, attempt, outcome) = self.answers.take(slot);
                self.digest.add(6 << 8 | u64::from(client));
                self.answered(client, attempt, &outcome)
            }
            Scheduled::TimesOut { client, attempt } => {
                if self.clients[usize::from(client)].attempt == attempt {
                    self.answered(client, attempt, &Outcome::Unknown)?;
                }
                Ok(())
            }
            Scheduled::Fault { number } => {
                self.digest.add(7 << 8);
                self.begin_fault(number)
            }
            Scheduled::Ends { number } => {
                self.digest.add(8 << 8);
                self.end_fault(number)
            }
            Scheduled::Starts { node } => {
                let at = usize::from(node);
                let node = &self.nodes[at];
                if node.process.is_none() && node.is_here() && self.is_wanted(at) {
                    self.start(at)?;
                }
                Ok(())
            }
            Scheduled::Poll => self.look(),
        }
    }

    /// Returns whether a node that is down should restart. After healing, only the nodes of the
    /// quorum restart.
    fn is_wanted(&self, at: usize) -> bool {
        self.phase == Phase::Faults || self.reachable.iter().any(|&it| usize::from(it) == at)
    }

    fn arrive(&mut self, slot: u32) -> Result<(), Violation> {
        let Envelope { from, to, message } = self.envelopes.take(slot);
        message.hash(&mut self.digest);
        let at = usize::from(to.0);
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        if let Some(recorder) = &mut self.recorder {
            let (what, is_routine) = describe_message(&message);
            recorder.step(to.0, Some(from.0), what, is_routine);
        }
        self.pulls += u64::from(matches!(message, Message::Pulled { .. }));
        process.inbox.push_back(Event::Receive { from, message });
        self.turn(at)
    }

    /// Hands a message to the network.
    pub(crate) fn send(&mut self, envelope: Envelope) -> Result<(), Violation> {
        let [first, second] = self.network.send(self.now, &envelope, &mut self.counts)?;
        if let Some(at) = second {
            let slot = self.envelopes.put(envelope.clone());
            self.queue.arrange(at, Scheduled::Arrives { slot });
        }
        if let Some(at) = first {
            let slot = self.envelopes.put(envelope);
            self.queue.arrange(at, Scheduled::Arrives { slot });
        }
        Ok(())
    }

    /// Schedules a client's next operation, if it has one to start.
    fn arrange_client(&mut self, at: usize) {
        let client = &self.clients[at];
        if let Next::Asks(when) = client.next(self.now) {
            let what = Scheduled::Asks { client: client.id, attempt: client.attempt };
            self.queue.arrange(when, what);
        }
    }

    fn ask(&mut self, at: usize, attempt: u32) {
        if self.clients[at].attempt != attempt {
            return;
        }
        let id = self.clients[at].id;
        if !self.table_made {
            let what = Scheduled::Asks { client: id, attempt };
            self.queue.arrange(self.now + 20 * MS, what);
            return;
        }
        let client = &mut self.clients[at];
        let Some(node) = client.ask(self.now, &self.reachable, &mut self.history) else { return };
        let attempt = client.attempt;
        let delay = 30 + self.random.below(300);
        self.queue.arrange(self.now + delay, Scheduled::Asked { client: id, attempt, node });
        let gives_up = Scheduled::TimesOut { client: id, attempt };
        self.queue.arrange_in_order(self.now + REQUEST_TIMEOUT, gives_up);
    }

    fn asked(&mut self, client: u8, attempt: u32, at: usize) -> Result<(), Violation> {
        let asking = &self.clients[usize::from(client)];
        let Some(event) = asking.request(attempt) else { return Ok(()) };
        let node = &mut self.nodes[at];
        let Some(process) = &mut node.process else {
            // The node is down, so the request has no effect.
            self.answer(client, attempt, Outcome::NotLeader { leader: None });
            return Ok(());
        };
        if let Some(recorder) = &mut self.recorder {
            recorder.step(node.id.0, None, asking.describe(&self.history), false);
        }
        process.inbox.push_back(event);
        self.turn(at)
    }

    /// Schedules the delivery of an answer to a client.
    pub(crate) fn answer(&mut self, client: u8, attempt: u32, outcome: Outcome) {
        let slot = self.answers.put((client, attempt, outcome));
        let delay = 30 + self.random.below(300);
        self.queue.arrange(self.now + delay, Scheduled::Answered { slot });
    }

    fn answered(&mut self, id: u8, attempt: u32, outcome: &Outcome) -> Result<(), Violation> {
        match id {
            MAKER => {
                self.table_made |= matches!(outcome, Outcome::Done(_));
                return Ok(());
            }
            OPERATOR => return Ok(()),
            _ => {}
        }
        let client = &mut self.clients[usize::from(id)];
        let (now, nodes) = (self.now, &self.reachable);
        let next = client.hear(now, attempt, outcome, nodes, &mut self.history)?;
        let attempt = client.attempt;
        if let Next::Asks(when) = next {
            self.queue.arrange(when, Scheduled::Asks { client: id, attempt });
        }
        Ok(())
    }

    /// Gives an unknown outcome to every client that waits for a node whose process has ended.
    pub(crate) fn break_connections(&mut self, at: usize) {
        let node = self.nodes[at].id.0;
        for client in 0..self.clients.len() {
            if let Some(attempt) = self.clients[client].waits_for(node) {
                self.answer(self.clients[client].id, attempt, Outcome::Unknown);
            }
        }
    }

    fn look(&mut self) -> Result<(), Violation> {
        self.queue.arrange(self.now + POLL_INTERVAL, Scheduled::Poll);
        if !self.table_made {
            return self.make_table();
        }
        let idle = self.clients.iter().all(Client::is_idle);
        match self.phase {
            Phase::Faults if idle => self.heal(),
            Phase::Faults => self.operate(),
            Phase::Quorum { deadline, .. } | Phase::Scan { deadline, .. }
                if self.now > deadline =>
            {
                self.oracle.check_group(&self.nodes)?;
                let all: Vec<_> = self.nodes.iter().map(Node::describe).collect();
                Err(Violation::new(
                    "LIVENESS",
                    format!(
                        "nodes {:?} are healed and have not served all clients within {} s: {}",
                        self.reachable,
                        HEALED_MAX / (1000 * MS),
                        all.join("; ")
                    ),
                ))
            }
            Phase::Quorum { first, deadline } if idle => {
                if self.all_done(first) {
                    let first = self.history.records.len();
                    self.phase = Phase::Scan { first, deadline };
                    self.ask_for_all_items();
                } else {
                    let first = self.history.records.len();
                    self.phase = Phase::Quorum { first, deadline };
                    self.ask_healed();
                }
                Ok(())
            }
            Phase::Scan { first, deadline } if idle => {
                if self.all_done(first) {
                    self.phase = self.settling();
                } else {
                    let first = self.history.records.len();
                    self.phase = Phase::Scan { first, deadline };
                    self.ask_for_all_items();
                }
                Ok(())
            }
            Phase::Settling { .. } if self.is_change_in_progress() => {
                self.phase = self.settling();
                Ok(())
            }
            Phase::Settling { until, applied } if self.now >= until => {
                // Keep waiting while a node is still catching up. A node that gets one entry at a
                // time needs a long time for a long log.
                let catches_up = self.somebody_lags() && self.applied() > applied;
                self.phase = if catches_up { self.settling() } else { Phase::Over };
                Ok(())
            }
            Phase::Quorum { .. } | Phase::Scan { .. } | Phase::Settling { .. } | Phase::Over => {
                Ok(())
            }
        }
    }

    fn settling(&self) -> Phase {
        Phase::Settling { until: self.now + 2 * ELECTION_TIMEOUT, applied: self.applied() }
    }

    fn applied(&self) -> u64 {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        processes.map(|process| process.progress().0).sum()
    }

    /// Returns whether a healed node has entries that it has not yet applied.
    fn somebody_lags(&self) -> bool {
        let healed = self.nodes.iter().filter(|node| self.reachable.contains(&node.id.0));
        healed.filter_map(|node| node.process.as_ref()).any(|process| !process.progress().1)
    }

    fn all_done(&self, first: usize) -> bool {
        self.history.records[first..].iter().all(|it| it.ended == Ended::Done)
    }

    /// Asks the leader to create the table, which may exist already.
    fn make_table(&mut self) -> Result<(), Violation> {
        if self.now > HEALED_MAX && self.phase == Phase::Faults {
            // Early faults can prevent the creation of the table. In that case, end the faults and
            // try again.
            self.clients.iter_mut().for_each(Client::forget_plans);
            self.heal()?;
        }
        let Some(at) = self.leader() else { return Ok(()) };
        let command = self.history.workload.create_table();
        self.ask_node(at, MAKER, |id| Event::Write { id, command })
    }

    /// Passes a request from the simulation itself, not from a client, to a node.
    pub(crate) fn ask_node(
        &mut self,
        at: usize,
        by: u8,
        event: impl FnOnce(RequestId) -> Event,
    ) -> Result<(), Violation> {
        self.asked_by_us += 1;
        if let Some(process) = &mut self.nodes[at].process {
            process.inbox.push_back(event(request_id(by, self.asked_by_us)));
        }
        self.turn(at)
    }

    /// Returns the running leader with the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |node: &&Node| node.group().is_some_and(Group::is_leader);
        let term = |node: &&Node| node.group().map(Group::term);
        let leader = self.nodes.iter().filter(leads).max_by_key(term)?;
        Some(usize::from(leader.id.0))
    }

    /// Ends the faults for a majority of the nodes. The other nodes stay cut off for the rest of
    /// the run.
    fn heal(&mut self) -> Result<(), Violation> {
        self.oracle.check_group(&self.nodes)?;
        self.withdraw_changes();
        let quorum = self.choose_quorum();
        self.network.heal();
        let side = quorum.iter().fold(0, |side, &node| side | 1 << node);
        self.network.cut(side, true);
        let first = self.history.records.len();
        self.phase = Phase::Quorum { first, deadline: self.now + HEALED_MAX };
        self.reachable = quorum;
        for at in 0..self.nodes.len() {
            if self.is_wanted(at) {
                self.heal_node(at)?;
            } else if self.random.chance(500_000) && self.nodes[at].process.is_some() {
                self.nodes[at].end();
                self.break_connections(at);
            }
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.step(self.reachable[0], None, format!("healed: {:?}", self.reachable), false);
        }
        self.ask_healed();
        Ok(())
    }

    fn heal_node(&mut self, at: usize) -> Result<(), Violation> {
        let now = self.now;
        let node = &mut self.nodes[at];
        node.lift_disk_faults();
        node.slow = (0, 0);
        node.damage = Damage::Nothing;
        let was_paused = node.is_paused(now);
        node.paused_until = 0;
        if node.process.is_none() {
            return self.start(at);
        }
        if was_paused {
            self.counts[FaultKind::Pause] += 1;
        }
        self.turn(at)
    }

    fn ask_healed(&mut self) {
        let keys = u64::from(self.plan.keys);
        for at in 0..self.clients.len() {
            let begin = self.now + 10 * MS;
            let random = &mut self.random;
            let operations: Vec<_> = (0..HEALED_OPERATIONS)
                .map(|number| {
                    let key = u8::try_from(random.below(keys)).expect("few items");
                    let kinds = [OperationKind::Put, OperationKind::Get, OperationKind::PutIfSeen];
                    (begin, key, kinds[usize::try_from(number).expect("three")])
                })
                .collect();
            self.clients[at].give(operations.into_iter());
            self.arrange_client(at);
        }
    }

    fn ask_for_all_items(&mut self) {
        let clients = self.clients.len();
        for at in 0..clients {
            let keys = (0..self.plan.keys).filter(|&key| usize::from(key) % clients == at);
            let begin = self.now;
            self.clients[at].give(keys.map(|key| (begin, key, OperationKind::Get)));
            self.arrange_client(at);
        }
    }

    /// Sends a replica's reply to the client that made the request.
    pub(crate) fn reply(&mut self, id: RequestId, outcome: Outcome) {
        let (client, attempt) = named_by(id);
        self.answer(client, attempt, outcome);
    }

    /// Returns the run's counters and verdict.
    pub(crate) fn report(&self, violation: Option<Violation>) -> Report {
        let ended = |wanted: Ended| {
            self.history.records.iter().filter(|it| it.ended == wanted).count() as u64
        };
        Report {
            seed: self.plan.seed,
            digest: std::hash::Hasher::finish(&self.digest),
            events: self.events,
            steps: self.steps,
            virtual_ms: self.now / MS,
            done: ended(Ended::Done),
            failed: ended(Ended::Failed),
            unknown: ended(Ended::Unknown) + ended(Ended::Open),
            terms: self.oracle.terms() as u64,
            changes: self.oracle.changes(),
            trims: self.trims,
            snapshots: self.nodes.iter().map(|node| node.durable_log.installed).sum(),
            repairs: self.operator.repairs,
            pulls: self.pulls,
            faults: self.counts,
            violation,
        }
    }

    /// Describes a recorded operation.
    pub(crate) fn words_of(&self, record: usize) -> String {
        client::words(&self.history.records[record].action)
    }
}
