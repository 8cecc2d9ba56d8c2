//! What all tasks of a run share.

use super::bucket::ObjectStore;
use super::machine::{FIRST_SECOND, Machine, Role};
use super::network::Network;
use super::plan::{FOUNDERS, Setup};
use super::raft::Raft;
use super::record::Record;
use crate::random::Random;
use ringleader_storage::store::Store;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// The error with which a node reads a peer's clock: half of the longest round trip that it accepts.
const READING_ERROR_MS: i64 = 500;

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
    /// The virtual time of each moment. Moments number invocations and returns from 1, so that no two are equal.
    moments: RefCell<Vec<u64>>,
    /// The least and the most by which any clock has been ahead, apart from steps.
    skews_ms: Cell<(i64, i64)>,
    /// Whether a clock has been set.
    pub(super) has_clock_step: Cell<bool>,
    /// The moment at which a node first lost its data.
    pub(super) first_loss: Cell<Option<u64>>,
    /// Until when a pause or a slow disk may have held a request back.
    pub(super) delayed_until_ms: Cell<u64>,
    /// The drains that the operator has begun and not seen to the end.
    pub(super) drains: Cell<u32>,
}

impl World {
    pub(super) fn new(setup: Setup, record: Rc<Record>) -> Rc<Self> {
        let network =
            Network::new(Rc::clone(&record), Random::fork(setup.seed, 4), setup.network_ms);
        Self::on_network(setup, record, network)
    }

    /// Adds a cluster on the same network.
    pub(super) fn region(&self, first_machine: usize) -> Rc<Self> {
        let mut setup = self.setup.clone();
        setup.first_machine = first_machine;
        setup.fragile = first_machine + setup.fragile % FOUNDERS;
        let region = Self::on_network(setup, Rc::clone(&self.record), Rc::clone(&self.network));
        self.regions.borrow_mut().push(Rc::clone(&region));
        region
    }

    fn on_network(setup: Setup, record: Rc<Record>, network: Rc<Network>) -> Rc<Self> {
        let objects =
            ObjectStore::new(Rc::clone(&record), Random::fork(setup.seed, 10), setup.network_ms);
        let skews_ms = Cell::new((-setup.skew_ms.cast_signed(), setup.skew_ms.cast_signed()));
        let raft = RefCell::new(Raft::new(Rc::clone(&record)));
        let (machines, moments, has_clock_step, first_loss, delayed_until_ms, drains) =
            Default::default();
        Rc::new(Self {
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
        let machine =
            Rc::new(Machine::new(&self.setup, machines.len(), role, self.record.now_ms()));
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

    /// Those of them that hold data.
    pub(super) fn nodes(&self) -> Vec<Rc<Machine>> {
        self.machines().into_iter().filter(|it| it.role != Role::Router).collect()
    }

    pub(super) fn machines_of_all_regions(&self) -> Vec<Rc<Machine>> {
        self.regions.borrow().iter().flat_map(|it| it.machines()).chain(self.machines()).collect()
    }

    pub(super) fn next_moment(&self) -> u64 {
        let mut moments = self.moments.borrow_mut();
        moments.push(self.record.now_ms());
        moments.len() as u64
    }

    pub(super) fn ms_of(&self, moment: u64) -> Option<u64> {
        self.moments.borrow().get(usize::try_from(moment).ok()?.checked_sub(1)?).copied()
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
            self.moments.borrow().partition_point(|&it| it <= at_ms) as u64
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
        FIRST_SECOND + self.record.now_ms() / 1_000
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
