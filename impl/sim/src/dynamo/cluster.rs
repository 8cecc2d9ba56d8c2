//! A simulated cluster of Dynamo mode drivers, with their stores, journals and network. Time
//! advances in steps of 10 ms.

use crate::random::Random;
use ringleader_dynamo::Driver;
use ringleader_protocols::dynamo::{
    Area, Config, Failure, Key, Layout, Member, Object, Request, Success,
};
use ringleader_protocols::host::NodeId;
use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::store::{Store, StoreOptions};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// One second. All times are in microseconds.
pub(super) const SECOND: u64 = 1_000_000;
const STEP: u64 = 10_000;
pub(super) const TOMBSTONE_GRACE: u64 = 8 * SECOND;

pub(super) struct Node {
    disk: Arc<dyn Disk>,
    /// The journal's records, each with its index. The first `synced` records survive a crash.
    journal: VecDeque<(u64, Vec<u8>)>,
    synced: usize,
    pub(super) running: Option<(Store, Driver)>,
    /// The node's side of a network partition. Nodes on different sides cannot reach each other.
    pub(super) side: bool,
    /// How far the node's clock is ahead of true time.
    skew: u64,
}

pub(super) struct Cluster {
    pub(super) nodes: Vec<Node>,
    pub(super) random: Random,
    pub(super) now: u64,
    /// Packets by arrival time, with sender and receiver.
    network: BTreeMap<(u64, u64), (usize, usize, Vec<u8>)>,
    sent: u64,
    /// Whether faults are on. If so, packets are lost, duplicated and delayed, and disks are slow.
    pub(super) is_faulty: bool,
    pub(super) answers: Vec<(u64, Result<Success, Failure>)>,
    memory_bytes: usize,
}

pub(super) fn member(node: usize) -> Member {
    Member::new(NodeId(node as u64), node as u64 + 1, "", 25)
}

pub(super) fn index(node: NodeId) -> usize {
    usize::try_from(node.0).expect("a small cluster")
}

impl Cluster {
    pub(super) fn new(seed: u64, nodes: usize, memory_bytes: usize) -> Self {
        let mut random = Random::new(seed);
        let node = |_| Node {
            disk: Arc::new(SimulatedDisk::new()),
            journal: VecDeque::new(),
            synced: 0,
            running: None,
            side: false,
            skew: random.below(SECOND),
        };
        let nodes: Vec<Node> = (0..nodes).map(node).collect();
        let (network, answers) = Default::default();
        let mut cluster = Self {
            nodes,
            random,
            now: SECOND,
            network,
            sent: 0,
            is_faulty: false,
            answers,
            memory_bytes,
        };
        (0..cluster.nodes.len()).for_each(|node| cluster.start(node));
        cluster
    }

    pub(super) fn start(&mut self, at: usize) {
        let (node, member) = (&mut self.nodes[at], member(at));
        if node.running.is_none() {
            let store =
                Store::open_on(&node.disk, StoreOptions::new(self.memory_bytes, member.store))
                    .expect("the store opens");
            let mut config = Config::new(member.node, member.store);
            config.tombstone_grace = TOMBSTONE_GRACE;
            let records = node.journal.iter().map(|record| &record.1[..]);
            let driver = Driver::open(config, store.view(100), records, self.random.draw())
                .expect("the journal replays");
            node.running = Some((store, driver));
        }
    }

    /// Crashes a node. The node loses its store's unflushed changes and some of its unsynced
    /// journal records.
    pub(super) fn crash(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.running = None;
        node.synced += self.random.index(node.journal.len() - node.synced + 1);
        node.journal.truncate(node.synced);
    }

    /// Calls `work` on a node's driver, if the node is running. Then collects the driver's journal
    /// record and answers, and sends its packets.
    pub(super) fn with(&mut self, at: usize, work: impl FnOnce(&mut Driver, u64)) {
        let node = &mut self.nodes[at];
        let Some((_, driver)) = &mut node.running else { return };
        work(driver, self.now + node.skew);
        assert!(driver.failure().is_none(), "node {at} failed: {:?}", driver.failure());
        node.journal.extend(driver.take_record());
        self.answers.extend(driver.take_answers());
        for (to, packet) in driver.take_packets() {
            let copies = if self.is_faulty && self.random.chance(30_000) {
                self.random.pick(&[0, 2])
            } else {
                1
            };
            for _ in 0..copies {
                let longest =
                    if self.is_faulty && self.random.chance(20_000) { 2 * SECOND } else { STEP };
                self.sent += 1;
                self.network.insert(
                    (self.now + self.random.below(longest), self.sent),
                    (at, index(to), packet.clone()),
                );
            }
        }
    }

    pub(super) fn request(&mut self, at: usize, number: u64, request: Request) {
        self.with(at, |driver, now| driver.request(now, number, request));
    }

    pub(super) fn announce(&mut self, at: usize, layout: &Arc<Layout>) {
        self.with(at, |driver, now| driver.adopt(now, Arc::clone(layout)));
    }

    /// Advances network and disks by one step and, if `with_timers`, the nodes' timers.
    pub(super) fn step(&mut self, with_timers: bool) {
        self.now += STEP;
        let later = self.network.split_off(&(self.now, 0));
        for (from, to, packet) in std::mem::replace(&mut self.network, later).into_values() {
            if self.nodes[from].side == self.nodes[to].side {
                self.with(to, |driver, now| driver.receive(now, NodeId(from as u64), &packet));
            }
        }
        for at in 0..self.nodes.len() {
            if with_timers && (self.now / STEP + at as u64).is_multiple_of(10) {
                self.with(at, Driver::tick);
            }
            if !(self.is_faulty && self.random.chance(400_000)) {
                self.run_disk(at);
            }
        }
    }

    fn run_disk(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let Some((store, driver)) = &mut node.running else { return };
        if self.is_faulty && self.random.chance(5_000) {
            store.request_flush();
        }
        while let Some(job) = store.take_job() {
            store.complete(job.run()).expect("the simulated disk does not fail");
        }
        let (last, flushed) = (node.journal.back().map_or(0, |record| record.0), driver.flushed());
        node.journal.retain(|record| record.0 > flushed);
        node.synced = node.journal.len();
        self.with(at, |driver, now| driver.set_durable(now, last));
    }

    pub(super) fn driver(&self, at: usize) -> Option<&Driver> {
        self.nodes[at].running.as_ref().map(|running| &running.1)
    }

    /// Returns a running node's replica of a key.
    pub(super) fn replica(&self, at: usize, key: &Key) -> Object {
        let (store, driver) = self.nodes[at].running.as_ref().expect("the node is running");
        let record = store.blocking(|| driver.storage().get(&(Area::Replicas, key.clone())));
        record.expect("a blocking read is never pending").unwrap_or_default().object
    }
}
