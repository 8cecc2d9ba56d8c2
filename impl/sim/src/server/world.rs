//! What all tasks of a run share.

use super::bucket::ObjectStore;
use super::machine::{FIRST_SECOND, Machine, Role};
use super::mishaps::Mishaps;
use super::network::Network;
use super::plan::{FOUNDERS, Setup};
use super::raft::Raft;
use super::record::Record;
use super::settle::each_replica;
use crate::random::Random;
use ringleader_core::host::GroupId;
use ringleader_storage::store::Store;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// The error with which a node reads a peer's clock: half of the longest round trip that it accepts.
pub(super) const READING_ERROR_MS: i64 = 500;

/// The machines and the network of a run.
pub(super) struct World {
    pub(super) setup: Setup,
    pub(super) record: Rc<Record>,
    pub(super) network: Rc<Network>,
    pub(super) objects: Rc<ObjectStore>,
    pub(super) raft: RefCell<Raft>,
    machines: RefCell<Vec<Rc<Machine>>>,
    /// In a run with several regions, they have the machines.
    regions: RefCell<Vec<Rc<Self>>>,
    /// The virtual time of each moment, without and with the days that have passed. Moments number invocations and
    /// returns from 1, so that no two are equal.
    moments: RefCell<Vec<(u64, u64)>>,
    /// The time that has passed while all machines were suspended, and the moment at which that last happened.
    pub(super) skipped: Cell<(u64, u64)>,
    /// The virtual times at which the cluster may have gone by a wrong time, because most of its clocks were set.
    pub(super) wrong_times: RefCell<Vec<Range<u64>>>,
    pub(super) mishaps: Rc<Mishaps>,
    /// Each client of items holds a clone while it has operations left.
    pub(super) at_work: Rc<()>,
    /// The id of every store that has run.
    pub(super) store_ids: RefCell<BTreeSet<u64>>,
    /// Whether a disaster has struck, so that groups may have gone back in time.
    pub(super) has_rewound: Cell<bool>,
    /// Whether a clone has started because its original did not answer.
    pub(super) has_run_clone: Cell<bool>,
    /// The impairment that lasts until the sound machines have served.
    pub(super) lasting: RefCell<Option<Lasting>>,
    /// The least and the most by which any clock has been ahead, apart from steps.
    skews_ms: Cell<(i64, i64)>,
    /// Whether a clock has been set.
    pub(super) has_clock_step: Cell<bool>,
    /// The moment at which a node first lost its data.
    pub(super) first_loss: Cell<Option<u64>>,
    /// Until when a pause or a slow disk may have held a request back.
    pub(super) delayed_until_ms: Cell<u64>,
    /// Until when the faults that have struck so far last, apart from a lasting one.
    pub(super) faults_until_ms: Cell<u64>,
    /// The drains that the operator has begun and not seen to the end.
    pub(super) drains: Cell<u32>,
}

/// An impairment that does not end by itself.
pub(super) struct Lasting {
    /// The machine that need not serve.
    pub(super) unsound: Option<usize>,
    pub(super) end: Box<dyn FnOnce()>,
}

impl World {
    pub(super) fn new(setup: Setup, record: Rc<Record>) -> Rc<Self> {
        let network =
            Network::new(Rc::clone(&record), Random::fork(setup.seed, 4), setup.network_ms);
        let mishaps = Rc::new(Mishaps::new(Rc::clone(&record), Random::fork(setup.seed, 71)));
        Self::on_network(setup, record, (network, mishaps))
    }

    /// Adds a cluster on the same network.
    pub(super) fn region(&self, first_machine: usize) -> Rc<Self> {
        let mut setup = self.setup.clone();
        setup.first_machine = first_machine;
        setup.fragile = first_machine + setup.fragile % FOUNDERS;
        let shared = (Rc::clone(&self.network), Rc::clone(&self.mishaps));
        let region = Self::on_network(setup, Rc::clone(&self.record), shared);
        self.regions.borrow_mut().push(Rc::clone(&region));
        region
    }

    fn on_network(
        setup: Setup,
        record: Rc<Record>,
        (network, mishaps): (Rc<Network>, Rc<Mishaps>),
    ) -> Rc<Self> {
        let objects =
            ObjectStore::new(Rc::clone(&record), Random::fork(setup.seed, 10), setup.network_ms);
        let skews_ms = Cell::new((-setup.skew_ms.cast_signed(), setup.skew_ms.cast_signed()));
        let raft = RefCell::new(Raft::new(Rc::clone(&record)));
        let (machines, moments, has_clock_step, first_loss, delayed_until_ms, drains) =
            Default::default();
        Rc::new(Self {
            mishaps,
            at_work: Rc::default(),
            skipped: Cell::default(),
            wrong_times: RefCell::default(),
            store_ids: RefCell::default(),
            has_rewound: Cell::new(false),
            has_run_clone: Cell::new(false),
            lasting: RefCell::default(),
            faults_until_ms: Cell::new(0),
            setup,
            record,
            network,
            objects,
            raft,
            machines,
            regions: RefCell::default(),
            moments,
            skews_ms,
            has_clock_step,
            first_loss,
            delayed_until_ms,
            drains,
        })
    }

    pub(super) fn add_machine(&self, role: Role) -> Rc<Machine> {
        let mut machines = self.machines.borrow_mut();
        let machine = Rc::new(Machine::new(&self.setup, machines.len(), role, self.true_ms()));
        machines.push(Rc::clone(&machine));
        machine
    }

    /// How many machines there have been.
    pub(super) fn machine_count(&self) -> usize {
        self.machines.borrow().len()
    }

    /// The machines that are not switched off for good.
    pub(super) fn machines(&self) -> Vec<Rc<Machine>> {
        self.machines.borrow().iter().filter(|it| !it.is_retired.get()).cloned().collect()
    }

    /// The machines that are switched off for good.
    pub(super) fn retired(&self) -> Vec<Rc<Machine>> {
        self.machines.borrow().iter().filter(|it| it.is_retired.get()).cloned().collect()
    }

    /// The machines that hold data, and are not switched off for good.
    pub(super) fn nodes(&self) -> Vec<Rc<Machine>> {
        self.machines().into_iter().filter(|it| it.role != Role::Router).collect()
    }

    pub(super) fn machines_of_all_regions(&self) -> Vec<Rc<Machine>> {
        self.regions.borrow().iter().flat_map(|it| it.machines()).chain(self.machines()).collect()
    }

    pub(super) fn next_moment(&self) -> u64 {
        let mut moments = self.moments.borrow_mut();
        moments.push((self.record.now_ms(), self.true_ms()));
        moments.len() as u64
    }

    pub(super) fn ms_of(&self, moment: u64) -> Option<u64> {
        self.moments.borrow().get(usize::try_from(moment).ok()?.checked_sub(1)?).map(|it| it.0)
    }

    pub(super) fn set_clock_rate(&self, machine: &Machine, rate_ppm: i64) {
        let skew_ms = machine.clock.borrow().skew_ms(self.record.now_ms());
        self.skews_ms.update(|(least, most)| (least.min(skew_ms), most.max(skew_ms)));
        machine.clock.borrow_mut().set_rate(rate_ppm);
    }

    /// Before the first moment no node's checked clock had reached a time of day, and after the second all had passed it.
    pub(super) fn moments_around(&self, unix_ms: u64) -> (u64, u64) {
        let (least, most) = self.skews_ms.get();
        // A node whose clock is set reads those of its peers, and drifts on from there. Any clock is rounded.
        let error = if self.has_clock_step.get() { READING_ERROR_MS + most - least } else { 1 };
        let until = |skew_ms| {
            let at_ms = unix_ms.saturating_sub_signed(skew_ms).saturating_sub(FIRST_SECOND * 1_000);
            self.moments.borrow().partition_point(|it| it.1 <= at_ms) as u64
        };
        (until(most + error), until(least - error))
    }

    /// What the slowest and the fastest clock show.
    pub(super) fn clock_range(&self) -> (Duration, Duration) {
        let times = self.machines().into_iter().map(|it| it.clock.borrow().unix_time());
        times.fold((Duration::MAX, Duration::ZERO), |(least, most), it| {
            (least.min(it), most.max(it))
        })
    }

    /// The true time of day, in seconds since 1970.
    pub(super) fn unix_seconds(&self) -> u64 {
        FIRST_SECOND + self.true_ms() / 1_000
    }

    /// The time since the run began, with the days that have passed.
    pub(super) fn true_ms(&self) -> u64 {
        self.record.now_ms() + self.skipped.get().0
    }

    /// Whether the cluster may have gone by a wrong time at any point between two virtual times.
    pub(super) fn had_wrong_time(&self, from_ms: u64, until_ms: u64) -> bool {
        self.wrong_times.borrow().iter().any(|it| it.start <= until_ms && from_ms < it.end)
    }

    /// Lets time pass while all machines are suspended.
    pub(super) fn skip(&self, time: Duration) {
        for machine in self.machines() {
            machine.clock.borrow_mut().skip(time);
        }
        let skipped_ms = u64::try_from(time.as_millis()).expect("a run skips only days");
        self.skipped.set((self.skipped.get().0 + skipped_ms, self.next_moment()));
    }

    /// Whether the clocks may have jumped since a moment, so that something may have expired.
    pub(super) fn has_jumped_since(&self, moment: u64) -> bool {
        self.skipped.get().1 >= moment
    }

    /// Whether the cluster can do without any one node: three nodes hold the control group, and every group has three
    /// voters.
    pub(super) fn has_formed(&self) -> bool {
        let holds =
            |it: &&Rc<Machine>| it.node().is_some_and(|it| it.leader(GroupId::CONTROL).is_some());
        let is_small = |it: &Rc<Machine>| {
            each_replica(it, |_, it| {
                it.group().is_leader() && it.status().voters.iter().count() < FOUNDERS
            })
            .contains(&true)
        };
        let nodes = self.nodes();
        let has_grown = |it: &&Rc<Machine>| {
            let sizes = each_replica(it, |_, it| it.status().voters.iter().count());
            !self.setup.is_initialized || sizes.iter().all(|&size| size >= FOUNDERS)
        };
        nodes.iter().filter(holds).filter(has_grown).count() >= FOUNDERS
            && !nodes.iter().any(is_small)
    }

    pub(super) async fn sleep_until_ms(&self, at_ms: u64) {
        sleep_ms(at_ms.saturating_sub(self.record.now_ms())).await;
    }

    pub(super) fn note_loss(&self) {
        self.first_loss.set(self.first_loss.get().or(Some(self.next_moment())));
    }

    /// Adds the figures of a node's store to the counts, when its process or the run ends.
    pub(super) fn count_store(&self, machine: &Machine) {
        if let Some(stats) = machine.node().and_then(|node| node.store().map(Store::stats)) {
            self.record.add("store: flushes", stats.flushes);
            self.record.add("store: fetches", stats.fetches);
            self.record.add("store: scrubs", stats.scrubs);
        }
    }
}

pub(super) async fn sleep_ms(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}
