//! The faults of a single node other than a crash: a storage read that has to wait, suspicion of
//! another node, and a lost disk.

use super::{Node, Scenario, World};
use ringleader_protocols::dynamo::{
    Input, Layout, Member, MemoryStorage, Output, Peer, Pending, Place, Record, Storage, Timer,
    Write,
};
use ringleader_protocols::host::NodeId;
use std::cell::Cell;
use std::ops::Bound;
use std::sync::Arc;

/// A storage in which one read returns `Pending`. The cell counts the reads that succeed before it,
/// and is `None` afterward.
pub(super) struct Slow<'s>(pub(super) &'s mut MemoryStorage, pub(super) Cell<Option<u8>>);

impl Slow<'_> {
    fn read(&self) -> Result<(), Pending> {
        let Some(left) = self.1.get() else { return Ok(()) };
        self.1.set(left.checked_sub(1));
        if left == 0 { Err(Pending) } else { Ok(()) }
    }
}

impl Storage for Slow<'_> {
    fn get(&self, place: &Place) -> Result<Option<Record>, Pending> {
        self.read()?;
        self.0.get(place)
    }

    fn scan(
        &self,
        start: Bound<&Place>,
        visit: &mut dyn FnMut(Place, Record) -> bool,
    ) -> Result<(), Pending> {
        self.read()?;
        self.0.scan(start, visit)
    }

    fn write(&mut self, write: Write) {
        self.0.write(write);
    }

    fn is_durable(&self, place: &Place) -> bool {
        self.0.is_durable(place)
    }
}

impl World {
    /// Runs gossip rounds in which a node hears from every node except those in `silent`, until it
    /// suspects exactly those nodes.
    pub(super) fn suspect(&mut self, scenario: &Scenario, at: u8, silent: &[u8]) {
        let Node { peer, storage, .. } = Arc::make_mut(&mut self.nodes[usize::from(at)]);
        let is_right = |peer: &Peer| {
            (0..scenario.nodes).all(|it| peer.suspects(NodeId(it.into())) == silent.contains(&it))
        };
        for _ in 0..u8::MAX {
            if is_right(peer) {
                return;
            }
            let mut outputs = Vec::new();
            let mut step = |input: &Input, outputs: &mut _| {
                peer.step(0, input, storage, outputs).expect("gossip reads nothing");
            };
            step(&Input::Timer(Timer::Gossip(0)), &mut outputs);
            // Echo the node's own heartbeats back to it, so that it learns only that the sender is
            // alive.
            let Some(Output::Send { envelope, .. }) = outputs.pop() else { break };
            for from in (0..scenario.nodes).filter(|it| !silent.contains(it)) {
                step(&Input::Receive(NodeId(from.into()), envelope.clone()), &mut outputs);
            }
        }
        panic!("node {at} never comes to suspect exactly {silent:?}");
    }

    /// Restarts a node with a new, empty store.
    pub(super) fn wipe(&mut self, at: u8) {
        let node = Arc::make_mut(&mut self.nodes[usize::from(at)]);
        let (mut config, storage) = (node.peer.config().clone(), MemoryStorage::default());
        config.store += 100;
        let peer = Peer::recover(config, storage.durable.clone(), 100);
        *node = Node { peer, storage, synced: None, held: Vec::new() };
    }

    /// Returns the next layout, if some node's store differs from the one that the ring lists for
    /// it.
    pub(super) fn reconciled(&self) -> Option<Layout> {
        let configs = || self.nodes.iter().map(|node| node.peer.config());
        let ring = &self.layout.ring;
        configs().find(|it| ring.member(it.node).is_some_and(|member| member.store != it.store))?;
        let members: Vec<_> = configs().map(|it| Member::new(it.node, it.store, "", 100)).collect();
        self.layout.reconcile(&members, &[])
    }
}
