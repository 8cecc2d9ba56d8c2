//! The failpoints of the simulated servers. This module decides which internal calls fail or stall,
//! and which hints the servers lose.
//!
//! Each failpoint period enables only a few places and a few kinds of failure. The error handling
//! for those then runs often, while the rest of the cluster still works.

use super::record::Record;
use crate::random::Random;
use ringleader_node::system::{Call, Failpoint, Hint};
use ringleader_protocols::host::GroupId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The longest stall of a call.
const STALL_MS_MAX: u64 = 1_200;

/// How long a machine stays cut off from a group, which is a little longer than a router keeps
/// retrying. No failpoint has an effect for longer than this after its period.
pub(super) const CUT_OFF_MS: u64 = 3_200;

/// The percentage of direct reads that are sent as requests instead while read failpoints are
/// active. A direct read cannot fail, but a request can.
const INDIRECT_PERCENT: u64 = 60;

/// Steady failpoints alternate between hitting and sparing the calls to nodes. Each phase lasts
/// this long.
const SERVICE_PHASE_MS: u64 = 5_000;

/// The shortest separation of regions that justifies giving up on a region. The server waits for
/// ten seconds of silence, and its last exchange may have been two seconds before the separation
/// began.
pub(super) const SEPARATION_MS_MIN: u64 = 8_000;

/// The longest gap between two failed calls to another region that still counts as one separation.
/// During a longer gap, the machine might have been able to reach that region.
pub(super) const CALL_GAP_MS_MAX: u64 = 2_500;

pub(super) const EVENTS: [&str; 13] = [
    "failpoint: a refused call",
    "failpoint: a lost call",
    "failpoint: an unanswered call",
    "failpoint: a stalled call",
    "failpoint: of a write",
    "failpoint: of a read",
    "failpoint: of a call to a node",
    "failpoint: of a call to a region",
    "failpoint: a lost message",
    "failpoint: a forgotten map",
    "failpoint: a read of the stalest replica",
    "failpoint: a failure that is not retried",
    "failpoint: an outage of a group",
];

/// The failpoint periods of a run.
pub(super) struct Failpoints {
    record: Rc<Record>,
    random: RefCell<Random>,
    periods: RefCell<Vec<Period>>,
    /// The machines that cannot write to a group, each with the time until which that lasts. The
    /// outcome of the machine's last write to that group stays unknown.
    cut_off: RefCell<Vec<(usize, Call, u64)>>,
    /// The groups that refuse all calls, each with the end of its outage. An outage that has no
    /// group yet is assigned the group of a later call.
    outages: RefCell<Vec<(Option<ClusterGroup>, u64)>>,
    /// The first and last time of each machine's current streak of failed calls to other regions.
    failed_calls: RefCell<BTreeMap<usize, (u64, u64)>>,
    /// The last time at which a streak in `failed_calls` had lasted for [`SEPARATION_MS_MIN`].
    pub(super) separated_ms: Cell<Option<u64>>,
    /// Whether the router that gets the next request forgets its partition map.
    pub(super) forgets_map: Cell<bool>,
}

/// A group, together with the number of its cluster's first machine, which identifies the cluster.
type ClusterGroup = (usize, GroupId);

/// The failure rates of a run's steady failpoints, in percent.
#[derive(Clone, Copy)]
pub(super) struct Rates {
    writes: u64,
    reads: u64,
    services: u64,
    /// The percentage of requests before which a router forgets its map. A high rate would keep the
    /// map from ever being stale.
    maps: u64,
    /// The percentage of requests that the object store refuses.
    pub(super) objects: u64,
    /// The percentage of failed attempts after which a router gives up.
    surrenders: u64,
    /// The percentage of periods in which the outage of a group begins.
    outages: u64,
}

impl Rates {
    /// Chooses rates at which most requests still succeed. Reads fail less often than writes,
    /// because most requests make several reads and must get through them to reach their writes.
    pub(super) fn mild(random: &mut Random) -> Self {
        let writes = random.pick(&[8, 16, 24]);
        let (surrenders, outages) = (random.pick(&[0, 0, 50]), random.pick(&[0, 0, 15]));
        let (reads, services) = (writes / 4, writes / 4);
        Self { writes, reads, services, maps: writes, objects: 0, surrenders, outages }
    }

    /// Chooses rates at which the callers of the router often see its failures.
    pub(super) fn harsh(random: &mut Random) -> Self {
        Self {
            writes: random.pick(&[6, 12, 20]),
            reads: random.pick(&[6, 12, 20]),
            services: random.pick(&[0, 4, 12]),
            maps: random.pick(&[0, 0, 12]),
            objects: random.pick(&[0, 5, 12]),
            surrenders: random.pick(&[50, 90]),
            outages: random.pick(&[10, 25, 40]),
        }
    }
}

struct Period {
    /// The machine that the period affects, or `None` for all machines.
    machine: Option<usize>,
    until_ms: u64,
    percent: u64,
    places: Vec<Place>,
    kinds: Vec<Failpoint>,
    /// The percentage of unanswered writes that also cut their machine off from their group.
    cut_off_percent: u64,
}

impl Period {
    fn covers(&self, machine: usize, place: Place) -> bool {
        self.machine.is_none_or(|it| it == machine) && self.places.contains(&place)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Write,
    Read,
    Service,
    Region,
    Message,
    Map,
    Retry,
}

impl Failpoints {
    pub(super) fn new(record: Rc<Record>, random: Random) -> Self {
        let (periods, cut_off, outages, failed_calls, separated_ms, forgets_map) =
            Default::default();
        Self {
            record,
            random: RefCell::new(random),
            periods,
            cut_off,
            outages,
            failed_calls,
            separated_ms,
            forgets_map,
        }
    }

    /// Begins a failpoint period, which usually affects all machines and otherwise only `machine`.
    /// If `has_kv` is set, the period also loses one-way messages, because Dynamo mode relies on
    /// them.
    pub(super) fn begin(
        &self,
        machine: usize,
        duration_ms: u64,
        has_kv: bool,
        random: &mut Random,
    ) {
        use Failpoint::{Lost, Overloaded, Refused, SlowAnswer, SlowRequest, Unanswered};
        use Place::{Map, Message, Read, Region, Retry, Service, Write};
        let mut places = vec![random.pick(&[Write, Write, Write, Write, Read, Service])];
        places.extend(has_kv.then_some(Message));
        places.extend(
            [Write, Read, Service, Region, Message, Map, Map, Retry]
                .iter()
                .filter(|_| random.below(3) == 0),
        );
        let stall = Duration::from_millis(random.pick(&[100, 400, STALL_MS_MAX]));
        let all = [Refused, Overloaded, Lost, Unanswered, SlowRequest(stall), SlowAnswer(stall)];
        let mut kinds =
            vec![random.pick(&[Overloaded, Unanswered, Unanswered, SlowRequest(stall)])];
        kinds.extend(all.iter().filter(|_| random.below(3) == 0));
        self.periods.borrow_mut().push(Period {
            machine: (random.below(4) == 0).then_some(machine),
            until_ms: self.record.now_ms() + duration_ms,
            percent: random.pick(&[10, 25, 50]),
            places,
            kinds,
            cut_off_percent: random.pick(&[0, 20, 60]),
        });
    }

    /// Begins a period of quick failures at all places on all machines. In addition, all calls from
    /// `machine` to other nodes and regions may fail for a while.
    pub(super) fn begin_steady(&self, duration_ms: u64, rates: Rates, machine: usize) {
        use Failpoint::{Lost, Overloaded, Refused, SlowAnswer, SlowRequest, Unanswered};
        use Place::{Map, Message, Read, Region, Retry, Service, Write};
        let stall = Duration::from_millis(150);
        let mut kinds = vec![Refused, Overloaded, Lost, SlowRequest(stall), SlowAnswer(stall)];
        kinds.extend([Lost, Unanswered, Unanswered, Unanswered]);
        let (now_ms, mut random) = (self.record.now_ms(), self.random.borrow_mut());
        // Spare these calls in every other phase. A walk over the Dynamo mode ring makes hundreds
        // of calls to nodes, and must succeed occasionally.
        let services =
            if (now_ms / SERVICE_PHASE_MS).is_multiple_of(2) { rates.services } else { 0 };
        // Losing nearly all messages makes Dynamo mode requests time out.
        let messages = if random.below(100) < rates.outages { 90 } else { rates.writes };
        for (places, percent) in [
            (vec![Write], rates.writes),
            (vec![Map], rates.maps),
            (vec![Message], messages),
            (vec![Read], rates.reads),
            (vec![Region], 2 * rates.reads),
            (vec![Service], services),
            (vec![Retry], rates.surrenders),
        ] {
            let (machine, until_ms, kinds) = (None, now_ms + duration_ms, kinds.clone());
            let period = Period { machine, until_ms, percent, places, kinds, cut_off_percent: 12 };
            self.periods.borrow_mut().push(period);
        }
        if random.below(100) < rates.outages {
            self.outages.borrow_mut().push((None, now_ms + random.pick(&[400, 1_000, 2_500])));
        }
        if random.below(100) < rates.outages / 2 {
            self.periods.borrow_mut().push(Period {
                machine: Some(machine),
                until_ms: now_ms + random.pick(&[1_000, CUT_OFF_MS]),
                percent: 100,
                places: vec![Service, Region],
                kinds: vec![random.pick(&[Refused, Lost, Unanswered])],
                cut_off_percent: 0,
            });
        }
    }

    /// Refuses all calls of a machine to other nodes for some time.
    #[cfg(test)]
    pub(super) fn refuse_services(&self, machine: usize, duration_ms: u64) {
        self.refuse(Some(machine), Place::Service, duration_ms);
    }

    /// Refuses all writes of all machines for some time.
    #[cfg(test)]
    pub(super) fn refuse_writes(&self, duration_ms: u64) {
        self.refuse(None, Place::Write, duration_ms);
    }

    #[cfg(test)]
    fn refuse(&self, machine: Option<usize>, place: Place, duration_ms: u64) {
        self.periods.borrow_mut().push(Period {
            machine,
            until_ms: self.record.now_ms() + duration_ms,
            percent: 100,
            places: vec![place],
            kinds: vec![Failpoint::Refused],
            cut_off_percent: 0,
        });
    }

    /// Returns whether a group has an outage. Everything that needs the group then fails at the
    /// same time, as when the group has no leader.
    fn is_out(&self, group: ClusterGroup) -> bool {
        let mut outages = self.outages.borrow_mut();
        outages.retain(|it| self.record.now_ms() < it.1);
        // Choose a home group less often. Home groups get most of the calls, and their outages
        // would mask those of partitions.
        let one_in = if group.1.is_home() { 30 } else { 5 };
        if let Some(outage) = outages.iter_mut().find(|it| it.0.is_none())
            && self.random.borrow_mut().below(one_in) == 0
        {
            outage.0 = Some(group);
            self.record.count(EVENTS[12]);
        }
        outages.iter().any(|it| it.0 == Some(group))
    }

    fn is_struck(&self, machine: usize, place: Place) -> bool {
        let now_ms = self.record.now_ms();
        self.periods.borrow().iter().any(|it| now_ms < it.until_ms && it.covers(machine, place))
    }

    /// Decides whether a failpoint fires at this place now. If so, returns the kind of failure, and
    /// whether it may cut the machine off.
    fn strike(&self, machine: usize, place: Place) -> Option<(Failpoint, bool)> {
        let (mut periods, mut random) = (self.periods.borrow_mut(), self.random.borrow_mut());
        periods.retain(|it| self.record.now_ms() < it.until_ms);
        let mut covering = periods.iter().filter(|it| it.covers(machine, place));
        let period = covering.find(|it| random.below(100) < it.percent)?;
        Some((random.pick(&period.kinds), random.below(100) < period.cut_off_percent))
    }

    /// Returns the failure to inject into a machine's call, if any. `cluster` is the number of the
    /// cluster's first machine.
    pub(super) fn of_call(
        &self,
        (cluster, machine): (usize, usize),
        call: Call,
    ) -> Option<Failpoint> {
        let (place, event) = match call {
            Call::Write(_) => (Place::Write, EVENTS[4]),
            Call::Read(_) => (Place::Read, EVENTS[5]),
            Call::Service => (Place::Service, EVENTS[6]),
            Call::Region | _ => (Place::Region, EVENTS[7]),
        };
        let (mut cut_off, now_ms) = (self.cut_off.borrow_mut(), self.record.now_ms());
        cut_off.retain(|it| now_ms < it.2);
        if cut_off.iter().any(|it| (it.0, it.1) == (machine, call))
            || matches!(call, Call::Write(group) | Call::Read(group) if self.is_out((cluster, group)))
        {
            return Some(Failpoint::Refused);
        }
        let struck = self.strike(machine, place);
        if place == Place::Region {
            self.note_call_to_region(machine, struck.map(|it| it.0));
        }
        let (failpoint, isolates) = struck?;
        if isolates && place == Place::Write && failpoint == Failpoint::Unanswered {
            cut_off.push((machine, call, now_ms + CUT_OFF_MS));
        }
        self.record.count(event);
        self.record.count(match failpoint {
            Failpoint::Refused | Failpoint::Overloaded => EVENTS[0],
            Failpoint::Lost => EVENTS[1],
            Failpoint::Unanswered => EVENTS[2],
            Failpoint::SlowRequest(_) | Failpoint::SlowAnswer(_) | _ => EVENTS[3],
        });
        self.record.log(machine, || format!("failpoint of {call:?}: {failpoint:?}"));
        Some(failpoint)
    }

    /// Tracks the calls to other regions, to detect when failpoints alone separate a machine from
    /// those regions.
    fn note_call_to_region(&self, machine: usize, failpoint: Option<Failpoint>) {
        let (mut runs, now_ms) = (self.failed_calls.borrow_mut(), self.record.now_ms());
        if matches!(failpoint, None | Some(Failpoint::SlowRequest(_) | Failpoint::SlowAnswer(_))) {
            runs.remove(&machine);
            return;
        }
        let run = runs.get(&machine).filter(|(_, last_ms)| now_ms - last_ms <= CALL_GAP_MS_MAX);
        let first_ms = run.map_or(now_ms, |it| it.0);
        runs.insert(machine, (first_ms, now_ms));
        if now_ms - first_ms > SEPARATION_MS_MIN {
            self.separated_ms.set(Some(now_ms));
        }
    }

    pub(super) fn loses(&self, machine: usize, hint: Hint) -> bool {
        let (place, event) = match hint {
            Hint::DirectRead => {
                return self.is_struck(machine, Place::Read)
                    && self.random.borrow_mut().below(100) < INDIRECT_PERCENT;
            }
            Hint::Message => (Place::Message, EVENTS[8]),
            Hint::Map if self.forgets_map.take() => return true,
            Hint::Map => (Place::Map, EVENTS[9]),
            Hint::Retry => (Place::Retry, EVENTS[11]),
            Hint::Commit | _ => return false,
        };
        let is_lost = self.strike(machine, place).is_some();
        self.record.add(event, is_lost.into());
        is_lost
    }
}
