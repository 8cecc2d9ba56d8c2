//! Runs one global table in two or three clusters. Each cluster is a [`World`], and all share the
//! network and the record.
//!
//! | Module | Contents |
//! |---|---|
//! | `client`, `items`, `settings`, `replicas` | requests, and the three parts of the workload |
//! | `backups` | the point-in-time recovery of each replica |
//! | `faults` | the faults of a whole region |
//! | `events` | the rare events |
//! | `audit`, `writes` | reading the settled regions, and judging what they hold |

mod audit;
mod backups;
mod client;
pub(super) mod events;
mod faults;
mod items;
mod replicas;
mod settings;
mod writes;

use super::history::History;
use super::machine::{Machine, Role};
use super::network::{API_PORT, host_name};
use super::plan::{
    FOUNDERS, Plan, PlannedFault, PlannedOperation, REGION_MACHINES, REGION_NAMES, Regions, Setup,
};
use super::record::Record;
use super::settle::Pending;
use super::world::{READING_ERROR_MS, World};
use super::{SETTLING_MS_MAX, commits, cost, encryption, supervisor};
use crate::random::Random;
use client::Client;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::timeout;

const TABLE: &str = "orders";

/// The state that all tasks of a multi-region run share.
struct Run {
    setup: Regions,
    record: Rc<Record>,
    worlds: Vec<Rc<World>>,
    /// The machines of all regions. This includes lost regions, because their timestamps remain in
    /// the data.
    machines: Vec<Rc<Machine>>,
    /// Every replica that has ever existed in the run.
    replicas: RefCell<Vec<Rc<Replica>>>,
    writes: RefCell<Vec<writes::Write>>,
    last_value: Cell<u64>,
    /// The periods during which a fault has separated regions.
    separations: RefCell<Vec<Range<u64>>>,
    pending: RefCell<Pending>,
    /// The key of the user who sends all `DynamoDB` API requests, by region.
    users: RefCell<BTreeMap<usize, (String, String)>>,
    /// Whether the deletion of the old items has begun.
    has_purged: Cell<bool>,
}

/// The table of one region, from its creation to its deletion.
struct Replica {
    /// The replica's index in [`Run::replicas`].
    number: usize,
    region: usize,
    life: Cell<Life>,
    /// Whether the replica is leaving, and has sent its last records.
    is_drained: Cell<bool>,
    /// The operations on the items that only this replica writes.
    history: RefCell<History>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Life {
    Creating,
    Active,
    Leaving,
    Removed,
    /// The replica has been removed, and its writes from `from_ms` on may not have reached any
    /// remaining region.
    Lost {
        from_ms: u64,
        /// Whether the region was lost permanently, as opposed to being silent.
        is_destroyed: bool,
    },
}

/// Returns the lines of a node's configuration that set up the regions.
pub(super) fn settings(setup: &Setup) -> Option<String> {
    let Regions { count, backlog_bytes, tombstone_seconds, delay_ms, .. } = setup.regions?;
    let name_of = |machine| REGION_NAMES[machine / REGION_MACHINES];
    let founders = (0..count * REGION_MACHINES).filter(|it| it % REGION_MACHINES < FOUNDERS);
    let urls: Vec<_> =
        founders.map(|it| format!("{}=http://{}:{API_PORT}", name_of(it), host_name(it))).collect();
    Some(format!(
        "regions = {urls:?}\nreplication_secret_file = \"/regions.secret\"\nreplication_delay_ms = {delay_ms}\n\
         replication_backlog_bytes = {backlog_bytes}\nreplication_tombstone_seconds = {tombstone_seconds}"
    ))
}

pub(super) async fn run_phases(world: &World, setup: Regions, plan: Plan) {
    let run = Run::start(world, setup);
    let end_ms = plan.operations.last().map_or(0, |it| it.at_ms);
    // Allow extra time, because the operator may be several changes behind the plan when the faults
    // end.
    let most = Duration::from_millis(end_ms + 2 * SETTLING_MS_MAX);
    if timeout(most, Box::pin(run.follow(plan))).await.is_err() {
        let (check, why) = run.pending.take();
        run.record.fail(check, format!("long after the last fault, {why}"));
    }
}

impl Run {
    fn start(first: &World, setup: Regions) -> Rc<Self> {
        let mut random = Random::fork(first.setup.seed, 51);
        let start_region = |region| {
            let world = first.region(region * REGION_MACHINES);
            let fourth = [Role::Router, Role::Router, Role::Joiner].get(random.index(8));
            for &role in [Role::Founder; FOUNDERS].iter().chain(fourth) {
                supervisor::start(&world, role);
            }
            let ahead_ms = random.between(0, setup.skew_ms).cast_signed();
            world.machines().iter().for_each(|it| it.clock.borrow_mut().offset_ms += ahead_ms);
            spawn_local(commits::watch(Rc::clone(&world)));
            spawn_local(cost::watch(Rc::clone(&world)));
            world
        };
        let worlds: Vec<_> = (0..setup.count).map(start_region).collect();
        let machines = worlds.iter().flat_map(|it| it.machines()).collect();
        let (replicas, writes, last_value, separations, pending) = Default::default();
        let record = Rc::clone(&first.record);
        Rc::new(Self {
            setup,
            record,
            worlds,
            machines,
            replicas,
            writes,
            last_value,
            separations,
            pending,
            users: RefCell::default(),
            has_purged: Cell::new(false),
        })
    }

    async fn follow(self: &Rc<Self>, Plan { operations, faults, .. }: Plan) {
        events::watch(self);
        let mut auditor = Client::new(self, "auditor");
        auditor.create_users().await;
        auditor.create_table().await;
        let (start_ms, mut by_client) = (self.record.now_ms(), BTreeMap::<_, Vec<_>>::new());
        for it in operations {
            by_client
                .entry(it.client)
                .or_default()
                .push(PlannedOperation { at_ms: start_ms + it.at_ms, ..it });
        }
        let end_ms = by_client.values().flatten().map(|it| it.at_ms).max().unwrap_or(0);
        for world in &self.worlds {
            spawn_local(super::consistency::watch(Rc::clone(world), end_ms));
        }
        let start_fault = |it: PlannedFault| {
            spawn_local(faults::inject(
                Rc::clone(self),
                PlannedFault { at_ms: start_ms + it.at_ms, ..it },
            ))
        };
        let start_client = |(number, own)| {
            spawn_local(Client::new(self, &format!("client {number}")).perform(own))
        };
        let tasks: Vec<_> = faults
            .into_iter()
            .map(start_fault)
            .chain(by_client.into_iter().map(start_client))
            .collect();
        // Ignore the results. A task that panics has already ended the run.
        for task in tasks {
            let _ = task.await;
        }
        for region in self.regions() {
            encryption::finish_change(&self.worlds[region]).await;
        }
        auditor.audit().await;
    }

    /// Returns the regions that are not lost.
    fn regions(&self) -> Vec<usize> {
        (0..self.worlds.len()).filter(|&it| !self.worlds[it].machines().is_empty()).collect()
    }

    /// Returns the replicas that have not been removed.
    fn present(&self) -> Vec<Rc<Replica>> {
        self.replicas.borrow().iter().filter(|it| it.life.get() < Life::Removed).cloned().collect()
    }

    fn new_replica(&self, region: usize, life: Life) -> Rc<Replica> {
        let mut all = self.replicas.borrow_mut();
        let replica = Rc::new(Replica {
            number: all.len(),
            region,
            life: life.into(),
            is_drained: Cell::new(false),
            history: RefCell::default(),
        });
        all.push(Rc::clone(&replica));
        replica
    }

    fn next_value(&self) -> u64 {
        self.last_value.update(|it| it + 1);
        self.last_value.get()
    }

    /// Returns a lower bound on the timestamp of any write that begins now in `region`.
    fn slowest_ms(&self, region: usize) -> u64 {
        self.machines
            .iter()
            .filter(|it| it.number / REGION_MACHINES == region)
            .map(|it| clock_ms(it))
            .min()
            .map_or(0, |it| it - self.error_ms())
    }

    /// Returns an upper bound on all timestamps so far. It covers the clocks of all regions,
    /// because a write may take its timestamp from the version that it replaces.
    fn fastest_ms(&self) -> u64 {
        self.machines.iter().map(|it| clock_ms(it) + 1).max().unwrap_or(0) + self.error_ms()
    }

    /// Returns the extra clock error to allow for. While a node's clock is stepped, the node relies
    /// on imprecise readings of its peers' clocks.
    fn error_ms(&self) -> u64 {
        let now_ms = self.record.now_ms();
        let is_set = self.worlds.iter().any(|it| it.had_step(now_ms, now_ms));
        u64::from(is_set) * READING_ERROR_MS.unsigned_abs()
    }

    /// Returns whether any region may have used a wrong time since the virtual time `since_ms`.
    fn had_wrong_time(&self, since_ms: u64) -> bool {
        self.worlds.iter().any(|it| it.had_wrong_time(since_ms, self.record.now_ms()))
    }
}

fn clock_ms(machine: &Machine) -> u64 {
    machine.clock.borrow().unset_time().as_millis().try_into().unwrap_or(u64::MAX)
}
