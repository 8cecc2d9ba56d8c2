//! Measures the cost of anti-entropy, and how fast gossip spreads.

use super::cluster::{Cluster, SECOND, member};
use crate::random::Random;
use ringleader_dynamo::Driver;
use ringleader_protocols::dynamo::{Action, Blob, Conflicts, Gossip, Layout, Request, Ring, Table};
use std::sync::Arc;

const VALUE_BYTES: usize = 100;

/// The traffic with which anti-entropy repaired a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairCost {
    /// The size of the keys and values of one replica.
    pub(crate) data_bytes: u64,
    /// The size of all anti-entropy messages, in both directions, until the replicas agreed.
    pub(crate) moved_bytes: u64,
}

/// Measures the traffic that anti-entropy needs to repair a replica.
///
/// Fills two replicas with `keys` values of 100 bytes. Then partitions the network, and overwrites
/// `differences` of the values on one side, with hints switched off. Finally heals the partition,
/// and lets anti-entropy run.
///
/// # Errors
/// Fails if a write fails or the replicas do not converge.
pub(crate) fn repair_cost(keys: u64, differences: u64) -> Result<RepairCost, String> {
    let mut ring = Ring::default();
    (0..2).for_each(|node| ring.allocate(member(node)));
    let mut table = Table::new("large", (2, 1, 2), Conflicts::Siblings);
    table.hints = false;
    let layout = Arc::new(Layout::new(ring).with_table(table));
    let table = &layout.tables[0];
    let mut cluster = Cluster::new(keys, 2, 1 << 30);
    (0..2).for_each(|node| cluster.announce(node, &layout));
    let key = |number: u64| ringleader_dynamo::key(table.id, format!("key-{number:08}").as_bytes());
    let put = |cluster: &mut Cluster, numbers: &[u64], w: u8| {
        let mut quorums = table.quorums();
        quorums.w = w;
        cluster.with(0, |driver, now| {
            for number in numbers {
                let value = Action::Put(Blob::new([w; VALUE_BYTES]));
                driver.request(now, *number, Request::new(key(*number), value, quorums, None));
            }
        });
        for _ in 0..1_000 {
            cluster.step(false);
            if cluster.answers.len() == numbers.len()
                && cluster.answers.drain(..).all(|it| it.1.is_ok())
            {
                return Ok(());
            }
        }
        Err("a write failed".to_owned())
    };
    (0..keys)
        .collect::<Vec<_>>()
        .chunks(1_000)
        .try_for_each(|numbers| put(&mut cluster, numbers, 2))?;
    cluster.nodes[1].side = true;
    let changed: Vec<u64> = (0..differences).map(|nth| nth * keys / differences).collect();
    changed.chunks(1_000).try_for_each(|numbers| put(&mut cluster, numbers, 1))?;
    (0..5).for_each(|_| cluster.step(false));
    cluster.nodes[1].side = false;

    let differs = |cluster: &Cluster, number: &u64| {
        cluster.replica(0, &key(*number)) != cluster.replica(1, &key(*number))
    };
    if !changed.iter().all(|number| differs(&cluster, number)) {
        return Err("a write crossed the network partition".to_owned());
    }
    let deadline = cluster.now + 600 * SECOND;
    while changed.iter().any(|number| differs(&cluster, number)) {
        cluster.step(true);
        if cluster.now > deadline {
            return Err("the replicas did not converge".to_owned());
        }
    }
    let drivers = (0..2).filter_map(|node| cluster.driver(node));
    Ok(RepairCost {
        data_bytes: keys * (key(0).name.len() + VALUE_BYTES) as u64,
        moved_bytes: drivers.map(Driver::stats).map(|stats| stats.repair_bytes).sum(),
    })
}

/// Measures how many gossip rounds a heartbeat needs to reach every node. Returns at least
/// `samples` measurements, in ascending order.
///
/// In each round, every node starts one exchange. The order of the nodes is drawn at random for
/// each trial.
pub(crate) fn gossip_rounds(nodes: usize, samples: usize) -> Vec<u8> {
    let mut rounds = Vec::new();
    let mut random = Random::new(nodes as u64);
    while rounds.len() < samples && nodes > 0 {
        let mut views: Vec<Gossip> =
            (0..nodes).map(|own| Gossip::new(Some(own), nodes, u8::MAX)).collect();
        let mut order: Vec<usize> = (0..nodes).collect();
        order.sort_by_cached_key(|_| random.draw());
        let mut spreading = order.clone();
        for round in 1..=u8::MAX {
            for node in &order {
                let peer = views[*node].round(random.draw());
                if let Some(Ok([own, other])) =
                    peer.map(|peer| views.get_disjoint_mut([*node, peer]))
                {
                    other.merge(own.beats());
                    own.merge(other.beats());
                }
            }
            let before = spreading.len();
            spreading.retain(|origin| {
                round < u8::MAX && views.iter().any(|view| view.beats()[*origin] == 0)
            });
            rounds.resize(rounds.len() + before - spreading.len(), round);
            if spreading.is_empty() {
                break;
            }
        }
    }
    rounds.sort_unstable();
    rounds
}
