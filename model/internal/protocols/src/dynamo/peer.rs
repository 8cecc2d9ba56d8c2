//! One node's state machine: its configuration, the dispatch of inputs, and the change of epoch.

use super::collect::Collector;
use super::coordinator::Operation;
use super::gossip::Gossip;
use super::handoff::Handoff;
use super::layout::{Layout, Progress};
use super::merkle::Trees;
use super::message::{Envelope, Input, Message, Output, Timer};
use super::repair::Repair;
use super::storage::{Counters, Durable, Pending, Place, Storage, Write};
use crate::host::NodeId;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A peer's identity and limits. A tick is one [`Timer::Retry`] or [`Timer::Refill`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Config {
    /// This node.
    pub node: NodeId,
    /// The id of this node's store.
    pub store: u64,
    /// A request is first repeated after this many ticks, and then at doubling intervals.
    pub retry_ticks: u32,
    /// The ticks for which an answered request keeps waiting for the remaining owners, in order to
    /// repair them or to store hints for them.
    pub linger_ticks: u32,
    /// A request, or a step of background work, fails after this many ticks.
    pub timeout_ticks: u32,
    /// The maximum number of siblings after a put, and of attributes after an update.
    pub values_max: usize,
    /// A write may not make an object larger than this.
    pub object_bytes_max: usize,
    /// The maximum total size of the hints on this node, in bytes.
    pub hint_bytes_max: u64,
    /// The bytes per tick that anti-entropy, range transfer and handoff may move.
    pub bytes_per_tick: i64,
    /// How long a tombstone is kept after every node has confirmed it, in microseconds. No message
    /// may be in transit for longer than this.
    pub tombstone_grace: u64,
}

impl Config {
    /// The defaults, for ticks of 100 ms.
    #[must_use]
    pub fn new(node: NodeId, store: u64) -> Self {
        Self {
            node,
            store,
            retry_ticks: 3,
            linger_ticks: 10,
            timeout_ticks: 30,
            values_max: 64,
            object_bytes_max: 2 << 20,
            hint_bytes_max: 1 << 30,
            bytes_per_tick: (16 << 20) / 10,
            tombstone_grace: 3_600_000_000,
        }
    }
}

/// The maximum number of keys in one message of background work. `BATCH_BYTES` limits its size.
pub(super) const BATCH_KEYS: usize = 256;
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// Coordinator, replica and background work of one node. It holds open requests and Merkle leaves;
/// keys and values are in its [`Storage`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    pub(super) config: Config,
    pub(super) layout: Arc<Layout>,
    /// The layout's nodes. `gossip` identifies a node by its position in this list.
    pub(super) nodes: Vec<NodeId>,
    /// Whether the layout lets this node act as a replica.
    pub(super) is_member: bool,
    /// The nodes that were sent the layout in this tick.
    informed: Vec<NodeId>,
    pub(super) gossip: Gossip,
    pub(super) counters: Counters,
    pub(super) trees: Trees,
    pub(super) last_id: u64,
    /// The time of the last stamp of a last-write-wins table.
    pub(super) last_time: u64,
    pub(super) operations: BTreeMap<u64, Operation>,
    /// The bytes that background work may still move. One batch may overdraw it.
    pub(super) budget: i64,
    pub(super) handoff: Handoff,
    pub(super) repair: Repair,
    pub(super) collector: Collector,
    /// The last record that [`Timer::Discard`] deleted.
    pub(super) discarded: Option<Place>,
}

/// The time, storage and outputs of one step.
pub(super) struct Io<'a> {
    /// Wall-clock time in microseconds.
    pub(super) now: u64,
    pub(super) storage: &'a mut dyn Storage,
    pub(super) outputs: &'a mut Vec<Output>,
    epoch: u64,
}

impl Io<'_> {
    pub(super) fn send(&mut self, to: NodeId, message: Message) {
        self.send_if(to, message, false);
    }

    pub(super) fn send_when_durable(&mut self, to: NodeId, message: Message) {
        self.send_if(to, message, true);
    }

    pub(super) fn send_if(&mut self, to: NodeId, message: Message, when_durable: bool) {
        let envelope = Envelope { epoch: self.epoch, message };
        self.outputs.push(Output::Send { to, envelope, when_durable });
    }
}

impl Peer {
    /// Starts a peer from the contents of its storage. Message ids continue from `first_id`, which
    /// must be far from the ids of earlier runs. A random number below 2^63 is a good choice.
    #[must_use]
    pub fn recover(config: Config, durable: Durable, first_id: u64) -> Self {
        let mut peer = Self {
            layout: Arc::default(),
            nodes: Vec::new(),
            is_member: false,
            informed: Vec::new(),
            gossip: Gossip::new(None, 0, 1),
            counters: durable.counters,
            trees: Trees(durable.leaves),
            last_id: first_id,
            last_time: 0,
            operations: BTreeMap::new(),
            budget: config.bytes_per_tick,
            handoff: Handoff::default(),
            repair: Repair::default(),
            collector: Collector::default(),
            discarded: None,
            config,
        };
        peer.enter(durable.layout);
        peer
    }

    /// Applies one input at the wall-clock time `now`, in microseconds.
    ///
    /// # Errors
    /// [`Pending`] if the storage could not answer. The writes and outputs so far stand, and the
    /// input may be repeated or dropped. A request or a layout never fails.
    pub fn step(
        &mut self,
        now: u64,
        input: &Input,
        storage: &mut dyn Storage,
        outputs: &mut Vec<Output>,
    ) -> Result<(), Pending> {
        let io = &mut Io { now, storage, outputs, epoch: self.layout.epoch };
        match input {
            Input::Request(number, request) => self.on_request(*number, request, io),
            Input::Layout(layout) => self.adopt(layout, io),
            Input::Receive(from, envelope) => self.receive(*from, envelope, io)?,
            Input::Timer(Timer::Retry) => {
                self.informed.clear();
                self.retry_operations(io);
            }
            Input::Timer(Timer::Gossip(random)) => {
                if let Some(peer) = self.gossip.round(*random) {
                    let beats = self.gossip.beats().to_vec();
                    io.send(self.nodes[peer], Message::Gossip { beats, is_reply: false });
                }
            }
            Input::Timer(Timer::Discard) => self.discard(io)?,
            // A node that was removed does no background work, because it may hold values whose
            // tombstones have been collected.
            Input::Timer(_) if !self.is_member => {}
            Input::Timer(Timer::Refill) => {
                let refill = self.config.bytes_per_tick;
                self.budget = self.budget.saturating_add(refill).min(refill);
                self.handoff.tick(self.config.timeout_ticks);
                self.repair.tick(self.config.timeout_ticks);
                self.collector.tick(self.config.timeout_ticks);
                self.continue_repair(io)?;
            }
            Input::Timer(Timer::Handoff) => {
                let swept = self.sweep(io);
                self.deliver_hints(io)?;
                swept?;
            }
            Input::Timer(Timer::Transfer) => self.start_transfer(io)?,
            Input::Timer(Timer::Repair(random)) => self.start_repair(*random, io)?,
            Input::Timer(Timer::Collect) => self.start_collection(io)?,
        }
        Ok(())
    }

    fn receive(&mut self, from: NodeId, envelope: &Envelope, io: &mut Io) -> Result<(), Pending> {
        if let Ok(position) = self.nodes.binary_search(&from) {
            self.gossip.heard(position);
        }
        if let Message::Layout(layout) = &envelope.message {
            self.adopt(layout, io);
            return Ok(());
        }
        // Quorums intersect only within one epoch.
        if envelope.epoch != self.layout.epoch {
            self.on_other_epoch(from, envelope, io);
            return Ok(());
        }
        match &envelope.message {
            Message::Layout(_) | Message::Behind => {}
            Message::Gossip { beats, is_reply } => {
                self.gossip.merge(beats);
                if !is_reply {
                    let beats = self.gossip.beats().to_vec();
                    io.send(from, Message::Gossip { beats, is_reply: true });
                }
            }
            Message::Prepared { id, object, dot } => drop(self.on_prepared(*id, object, *dot, io)),
            Message::Fetched { id, object, floor } => {
                self.on_fetched(from, *id, object, *floor, io);
            }
            Message::Stored { id } => self.on_stored(from, *id, io),
            _ if !self.is_member => {}
            Message::Prepare { id, key, hint_for, put } => {
                self.on_prepare(from, *id, (key, *hint_for), put.as_ref(), io)?;
            }
            Message::Fetch { id, key, is_fallback } => {
                self.on_fetch(from, *id, key, *is_fallback, io)?;
            }
            Message::Store { id, key, hint_for, object } => {
                self.on_store(from, *id, (key, *hint_for), object, io)?;
            }
            Message::Deliver { id, objects } => {
                self.join_all(objects, io)?;
                io.send_when_durable(from, Message::Delivered { id: *id });
            }
            Message::Delivered { id } => self.on_delivered(*id, io)?,
            Message::Compare { id, table, spans, ranges } => {
                let hashes = self.trees.children(*table, spans, ranges);
                io.send_when_durable(from, Message::Hashes { id: *id, hashes });
            }
            Message::Hashes { id, hashes } => self.on_hashes(*id, hashes, io)?,
            Message::Pull { id, table, slots, after, have } => {
                let (objects, after) =
                    super::repair::missing(*table, slots, after.as_ref(), have, io)?;
                io.send_when_durable(from, Message::Pulled { id: *id, objects, after });
            }
            Message::Pulled { id, objects, after } => {
                self.on_pulled(*id, objects, after.as_ref(), io)?;
            }
            Message::Confirm { id, tombstones } => self.on_confirm(from, *id, tombstones, io)?,
            Message::Confirmed { id } => self.on_confirmed(from, *id, io)?,
            Message::Purge { keys } => self.on_purge(keys, io)?,
        }
        Ok(())
    }

    /// Handles a message from another epoch, by sending or requesting the newer layout.
    fn on_other_epoch(&mut self, from: NodeId, envelope: &Envelope, io: &mut Io) {
        if envelope.epoch > self.layout.epoch {
            io.send(from, Message::Behind);
        } else if from != self.config.node && !self.informed.contains(&from) {
            self.informed.push(from);
            io.send(from, Message::Layout(Arc::clone(&self.layout)));
            if envelope.message == Message::Behind {
                self.resend_to(from, io);
            }
        }
    }

    fn adopt(&mut self, layout: &Arc<Layout>, io: &mut Io) {
        if layout.epoch > self.layout.epoch {
            io.storage.write(Write::Layout(Arc::clone(layout)));
            io.epoch = layout.epoch;
            self.enter(Arc::clone(layout));
            self.restart_operations(io);
        }
    }

    fn enter(&mut self, layout: Arc<Layout>) {
        debug_assert!(self.layout.epoch <= layout.epoch, "KV-5: the epoch goes back");
        let nodes = layout.nodes();
        let own = nodes.binary_search(&self.config.node).ok();
        let mut gossip = Gossip::new(own, nodes.len(), Gossip::convergence_rounds(nodes.len()));
        for (to, node) in nodes.iter().enumerate() {
            if let Ok(from) = self.nodes.binary_search(node) {
                gossip.inherit(&self.gossip, from, to);
            }
        }
        self.is_member = layout.admits(self.config.node, self.config.store);
        self.repair.enter(self.config.node, &self.layout, &layout);
        self.handoff = Handoff::starting();
        self.collector = Collector::default();
        self.informed.clear();
        (self.layout, self.nodes, self.gossip) = (layout, nodes, gossip);
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        self.budget = self.budget.saturating_sub(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    /// Whether gossip says that a node is down or unreachable.
    #[must_use]
    pub fn suspects(&self, node: NodeId) -> bool {
        self.nodes.binary_search(&node).is_ok_and(|position| self.gossip.suspects(position))
    }

    /// The configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Changes [`Config::hint_bytes_max`]. Hints that are already stored are kept.
    pub fn set_hint_bytes_max(&mut self, bytes: u64) {
        self.config.hint_bytes_max = bytes;
    }

    /// The latest layout that this node knows.
    #[must_use]
    pub fn layout(&self) -> &Arc<Layout> {
        &self.layout
    }

    /// Returns this node's progress for [`Layout::advance`]. Report it only once every write so far
    /// is durable.
    #[must_use]
    pub fn progress(&self) -> Progress {
        Progress {
            epoch: self.layout.epoch,
            transferred: self.is_member && self.repair.is_transferred(),
            handed_off: if self.nodes.contains(&self.config.node) {
                self.handoff.is_swept() && self.counters.hint_bytes == 0
            } else {
                !self.is_given_up()
            },
        }
    }

    /// The size of the hints that this node holds.
    #[must_use]
    pub fn hint_bytes(&self) -> u64 {
        self.counters.hint_bytes
    }

    /// The requests that this node coordinates, including answered ones that await late replies.
    #[must_use]
    pub fn open_requests(&self) -> usize {
        self.operations.len()
    }

    /// Whether a reply with this id could still have an effect.
    #[must_use]
    pub fn awaits(&self, id: u64) -> bool {
        self.operations.contains_key(&id)
            || self.handoff.awaits(id)
            || self.repair.awaits(id)
            || self.collector.awaits(id)
    }

    /// Restarts the numbering of messages at 1, which keeps a model with endless retries finite.
    /// Call this only when no reply is awaited or in transit.
    pub fn reset_ids(&mut self) {
        self.last_id = 0;
    }

    /// Returns the root hash of a table's Merkle tree over all slots. Nodes that hold the same
    /// replicas have the same root.
    #[must_use]
    pub fn root(&self, table: u64) -> u64 {
        let leaves = self.trees.0.range((table, 0)..=(table, u16::MAX));
        leaves.fold(0, |sum, (_, hash)| sum.wrapping_add(*hash))
    }
}
