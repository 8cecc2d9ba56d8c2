//! The faults of a single node: a storage read that has to wait, suspicion of another node, a crash
//! and a lost disk.

use super::{Node, Scenario, World};
use crate::dynamo::history::members;
use ringleader_protocols::dynamo::{
    Input, MemoryStorage, Output, Peer, Pending, Place, Record, Storage, Timer, Write,
};
use ringleader_protocols::host::NodeId;
use std::cell::Cell;
use std::ops::Bound;

/// The distance between the first message ids of two runs of a node.
const IDS_PER_RUN: u64 = 10_000;

/// A storage in which one read may return `Pending`.
pub(super) struct Slow<'s> {
    storage: &'s mut MemoryStorage,
    /// The number of reads that succeed before the pending one. It is `None` afterward.
    reads_left: Cell<Option<u8>>,
    /// Whether an earlier step has left writes that are not durable.
    was_dirty: bool,
}

impl<'s> Slow<'s> {
    pub(super) fn new(storage: &'s mut MemoryStorage, reads: Option<u8>, was_dirty: bool) -> Self {
        Self { storage, reads_left: reads.into(), was_dirty }
    }

    /// Returns the reads that are left, and whether anything was written.
    pub(super) fn finish(self) -> (Option<u8>, bool) {
        (self.reads_left.get(), std::mem::take(&mut self.storage.is_dirty))
    }

    fn read(&self) -> Result<(), Pending> {
        let Some(left) = self.reads_left.get() else { return Ok(()) };
        self.reads_left.set(left.checked_sub(1));
        if left == 0 { Err(Pending) } else { Ok(()) }
    }
}

impl Storage for Slow<'_> {
    fn get(&self, place: &Place) -> Result<Option<Record>, Pending> {
        self.read()?;
        self.storage.get(place)
    }

    fn scan(
        &self,
        start: Bound<&Place>,
        visit: &mut dyn FnMut(Place, Record) -> bool,
    ) -> Result<(), Pending> {
        self.read()?;
        self.storage.scan(start, visit)
    }

    fn write(&mut self, write: Write) {
        self.storage.write(write);
    }

    fn is_durable(&self, place: &Place) -> bool {
        !self.was_dirty && self.storage.is_durable(place)
    }
}

impl World {
    /// Runs gossip rounds in which a node hears from every node except those in `silent`, until it
    /// suspects exactly those of the other nodes in its layout.
    pub(super) fn suspect(&mut self, at: u8, silent: &[u8]) {
        let known = self.node(at).peer.layout().nodes().into_iter().map(super::position);
        let others: Vec<u8> = known.filter(|it| *it != at).collect();
        let is_right = |peer: &Peer| {
            others.iter().all(|it| peer.suspects(NodeId((*it).into())) == silent.contains(it))
        };
        for _ in 0..u8::MAX {
            if is_right(&self.node(at).peer) {
                return;
            }
            let Node { peer, storage, .. } = &mut *self.nodes[usize::from(at)];
            let mut outputs = Vec::new();
            let mut step = |input: &Input, outputs: &mut _| {
                peer.step(0, input, storage, outputs).expect("gossip reads nothing");
            };
            step(&Input::Timer(Timer::Gossip(0)), &mut outputs);
            // Echo the node's own heartbeats back to it, so that it learns only that the sender is
            // alive.
            let Some(Output::Send { envelope, .. }) = outputs.pop() else { break };
            for from in others.iter().filter(|it| !silent.contains(it)) {
                step(&Input::Receive(NodeId((*from).into()), envelope.clone()), &mut outputs);
            }
        }
        panic!("node {at} never comes to suspect exactly {silent:?}");
    }

    /// Lets each node that is connected suspect exactly the nodes that are not.
    pub(super) fn gossip(&mut self) {
        let down = self.control.down.clone();
        self.ids().filter(|it| !down.contains(it)).for_each(|node| self.suspect(node, &down));
    }

    pub(super) fn crash(&mut self, scenario: &Scenario, at: u8) {
        self.crashes += 1;
        self.restart(scenario, at, self.node(at).disk().clone(), 0);
    }

    pub(super) fn wipe(&mut self, scenario: &Scenario, at: u8) {
        self.restart(scenario, at, MemoryStorage::default(), 100);
    }

    /// Restarts a node from `storage`, whose id is higher than that of its last store by `newer`.
    fn restart(&mut self, scenario: &Scenario, at: u8, storage: MemoryStorage, newer: u64) {
        let mut config = self.node(at).peer.config().clone();
        config.store += newer;
        let run = u64::from(self.crashes) + config.store / 100;
        self.nodes[usize::from(at)] = Node::new(config, storage, run * IDS_PER_RUN);
        self.control.has_tried_transfers = false;
        self.has_written = true;
        for number in members(self.history.begun & !self.history.ended) {
            if scenario.calls[number].via == at {
                self.history.end(number, scenario.calls[number], None);
            }
        }
    }
}
