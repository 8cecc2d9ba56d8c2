//! The load and the faults of a run.

use crate::random::Random;

/// The table's initial number of partitions.
pub(super) const PARTITIONS: u32 = 10;
/// The number of routers, which is also the number of admission servers and of storage nodes.
pub(super) const NODES: usize = 3;

/// A stretch of time with a constant load.
#[derive(Clone, Debug)]
pub(super) struct Phase {
    pub(super) title: &'static str,
    pub(super) seconds: u64,
    /// The table's provisioned write units.
    pub(super) units: u64,
    /// Writes per second to the keys of the first partition.
    pub(super) hot: u64,
    /// Writes per second to each other partition.
    pub(super) cold: u64,
}

/// A process that is killed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Crash {
    /// The router with this index is killed. It restarts at once, without its leases.
    Router(usize),
    /// The admission server that holds the table's budget is killed. It stays down for the given
    /// number of milliseconds.
    Server(u64),
}

/// The load and the faults of a run.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub(super) phases: Vec<Phase>,
    pub(super) burst_seconds: u64,
    /// The crashes in chronological order, each with its time in milliseconds.
    pub(super) crashes: Vec<(u64, Crash)>,
}

impl Scenario {
    /// Returns a scenario with ten partitions of 100 WCU. One partition gets 500 writes a second,
    /// and later more than any partition can serve.
    #[must_use]
    pub fn hot_partition() -> Self {
        let phase = |title, seconds, units, hot| Phase { title, seconds, units, hot, cold: 10 };
        let phases = vec![
            phase("quiet", 5, 1_000, 10),
            phase("1,000 WCU; 500 writes/s on one partition", 55, 1_000, 500),
            phase("3,000 WCU; 1,700 writes/s on its keys", 60, 3_000, 1_700),
        ];
        Self { phases, burst_seconds: 300, crashes: Vec::new() }
    }

    /// Returns a scenario in which floods of writes alternate with pauses, while routers and
    /// admission servers crash. The burst pool is small, so that the floods reach the bound.
    #[must_use]
    pub fn crashes(seed: u64) -> Self {
        let mut random = Random::fork(seed, 1);
        let phase = |seconds, load| Phase { title: "", seconds, units: 200, hot: load, cold: load };
        let phases = (0..4).flat_map(|_| [phase(7, 1), phase(8, 90)]).collect();
        let (mut crashes, mut at) = (Vec::new(), 0);
        while at < 55_000 {
            at += random.between(500, 5_000);
            let crash = if random.chance(400_000) {
                Crash::Server(random.between(10, 4_000))
            } else {
                Crash::Router(random.index(NODES))
            };
            crashes.push((at, crash));
        }
        Self { phases, burst_seconds: 5, crashes }
    }
}
