//! The world of a Dynamo scenario: peers, their disks, and a network that delays, loses, reorders
//! and duplicates messages.
//!
//! A lost message is modeled as one that is never delivered. As in the server, a node's messages to
//! itself bypass the network. Each node's clock is behind the clock of the previous node.

mod clients;
mod control;
pub(super) mod drills;
mod faults;
mod narration;
mod recovery;
mod steps;
pub(super) mod triggers;

pub use steps::Step;

use super::history::{Calls, History, members, those};
use super::observed::Event;
use super::scenario::{CLIENTS, FIRST_TOKEN, Scenario};
use crate::cluster::Shared;
use control::Control;
use faults::Slow;
use ringleader_protocols::dynamo::{
    Area, Config, Context, Durable, Envelope, Guarantee, Input, Key, Layout, MemoryStorage,
    Message, Object, Output, Peer, Record, Timer,
};
use ringleader_protocols::host::NodeId;
use rustc_hash::FxBuildHasher;
use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::sync::Arc;

const GRACE: u64 = 1_000;
const TIMEOUT_TICKS: u32 = 5;
/// The number of siblings or attributes that a key may have under tight limits.
const VALUES_MAX: usize = 2;
/// The size that an object may have under tight limits.
const OBJECT_BYTES_MAX: usize = 400;
/// The id of the first table, which is the epoch in which it is created.
const TABLE: u64 = 1;

/// The properties that every scenario checks. The module `dynamo` of the protocols states them.
pub(super) const CLAIMS: [&str; 12] = [
    "KV-1", "KV-2", "KV-3", "KV-4", "KV-5", "KV-6", "KV-7", "KV-8", "KV-10", "KV-11", "KV-12",
    "KV-13",
];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Packet {
    pub(super) from: u8,
    pub(super) to: u8,
    envelope: Envelope,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) peer: Peer,
    storage: MemoryStorage,
    /// The storage that a crash would leave, or `None` if that equals `storage`.
    pub(super) synced: Option<MemoryStorage>,
    /// Messages that wait for the disk.
    held: Vec<Packet>,
}

impl Node {
    fn new(config: Config, storage: MemoryStorage, first_id: u64) -> Shared<Self> {
        let peer = Peer::recover(config, storage.durable.clone(), first_id);
        Self { peer, storage, synced: None, held: Vec::new() }.into()
    }

    fn disk(&self) -> &MemoryStorage {
        self.synced.as_ref().unwrap_or(&self.storage)
    }

    fn replica(&self, key: &Key) -> Object {
        record(&self.storage, key).object
    }

    /// Checks `KV-7`: everything that the node derives from its records agrees with them.
    fn is_consistent(&self) -> bool {
        let (records, mut counted) = (&self.storage.records, Durable::default());
        for (place, record) in records {
            counted.count(place, record);
        }
        let of = |area| {
            let records = records.iter().filter(move |it| it.0.0 == area);
            records.map(|((_, key), record)| (key, &record.object))
        };
        let leaves = counted.leaves.iter().filter(|it| it.0.0 == TABLE);
        self.storage.leaves_match()
            && self.peer.root(TABLE) == leaves.fold(0, |sum, it| it.1.wrapping_add(sum))
            && [self.peer.hint_bytes(), self.storage.durable.counters.hint_bytes]
                == [counted.counters.hint_bytes; 2]
            && of(Area::Tombstones).eq(of(Area::Replicas).filter(|it| it.1.is_tombstone()))
    }
}

fn record(storage: &MemoryStorage, key: &Key) -> Record {
    storage.records.get(&(Area::Replicas, key.clone())).cloned().unwrap_or_default()
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    setting: usize,
    pub(super) nodes: Vec<Shared<Node>>,
    /// The packets in transit. They are oldest first on a restricted network, and otherwise sorted
    /// by hash.
    pub(super) network: Vec<Arc<Packet>>,
    /// The packets that a restricted network has delayed.
    late: Vec<Arc<Packet>>,
    pub(super) control: Shared<Control>,
    pub(super) history: Shared<History>,
    /// Each client's latest context, and whether it is older than the grace period.
    contexts: Shared<[Option<(Context, bool)>; CLIENTS]>,
    /// The scenario's timers that have fired.
    fired: u16,
    /// The number of cues that have happened.
    pub(super) cues: usize,
    deviations: u8,
    pub(super) crashes: u8,
    duplicates: u8,
    waits: u8,
    pub(super) pending_reads: u8,
    /// The number of reads in the current step that succeed before one returns `Pending`.
    reads_left: Option<u8>,
    /// Whether a disk may have changed since the disks were last checked.
    has_written: bool,
    /// The properties that have been violated, earliest first.
    pub(super) violated: Vec<&'static str>,
    pub(super) has_recovered: bool,
    /// The events since the last call of [`World::take_events`]. They are recorded only if the
    /// scenario is observed.
    events: Vec<Event>,
}

/// Returns the set of calls whose values an object holds.
fn values(object: &Object) -> Calls {
    let number = |value: &[u8]| str::from_utf8(value.strip_prefix(b"v")?).ok()?.parse::<u8>().ok();
    object.values().filter_map(|it| number(it)).fold(0, |set, it| set | 1 << it)
}

/// Returns the set of calls whose values remain if these disks are merged.
fn values_on<'a>(disks: impl IntoIterator<Item = &'a MemoryStorage>) -> Calls {
    let mut objects = BTreeMap::<&Key, Object>::new();
    for ((_, key), record) in disks.into_iter().flat_map(|disk| &disk.records) {
        objects.entry(key).or_default().join(&record.object);
    }
    objects.values().fold(0, |set, it| set | values(it))
}

fn position(node: NodeId) -> u8 {
    u8::try_from(node.0).expect("a few nodes")
}

impl World {
    pub(super) fn new(scenario: &Scenario, setting: usize) -> Self {
        let table = &scenario.settings[setting].0;
        let layout = Arc::new(Layout::new(scenario.ring()).with_table(table.clone()));
        let node = |at: u8| {
            let member = Scenario::member(at);
            let mut config = Config::new(member.node, member.store);
            (config.retry_ticks, config.linger_ticks, config.timeout_ticks) = (1, 1, TIMEOUT_TICKS);
            config.tombstone_grace = GRACE;
            if scenario.is_tight {
                (config.hint_bytes_max, config.bytes_per_tick) = (120, 600);
                (config.values_max, config.object_bytes_max) = (VALUES_MAX, OBJECT_BYTES_MAX);
            }
            let mut storage = MemoryStorage::default();
            storage.durable.layout = Arc::clone(&layout);
            Node::new(config, storage, 0)
        };
        let mut world = Self {
            setting,
            nodes: (0..scenario.nodes).map(node).collect(),
            network: Vec::new(),
            late: Vec::new(),
            control: Control::new(layout).into(),
            history: History::new(&scenario.calls, table.conflicts).into(),
            contexts: <[_; CLIENTS]>::default().into(),
            fired: 0,
            cues: 0,
            deviations: 0,
            crashes: 0,
            duplicates: 0,
            waits: 0,
            pending_reads: 0,
            reads_left: None,
            has_written: false,
            violated: Vec::new(),
            has_recovered: false,
            events: Vec::new(),
        };
        for (number, call) in scenario.calls.iter().enumerate() {
            if let Some(reaching) = call.reaching {
                world.control.down = world.ids().filter(|it| !reaching.contains(it)).collect();
                world.call(scenario, number);
                world.finish_requests(scenario);
                world.control.down.clear();
                world.require("KV-10", world.history.succeeded >> number & 1 == 1);
            }
        }
        world
    }

    pub(super) fn ids(&self) -> std::ops::Range<u8> {
        0..u8::try_from(self.nodes.len()).expect("a few nodes")
    }

    pub(super) fn node(&self, at: u8) -> &Node {
        &self.nodes[usize::from(at)]
    }

    /// Returns a key by its number. The first two share a Merkle leaf, the third has other owners,
    /// and the last is in the table that a cue creates.
    fn key(&self, number: usize) -> Key {
        match number {
            0 => Key::new(TABLE, 0, "k"),
            1 => Key::new(TABLE, 0, "l"),
            2 => Key::new(TABLE, FIRST_TOKEN + 1, "m"),
            _ => Key::new(self.control.second_table.unwrap_or(u64::MAX), 0, "n"),
        }
    }

    /// Returns the calls whose table exists.
    fn live_calls(&self, scenario: &Scenario) -> Calls {
        let has_second = self.control.second_table.and_then(|it| self.control.layout.table(it));
        those(&scenario.calls, |it| it.key() < 3 || has_second.is_some())
    }

    /// Records a violation of `property` unless `holds` is true.
    fn require(&mut self, property: &'static str, holds: bool) {
        debug_assert!(holds || CLAIMS.contains(&property) || drills::CLAIMS.contains(&property));
        if !holds && !self.violated.contains(&property) {
            self.violated.push(property);
        }
    }

    /// Checks what the disks of the layout's nodes hold together.
    fn check_disks(&mut self, scenario: &Scenario) {
        if !std::mem::take(&mut self.has_written) {
            return;
        }
        let nodes = self.control.layout.nodes().into_iter();
        let stored = values_on(nodes.map(|it| self.node(position(it)).disk()));
        let (history, live) = (self.history.clone(), self.live_calls(scenario));
        self.require("KV-1", history.keeps(history.succeeded & live, stored));
        self.require("KV-1", !scenario.promises_no_loss || history.loses_nothing(stored));
        self.require("KV-4", history.drops(history.succeeded & live, stored));
        self.require("KV-13", history.refused & live & stored == 0);
        self.require("KV-2", self.every_quorum_has_the_writes(scenario));
    }

    /// Returns whether any read would meet the acknowledged writes once the ring has changed. This finds a faulty
    /// transfer at once, whereas a read would have to ask just the owners that lack a write.
    fn every_quorum_has_the_writes(&self, scenario: &Scenario) -> bool {
        let (control, (table, quorums)) = (&self.control, &scenario.settings[self.setting]);
        let is_eventual = table.guarantee(*quorums) == Guarantee::Eventual;
        let has_moved = control.layout.epoch > TABLE && control.layout.next.is_none();
        if is_eventual || !has_moved || control.victim.is_some() {
            return true;
        }
        let stored: Vec<_> = self.ids().map(|it| values_on([self.node(it).disk()])).collect();
        // A call with quorums of its own may have asked for less.
        let ordinary = those(&scenario.calls, |it| it.quorums.is_none());
        members(self.history.succeeded & self.live_calls(scenario) & ordinary).all(|call| {
            let owners = self.owners(scenario, &self.key(scenario.calls[call].key()));
            let lacks = |at: &&u8| !self.history.keeps(1 << call, stored[usize::from(**at)]);
            owners.iter().filter(lacks).count() < quorums.r.into()
        })
    }

    /// Returns the events since the last call. Those of the recovery are left out, because its
    /// probes are no calls of the scenario.
    pub fn take_events(&mut self) -> Vec<Event> {
        let events = std::mem::take(&mut self.events);
        if self.has_recovered { Vec::new() } else { events }
    }

    fn observe(&mut self, scenario: &Scenario, event: impl FnOnce(&Self) -> Event) {
        if scenario.is_observed {
            self.events.push(event(self));
        }
    }

    fn observe_disk(&mut self, scenario: &Scenario, at: u8) {
        self.has_written = true;
        self.observe(scenario, |it| Event::Disk(at, record(it.node(at).disk(), &it.key(0))));
    }

    fn post(&mut self, scenario: &Scenario, packet: Packet) {
        let Packet { from, to, envelope } = &packet;
        self.observe(scenario, |_| Event::Send {
            from: *from,
            to: *to,
            message: envelope.message.clone(),
        });
        if from == to {
            self.deliver(scenario, &packet);
        } else if self.is_up(*from) && self.is_up(*to) {
            self.enqueue(scenario, packet);
        }
    }

    fn enqueue(&mut self, scenario: &Scenario, packet: Packet) {
        let hash = |packet: &Packet| FxBuildHasher.hash_one(packet);
        if scenario.deviations.is_some() {
            self.network.push(Arc::new(packet));
        } else if let Err(at) = self.network.binary_search_by_key(&hash(&packet), |it| hash(it)) {
            self.network.insert(at, Arc::new(packet));
        }
    }

    fn deliver(&mut self, scenario: &Scenario, packet: &Packet) {
        let input = Input::Receive(NodeId(packet.from.into()), packet.envelope.clone());
        self.step(scenario, packet.to, &input);
    }

    fn fire(&mut self, scenario: &Scenario, at: u8, timer: Timer) {
        self.step(scenario, at, &Input::Timer(timer));
    }

    fn step(&mut self, scenario: &Scenario, at: u8, input: &Input) {
        let now = GRACE * u64::from(self.waits + 1) - 100 * u64::from(at);
        let old = scenario.is_observed.then(|| self.node(at).replica(&self.key(0)));
        let may_crash = scenario.crashes > self.crashes && !self.has_recovered;
        let node = &mut *self.nodes[usize::from(at)];
        let before = (may_crash && node.synced.is_none()).then(|| node.storage.clone());
        let hints_max = node.peer.hint_bytes().max(node.peer.config().hint_bytes_max);
        let mut outputs = Vec::new();
        let mut storage = Slow::new(&mut node.storage, self.reads_left, node.synced.is_some());
        let is_pending = node.peer.step(now, input, &mut storage, &mut outputs).is_err();
        let has_written;
        (self.reads_left, has_written) = storage.finish();
        if has_written && node.synced.is_none() {
            node.synced = before;
        }
        // The bound applies to new writes. Keys that have moved and tombstones may exceed it.
        let is_write = matches!(
            input,
            Input::Receive(
                _,
                Envelope { message: Message::Store { .. } | Message::Prepare { .. }, .. }
            )
        );
        let is_within_bound = !is_write || node.peer.hint_bytes() <= hints_max;
        self.require("KV-8", is_within_bound);
        self.observe(scenario, |it| Event::Step {
            node: at,
            input: input.clone(),
            old: old.unwrap_or_default(),
            issued: record(&it.node(at).storage, &it.key(0)).issued,
            outputs: outputs.clone(),
        });
        if has_written {
            self.require("KV-7", self.node(at).is_consistent());
            self.observe_disk(scenario, at);
        }
        if let (true, Input::Receive(from, envelope)) = (is_pending, input) {
            let packet = Packet { from: position(*from), to: at, envelope: envelope.clone() };
            self.enqueue(scenario, packet);
        }
        for output in outputs {
            match output {
                Output::Answer(number, result) => self.answer(scenario, (at, number), result),
                Output::Send { to, envelope, when_durable } => {
                    let packet = Packet { from: at, to: position(to), envelope };
                    if when_durable && self.node(at).synced.is_some() {
                        self.nodes[usize::from(at)].held.push(packet);
                    } else {
                        self.post(scenario, packet);
                    }
                }
            }
        }
    }

    fn sync(&mut self, scenario: &Scenario, at: u8) {
        let node = &mut *self.nodes[usize::from(at)];
        node.synced = None;
        let held = std::mem::take(&mut node.held);
        self.observe_disk(scenario, at);
        for packet in held {
            self.post(scenario, packet);
        }
    }

    fn first_unsynced(&self) -> Option<u8> {
        self.ids().find(|it| self.node(*it).synced.is_some())
    }

    /// Syncs disks and delivers messages until nothing is left to do.
    fn settle(&mut self, scenario: &Scenario) {
        for _ in 0..1_000 {
            if let Some(node) = self.first_unsynced() {
                self.sync(scenario, node);
            } else if self.network.is_empty() {
                return;
            }
            for packet in std::mem::take(&mut self.network) {
                self.deliver(scenario, &packet);
            }
        }
        panic!("the nodes never stop sending: {:?}", self.network);
    }

    /// Lets time pass until every request has ended, except on a node that is paused.
    fn finish_requests(&mut self, scenario: &Scenario) {
        for _ in 0..=TIMEOUT_TICKS + 1 {
            self.settle(scenario);
            let is_busy = |it: &u8| self.node(*it).peer.open_requests() > 0 && !self.is_paused(*it);
            let busy: Vec<_> = self.ids().filter(is_busy).collect();
            if busy.is_empty() {
                return;
            }
            for node in busy {
                self.fire(scenario, node, Timer::Retry);
            }
        }
        self.require("KV-10", false);
    }

    /// Loses the messages in transit. A node's messages to itself are never lost.
    fn lose_messages(&mut self) {
        self.network.append(&mut self.late);
        self.network.retain(|it| it.from == it.to);
    }

    /// Drops replies that no node awaits. Ids never repeat, so they could have no effect.
    fn prune(&mut self) {
        let nodes = &self.nodes;
        let matters = |packet: &Arc<Packet>| {
            let peer = &nodes[usize::from(packet.to)].peer;
            let (Message::Stored { id }
            | Message::Fetched { id, .. }
            | Message::Prepared { id, .. }) = packet.envelope.message
            else {
                return true;
            };
            peer.awaits(id) || packet.envelope.epoch != peer.layout().epoch
        };
        self.network.retain(matters);
        self.late.retain(matters);
    }
}
