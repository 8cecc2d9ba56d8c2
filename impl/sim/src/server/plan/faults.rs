//! The kinds of faults, and when those of a seed strike.

use super::{FIRST_OPERATION_MS, Kind, Profile, RegionFault, Setup, some_of};
use crate::random::Random;

/// The kinds of faults, and the operator's changes of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Fault {
    Crash,
    PowerLoss,
    CrashInWrite,
    PowerLossInWrite,
    Outage,
    Restart,
    Move,
    Partition,
    OneWayPartition,
    PartialPartition,
    Reset,
    Corruption,
    Pause,
    /// A node's machine pauses together with its clocks, as a hypervisor may make it do.
    Freeze,
    Overload,
    Drift,
    ClockStep,
    /// Failpoints make internal calls fail or stall, on one machine or on all.
    Failpoints,
    /// Failpoints make a share of all internal calls fail, for as long as the clients of items are
    /// working.
    SteadyFailpoints,
    /// The followers on one machine store entries, but do not learn that the entries are committed.
    Lag,
    SlowDisk,
    HungDisk,
    /// The operator repairs a node that has no damage.
    Repair,
    FullDisk,
    DiskError,
    DamagedLog,
    DamagedStore,
    LostDisk,
    LostNode,
    Join,
    Drain,
    RollingRestart,
    /// A node joins whose disk is smaller than its reserve. The operator enlarges the disk later.
    SmallDisk,
    /// The operator raises `copies`, and later sets it back.
    MoreCopies,
    /// The operator lowers `copies`, and later sets it back.
    FewerCopies,
    /// A node is killed and stays down as for `Absence`, and the operator immediately changes
    /// `copies`.
    CopiesAfterKill,
    /// The operator changes other settings of the cluster.
    Settings,
    /// A machine loses power, and returns only when all other faults have ended and the cluster serves without it.
    Absence,
    /// A machine restarts from an old copy of its disk. A founder's may hold nothing yet.
    OldDisk,
    /// A machine or a link is impaired until all other faults have ended and the healthy machines
    /// have served requests.
    Lasting(Impairment),
    /// A second machine runs for a while from a copy of a node's disk.
    Clone,
    /// Most or all clocks of a cluster are stepped together.
    ClockSteps,
    /// The clocks jump ahead by days, as if all machines had been suspended or off.
    DaysPass,
    /// Several or all nodes restart from copies that were taken at different moments.
    OldDisks,
    /// Several nodes are lost for good, and the operator recovers the cluster.
    LostNodes,
    BucketOutage,
    /// The object store refuses a share of all requests.
    RefusingBucket,
    /// The object store returns some objects without their content.
    EmptyReplies,
    /// The object store truncates some listings.
    ShortListings,
    FullBucket,
    SlowBucket,
    /// Some puts report a failure, and take effect at once or much later.
    DoubtfulPuts,
    OfRegion(RegionFault),
}

/// The kind of impairment that a [`Fault::Lasting`] causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) enum Impairment {
    HungDisk,
    Pause,
    Isolation,
    /// One machine cannot reach one other machine. Both still count as healthy.
    BrokenLink,
}

impl Fault {
    /// The faults that may occur many times in a run, each with the name under which it is counted.
    pub(in crate::server) const REPEATED: [(Self, &'static str); 29] = [
        (Self::Crash, "fault: crash"),
        (Self::PowerLoss, "fault: power loss"),
        (Self::CrashInWrite, "fault: crash during a write"),
        (Self::PowerLossInWrite, "fault: power loss during a write"),
        (Self::Outage, "fault: power loss on all machines"),
        (Self::Restart, "fault: graceful restart"),
        (Self::Move, "fault: restart at another address"),
        (Self::Partition, "fault: network partition"),
        (Self::OneWayPartition, "fault: one-way network partition"),
        (Self::PartialPartition, "fault: partial network partition"),
        (Self::Reset, "fault: connections reset"),
        (Self::Corruption, "fault: corrupted packet"),
        (Self::Pause, "fault: pause"),
        (Self::Overload, "fault: overload"),
        (Self::Drift, "fault: clock drift"),
        (Self::ClockStep, "fault: clock step"),
        (Self::SlowDisk, "fault: slow disk"),
        (Self::HungDisk, "fault: hung disk"),
        (Self::Failpoints, "fault: failpoints of inner calls"),
        (Self::Lag, "fault: lagging replicas"),
        (Self::Repair, "fault: repair of a sound node"),
        (Self::FullDisk, "fault: full disk"),
        (Self::DiskError, "fault: disk error"),
        (Self::DamagedLog, "fault: damaged log"),
        (Self::DamagedStore, "fault: damaged store"),
        (Self::LostDisk, "fault: lost disk"),
        (Self::LostNode, "fault: lost node"),
        (Self::Join, "fault: new node"),
        (Self::Drain, "fault: drain"),
    ];

    /// The faults that occur at most once in a run.
    const SINGLE: [(Self, &'static str); 19] = [
        (Self::Freeze, "fault: pause with the clocks"),
        (Self::SteadyFailpoints, "fault: steady failpoints of inner calls"),
        (Self::RollingRestart, "fault: rolling restart"),
        (Self::SmallDisk, "fault: new node with a small disk"),
        (Self::MoreCopies, "fault: more copies"),
        (Self::FewerCopies, "fault: fewer copies"),
        (Self::CopiesAfterKill, "fault: other copies after a kill"),
        (Self::Settings, "fault: other settings"),
        (Self::Absence, "fault: long absence"),
        (Self::OldDisk, "fault: old disk"),
        (Self::Lasting(Impairment::HungDisk), "fault: lasting hung disk"),
        (Self::Lasting(Impairment::Pause), "fault: lasting pause"),
        (Self::Lasting(Impairment::Isolation), "fault: lasting isolation"),
        (Self::Lasting(Impairment::BrokenLink), "fault: lasting broken link"),
        (Self::Clone, "fault: clone of a node"),
        (Self::ClockSteps, "fault: step of most clocks"),
        (Self::DaysPass, "fault: days pass"),
        (Self::OldDisks, "fault: old disks on several nodes"),
        (Self::LostNodes, "fault: loss of several nodes"),
    ];

    /// The faults of the object store.
    pub(super) const OF_BUCKETS: [(Self, &'static str); 7] = [
        (Self::RefusingBucket, "fault: refusals of the object store"),
        (Self::EmptyReplies, "fault: empty replies of the object store"),
        (Self::ShortListings, "fault: short listings of the object store"),
        (Self::BucketOutage, "fault: outage of the object store"),
        (Self::FullBucket, "fault: full object store"),
        (Self::SlowBucket, "fault: slow object store"),
        (Self::DoubtfulPuts, "fault: puts of unknown outcome"),
    ];

    pub(in crate::server) fn all() -> impl Iterator<Item = (Self, &'static str)> {
        Self::REPEATED.into_iter().chain(Self::SINGLE).chain(Self::OF_BUCKETS)
    }

    pub(in crate::server) fn may_lose_data(self) -> bool {
        matches!(
            self,
            Self::DiskError
                | Self::DamagedLog
                | Self::DamagedStore
                | Self::LostDisk
                | Self::LostNode
                | Self::OldDisk
                | Self::Repair
        )
    }

    /// Returns whether this fault may lose acknowledged writes by design. The clients stop for such
    /// a fault, and then continue with new tables.
    pub(in crate::server) fn is_disaster(self) -> bool {
        matches!(self, Self::OldDisks | Self::LostNodes)
    }

    pub(in crate::server) fn name(self) -> &'static str {
        if let Self::OfRegion(fault) = self {
            return fault.name();
        }
        Self::all().find(|it| it.0 == self).expect("every fault is listed").1
    }
}

#[derive(Clone, Copy, Debug)]
pub(in crate::server) struct PlannedFault {
    pub(in crate::server) at_ms: u64,
    /// An event for which the fault waits, if any. The fault strikes shortly afterwards, on the
    /// machine where the event occurred.
    pub(in crate::server) trigger: Option<&'static str>,
    pub(in crate::server) fault: Fault,
    pub(in crate::server) duration_ms: u64,
    /// The seed from which the fault draws its machines and its severity.
    pub(in crate::server) seed: u64,
}

impl PlannedFault {
    /// Plans a fault without a trigger, and draws its seed.
    pub(super) fn new(at_ms: u64, fault: Fault, duration_ms: u64, random: &mut Random) -> Self {
        Self { at_ms, trigger: None, fault, duration_ms, seed: random.draw() }
    }

    pub(super) fn after(self, trigger: &'static str) -> Self {
        Self { trigger: Some(trigger), ..self }
    }
}

/// Events that start multi-step work. Faults at random times would seldom fall between those steps.
const TRIGGERS: [&str; 6] = [
    "request: DeleteTable",
    "request: UpdateTable",
    "log: splitting",
    "log: adding a replica",
    "message: SnapshotPart",
    "message: Vote",
];

pub(super) fn plan_faults(setup: &Setup, operations: &[Kind], end_ms: u64) -> Vec<PlannedFault> {
    use Fault::{Crash, CrashInWrite, Outage, Overload, Pause, PowerLoss, PowerLossInWrite};
    let random = &mut Random::fork(setup.seed, 2);
    let interruptions =
        [Crash, PowerLoss, CrashInWrite, PowerLossInWrite, Pause, Outage, Overload, Overload];
    let mut kinds = some_of(random, &interruptions, 7);
    // A third of the seeds have only these interruptions. They have many of them, each in the
    // middle of a write.
    let is_dense = random.below(3) == 0 || setup.is_crowded;
    let favoured = random.pick(operations);
    let mut triggers = vec![if operations.contains(&Kind::TransactWrite) && random.below(4) > 0 {
        "request: TransactWriteItems"
    } else if favoured == Kind::Kv {
        "request: PUT /kv/{table}/{key}"
    } else {
        "message: Appended"
    }];
    let (mut count, mut triggered_percent, mut durations) =
        (random.pick(&[12, 24]), 100, &[10, 10, 50, 1_500][..]);
    if !is_dense {
        kinds.truncate(2);
        kinds.extend(some_of(random, &Fault::REPEATED.map(|it| it.0), 7));
        triggers.extend(some_of(random, &TRIGGERS, 6));
        (count, triggered_percent) =
            (random.pick(&[0, 4, 7, 7, 10, 10, 16]), random.pick(&[0, 50, 90]));
        // The longest duration is enough for the control plane to replace a node's replicas.
        durations = &[50, 50, 300, 300, 900, 900, 2_000, 5_000];
    }
    if setup.profile == Profile::Errors {
        count = count.min(random.pick(&[0, 3]));
    }
    if setup.spares_nodes {
        (kinds, count, durations) = (vec![Crash], 64, &[1]);
        // Few crashes would otherwise fall between a transaction's decision and its end.
        triggers.extend(["entry: decision"; 2]);
    }
    let plan = |_| PlannedFault {
        at_ms: random.between(FIRST_OPERATION_MS / 4, end_ms.max(FIRST_OPERATION_MS)),
        trigger: (random.below(100) < triggered_percent).then(|| random.pick(&triggers)),
        fault: random.pick(&kinds),
        duration_ms: random.pick(durations),
        seed: random.draw(),
    };
    let mut faults: Vec<_> = (0..count).map(plan).collect();
    // A hung disk reveals whether Dynamo mode waits for its disks. A power loss would seldom strike
    // between an answer and its sync.
    if operations == [Kind::Kv] && random.below(2) == 0 {
        faults.push(PlannedFault::new(end_ms / 2, Fault::HungDisk, 2_000, random));
    }
    faults
}

/// Plans failpoint periods, which most seeds have. Many periods begin together with some multi-step
/// work, and one period may span the whole run.
pub(super) fn plan_failpoints(
    setup: &Setup,
    triggers: &[&'static str],
    end_ms: u64,
) -> Vec<PlannedFault> {
    let random = &mut Random::fork(setup.seed, 70);
    let (count, is_steady) =
        random.pick(&[(0, false), (0, false), (4, false), (1, true), (2, true)]);
    // In a run with regions, times count from the creation of the table.
    let first_ms = if setup.profile == Profile::Regions { 0 } else { FIRST_OPERATION_MS };
    let is_steady = is_steady
        || setup.profile == Profile::Errors
        || setup.profile == Profile::Regions && count == 0 && random.below(2) == 0;
    let span_ms = end_ms.saturating_sub(first_ms);
    let steady =
        is_steady.then(|| PlannedFault::new(first_ms, Fault::SteadyFailpoints, span_ms, random));
    let plan = |_| PlannedFault {
        at_ms: random.between(FIRST_OPERATION_MS / 2, (end_ms * 2 / 3).max(FIRST_OPERATION_MS)),
        trigger: (random.below(2) == 0).then(|| random.pick(triggers)),
        fault: random.pick(&[Fault::Failpoints, Fault::Failpoints, Fault::Failpoints, Fault::Lag]),
        duration_ms: random.pick(&[300, 1_500, 1_500, 4_000]),
        seed: random.draw(),
    };
    (0..count).map(plan).chain(steady).collect()
}

/// Plans a rolling restart, an absence or a lasting impairment, for some seeds. If possible, the
/// fault begins during another fault.
pub(super) fn plan_single_fault(
    setup: &Setup,
    others: &[PlannedFault],
    end_ms: u64,
) -> Option<PlannedFault> {
    let random = &mut Random::fork(setup.seed, 6);
    let fault = match random.below(32) {
        0 | 1 => Fault::RollingRestart,
        2..5 => Fault::Absence,
        5..8 => Fault::Lasting(Impairment::HungDisk),
        8 => Fault::Lasting(Impairment::Pause),
        9 => Fault::Lasting(Impairment::Isolation),
        10 => Fault::Lasting(Impairment::BrokenLink),
        // A log replica matters only while a storage replica is away.
        11..24 if setup.has_log_replica => Fault::Absence,
        _ => return None,
    };
    // Aim the fault at a leader, unless another fault may also take the fragile machine out of
    // service.
    let strikes_leader =
        fault != Fault::RollingRestart && !others.iter().any(|it| it.fault.may_lose_data());
    let trigger = strikes_leader.then_some("entry: request");
    let others: Vec<_> = others.iter().filter(|it| it.at_ms > FIRST_OPERATION_MS).collect();
    let at_ms = match others.get(random.index(others.len().max(1))) {
        Some(other) => other.at_ms + random.between(0, other.duration_ms),
        None => random.between(FIRST_OPERATION_MS, end_ms.max(FIRST_OPERATION_MS)),
    };
    let duration_ms = random.pick(&[50, 200, 200]);
    Some(PlannedFault { at_ms, trigger, fault, duration_ms, seed: random.draw() })
}

/// Plans a node with a small disk, a change of `copies`, and changes of other settings. Only some
/// seeds get each of these.
pub(super) fn plan_resizing(
    setup: &Setup,
    others: &[PlannedFault],
    end_ms: u64,
) -> Vec<PlannedFault> {
    let random = &mut Random::fork(setup.seed, 11);
    // With fewer than three copies, the manual promises nothing about a machine that loses its data or stays away.
    let needs_three = |it: &PlannedFault| {
        it.fault.may_lose_data() || matches!(it.fault, Fault::Absence | Fault::Lasting(_))
    };
    // A cluster that is lowered below three copies gives up its log replica, and may later have no
    // node for a third storage replica.
    let may_lower = !setup.has_log_replica && !others.iter().any(needs_three);
    let copies = match random.below(5) {
        0 | 1 if may_lower => Fault::FewerCopies,
        2 | 3 if may_lower => Fault::CopiesAfterKill,
        _ => Fault::MoreCopies,
    };
    let plan = |(fault, one_in)| {
        let at_ms = random.between(FIRST_OPERATION_MS, end_ms.max(FIRST_OPERATION_MS));
        let planned = PlannedFault::new(at_ms, fault, random.pick(&[300, 2_000, 5_000]), random);
        (random.below(one_in) == 0).then_some(planned)
    };
    [(Fault::SmallDisk, 6), (copies, 5), (Fault::Settings, 3)]
        .into_iter()
        .filter_map(plan)
        .collect()
}

/// Plans, for some seeds, a step of one clock that lasts for much of the run. This fault is very
/// cheap to simulate.
pub(super) fn plan_long_step(setup: &Setup, end_ms: u64) -> Option<PlannedFault> {
    let random = &mut Random::fork(setup.seed, 83);
    (random.below(4) == 0).then(|| {
        let at_ms = random.between(end_ms / 4, end_ms * 3 / 4).max(FIRST_OPERATION_MS);
        PlannedFault::new(at_ms, Fault::ClockStep, 3_000, random)
    })
}

/// Plans, for half of the seeds, that a leader pauses with its clocks for longer than an election
/// takes. Leases rely on clocks that keep running, so seeds with leases are spared. So are those
/// with an old disk, which only a running peer can detect.
pub(super) fn plan_freeze(
    setup: &Setup,
    others: &[PlannedFault],
    end_ms: u64,
) -> Option<PlannedFault> {
    let random = &mut Random::fork(setup.seed, 86);
    let is_spared = setup.has_lease || others.iter().any(|it| it.fault == Fault::OldDisk);
    (random.below(2) == 0 && !is_spared).then(|| {
        let at_ms = random.between(end_ms / 4, end_ms / 2).max(FIRST_OPERATION_MS);
        let duration_ms = random.pick(&[900, 3_000]);
        PlannedFault::new(at_ms, Fault::Freeze, duration_ms, random).after("entry: request")
    })
}

/// Plans a restart from an old disk, for some seeds. A cluster cannot detect the old disk while the
/// peers that remember the lost data are down. The other faults therefore begin after the restart,
/// and overlap the recovery.
pub(super) fn plan_old_disk(setup: &mut Setup, faults: &mut Vec<PlannedFault>) {
    let random = &mut Random::fork(setup.seed, 8);
    if setup.is_crowded || random.below(5) > 0 {
        return;
    }
    if random.below(2) == 0 {
        // Choose the last node, which is a joining node if there are any.
        setup.fragile = setup.router() - 1;
        setup.copied_at_start = Some(random.pick(&[1, 1, 2, 3]));
    }
    let (at_ms, duration_ms) = (random.between(2_000, 3_500), random.pick(&[20, 200, 500]));
    for other in faults.iter_mut().filter(|it| it.fault != Fault::SteadyFailpoints) {
        other.at_ms = at_ms + 2 * duration_ms + 1_000 + other.at_ms / 2;
    }
    faults.push(PlannedFault::new(at_ms, Fault::OldDisk, duration_ms, random));
}
