//! The world of a Dynamo scenario: peers, their disks, and a network that delays, loses, reorders
//! and duplicates messages.
//!
//! A lost message is modeled as one that is never delivered. As in the server, a node's messages to
//! itself bypass the network. Each node's clock is behind the clock of the previous node.

mod faults;
pub(super) mod triggers;

use super::history::History;
use super::observed::Event;
use super::scenario::{Change, Kind, Recovery, Scenario};
use faults::Slow;
use ringleader_engine::spec::aside;
use ringleader_protocols::dynamo::{
    Action, Area, Blob, Config, Conflicts, Context, Envelope, Guarantee, Input, Key, Layout,
    Member, MemoryStorage, Message, Object, Output, Peer, Record, Request, Success, Timer,
};
use ringleader_protocols::host::NodeId;
use rustc_hash::FxBuildHasher;
use stateright::{Model, Property};
use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::sync::Arc;

const GRACE: u64 = 1_000;

/// The number of reads in one step that can be chosen to return `Pending`. No step of a scenario
/// makes more reads than this.
const READS_MAX: u8 = 4;

/// Returns the key that all calls access. Its table has the id 1, which is the epoch in which the
/// table is created.
fn key() -> Key {
    Key::new(1, 0, "k")
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Packet {
    from: u8,
    to: u8,
    envelope: Envelope,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    peer: Peer,
    storage: MemoryStorage,
    /// The storage that a crash would leave, or `None` if that equals `storage`.
    synced: Option<MemoryStorage>,
    /// Messages that wait for the disk.
    held: Vec<Packet>,
}

impl Node {
    fn disk(&self) -> &MemoryStorage {
        self.synced.as_ref().unwrap_or(&self.storage)
    }

    fn replica(&self) -> Object {
        record(&self.storage).object
    }
}

fn record(storage: &MemoryStorage) -> Record {
    storage.records.get(&(Area::Replicas, key())).cloned().unwrap_or_default()
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    setting: usize,
    nodes: Vec<Arc<Node>>,
    /// The packets in transit, sorted by hash.
    network: Vec<Arc<Packet>>,
    /// The layout that the control plane holds.
    layout: Arc<Layout>,
    history: History,
    contexts: [Option<Context>; 3],
    fired: u16,
    crashes: u8,
    duplicates: u8,
    waits: u8,
    pending_reads: u8,
    /// The number of reads in the current step that succeed before one returns `Pending`.
    reads_left: Option<u8>,
    has_suspected: bool,
    violated: BTreeSet<&'static str>,
    is_healed: bool,
    /// The events since the last call of [`World::take_events`]. They are recorded only if the
    /// scenario is observed.
    events: Vec<Event>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    Call {
        via: u8,
        number: usize,
    },
    Deliver {
        packet: Arc<Packet>,
        again: bool,
    },
    Fire {
        node: u8,
        number: usize,
    },
    Sync(u8),
    Crash(u8),
    Announce(u8),
    Suspect(u8),
    /// The inner step, in which the storage read with this number returns `Pending`.
    Pending(u8, Box<Self>),
    Advance,
    Wait,
    Heal,
}

impl Step {
    #[must_use]
    pub fn place(&self) -> (u8, Option<u8>) {
        match self {
            Self::Deliver { packet, .. } => (packet.to, Some(packet.from)),
            Self::Call { via: node, .. }
            | Self::Fire { node, .. }
            | Self::Sync(node)
            | Self::Crash(node)
            | Self::Announce(node)
            | Self::Suspect(node) => (*node, None),
            Self::Pending(_, step) => step.place(),
            Self::Advance | Self::Wait | Self::Heal => (0, None),
        }
    }
}

/// Returns the set of calls whose values an object holds.
fn values(object: &Object) -> u8 {
    object.values().map(|value| 1 << (value[1] - b'0')).fold(0, |set, it| set | it)
}

fn join<'a>(disks: impl IntoIterator<Item = &'a MemoryStorage>) -> Object {
    let mut all = Object::default();
    disks.into_iter().flat_map(|disk| disk.records.values()).for_each(|it| all.join(&it.object));
    all
}

impl World {
    pub(super) fn have_all_succeeded(&self, scenario: &Scenario) -> bool {
        self.history.succeeded.count_ones() as usize == scenario.calls.len()
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    fn observe(&mut self, scenario: &Scenario, event: impl FnOnce(&Self) -> Event) {
        if scenario.is_observed {
            self.events.push(event(self));
        }
    }

    fn observe_disk(&mut self, scenario: &Scenario, at: u8) {
        self.observe(scenario, |it| Event::Disk(at, record(it.nodes[usize::from(at)].disk())));
    }

    fn post(&mut self, scenario: &Scenario, packet: Packet) {
        let Packet { from, to, envelope } = &packet;
        self.observe(scenario, |_| Event::Send {
            from: *from,
            to: *to,
            message: envelope.message.clone(),
        });
        if packet.from == packet.to {
            self.deliver(scenario, &packet);
        } else if self.is_healed || !scenario.down.contains(&packet.to) {
            self.enqueue(packet);
        }
    }

    fn enqueue(&mut self, packet: Packet) {
        let hash = |packet: &Packet| FxBuildHasher.hash_one(packet);
        if let Err(at) = self.network.binary_search_by_key(&hash(&packet), |it| hash(it)) {
            self.network.insert(at, Arc::new(packet));
        }
    }

    fn deliver(&mut self, scenario: &Scenario, packet: &Packet) {
        let input = Input::Receive(NodeId(packet.from.into()), packet.envelope.clone());
        self.step(scenario, packet.to, &input);
    }

    fn step(&mut self, scenario: &Scenario, at: u8, input: &Input) {
        let now = GRACE * u64::from(self.waits + 1) - 100 * u64::from(at);
        let node = Arc::make_mut(&mut self.nodes[usize::from(at)]);
        let before = (scenario.crashes > self.crashes && node.synced.is_none())
            .then(|| node.storage.clone());
        node.storage.is_dirty = node.synced.is_some();
        let old = scenario.is_observed.then(|| node.replica());
        let mut outputs = Vec::new();
        let mut storage = Slow(&mut node.storage, self.reads_left.into());
        let is_pending = node.peer.step(now, input, &mut storage, &mut outputs).is_err();
        self.reads_left = storage.1.get();
        if node.storage.is_dirty && node.synced.is_none() {
            node.synced = before;
        }
        if self.is_healed && !matches!(input, Input::Timer(Timer::Refill)) {
            aside(|| describe_input(at, input, outputs.len()));
        }
        let may_have_written = std::mem::take(&mut node.storage.is_dirty);
        self.observe(scenario, |it| Event::Step {
            node: at,
            input: input.clone(),
            old: old.unwrap_or_default(),
            issued: record(&it.nodes[usize::from(at)].storage).issued,
            outputs: outputs.clone(),
        });
        if may_have_written {
            self.observe_disk(scenario, at);
        }
        if let (true, Input::Receive(from, envelope)) = (is_pending, input) {
            let from = u8::try_from(from.0).unwrap_or(0);
            self.enqueue(Packet { from, to: at, envelope: envelope.clone() });
        }
        for output in outputs {
            match output {
                Output::Answer(number, result) => {
                    self.answer(scenario, usize::try_from(number).unwrap_or(0), result.ok());
                }
                Output::Send { to, envelope, when_durable } => {
                    let packet = Packet { from: at, to: u8::try_from(to.0).unwrap_or(0), envelope };
                    let node = &mut self.nodes[usize::from(at)];
                    if when_durable && node.synced.is_some() {
                        Arc::make_mut(node).held.push(packet);
                    } else {
                        self.post(scenario, packet);
                    }
                }
            }
        }
    }

    fn sync(&mut self, scenario: &Scenario, at: u8) {
        let node = Arc::make_mut(&mut self.nodes[usize::from(at)]);
        node.synced = None;
        let held = std::mem::take(&mut node.held);
        self.observe_disk(scenario, at);
        for packet in held {
            self.post(scenario, packet);
        }
    }

    fn crash(&mut self, scenario: &Scenario, at: u8) {
        self.crashes += 1;
        let node = Arc::make_mut(&mut self.nodes[usize::from(at)]);
        let storage = node.disk().clone();
        let peer = Peer::recover(
            node.peer.config().clone(),
            storage.durable.clone(),
            100 * u64::from(self.crashes),
        );
        *node = Node { peer, storage, synced: None, held: Vec::new() };
        for (number, call) in scenario.calls.iter().enumerate() {
            if call.via == at && (self.history.begun & !self.history.ended) >> number & 1 == 1 {
                self.history.end(number, *call, None);
            }
        }
    }

    fn call(&mut self, scenario: &Scenario, number: usize) {
        let call = scenario.calls[number];
        let action = match call.kind {
            Kind::Get => Action::Get,
            Kind::Put => Action::Put(Blob::new(format!("v{number}"))),
            Kind::Delete => Action::Delete,
        };
        let context = self.contexts[call.client].clone().filter(|_| call.with_context);
        let request = Request::new(key(), action, scenario.settings[self.setting].1, context);
        self.history.begin(number, call);
        self.step(scenario, call.via, &Input::Request(number as u64, request));
    }

    fn answer(&mut self, scenario: &Scenario, number: usize, answer: Option<Success>) {
        let Some(&call) = scenario.calls.get(number) else { return };
        self.history.end(number, call, answer.as_ref().map(|it| values(&it.object)));
        let Some(answer) = answer else { return };
        let (calls, history) = (&scenario.calls[..], &self.history);
        let (table, quorums) = &scenario.settings[self.setting];
        let is_read = call.kind == Kind::Get;
        let guarantee = scenario.promise.unwrap_or(table.guarantee(*quorums));
        let holds =
            |node: &&Arc<Node>| history.keeps(calls, 1 << number, values(&join([node.disk()])));
        let is_session = is_read && (call.with_context || scenario.promises_sessions);
        let failures = [
            (
                "KV-2",
                table.conflicts == Conflicts::Siblings
                    && self.nodes.iter().filter(holds).count() < quorums.w.into(),
            ),
            (
                "KV-5",
                guarantee == Guarantee::Causal && is_read && !history.is_causal(calls, number),
            ),
            ("KV-5", guarantee == Guarantee::Strong && !history.is_linearizable(calls)),
            ("KV-6", is_session && !history.keeps_session(calls, number)),
        ];
        self.violated.extend(failures.iter().filter(|it| it.1).map(|it| it.0));
        let is_used =
            calls[number + 1..].iter().any(|it| it.client == call.client && it.with_context);
        self.contexts[call.client] = is_used.then_some(answer.context);
    }

    /// Runs until no message is in transit. Messages to nodes outside `reaching` are lost.
    fn settle(&mut self, scenario: &Scenario, reaching: &[u8]) {
        loop {
            (0..scenario.nodes).for_each(|node| self.sync(scenario, node));
            if self.network.is_empty() && self.nodes.iter().all(|it| it.synced.is_none()) {
                return;
            }
            for packet in std::mem::take(&mut self.network) {
                if reaching.contains(&packet.to) {
                    self.deliver(scenario, &packet);
                }
            }
        }
    }

    fn fire_everywhere(&mut self, scenario: &Scenario, timer: Timer, reaching: &[u8]) {
        for node in reaching {
            self.step(scenario, *node, &Input::Timer(timer));
        }
        self.settle(scenario, reaching);
    }

    fn finish_requests(&mut self, scenario: &Scenario, reaching: &[u8]) {
        self.settle(scenario, reaching);
        while self.nodes.iter().any(|node| node.peer.open_requests() > 0) {
            self.fire_everywhere(scenario, Timer::Retry, reaching);
        }
    }

    /// Drops the messages in transit, runs one recovery mechanism on a reliable network, and checks
    /// that the nodes have converged.
    fn heal(&mut self, scenario: &Scenario, recovery: Recovery) {
        let all: Vec<u8> = (0..scenario.nodes).collect();
        let (table, mut quorums) = scenario.settings[self.setting].clone();
        self.is_healed = true;
        self.network.retain(|packet| packet.from == packet.to);
        (0..scenario.nodes).for_each(|node| self.suspect(scenario, node, &[]));
        self.finish_requests(scenario, &all);
        (0..TIMEOUT_TICKS).for_each(|_| self.fire_everywhere(scenario, Timer::Refill, &all));
        match recovery {
            Recovery::Handoff => {
                (0..3).for_each(|_| self.fire_everywhere(scenario, Timer::Handoff, &all));
            }
            Recovery::AntiEntropy => {
                (1..all.len() as u64)
                    .for_each(|peer| self.fire_everywhere(scenario, Timer::Repair(peer), &all));
            }
            Recovery::ReadRepair => {
                quorums.r = 1;
                self.step(
                    scenario,
                    0,
                    &Input::Request(99, Request::new(key(), Action::Get, quorums, None)),
                );
                self.settle(scenario, &all);
            }
        }
        let everything = join(self.nodes.iter().map(|node| &node.storage));
        let owners = self.layout.owners(key().slot, table.n);
        let has_converged = |node: &Arc<Node>| {
            let is_owner = owners.contains(&node.peer.config().node);
            node.peer.hint_bytes() == 0
                && if is_owner { node.replica() == everything } else { node.replica().is_empty() }
        };
        for (at, node) in self.nodes.iter().enumerate().filter(|it| !has_converged(it.1)) {
            aside(|| {
                let [held, all] = [&node.replica(), &everything]
                    .map(|it| format!("{:?}", it.values().collect::<Vec<_>>()));
                let hints = node.peer.hint_bytes();
                format!(
                    "node {at} ends with {held} and {hints} bytes of hints; the owners {owners:?} should hold {all}"
                )
            });
            self.violated.insert("KV-3");
        }
    }

    /// Returns the next layout, if the nodes' durable progress allows one.
    fn advanced(&self, change: Option<Change>) -> Option<Layout> {
        let synced = self.nodes.iter().filter(|node| node.synced.is_none());
        let reports = || synced.map(|it| (it.peer.config().node, it.peer.progress())).collect();
        if self.layout.next.is_some() {
            self.layout.advance(&reports())
        } else if change == Some(Change::Return) {
            let mut members = self.layout.ring.members().to_vec();
            let last = self.nodes.last()?.peer.config();
            members.push(Member::new(last.node, last.store, "", 1));
            self.layout.heal((&members, &[]), &[], &reports())
        } else {
            self.reconciled()
        }
    }

    /// Drops replies that no node awaits. Ids never repeat, so they could have no effect.
    fn prune(&mut self) {
        self.network.retain(|packet| {
            let peer = &self.nodes[usize::from(packet.to)].peer;
            let (Message::Stored { id }
            | Message::Fetched { id, .. }
            | Message::Prepared { id, .. }) = packet.envelope.message
            else {
                return true;
            };
            peer.awaits(id) || packet.envelope.epoch != peer.layout().epoch
        });
    }

    fn stored_values(&self) -> u8 {
        let members = self.layout.nodes();
        let nodes = self.nodes.iter().filter(|node| members.contains(&node.peer.config().node));
        values(&join(nodes.map(|node| node.disk())))
    }
}

const TIMEOUT_TICKS: u32 = 5;

impl Scenario {
    fn start(&self, setting: usize) -> World {
        let layout =
            Arc::new(Layout::new(self.ring(false)).with_table(self.settings[setting].0.clone()));
        let node = |at: u8| {
            let member = Self::member(at);
            let mut config = Config::new(member.node, member.store);
            (config.retry_ticks, config.linger_ticks, config.timeout_ticks) = (1, 1, TIMEOUT_TICKS);
            (config.tombstone_grace, config.bytes_per_tick) = (GRACE, 1 << 20);
            config.hint_bytes_max = self.hint_bytes_max.unwrap_or(1 << 20);
            let mut storage = MemoryStorage::default();
            storage.durable.layout = Arc::clone(&layout);
            let peer = Peer::recover(config, storage.durable.clone(), 0);
            Arc::new(Node { peer, storage, synced: None, held: Vec::new() })
        };
        let mut world = World {
            setting,
            nodes: (0..self.nodes).map(node).collect(),
            network: Vec::new(),
            layout: Arc::clone(&layout),
            history: History::default(),
            contexts: Default::default(),
            fired: 0,
            crashes: 0,
            duplicates: 0,
            waits: 0,
            pending_reads: 0,
            reads_left: None,
            has_suspected: false,
            violated: BTreeSet::new(),
            is_healed: false,
            events: Vec::new(),
        };
        for (number, call) in self.calls.iter().enumerate() {
            if let Some(reaching) = call.reaching {
                let all_up = Self { down: &[], ..self.clone() };
                world.call(&all_up, number);
                world.finish_requests(&all_up, reaching);
                assert!(
                    world.history.succeeded >> number & 1 == 1,
                    "call {number} of the setup failed"
                );
            }
        }
        for node in (0..self.nodes).filter(|node| !self.down.contains(node)) {
            world.suspect(self, node, self.down);
        }
        let changed = match self.change {
            Some(Change::Wipe) => {
                world.wipe(1);
                None
            }
            Some(Change::Join) => Some(layout.with_next(self.ring(true))),
            Some(Change::Heal) => {
                let members: Vec<_> = (0..self.nodes).map(Self::member).collect();
                layout.heal((&members, &[]), &[NodeId(0)], &[].into())
            }
            Some(Change::Remove | Change::Return) => {
                layout.reconcile(&(0..self.nodes - 1).map(Self::member).collect::<Vec<_>>(), &[])
            }
            None => None,
        };
        world.layout = changed.map_or(layout, Arc::new);
        for node in self.prepared {
            world.step(self, *node, &Input::Layout(Arc::clone(&world.layout)));
        }
        if !self.prepared.is_empty() {
            world.fire_everywhere(self, Timer::Transfer, self.prepared);
        }
        if matches!(self.change, Some(Change::Remove | Change::Return)) {
            // The models with a join already check the transfer, so here it is part of the setup.
            let rest: Vec<u8> = (0..self.nodes - 1).collect();
            for _ in 0..2 {
                for node in &rest {
                    world.step(self, *node, &Input::Layout(Arc::clone(&world.layout)));
                }
                world.fire_everywhere(self, Timer::Transfer, &rest);
                world.layout = world.advanced(None).map_or(world.layout, Arc::new);
            }
        }
        world
    }
}

impl Model for Scenario {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        (0..self.settings.len()).map(|setting| self.start(setting)).collect()
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        if world.is_healed {
            return;
        }
        let History { begun, ended, .. } = world.history;
        for (number, call) in self.calls.iter().enumerate() {
            let mut earlier = (0..number).filter(|it| self.calls[*it].client == call.client);
            if begun >> number & 1 == 0 && earlier.all(|it| ended >> it & 1 == 1) {
                steps.push(Step::Call { via: call.via, number });
            }
        }
        for packet in &world.network {
            steps.push(Step::Deliver { packet: Arc::clone(packet), again: false });
            if world.duplicates < self.duplicates {
                steps.push(Step::Deliver { packet: Arc::clone(packet), again: true });
            }
        }
        for (at, node) in (0..).zip(&world.nodes) {
            let next = (0..self.timers.len())
                .find(|it| self.timers[*it].0 == at && world.fired >> it & 1 == 0);
            let is_idle = |number: &usize| {
                self.timers[*number].1 == Timer::Retry && node.peer.open_requests() == 0
            };
            steps.extend(
                next.filter(|it| !is_idle(it)).map(|number| Step::Fire { node: at, number }),
            );
            steps.extend(node.synced.is_some().then_some(Step::Sync(at)));
            steps.extend((world.crashes < self.crashes).then_some(Step::Crash(at)));
            steps.extend(
                (node.peer.layout().epoch < world.layout.epoch).then_some(Step::Announce(at)),
            );
        }
        if world.pending_reads < self.pending_reads {
            for step in steps.clone() {
                steps
                    .extend((0..READS_MAX).map(|read| Step::Pending(read, Box::new(step.clone()))));
            }
        }
        steps.extend(self.suspicion.filter(|_| !world.has_suspected).map(|it| Step::Suspect(it.0)));
        steps.extend(world.advanced(self.change).map(|_| Step::Advance));
        steps.extend((world.waits < self.waits && begun == ended).then_some(Step::Wait));
        let is_done =
            ended.count_ones() as usize == self.calls.len() && world.layout.next.is_none();
        let is_announced = !steps.iter().any(|step| matches!(step, Step::Announce(_)));
        steps.extend(self.recovery.filter(|_| is_done && is_announced).map(|_| Step::Heal));
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let mut world = world.clone();
        match step {
            Step::Call { number, .. } => world.call(self, number),
            Step::Deliver { packet, again } => {
                world.duplicates += u8::from(again);
                world.network.retain(|it| again || *it != packet);
                world.deliver(self, &packet);
            }
            Step::Fire { node, number } => {
                world.fired |= 1 << number;
                world.step(self, node, &Input::Timer(self.timers[number].1));
            }
            Step::Sync(node) => world.sync(self, node),
            Step::Crash(node) => world.crash(self, node),
            Step::Announce(node) => {
                world.step(self, node, &Input::Layout(Arc::clone(&world.layout)));
            }
            Step::Suspect(node) => {
                world.has_suspected = true;
                world.suspect(self, node, &[self.suspicion?.1]);
            }
            Step::Pending(read, step) => {
                (world.pending_reads, world.reads_left) = (world.pending_reads + 1, Some(read));
                return self.next_state(&world, *step).filter(|it| it.reads_left.is_none());
            }
            Step::Advance => world.layout = Arc::new(world.advanced(self.change)?),
            Step::Wait => {
                world.waits += 1;
                world.network.clear();
            }
            Step::Heal => world.heal(self, self.recovery?),
        }
        world.prune();
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always("KV-1", |it, world| {
                let keeps_all = it.settings[world.setting].0.conflicts == Conflicts::Siblings
                    || it.promises_no_loss;
                !keeps_all
                    || world.history.keeps(
                        &it.calls,
                        world.history.succeeded,
                        world.stored_values(),
                    )
            }),
            Property::<Self>::always("KV-2", |_, world| !world.violated.contains("KV-2")),
            Property::<Self>::always("KV-3", |_, world| !world.violated.contains("KV-3")),
            Property::<Self>::always("KV-4", |it, world| {
                world.history.drops(&it.calls, world.history.succeeded, world.stored_values())
            }),
            Property::<Self>::always("KV-5", |_, world| !world.violated.contains("KV-5")),
            Property::<Self>::always("KV-6", |_, world| !world.violated.contains("KV-6")),
            Property::<Self>::always("KV-7", |_, world| {
                world.nodes.iter().all(|it| it.storage.leaves_match())
            }),
            Property::<Self>::always("KV-8", |_, world| {
                world.nodes.iter().all(|it| it.peer.hint_bytes() <= it.peer.config().hint_bytes_max)
            }),
            Property::<Self>::sometimes("every request succeeds", |it, world| {
                world.have_all_succeeded(it)
            }),
        ];
        if self.recovery.is_some() {
            properties
                .push(Property::<Self>::sometimes("the faults end", |_, world| world.is_healed));
        }
        if self.change.is_some() {
            properties.push(Property::<Self>::sometimes("the ring changes", |_, world| {
                world.layout.next.is_none() && world.layout.epoch > 1
            }));
        }
        if self.pending_reads > 0 {
            properties.push(Property::<Self>::sometimes("a read is pending", |_, world| {
                world.pending_reads > 0
            }));
        }
        if self.waits > 0 {
            properties.push(Property::<Self>::sometimes("a tombstone is collected", |_, world| {
                world.nodes[..2].iter().all(|node| node.replica().is_empty())
            }));
        }
        properties
    }

    fn format_action(&self, step: &Step) -> String {
        match step {
            Step::Call { number, .. } => {
                let call = self.calls[*number];
                let value =
                    if call.kind == Kind::Put { format!(" v{number}") } else { String::new() };
                let context = if call.with_context { " with its context" } else { "" };
                format!("client {}: {:?}{value}{context}", call.client, call.kind)
            }
            Step::Deliver { packet, again } => {
                // The hash distinguishes messages that have the same description.
                let tag = FxBuildHasher.hash_one(packet) % 10_000;
                let again = if *again { ", duplicated" } else { "" };
                format!(
                    "{} (epoch {}, #{tag}){again}",
                    describe(&packet.envelope.message),
                    packet.envelope.epoch
                )
            }
            Step::Fire { node, number } => {
                format!("timer {:?} of node {node}", self.timers[*number].1)
            }
            Step::Sync(node) => format!("node {node} syncs its disk"),
            Step::Crash(node) => format!("node {node} crashes and restarts"),
            Step::Announce(node) => format!("node {node} learns the layout"),
            Step::Suspect(node) => format!("node {node} suspects another"),
            Step::Pending(read, step) => {
                format!("{}, with read {read} pending", self.format_action(step))
            }
            Step::Advance => "the control plane makes the next layout".to_owned(),
            Step::Wait => "the grace period passes".to_owned(),
            Step::Heal => "the faults end".to_owned(),
        }
    }
}

/// Describes a step that a node takes while the cluster recovers, with the number of its messages and answers.
fn describe_input(at: u8, input: &Input, outputs: usize) -> String {
    if let Input::Receive(from, it) = input {
        return format!("{} to {at}: {}", from.0, describe(&it.message));
    }
    format!("node {at}: {input:?}{}", if outputs == 0 { "; it sends nothing" } else { "" })
}

fn describe(message: &Message) -> String {
    let text = format!("{message:?}");
    let name = text.split([' ', '(']).next().unwrap_or_default();
    let (Message::Store { object, .. }
    | Message::Fetched { object, .. }
    | Message::Prepared { object, .. }) = message
    else {
        return name.to_owned();
    };
    let hint =
        if matches!(message, Message::Store { hint_for: Some(_), .. }) { " as a hint" } else { "" };
    format!("{name} {:?}{hint}", object.values().collect::<Vec<_>>())
}
