//! Runs five peers with several keys under random message loss, duplicates, timers and restarts,
//! and checks them after the faults end.

use proptest::prelude::*;
use proptest::sample::Index;
use ringleader_protocols::dynamo::{
    Action, Area, Blob, Config, Conflicts, Envelope, Input, Key, Layout, Member, MemoryStorage,
    Output, Peer, Request, Ring, Table, Timer,
};
use ringleader_protocols::host::NodeId;
use std::collections::BTreeSet;
use std::sync::Arc;

const NODES: u16 = 5;
const KEYS: u16 = 6;
const REPLICAS: u8 = 3;
const TIMERS: [Timer; 6] = [
    Timer::Retry,
    Timer::Refill,
    Timer::Handoff,
    Timer::Repair(0),
    Timer::Repair(3),
    Timer::Gossip(1),
];

#[derive(Clone, Debug)]
enum Step {
    /// A write without a context, so that it replaces nothing.
    Put {
        key: u16,
        is_sloppy: bool,
    },
    Deliver(Index),
    Duplicate(Index),
    Lose(Index),
    Fire(Timer),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => (0..KEYS, any::<bool>()).prop_map(|(key, is_sloppy)| Step::Put { key, is_sloppy }),
        8 => any::<Index>().prop_map(Step::Deliver),
        1 => any::<Index>().prop_map(Step::Duplicate),
        2 => any::<Index>().prop_map(Step::Lose),
        4 => prop::sample::select(&TIMERS[..]).prop_map(Step::Fire),
        1 => Just(Step::Restart),
    ]
}

fn key(number: u16) -> Key {
    Key::new(1, number * (u16::MAX / KEYS), [0])
}

struct Cluster {
    layout: Arc<Layout>,
    nodes: Vec<(Peer, MemoryStorage)>,
    network: Vec<(usize, usize, Envelope)>,
    /// The numbers of the writes that have succeeded.
    acknowledged: BTreeSet<u64>,
}

impl Cluster {
    fn new(w: u8) -> Self {
        let (mut ring, member) =
            (Ring::default(), |at: u16| Member::new(NodeId(at.into()), u64::from(at) + 1, "", 100));
        (0..NODES).for_each(|at| ring.insert(member(at), [at * (u16::MAX / NODES)]));
        let table = Table::new("t", (REPLICAS, 1, w), Conflicts::Siblings);
        let layout = Arc::new(Layout::new(ring).with_table(table));
        let node = |Member { node, store, .. }| {
            let (mut config, mut storage) = (Config::new(node, store), MemoryStorage::default());
            (config.retry_ticks, config.linger_ticks, config.timeout_ticks) = (1, 1, 3);
            storage.durable.layout = Arc::clone(&layout);
            (Peer::recover(config, storage.durable.clone(), 0), storage)
        };
        let nodes = (0..NODES).map(member).map(node).collect();
        Self { layout, nodes, network: Vec::new(), acknowledged: BTreeSet::new() }
    }

    /// Feeds one input to a node. Its writes become durable immediately.
    fn step(&mut self, at: usize, input: &Input) {
        let ((peer, storage), mut outputs) = (&mut self.nodes[at], Vec::new());
        peer.step(1, input, storage, &mut outputs).unwrap();
        storage.is_dirty = false;
        for output in outputs {
            match output {
                Output::Answer(number, result) => self.acknowledged.extend(result.map(|_| number)),
                Output::Send { to, envelope, .. } => {
                    self.network.push((at, usize::try_from(to.0).unwrap(), envelope));
                }
            }
        }
    }

    fn deliver(&mut self, (from, to, envelope): (usize, usize, Envelope)) {
        self.step(to, &Input::Receive(NodeId(from as u64), envelope));
    }

    fn take(&mut self, index: Index) -> Option<(usize, usize, Envelope)> {
        let count = self.network.len();
        (count > 0).then(|| self.network.remove(index.index(count)))
    }

    /// Fires each timer on every node, and delivers all resulting messages after each one.
    fn settle(&mut self, timers: impl IntoIterator<Item = Timer>) {
        for timer in timers {
            for at in 0..self.nodes.len() {
                self.step(at, &Input::Timer(timer));
                while let Some(packet) = self.network.pop() {
                    self.deliver(packet);
                }
            }
        }
    }

    /// The numbers of the writes that a node holds for a key.
    fn values(&self, at: usize, key: Key) -> BTreeSet<u64> {
        let record = self.nodes[at].1.records.get(&(Area::Replicas, key));
        let values = record.into_iter().flat_map(|record| record.object.values());
        values.map(|value| u64::from_be_bytes(value[..].try_into().unwrap())).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_owners_converge_on_every_acknowledged_write(
        w in 1..=REPLICAS,
        steps in prop::collection::vec((0..usize::from(NODES), step()), 0..200),
    ) {
        let (mut cluster, mut writes) = (Cluster::new(w), Vec::new());
        for (number, (at, step)) in (1_u64..).zip(steps) {
            match step {
                Step::Put { key: which, is_sloppy } => {
                    let mut quorums = cluster.layout.tables[0].quorums();
                    quorums.sloppy = is_sloppy;
                    let put = Action::Put(Blob::new(number.to_be_bytes()));
                    writes.push((number, which));
                    cluster.step(at, &Input::Request(number, Request::new(key(which), put, quorums, None)));
                }
                Step::Deliver(index) | Step::Duplicate(index) => {
                    let Some(packet) = cluster.take(index) else { continue };
                    cluster.network.extend(matches!(step, Step::Duplicate(_)).then(|| packet.clone()));
                    cluster.deliver(packet);
                }
                Step::Lose(index) => drop(cluster.take(index)),
                Step::Fire(timer) => cluster.step(at, &Input::Timer(timer)),
                Step::Restart => {
                    let (peer, storage) = &mut cluster.nodes[at];
                    *peer = Peer::recover(peer.config().clone(), storage.durable.clone(), number << 20);
                }
            }
        }
        let peers = 0..u64::from(NODES) - 1;
        cluster.settle(peers.clone().map(Timer::Gossip));
        cluster.settle([[Timer::Retry; 3], [Timer::Refill; 3], [Timer::Handoff; 3]].concat());
        cluster.settle(peers.map(Timer::Repair));
        for which in 0..KEYS {
            let owners = cluster.layout.owners(key(which).slot, REPLICAS);
            let held = cluster.values(usize::try_from(owners[0].0).unwrap(), key(which));
            let written: BTreeSet<_> = writes.iter().filter(|it| it.1 == which).map(|it| it.0).collect();
            prop_assert!(held.is_subset(&written));
            prop_assert!(held.is_superset(&(&written & &cluster.acknowledged)), "KV-1");
            for at in 0..cluster.nodes.len() {
                let wanted = if owners.contains(&NodeId(at as u64)) { held.clone() } else { BTreeSet::new() };
                prop_assert_eq!(cluster.values(at, key(which)), wanted, "KV-3");
            }
        }
        for (peer, storage) in &cluster.nodes {
            prop_assert_eq!(peer.hint_bytes(), 0, "KV-3");
            prop_assert!(storage.leaves_match(), "KV-7");
        }
    }
}
