//! Steps routers, admission servers and storage nodes through a scenario, one millisecond at a
//! time.

use super::scenario::{Crash, NODES, PARTITIONS, Phase, Scenario};
use crate::random::Random;
use ringleader_core::ids::Tick;
use ringleader_protocols::admission::budget::{Plan, divide};
use ringleader_protocols::admission::fleet::{ServerSet, position_of};
use ringleader_protocols::admission::lease::{Decision, Lease};
use ringleader_protocols::admission::node::NodeBudget;
use ringleader_protocols::admission::server::{Account, Server};
use ringleader_protocols::admission::{Ask, Grant, Mode, SECOND, UNIT};
use ringleader_protocols::host::NodeId;
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use serde::Serialize;
use std::collections::BTreeMap;

const PARTITION_LIMIT: u64 = 1_000 * UNIT;
const NODE_CAPACITY: u64 = 10_000 * UNIT;
const HEARTBEAT_MS: u64 = 250;
const TIMEOUT: u64 = 3 * SECOND / 2;
/// The servers run for this long before the table is created.
const START_MS: u64 = 1_000;

/// The load during one second of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Second {
    /// Writes that clients sent.
    pub offered: u64,
    /// Writes that were admitted.
    pub admitted: u64,
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Outcome {
    /// Offered and admitted load over time.
    pub seconds: Vec<Second>,
    /// The times, in milliseconds, at which hot partitions were split.
    pub splits: Vec<u64>,
    /// The largest number of writes by which any time window exceeded the table's rate.
    pub excess: u64,
    /// The largest excess that the model-checked bound allows, which is the size of the bucket plus
    /// all leases.
    pub bound: u64,
}

impl Outcome {
    /// Returns whether every time window stayed within the bound that the models check.
    #[must_use]
    pub fn is_within_bound(&self) -> bool {
        self.excess <= self.bound
    }

    /// Returns the average number of admitted writes per second over the given seconds.
    #[must_use]
    pub fn admitted_rate(&self, seconds: std::ops::Range<usize>) -> u64 {
        let seconds = self.seconds.get(seconds).unwrap_or_default();
        seconds.iter().map(|it| it.admitted).sum::<u64>() / seconds.len().max(1) as u64
    }
}

/// Identifies a lease by the router that holds it and the partition that it is for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Holder {
    router: usize,
    partition: KeyRange,
}

enum Message {
    Ask(Holder, Ask),
    /// The response to a request for tokens. The grant is `None` if no server answered.
    Answer(Holder, Option<Grant>),
}

struct World {
    millisecond: u64,
    random: Random,
    plan: Plan,
    ids: Vec<NodeId>,
    /// The admission servers. A crashed server is an `Err` that holds the millisecond of its
    /// restart.
    servers: Vec<Result<Server<()>, u64>>,
    nodes: Vec<NodeBudget>,
    /// Each lease, and how many requests wait for it.
    leases: BTreeMap<Holder, (Lease, u64)>,
    messages: BTreeMap<u64, Vec<Message>>,
    /// The largest number of tokens by which any time window that ends now exceeds the table's
    /// rate.
    excess: u64,
    outcome: Outcome,
}

/// Runs a scenario under one generation of admission control.
#[must_use]
pub fn run(scenario: &Scenario, mode: Mode, seed: u64) -> Outcome {
    let keys = divide(KeyRange::EVERYTHING, PARTITIONS);
    let mut plan = Plan::new(mode, 0, PARTITION_LIMIT, keys.clone());
    plan.burst_seconds = scenario.burst_seconds;
    let mut world = World {
        millisecond: 0,
        random: Random::new(seed),
        plan,
        ids: (0..NODES as u64).map(NodeId).collect(),
        servers: vec![Err(0); NODES],
        nodes: vec![NodeBudget::new(Tick(0), NODE_CAPACITY); NODES],
        leases: BTreeMap::new(),
        messages: BTreeMap::new(),
        excess: 0,
        outcome: Outcome::default(),
    };
    (0..START_MS).for_each(|_| world.step());
    let mut crashes = scenario.crashes.iter().peekable();
    for phase in &scenario.phases {
        (world.plan.rate, world.plan.reserved) = (phase.units * UNIT, phase.units * UNIT);
        for _ in 0..phase.seconds {
            world.outcome.seconds.push(Second::default());
            for millisecond in 0..1_000 {
                let elapsed = world.millisecond - START_MS;
                while let Some((_, crash)) = crashes.next_if(|(at, _)| *at <= elapsed) {
                    world.crash(*crash);
                }
                world.offer(phase, &keys, millisecond);
                world.step();
            }
        }
    }
    world.outcome
}

impl World {
    fn now(&self) -> Tick {
        Tick(self.millisecond * 1_000)
    }

    /// Sends the writes of one millisecond, each with a random key and to a random router.
    fn offer(&mut self, phase: &Phase, keys: &[KeyRange], millisecond: u64) {
        for (nth, range) in keys.iter().enumerate() {
            let rate = if nth == 0 { phase.hot } else { phase.cold };
            for _ in rate * millisecond / 1_000..rate * (millisecond + 1) / 1_000 {
                let step = (range.last().0 - range.first().0) >> 64;
                let token = Token(range.first().0 + step * u128::from(self.random.draw()));
                let at = self.plan.ranges.partition_point(|it| it.last() < token);
                let router = self.random.index(NODES);
                self.second().offered += 1;
                self.request(Holder { router, partition: self.plan.ranges[at] });
            }
        }
    }

    fn second(&mut self) -> &mut Second {
        self.outcome.seconds.last_mut().expect("requests come only after the first second began")
    }

    fn request(&mut self, holder: Holder) {
        let now = self.now();
        let (lease, waiting) = self.leases.entry(holder).or_default();
        lease.set_limit(self.plan.lease_limit());
        let decision = lease.admit(now, UNIT);
        if matches!(decision, Decision::Ask(_) | Decision::Wait) {
            *waiting += 1;
        }
        let ask = if let Decision::Ask(ask) = decision { Some(ask) } else { lease.ask_ahead(now) };
        if let Some(ask) = ask {
            self.send(Message::Ask(holder, ask));
        }
        if decision == Decision::Admit {
            self.second().admitted += 1;
            self.excess += UNIT;
            let leases =
                (NODES * self.plan.ranges.len()) as u64 * self.plan.lease_limit().max(UNIT);
            let outcome = &mut self.outcome;
            outcome.excess = outcome.excess.max(self.excess.div_ceil(UNIT));
            outcome.bound = outcome.bound.max((self.plan.depth() + leases) / UNIT);
        }
    }

    fn send(&mut self, message: Message) {
        let arrival = self.millisecond + self.random.between(1, 3);
        self.messages.entry(arrival).or_default().push(message);
    }

    fn step(&mut self) {
        let now = self.now();
        for (server, id) in self.servers.iter_mut().zip(&self.ids) {
            if server.as_ref().is_err_and(|restart| *restart <= self.millisecond) {
                *server = Ok(Server::new(ServerSet::new(now, *id, &self.ids, now.0, TIMEOUT)));
            }
        }
        if self.millisecond.is_multiple_of(HEARTBEAT_MS) {
            self.exchange_heartbeats();
        }
        for message in self.messages.remove(&self.millisecond).unwrap_or_default() {
            match message {
                Message::Ask(holder, ask) => {
                    let grant = self.grant(holder, &ask);
                    self.send(Message::Answer(holder, grant));
                }
                Message::Answer(holder, grant) => self.receive(holder, grant),
            }
        }
        self.millisecond += 1;
        self.excess = self.excess.saturating_sub(self.plan.rate / 1_000);
    }

    fn exchange_heartbeats(&mut self) {
        let now = self.now();
        for from in 0..NODES {
            let Ok(server) = &mut self.servers[from] else { continue };
            for (to, heartbeat) in server.fleet_mut().heartbeats(now) {
                let to = self.ids.iter().position(|id| *id == to);
                if let Some(Ok(server)) = to.map(|to| &mut self.servers[to]) {
                    server.fleet_mut().receive(now, self.ids[from], heartbeat);
                }
            }
        }
    }

    /// Asks a random server for a grant, and then the others. The first server is random so that,
    /// if two servers wrongly served the same table, both would get to grant tokens.
    fn grant(&mut self, holder: Holder, ask: &Ask) -> Option<Grant> {
        let (now, first) = (self.now(), self.random.index(NODES));
        let account = Account::new((), position_of(0), now.0 - START_MS * 1_000, &self.plan);
        let mut grant = (first..first + NODES).find_map(|nth| {
            let server = self.servers[nth % NODES].as_mut().ok()?;
            server.grant(now, account, holder.partition.first(), ask)
        })?;
        let at = self.plan.ranges.iter().position(|range| *range == holder.partition);
        self.nodes[at.unwrap_or(0) % NODES].admit(now, ask.debt, &mut grant);
        if let Some(at) = at.filter(|_| grant.is_hot) {
            // The load is uniform across the hot keys, so its median is the middle of the range.
            self.plan.ranges.splice(at..=at, divide(holder.partition, 2));
            self.outcome.splits.push(self.millisecond - START_MS);
        }
        Some(grant)
    }

    fn receive(&mut self, holder: Holder, grant: Option<Grant>) {
        let now = self.now();
        let Some((lease, waiting)) = self.leases.get_mut(&holder) else { return };
        match grant {
            Some(grant) => lease.receive(now, &grant),
            None => lease.give_up(now),
        }
        for _ in 0..std::mem::take(waiting) {
            self.request(holder);
        }
    }

    fn crash(&mut self, crash: Crash) {
        match crash {
            Crash::Router(router) => {
                self.leases.retain(|holder, _| holder.router != router);
                for messages in self.messages.values_mut() {
                    messages.retain(|(Message::Ask(holder, _) | Message::Answer(holder, _))| {
                        holder.router != router
                    });
                }
            }
            Crash::Server(down) => {
                let now = self.now();
                let is_owner =
                    |it: &Server<()>| it.fleet().serving_since(now, position_of(0)).is_some();
                let mut servers = self.servers.iter_mut();
                if let Some(server) = servers.find(|it| it.as_ref().is_ok_and(is_owner)) {
                    *server = Err(self.millisecond + down);
                }
            }
        }
    }
}
