//! The plan of a run with several regions. Its times count from when the first region has its table.

use super::faults::plan_failpoints;
use super::{
    AMPLE_BACKLOG_BYTES, FOUNDERS, Fault, Kind, LARGEST_PADDING_BYTES, Plan, PlannedFault,
};
use super::{PlannedOperation, Preset, Profile, Setup, some_of};
use crate::random::Random;
use ringleader_node::system::Limit;

/// The number of machine numbers reserved for each region. They cover its founders, and one router
/// or joining node.
pub(in crate::server) const REGION_MACHINES: usize = FOUNDERS + 1;
pub(in crate::server) const REGION_NAMES: [&str; 3] = ["east", "west", "north"];

const GAP_MS: u64 = 70;

/// The time that a new replica usually needs to become active.
const ADDING_MS: u64 = 1_500;

/// The client number of the operator. The clients with lower numbers read and write items.
const OPERATOR: usize = 9;
const SETTERS: [usize; 2] = [10, 11];

const TRIGGERS: [&str; 5] = [
    "entry: replicated records",
    "entry: invitation",
    "entry: merged view",
    "entry: seal of stamps",
    "log: splitting",
];

/// The settings that all regions of a run share.
#[derive(Clone, Copy, Debug)]
pub(in crate::server) struct Regions {
    pub(in crate::server) count: usize,
    pub(in crate::server) backlog_bytes: u64,
    pub(in crate::server) tombstone_seconds: u64,
    pub(in crate::server) delay_ms: u64,
    /// How far the clocks of a whole region may be ahead.
    pub(in crate::server) skew_ms: u64,
    /// The number of items that are written before the table becomes global. Only a purge changes
    /// them.
    pub(in crate::server) old_items: u64,
    pub(in crate::server) old_padding_bytes: usize,
}

/// The kinds of operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Action {
    Write,
    Transact,
    /// Two regions use one new item at the same time.
    Contend,
    Get,
    Set(Setting),
    AddReplica,
    RemoveReplica,
    LoseRegion,
    /// Deletes the old items, one by one.
    Purge,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Setting {
    Throughput,
    Class,
    Index,
    Stream,
    Expiry,
}

/// The faults of a whole region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum RegionFault {
    Outage,
    Partition,
    PartialPartition,
    OneWayPartition,
    Cut,
    Evacuation,
}

impl RegionFault {
    pub(in crate::server) const ALL: [Self; 6] = [
        Self::Outage,
        Self::Partition,
        Self::PartialPartition,
        Self::OneWayPartition,
        Self::Cut,
        Self::Evacuation,
    ];

    pub(in crate::server) fn name(self) -> &'static str {
        match self {
            Self::Outage => "fault: outage of a region",
            Self::Partition => "fault: network partition around a region",
            Self::PartialPartition => "fault: partial network partition between regions",
            Self::OneWayPartition => "fault: one-way network partition between regions",
            Self::Cut => "fault: an operator cuts a region off",
            Self::Evacuation => "fault: an operator evacuates a region",
        }
    }
}

impl Plan {
    pub(super) fn of_regions(seed: u64, count: u32) -> Self {
        let (random, end_ms) = (&mut Random::fork(seed, 55), u64::from(count) * GAP_MS);
        // A large table has so many items that a pass over it takes several parts.
        let is_large = random.below(10) == 0;
        let is_heavy = !is_large && random.below(16) == 0;
        let regions = Regions {
            count: random.pick(&[2, 3, 3]),
            backlog_bytes: random.pick(&[1 << 10, 1 << 20]),
            tombstone_seconds: random.pick(&[1, 1, 1, 3, 12]),
            delay_ms: random.pick(&[0, 0, 30, 150]),
            skew_ms: random.pick(&[0, 0, 300, 3_000]),
            old_items: if is_large {
                530
            } else if is_heavy {
                48
            } else {
                12
            },
            old_padding_bytes: if is_heavy { LARGEST_PADDING_BYTES } else { 1 },
        };
        let mut setup = Setup {
            profile: Profile::Regions,
            regions: Some(regions),
            users: usize::from(random.below(4) == 0),
            backlog_bytes: (random.below(4) == 0 && !is_heavy).then_some(AMPLE_BACKLOG_BYTES),
            admission: (random.below(4) == 0).then(|| random.pick(&["adaptive", "global"])),
            has_log_replica: false,
            home_groups: 1,
            padding_bytes: 200,
            split_bytes: if is_large || is_heavy {
                0
            } else {
                random.pick(&[0, 1_500, 1_500, 1_500, 2_000])
            },
            skew_ms: random.pick(&[1, 20, 200]),
            ..Setup::of_seed(seed, &[Kind::Write], Preset::Regions)
        };
        // Frequent flushes and fetches on this many nodes are slow, so most seeds avoid them.
        if random.below(5) > 0 {
            setup.limits.extend([(Limit::Checkpoint, 200_000), (Limit::Memory, 8 << 20)]);
        }
        let mut operations = plan_operations(random, count, end_ms);
        if is_heavy {
            setup.make_room();
            setup.regions = Some(Regions { count: 2, ..regions });
        }
        // Removing a replica or dropping a backlog makes the regions resend everything, which would
        // hide any data that they had lost in transit. Some runs therefore keep their replicas and
        // their backlogs.
        if is_heavy || Random::fork(seed, 53).below(5) < 2 {
            setup.regions = setup.regions.map(|it| Regions { backlog_bytes: 1 << 20, ..it });
            operations.retain(|it| {
                !matches!(it.kind, Kind::Regional(Action::RemoveReplica | Action::LoseRegion))
            });
            for operation in operations.iter_mut().filter(|it| it.client != OPERATOR) {
                operation.at_ms += ADDING_MS;
            }
        }
        // Delay the operations in some runs, so that the table has already split when it becomes
        // global.
        let delay_ms = Random::fork(seed, 54).pick(&[0, ADDING_MS, ADDING_MS]);
        for operation in &mut operations {
            operation.at_ms += delay_ms;
        }
        if is_heavy || !is_large && random.below(4) == 0 {
            let (at_ms, kind) = (random.between(0, end_ms), Kind::Regional(Action::Purge));
            operations.push(PlannedOperation::new(at_ms, OPERATOR, kind, random));
        }
        operations.sort_by_key(|it| it.at_ms);
        let mut faults = plan_faults(random, end_ms);
        faults.extend(plan_failpoints(&setup, &TRIGGERS, end_ms));
        if random.below(10) == 0 {
            let (at_ms, fault) = (random.between(end_ms / 4, end_ms / 2), Fault::ClockSteps);
            faults.push(PlannedFault::new(at_ms, fault, 6_000, random));
        }
        faults.sort_by_key(|it| it.at_ms);
        let mut plan = Self { setup, operations, faults };
        plan.outlast_wrong_time();
        plan.setup.choose_pages();
        plan.setup.choose_lookups();
        plan.setup.fit_segments();
        plan.with_keys(false)
    }
}

fn plan_operations(random: &mut Random, count: u32, end_ms: u64) -> Vec<PlannedOperation> {
    use Action::{AddReplica, Contend, Get, LoseRegion, RemoveReplica, Set, Transact, Write};
    use Setting::{Class, Expiry, Index, Stream, Throughput};
    let mut all =
        vec![(0, OPERATOR, AddReplica), (random.below(end_ms / 3 + 1), OPERATOR, AddReplica)];
    for _ in 0..random.pick(&[1, 1, 2, 2]) {
        let at_ms = random.between(end_ms / 8, end_ms * 3 / 4);
        all.push((at_ms, OPERATOR, RemoveReplica));
        all.extend(
            (random.below(5) > 0).then(|| (at_ms + random.below(2_000), OPERATOR, AddReplica)),
        );
    }
    all.extend(
        (random.below(3) == 0).then(|| (random.between(end_ms / 2, end_ms), OPERATOR, LoseRegion)),
    );
    let settings =
        some_of(random, &[Throughput, Throughput, Class, Index, Index, Stream, Expiry], 3);
    for _ in 0..random.pick(&[0, 2, 4]) {
        let at_ms = random.between(0, end_ms);
        all.extend(
            SETTERS.map(|client| (at_ms + random.below(200), client, Set(random.pick(&settings)))),
        );
    }
    let (actions, mut at_ms) =
        ([Write, Write, Write, Transact, random.pick(&[Write, Transact]), Contend, Get], 0);
    for _ in 0..count {
        at_ms =
            if random.below(2) == 0 { at_ms + random.below(8) } else { random.between(0, end_ms) };
        all.push((at_ms, random.index(OPERATOR), random.pick(&actions)));
    }
    let plan = |(at_ms, client, action)| {
        PlannedOperation::new(at_ms, client, Kind::Regional(action), random)
    };
    all.into_iter().map(plan).collect()
}

fn plan_faults(random: &mut Random, end_ms: u64) -> Vec<PlannedFault> {
    // A region has no spare machine number for a new node.
    let mut fitting = Fault::REPEATED.map(|it| it.0).to_vec();
    fitting.retain(|it| !matches!(it, Fault::LostNode | Fault::Join | Fault::Drain));
    let of_nodes = [vec![Fault::Crash], some_of(random, &fitting, 7)].concat();
    let of_regions = RegionFault::ALL.map(Fault::OfRegion);
    let mut faults = Vec::new();
    // The longest duration is enough for the other regions to consider a region lost.
    for (kinds, counts, durations) in [
        (&of_nodes[..], [0, 4, 10], [50, 50, 300, 900, 2_000]),
        (&of_regions[..], [1, 2, 4], [400, 1_500, 1_500, 4_000, 14_000]),
    ] {
        for _ in 0..random.pick(&counts) {
            faults.push(PlannedFault {
                at_ms: random.between(0, end_ms),
                trigger: (random.below(2) == 0).then(|| random.pick(&TRIGGERS)),
                fault: random.pick(kinds),
                duration_ms: random.pick(&durations),
                seed: random.draw(),
            });
        }
    }
    faults
}
