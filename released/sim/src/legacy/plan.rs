//! The plan of a run: its operations, faults and limits. It is drawn from the seed in advance, so that
//! shrinking can remove items one by one.
//!
//! Each seed enables its own subset of the faults, at its own rates. A run with every fault at once
//! can hide a bug that a single fault would expose (Groce et al., "Swarm testing", ISSTA 2012).

use crate::clock::{RATE_MAX, RATE_MIN};
use crate::random::Random;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::Tuning;

pub use crate::conditions::{Latency, MS, Network};

/// The size of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// The number of client operations during the fault phase.
    pub operations: u32,
    /// The minimum number of planned faults. Network faults that hit single messages are not
    /// counted here.
    pub faults: u32,
}

impl Default for Size {
    /// Returns the size that the project's standard checks use.
    fn default() -> Self {
        Self { operations: 600, faults: 8 }
    }
}

/// The plan of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The seed for all random decisions during the run.
    pub seed: u64,
    /// The number of replicas, which is 3 or 5.
    pub nodes: u8,
    /// The number of spare nodes that can replace members. Half of the runs have no spares, and so
    /// have a fixed membership.
    pub spares: u8,
    /// The members and spares that are log replicas. They are always a minority, and most runs have
    /// none.
    pub log_replicas: ReplicaSet,
    /// The number of clients. Each runs one operation at a time.
    pub clients: u8,
    /// The number of distinct items.
    pub keys: u8,
    /// The network's delays and fault rates.
    pub network: Network,
    /// The latency of the log's disk.
    pub disk: Latency,
    /// Limits of the group and of its storage.
    pub limits: Limits,
    /// The faults, in chronological order.
    pub faults: Vec<Planned>,
    /// The client operations, in chronological order.
    pub operations: Vec<PlannedOperation>,
}

/// Limits that determine which code paths a run takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of entries in one append message.
    pub append_entries_max: u64,
    /// The maximum number of entries in flight to one follower.
    pub inflight_entries_max: u64,
    /// The length of a log segment.
    pub segment_length: u64,
    /// The size at which the tree flushes the changes that it buffers in memory.
    pub delta_bytes_max: usize,
    /// The maximum number of keys that a flush of the tree writes in one transaction.
    pub fold_keys_max: usize,
    /// The replica's tuning, which determines how soon it makes its state durable and logs can be
    /// trimmed.
    pub tuning: Tuning,
}

/// A fault and the time at which it is injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Planned {
    /// Microseconds since the start.
    pub at: u64,
    /// The fault to inject.
    pub fault: Fault,
}

/// An injected fault or an operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A network partition between these nodes and the others.
    Cut {
        /// The nodes on one side, as a bit mask of node numbers.
        nodes: u8,
        /// How long the partition lasts.
        span: u64,
    },
    /// A one-way network partition between two nodes.
    OneWayCut {
        /// The sender whose messages are dropped.
        from: u8,
        /// The receiver that does not get them.
        to: u8,
        /// How long the partition lasts.
        span: u64,
    },
    /// A process is killed, and starts again after a while.
    Kill {
        /// The node whose process is killed.
        node: Target,
        /// How long it is down.
        span: u64,
    },
    /// A node loses power, and starts again after a while.
    PowerLoss {
        /// The node.
        node: Target,
        /// How long it is down.
        span: u64,
    },
    /// All nodes lose power.
    AllDown {
        /// The time until the first node restarts.
        span: u64,
    },
    /// A process is paused.
    Pause {
        /// The node whose process is paused.
        node: Target,
        /// How long the pause lasts.
        span: u64,
    },
    /// A clock runs at a different rate from now on.
    ClockRate {
        /// The node whose clock changes.
        node: u8,
        /// The new rate, in parts per million.
        rate: u64,
    },
    /// Each write of a log takes longer.
    SlowDisk {
        /// The node whose disk is slow.
        node: Target,
        /// The extra latency of each write.
        extra: u64,
        /// How long the disk stays slow.
        span: u64,
    },
    /// The log's next write, or its sync, fails.
    LogError {
        /// The node whose log fails.
        node: Target,
        /// The disk operation that fails, counted from now. Writes and syncs alternate.
        operation: u64,
    },
    /// The disk is full.
    DiskFull {
        /// The node whose disk is full.
        node: Target,
        /// How long the disk stays full.
        span: u64,
    },
    /// A durable log record is corrupted while the node is down. This happens at most once per run,
    /// because the node then refuses to start.
    LogDamage {
        /// The node whose log is damaged.
        node: u8,
    },
    /// A bit of the tree changes while the node is down.
    TreeDamage {
        /// The node whose tree is damaged.
        node: Target,
    },
    /// An operation on the tree's disk fails during a checkpoint.
    TreeError {
        /// The node whose disk fails.
        node: Target,
        /// The disk operation that fails, counted from now.
        operation: u64,
    },
    /// A node checkpoints, which stalls it for a while. This is not a fault.
    Checkpoint {
        /// The node.
        node: Target,
    },
    /// A node loses power in the middle of a checkpoint.
    CrashInCheckpoint {
        /// The node.
        node: Target,
        /// The number of disk operations that complete before the power fails.
        operation: u64,
    },
    /// A node loses power during its next operation on the tree: a checkpoint, or staging a
    /// snapshot.
    CrashInTree {
        /// The node.
        node: Target,
        /// The number of disk operations that complete before the power fails.
        operation: u64,
    },
    /// A node loses its disks, and a spare replaces it.
    DiskLoss {
        /// The node.
        node: Target,
    },
    /// A new node replaces a healthy member. This is not a fault.
    Swap,
    /// A leadership transfer. This is not a fault.
    Transfer,
}

/// The node that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The node with this number.
    Node(u8),
    /// The leader at that time, if there is one.
    Leader,
}

/// A client operation in the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedOperation {
    /// The earliest time at which the operation starts, in microseconds since the start of the run.
    pub at: u64,
    /// The client that performs the operation.
    pub client: u8,
    /// The key of the item.
    pub key: u8,
    /// The kind of operation.
    pub kind: OperationKind,
}

/// An operation of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationKind {
    /// A strong read.
    Get,
    /// An eventually consistent read, which returns whatever the receiving node has applied.
    GetEventual,
    /// A write of a new value.
    Put,
    /// A write if the item is absent.
    PutIfAbsent,
    /// A write if the item has the value that this client saw last.
    PutIfSeen,
    /// A removal.
    Delete,
}

impl Plan {
    /// Draws the plan for a seed.
    #[must_use]
    pub fn of_seed(seed: u64, size: Size) -> Self {
        let mut random = Random::fork(seed, 1);
        let nodes = if random.chance(200_000) { 5 } else { 3 };
        let spares = if random.chance(500_000) { 3 } else { 0 };
        let clients = random.pick(&[3, 5, 8]);
        let mut plan = Self {
            seed,
            nodes,
            spares,
            log_replicas: log_replicas(&mut Random::fork(seed, 9), nodes, spares),
            clients,
            keys: random.pick(&[2, 5, 12]),
            network: network(&mut random),
            disk: random.pick(&[
                Latency { least: 60, jitter: 60 },
                Latency { least: 100, jitter: 2 * MS },
                Latency { least: 3 * MS, jitter: 5 * MS },
            ]),
            limits: limits(&mut random),
            faults: Vec::new(),
            operations: Vec::new(),
        };
        let length = plan.draw_operations(&mut random, size.operations);
        plan.draw_faults(&mut random, size.faults, length);
        plan
    }

    /// Draws operations in bursts, so that they overlap. Returns when the last burst begins.
    fn draw_operations(&mut self, random: &mut Random, count: u32) -> u64 {
        let burst = random.pick(&[4, 12, 40]);
        let pause = random.pick(&[20, 60, 250]) * MS;
        let writes = random.pick(&[300_000, 500_000, 800_000]);
        let mut at = 700 * MS;
        for number in 0..count {
            if number % burst == 0 {
                at += random.below(2 * pause);
            }
            let kind = match random.chance(writes) {
                true => match random.below(100) {
                    0..45 => OperationKind::Put,
                    45..60 => OperationKind::PutIfAbsent,
                    60..96 => OperationKind::PutIfSeen,
                    _ => OperationKind::Delete,
                },
                false if random.below(8) == 0 => OperationKind::GetEventual,
                false => OperationKind::Get,
            };
            let client = small(random.below(u64::from(self.clients)));
            let key = small(random.below(u64::from(self.keys)));
            let at = at + random.below(5 * MS);
            self.operations.push(PlannedOperation { at, client, key, kind });
        }
        self.operations.sort_by_key(|operation| operation.at);
        at
    }

    fn draw_faults(&mut self, random: &mut Random, least: u32, length: u64) {
        let enabled: Vec<u64> = (0..DRAWN).filter(|_| random.chance(500_000)).collect();
        let count = least + small32(random.below(u64::from(least) * 3 + 1));
        let mut damaged = false;
        while self.faults.len() < count as usize {
            let which = match enabled[..] {
                [] => random.below(DRAWN),
                _ => random.pick(&enabled),
            };
            let at = 300 * MS + random.below(length);
            let fault = self.draw_fault(random, which, &mut damaged);
            self.faults.push(Planned { at, fault });
        }
        self.faults.sort_by_key(|planned| planned.at);
    }

    fn draw_fault(&self, random: &mut Random, which: u64, damaged: &mut bool) -> Fault {
        let nodes = u64::from(self.nodes + self.spares);
        let any = small(random.below(nodes));
        let node = if random.chance(400_000) { Target::Leader } else { Target::Node(any) };
        let span = random.pick(&[20 * MS, 150 * MS, 600 * MS, 1500 * MS]);
        let span = span / 2 + random.below(span);
        match which {
            0 => Fault::Cut { nodes: small(random.between(1, (1 << nodes) - 2)), span },
            1 => {
                let to = small((u64::from(any) + random.between(1, nodes - 1)) % nodes);
                Fault::OneWayCut { from: any, to, span }
            }
            2 => Fault::Kill { node, span },
            3 => Fault::PowerLoss { node, span },
            4 => Fault::AllDown { span },
            5 => Fault::Pause { node, span },
            6 => {
                let between = random.between(RATE_MIN, RATE_MAX);
                let rate = random.pick(&[RATE_MIN, RATE_MAX, between]);
                Fault::ClockRate { node: any, rate }
            }
            7 => Fault::SlowDisk { node, extra: random.pick(&[5, 40, 200]) * MS, span },
            8 => Fault::LogError { node, operation: random.below(4) },
            9 => Fault::DiskFull { node, span },
            10 if !*damaged => {
                *damaged = true;
                Fault::LogDamage { node: any }
            }
            10 | 11 => Fault::TreeDamage { node },
            12 => Fault::TreeError { node, operation: random.below(12) },
            13 => Fault::CrashInCheckpoint { node, operation: random.below(16) },
            14 | 15 => Fault::Checkpoint { node },
            16 => Fault::CrashInTree { node, operation: random.below(200) },
            17 if self.spares > 0 => Fault::DiskLoss { node },
            18 if self.spares > 0 => Fault::Swap,
            _ => Fault::Transfer,
        }
    }
}

/// The number of alternatives that [`Plan::draw_fault`] chooses from.
const DRAWN: u64 = 20;

fn network(random: &mut Random) -> Network {
    let delay = random.pick(&[
        Latency { least: 30, jitter: 30 },
        Latency { least: 100, jitter: 900 },
        Latency { least: MS, jitter: 20 * MS },
    ]);
    let mut share = |most: u64| {
        let on = random.chance(500_000);
        if on { small32(random.below(most)) } else { 0 }
    };
    Network {
        delay,
        loss: share(50_000),
        duplicate: share(50_000),
        reorder: share(100_000),
        corrupt: share(5_000),
    }
}

fn limits(random: &mut Random) -> Limits {
    // A batch of appends is one record, which must fit in a segment. Each entry takes about 150
    // bytes.
    let (segment_length, inflight) = random.pick(&[
        (16 << 10, [1, 4, 16]),
        (64 << 10, [1, 16, 128]),
        (256 << 10, [1, 64, 1024]),
    ]);
    let inflight_entries_max = random.pick(&inflight);
    Limits {
        append_entries_max: random.pick(&[1, 4, 64]).min(4 * inflight_entries_max),
        inflight_entries_max,
        segment_length,
        delta_bytes_max: random.pick(&[1 << 12, 1 << 15, 4 << 20]),
        fold_keys_max: random.pick(&[2, 6, 20_000]),
        tuning: Tuning {
            // A checkpoint is also due when the log reaches four times this size, and each write
            // takes a whole block of the log. Below 16 KiB, there would be a checkpoint every few
            // writes.
            checkpoint_bytes: random.pick(&[1 << 14, 1 << 15, 1 << 20]),
            base_interval_bytes: random.pick(&[1 << 11, 1 << 13, 1 << 15]),
            held_back_bytes: random.pick(&[0, 1 << 12, 1 << 20]),
            ..Tuning::default()
        },
    }
}

/// Chooses the log replicas: a minority of the initial members, the first spare, or none.
fn log_replicas(random: &mut Random, nodes: u8, spares: u8) -> ReplicaSet {
    let ids = match random.below(6) {
        0 => nodes - nodes / 2..nodes,
        1 if spares > 0 => nodes..nodes + 1,
        _ => 0..0,
    };
    ids.map(ReplicaId).collect()
}

fn small(number: u64) -> u8 {
    u8::try_from(number).expect("drawn below a small bound")
}

fn small32(number: u64) -> u32 {
    u32::try_from(number).expect("drawn below a small bound")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_one_plan_and_seeds_differ() {
        let plan = |seed| Plan::of_seed(seed, Size::default());
        assert_eq!(plan(3), plan(3));
        assert_ne!(plan(3).operations, plan(4).operations);
    }

    #[test]
    fn plans_have_the_size_that_was_asked_for_and_one_damaged_log_at_most() {
        let size = Size { operations: 50, faults: 5 };
        let mut damages = 0;
        for seed in 0..300 {
            let plan = Plan::of_seed(seed, size);
            assert_eq!(plan.operations.len(), 50);
            assert!((5..=20).contains(&plan.faults.len()), "{}", plan.faults.len());
            assert!(plan.faults.is_sorted_by_key(|it| it.at));
            let damage = |it: &&Planned| matches!(it.fault, Fault::LogDamage { .. });
            let count = plan.faults.iter().filter(damage).count();
            assert!(count <= 1, "seed {seed}");
            damages += count;
        }
        assert!(damages > 10, "{damages}");
    }
}
