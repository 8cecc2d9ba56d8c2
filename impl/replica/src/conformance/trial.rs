//! One conformance run: a few replicas, a few clients, injected faults and the checks.

use super::{Action, Driver, Event, Random, SnapshotDriver, SnapshotReport, Violation};
use ringleader_core::group::invariant::promise_is_durable;
use ringleader_core::group::{
    AnnounceCommit, Answer, AtElection, Change, ChangeRefusal, Config, Drift, Durable, Group,
    Lease, Message, Request, Timing, Trim, Write,
};
use ringleader_core::ids::{ReplicaId, RequestId, Tick};
use ringleader_core::machine::Machine;
use ringleader_core::quorum::ReplicaSet;
use std::collections::{BTreeMap, BTreeSet};

const MS: u64 = 1_000;
const FOUNDERS: usize = 3;
/// The number of initial members that a run with snapshots replaces with new replicas.
const REPLACED: usize = 2;
const CLIENTS: usize = 4;
/// The number of operations per client. A run with snapshots has three times as many.
const OPERATIONS: u32 = 12;
/// Crashes and network partitions per run.
const FAULTS: usize = 8;
/// All faults have healed by this time.
const FAULTS_END: u64 = 3_000 * MS;
/// The time after `FAULTS_END` within which every client must be served.
const SERVED_WITHIN: u64 = 10_000 * MS;
/// A client's request timeout.
const REQUEST_TIMEOUT: u64 = 700 * MS;
/// A run with more events than this counts as stuck.
const EVENTS_MAX: u64 = 1_000_000;

/// A scheduled event of the simulation.
enum Happening<C> {
    Arrives { from: ReplicaId, to: usize, message: Message<C> },
    Synced { node: usize, life: u32, upto: usize },
    Saved { node: usize, life: u32 },
    Checkpoints { node: usize },
    ChangesMembers,
    Wakes { node: usize, life: u32 },
    Crashes { node: usize },
    Starts { node: usize },
    Cut { node: usize, is_cut: bool },
    Asks { client: usize },
    GivesUp { client: usize, id: RequestId },
}

struct Node<D: SnapshotDriver> {
    config: Config,
    driver: Option<D>,
    /// The node's incarnation number, which each crash increments.
    life: u32,
    /// All writes that the driver has issued. The first `synced` of them are durable.
    writes: Vec<Write<D::Command>>,
    synced: usize,
    /// The Raft state that the durable writes add up to.
    durable: Durable<D::Command>,
    /// When the last write in flight becomes durable.
    disk_free: u64,
    /// All saves that the driver has issued. The first `saved` of them are durable.
    saves: Vec<D::Save>,
    saved: usize,
    /// When the last save in flight becomes durable.
    storage_free: u64,
    wakes: Option<u64>,
    is_cut: bool,
}

/// A request in flight.
#[derive(Clone, Copy)]
struct Asked {
    node: usize,
    client: usize,
    /// The number of the command to write, or `None` for a read.
    number: Option<u64>,
    /// The number of commands that clients had seen applied when this request was first sent.
    known: usize,
}

#[derive(Default)]
struct Client {
    left: u32,
    /// The client's open request: its id, the command number if it is a write, and the number of
    /// commands that clients had seen when it began.
    at: Option<(RequestId, Option<u64>, usize)>,
    leader: usize,
}

struct Trial<'a, D: SnapshotDriver> {
    seed: u64,
    now: u64,
    random: Random,
    nodes: Vec<Node<D>>,
    clients: Vec<Client>,
    /// The scheduled events, ordered by time and then by sequence number.
    queue: BTreeMap<(u64, u64), Happening<D::Command>>,
    arranged: u64,
    requests: u64,
    open: BTreeMap<RequestId, Asked>,
    /// The commands that any replica is known to have applied, in order.
    order: Vec<u64>,
    applied: BTreeSet<u64>,
    /// The length of the longest prefix of `order` that any client has seen.
    seen: usize,
    /// The membership changes to make, of which the first `changed` are committed.
    changes: Vec<Change>,
    changed: usize,
    /// The node and the number of each open membership change.
    open_changes: BTreeMap<RequestId, (usize, usize)>,
    report: &'a mut SnapshotReport,
}

/// Returns a Raft configuration like the server's, but with shorter timeouts.
fn config(id: ReplicaId, has_snapshots: bool) -> Config {
    Config {
        id,
        voters: (0..FOUNDERS).map(replica).collect(),
        log_replicas: ReplicaSet::default(),
        election_timeout: Tick(150 * MS),
        heartbeat_interval: Tick(30 * MS),
        append_entries_max: 4,
        inflight_entries_max: 16,
        at_election: AtElection::AppendNoOp,
        announce_commit: AnnounceCommit::WithNextAppend,
        timing: Timing {
            evidence: Some(Tick(75 * MS)),
            quorum_timeout: Some(Tick(300 * MS)),
            lease: Some(Lease { span: Tick(100 * MS), drift: Drift { parts: 1, of: 10 } }),
            promise: None,
        },
        trim: if has_snapshots { Trim::BelowEveryCheckpoint } else { Trim::Never },
    }
}

fn replica(node: usize) -> ReplicaId {
    ReplicaId(u8::try_from(node).expect("few nodes"))
}

pub(super) fn run<D: SnapshotDriver>(
    seed: u64,
    has_snapshots: bool,
    report: &mut SnapshotReport,
) -> Result<(), Violation> {
    let mut trial = Trial::<D>::new(seed, has_snapshots, report);
    trial.plan();
    if has_snapshots {
        trial.plan_snapshots();
    }
    let end = FAULTS_END + SERVED_WITHIN;
    let mut events = 0;
    while let Some(((now, _), happening)) = trial.queue.pop_first() {
        trial.now = now;
        events += 1;
        if now > end || events > EVENTS_MAX {
            return Err(
                trial.broken("SERVED", "a healed group leaves requests open, or a voter behind")
            );
        }
        trial.happens(happening)?;
        let idle = trial.clients.iter().all(|client| client.left == 0 && client.at.is_none());
        if idle && now > FAULTS_END && (!has_snapshots || trial.has_settled()?) {
            return Ok(());
        }
    }
    Err(trial.broken("SERVED", "no event is pending"))
}

impl<'a, D: SnapshotDriver> Trial<'a, D> {
    fn new(seed: u64, has_snapshots: bool, report: &'a mut SnapshotReport) -> Self {
        let node = |node| Node {
            config: config(replica(node), has_snapshots),
            driver: None,
            life: 0,
            writes: Vec::new(),
            synced: 0,
            durable: Durable::default(),
            disk_free: 0,
            saves: Vec::new(),
            saved: 0,
            storage_free: 0,
            wakes: None,
            is_cut: false,
        };
        let (nodes, left) = if has_snapshots {
            (FOUNDERS + REPLACED, 3 * OPERATIONS)
        } else {
            (FOUNDERS, OPERATIONS)
        };
        let client = || Client { left, ..Client::default() };
        Self {
            seed,
            now: 0,
            random: Random::new(seed),
            nodes: (0..nodes).map(node).collect(),
            clients: std::iter::repeat_with(client).take(CLIENTS).collect(),
            queue: BTreeMap::new(),
            arranged: 0,
            requests: 0,
            open: BTreeMap::new(),
            order: Vec::new(),
            applied: BTreeSet::new(),
            seen: 0,
            changes: Vec::new(),
            changed: 0,
            open_changes: BTreeMap::new(),
            report,
        }
    }

    fn broken(&self, promise: &'static str, detail: &str) -> Violation {
        let (seed, at) = (self.seed, Tick(self.now));
        Violation { promise, detail: detail.to_owned(), seed, at }
    }

    fn arrange(&mut self, at: u64, what: Happening<D::Command>) {
        self.arranged += 1;
        self.queue.insert((at, self.arranged), what);
    }

    /// Starts the nodes and schedules crashes and network partitions at random times.
    fn plan(&mut self) {
        for node in 0..self.nodes.len() {
            self.arrange(0, Happening::Starts { node });
        }
        for client in 0..CLIENTS {
            let at = self.random.below(500 * MS);
            self.arrange(at, Happening::Asks { client });
        }
        for _ in 0..FAULTS {
            let (at, node) =
                (self.random.below(FAULTS_END - 600 * MS), self.random.index(self.nodes.len()));
            if self.random.below(2) == 0 {
                self.arrange(at, Happening::Crashes { node });
            } else {
                self.arrange(at, Happening::Cut { node, is_cut: true });
                let healed = at + 50 * MS + self.random.below(500 * MS);
                self.arrange(healed, Happening::Cut { node, is_cut: false });
            }
        }
    }

    /// Schedules the checkpoints and the membership changes.
    fn plan_snapshots(&mut self) {
        for node in 0..self.nodes.len() {
            self.arrange(0, Happening::Checkpoints { node });
        }
        let first = self.random.index(FOUNDERS);
        for step in 0..REPLACED {
            let (new, old) = (replica(FOUNDERS + step), replica((first + step) % FOUNDERS));
            self.changes.extend([Change::Add(new), Change::Remove(old)]);
        }
        let at = 300 * MS + self.random.below(1000 * MS);
        self.arrange(at, Happening::ChangesMembers);
    }

    /// Returns whether all membership changes are committed and every voter has applied every
    /// command.
    fn has_settled(&mut self) -> Result<bool, Violation> {
        let mut lengths = Vec::new();
        for node in 0..self.nodes.len() {
            if !self.changes.contains(&Change::Remove(replica(node))) {
                lengths.push(self.check_state(node)?);
            }
        }
        Ok(self.changed == self.changes.len() && lengths.iter().all(|&it| it == self.order.len()))
    }

    /// Checks the order of the commands in a node's state machine, and returns their number.
    fn check_state(&mut self, node: usize) -> Result<usize, Violation> {
        let applied = self.nodes[node].driver.as_ref().map_or_default(D::applied);
        self.check_order(node, &applied).map(|()| applied.len())
    }

    /// Sends the next membership change to a random node, and reschedules itself until all changes
    /// are committed.
    fn change_members(&mut self) -> Result<(), Violation> {
        let Some(&change) = self.changes.get(self.changed) else { return Ok(()) };
        self.arrange(self.now + 25 * MS, Happening::ChangesMembers);
        self.requests += 1;
        let (id, node) = (RequestId(self.requests), self.random.index(self.nodes.len()));
        if self.nodes[node].driver.is_some() {
            self.open_changes.insert(id, (node, self.changed));
        }
        self.handle(node, Event::Asked { id, request: Request::Change(change) })
    }

    /// Ends the request `id` if it is a membership change, and returns whether it was one.
    fn end_change(&mut self, node: usize, id: RequestId, is_committed: bool) -> bool {
        let Some((_, number)) = self.open_changes.remove(&id).filter(|it| it.0 == node) else {
            return false;
        };
        if is_committed && number == self.changed {
            self.changed += 1;
            self.report.changes += 1;
        }
        true
    }

    fn happens(&mut self, happening: Happening<D::Command>) -> Result<(), Violation> {
        match happening {
            Happening::Arrives { from, to, message } => {
                if self.nodes[to].driver.is_some() && !self.nodes[to].is_cut {
                    self.report.basic.messages += 1;
                    self.handle(to, Event::Received { from, message })?;
                }
            }
            Happening::Synced { node, life, upto } => self.synced(node, life, upto)?,
            Happening::Saved { node, life } => {
                let it = &mut self.nodes[node];
                if let Some(driver) = it.driver.as_mut().filter(|_| it.life == life) {
                    it.saved += 1;
                    driver.saved(Tick(self.now));
                    self.carry_out(node)?;
                    self.check_state(node)?;
                }
            }
            Happening::Checkpoints { node } => {
                let at = self.now + 20 * MS + self.random.below(300 * MS);
                self.arrange(at, Happening::Checkpoints { node });
                if let Some(driver) = &mut self.nodes[node].driver {
                    driver.checkpoint(Tick(self.now));
                    self.carry_out(node)?;
                }
            }
            Happening::ChangesMembers => self.change_members()?,
            Happening::Wakes { node, life } => {
                if self.nodes[node].life == life && self.nodes[node].wakes == Some(self.now) {
                    self.nodes[node].wakes = None;
                    self.handle(node, Event::Woken)?;
                }
            }
            Happening::Crashes { node } => self.crash(node),
            Happening::Starts { node } => {
                let now = Tick(self.now);
                let it = &mut self.nodes[node];
                if it.driver.is_none() {
                    it.driver = Some(D::start_with_saves(&it.config, &it.writes, &it.saves, now));
                    self.carry_out(node)?;
                    self.check_state(node)?;
                }
            }
            Happening::Cut { node, is_cut } => self.nodes[node].is_cut = is_cut,
            Happening::Asks { client } => self.ask(client)?,
            Happening::GivesUp { client, id } => {
                if self.clients[client].at.is_some_and(|(current, ..)| current == id) {
                    self.end(client, false);
                }
            }
        }
        Ok(())
    }

    fn handle(&mut self, node: usize, event: Event<D::Command>) -> Result<(), Violation> {
        let now = Tick(self.now);
        if let Some(driver) = &mut self.nodes[node].driver {
            driver.handle(now, event);
        }
        self.carry_out(node)
    }

    fn synced(&mut self, node: usize, life: u32, upto: usize) -> Result<(), Violation> {
        let it = &mut self.nodes[node];
        if it.life != life {
            return Ok(());
        }
        let count = upto - it.synced;
        for write in &it.writes[it.synced..upto] {
            Group::fold(&mut it.durable, write);
        }
        it.synced = upto;
        self.handle(node, Event::Synced(count))
    }

    /// Crashes a node. A random prefix of its writes in flight survives, although they were never
    /// reported as durable.
    fn crash(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        if it.driver.take().is_none() {
            return;
        }
        it.life += 1;
        it.wakes = None;
        let kept = it.synced + self.random.index(it.writes.len() - it.synced + 1);
        for write in &it.writes[it.synced..kept] {
            Group::fold(&mut it.durable, write);
        }
        it.writes.truncate(kept);
        it.synced = kept;
        if it.saved < it.saves.len() {
            it.saved += self.random.index(it.saves.len() - it.saved + 1);
            it.saves.truncate(it.saved);
        }
        self.open_changes.retain(|_, asked| asked.0 != node);
        self.open.retain(|_, asked| asked.node != node);
        self.report.basic.crashes += 1;
        let at = self.now + 20 * MS + self.random.below(400 * MS);
        self.arrange(at, Happening::Starts { node });
    }

    fn carry_out(&mut self, node: usize) -> Result<(), Violation> {
        let Some(driver) = &mut self.nodes[node].driver else { return Ok(()) };
        let (actions, saves) = (driver.take(), driver.take_saves());
        for save in saves {
            let (latency, it) = (MS + self.random.below(150 * MS), &mut self.nodes[node]);
            it.saves.push(save);
            it.storage_free = it.storage_free.max(self.now + latency);
            let (at, life) = (it.storage_free, it.life);
            self.arrange(at, Happening::Saved { node, life });
        }
        for action in actions {
            match action {
                Action::Write(write) => self.write(node, write),
                Action::Send { to, message } => self.send(node, to, &message)?,
                Action::Done { id, applied } => self.done(node, id, &applied)?,
                Action::Ended { id, answer } => self.ended(node, id, answer)?,
                Action::Halted(invariant) => {
                    let detail = format!("node {node} halted: {invariant}");
                    return Err(self.broken("HALT", &detail));
                }
            }
        }
        let (now, it) = (self.now, &mut self.nodes[node]);
        let due = it.driver.as_ref().and_then(Driver::wakes).map(|due| due.0.max(now + 1));
        if let Some(at) = due.filter(|due| it.wakes != Some(*due)) {
            it.wakes = Some(at);
            let life = it.life;
            self.arrange(at, Happening::Wakes { node, life });
        }
        Ok(())
    }

    fn write(&mut self, node: usize, write: Write<D::Command>) {
        self.report.trims += u64::from(matches!(write, Write::Trim { .. }));
        self.report.installs += u64::from(matches!(write, Write::Install { .. }));
        // One sync in fifty is slow.
        let most = if self.random.below(50) == 0 { 60 * MS } else { MS };
        let latency = 100 + self.random.below(most);
        let it = &mut self.nodes[node];
        it.writes.push(write);
        it.disk_free = it.disk_free.max(self.now + latency);
        let (at, life, upto) = (it.disk_free, it.life, it.writes.len());
        self.arrange(at, Happening::Synced { node, life, upto });
    }

    fn send(
        &mut self,
        node: usize,
        to: ReplicaId,
        message: &Message<D::Command>,
    ) -> Result<(), Violation> {
        let it = &self.nodes[node];
        if !promise_is_durable(&it.durable, to, message) {
            let detail =
                format!("node {node} sends a message that its disk does not back: {message:?}");
            return Err(self.broken("SYNC", &detail));
        }
        if it.is_cut {
            return Ok(());
        }
        let (from, to) = (it.config.id, usize::from(to.0));
        // Out of thirty messages, one is lost, one is duplicated and one is delayed.
        let luck = self.random.below(30);
        let copies = match luck {
            0 => 0,
            1 => 2,
            _ => 1,
        };
        for copy in 0..copies {
            let most = if luck == 2 || copy > 0 { 250 * MS } else { 2 * MS };
            let at = self.now + 100 + self.random.below(most);
            self.arrange(at, Happening::Arrives { from, to, message: message.clone() });
        }
        Ok(())
    }

    fn ask(&mut self, client: usize) -> Result<(), Violation> {
        if self.clients[client].at.is_none() && self.clients[client].left == 0 {
            return Ok(());
        }
        self.requests += 1;
        let (id, seen) = (RequestId(self.requests), self.seen);
        let writes = self.random.below(2) == 0;
        let begun = (id, writes.then_some(self.requests), seen);
        let node = self.clients[client].leader;
        if self.nodes[node].driver.is_none() {
            self.clients[client].leader = self.random.index(self.nodes.len());
            self.arrange(self.now + 10 * MS, Happening::Asks { client });
            return Ok(());
        }
        // A refused request is retried under a new id.
        let (_, number, known) = self.clients[client].at.unwrap_or(begun);
        self.clients[client].at = Some((id, number, known));
        self.open.insert(id, Asked { node, client, number, known });
        self.arrange(self.now + REQUEST_TIMEOUT, Happening::GivesUp { client, id });
        let request = number.map_or(Request::Read, |number| Request::Write(D::command(number)));
        self.handle(node, Event::Asked { id, request })
    }

    /// Ends a client's current operation and schedules its next one.
    fn end(&mut self, client: usize, is_done: bool) {
        let it = &mut self.clients[client];
        let writes = it.at.take().is_some_and(|(_, number, _)| number.is_some());
        it.left -= 1;
        if is_done {
            self.report.basic.done += 1;
        } else {
            self.report.basic.unknown += u64::from(writes);
            it.leader = self.random.index(self.nodes.len());
        }
        let at = self.now + self.random.below(60 * MS);
        self.arrange(at, Happening::Asks { client });
    }

    fn answered(&mut self, node: usize, id: RequestId) -> Result<Asked, Violation> {
        let asked = self.open.remove(&id).filter(|asked| asked.node == node);
        asked.ok_or_else(|| {
            let detail = format!("node {node} answers request {}, which it does not have", id.0);
            self.broken("ANSWER", &detail)
        })
    }

    fn check_order(&mut self, node: usize, applied: &[u64]) -> Result<(), Violation> {
        let common = applied.len().min(self.order.len());
        if applied[..common] != self.order[..common] {
            let detail = format!("node {node} applied {applied:?}, others {:?}", self.order);
            return Err(self.broken("ORDER", &detail));
        }
        for number in &applied[common..] {
            self.order.push(*number);
            if !self.applied.insert(*number) {
                let detail = format!("node {node} applied {number} twice: {applied:?}");
                return Err(self.broken("ORDER", &detail));
            }
        }
        Ok(())
    }

    fn done(&mut self, node: usize, id: RequestId, applied: &[u64]) -> Result<(), Violation> {
        if self.end_change(node, id, true) {
            return self.check_order(node, applied);
        }
        let Asked { client, number, known, .. } = self.answered(node, id)?;
        self.check_order(node, applied)?;
        if applied.len() < known {
            let detail = format!("{} of {known} commands are there, at node {node}", applied.len());
            return Err(self.broken("RECENT", &detail));
        }
        if let Some(number) = number.filter(|number| !applied.contains(number)) {
            let detail = format!("node {node} answers a write of {number} and has {applied:?}");
            return Err(self.broken("RECENT", &detail));
        }
        if self.clients[client].at.is_some_and(|(current, ..)| current == id) {
            self.seen = self.seen.max(applied.len());
            self.end(client, true);
        }
        Ok(())
    }

    fn ended(&mut self, node: usize, id: RequestId, answer: Answer) -> Result<(), Violation> {
        if self.end_change(node, id, answer == Answer::ChangeRefused(ChangeRefusal::NoChange)) {
            return Ok(());
        }
        let Asked { client, .. } = self.answered(node, id)?;
        let is_current = self.clients[client].at.is_some_and(|(current, ..)| current == id);
        match answer {
            Answer::NotLeader { leader } if is_current => {
                let other = self.random.index(self.nodes.len());
                self.clients[client].leader = leader.map_or(other, |it| usize::from(it.0));
                let at = self.now + 5 * MS + self.random.below(30 * MS);
                self.arrange(at, Happening::Asks { client });
            }
            Answer::Unknown if is_current => self.end(client, false),
            Answer::NotLeader { .. } | Answer::Unknown => {}
            Answer::GivesWay | Answer::Refused | Answer::ChangeRefused(_) => {
                let detail = format!("node {node} answers {answer:?}, which fits no read or write");
                return Err(self.broken("ANSWER", &detail));
            }
        }
        Ok(())
    }
}
