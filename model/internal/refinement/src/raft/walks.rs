//! Random walks of seven replicas. Each walk chooses its own options and fault rates at random, so
//! that some walks are calm and get far while others have many faults (swarm testing: Groce et al.,
//! ISSTA 2012).

use super::mapping::{Mapping, Run};
use super::node;
use crate::report::Finding;
use crate::search::{Subject, walk};
use anyhow::Result;
use ringleader_catalog::protocols::group::describe::describe_step;
use ringleader_catalog::protocols::group::{
    AfterLoss, Clients, Ghost, GroupProtocol, Hosts, Members, Timed,
};
use ringleader_core::group::{
    AnnounceCommit, AtElection, Change, Drift, Lease, Message, Request, Timer, Timing, Trim,
};
use ringleader_core::ids::{ReplicaId, RequestId, Tick};
use ringleader_engine::search::random::Random;
use ringleader_world::clock::Clocks;
use ringleader_world::node::{Fsync, Node, NodeEvent};
use ringleader_world::protocol::Protocol;
use std::collections::BTreeSet;
use std::rc::Rc;

pub(crate) const REPLICAS: u8 = 7;
/// The number of steps that a walk proposes.
const LENGTH: usize = 3_000;
/// The maximum number of messages in flight. Beyond that, the oldest messages are lost.
const IN_FLIGHT_MAX: usize = 80;
const FSYNC: Fsync = Fsync::OwnStep { pending_max: 4 };

/// Two plans of membership changes, in both of which any replica may leave or join. In the second
/// plan, the last two replicas are log replicas.
static PLANS: [[Change; 2 * REPLICAS as usize]; 2] = [plan(REPLICAS), plan(REPLICAS - 2)];

const fn plan(storage_replicas: u8) -> [Change; 2 * REPLICAS as usize] {
    let (mut plan, mut id) = ([Change::Remove(ReplicaId(0)); 2 * REPLICAS as usize], 0);
    while id < REPLICAS {
        let add = if id < storage_replicas {
            Change::Add(ReplicaId(id))
        } else {
            Change::AddLog(ReplicaId(id))
        };
        (plan[2 * id as usize], plan[2 * id as usize + 1]) = (Change::Remove(ReplicaId(id)), add);
        id += 1;
    }
    plan
}

/// Clocks of which one may be twice as fast as another, which is the drift that the leases allow.
const CLOCKS: Clocks = Clocks::Free { fastest: 2, pauses: u8::MAX, longest: 7 };
const DRIFT: Drift = Drift { parts: 1, of: 3 };

/// The ids of reads and of membership changes begin here, above those of writes.
const FIRST_REQUEST: u64 = 1_000;

/// Chooses random timing rules for pre-vote, check-quorum and leases. If `promise` is set, only the
/// first replica has a lease.
fn draw_timing(random: &mut Random) -> Timing {
    let lease = Lease { span: Tick(draw(random, [1, 2, 4])), drift: DRIFT };
    Timing {
        evidence: draw(random, [None, Some(Tick(2))]),
        quorum_timeout: Some(Tick(3)),
        lease: Some(lease),
        promise: draw(random, [None, None, None, Some(lease.wait())]),
    }
}

pub(crate) fn check(seed: u64) -> Finding {
    let random = &mut Random::new(seed);
    let mut walker = Walker::new(draw_protocol(random));
    let mut schedule = Schedule::draw(random);
    walk(&mut walker, (random, LENGTH), |walker, cluster, random| {
        schedule.next(&walker.protocol, cluster, random)
    })
}

fn one_of<T>(random: &mut Random, items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    (!items.is_empty()).then(|| items.swap_remove(random.below(items.len())))
}

fn draw<T: Copy, const N: usize>(random: &mut Random, values: [T; N]) -> T {
    values[random.below(N)]
}

fn draw_protocol(random: &mut Random) -> GroupProtocol {
    let (plan, log_replicas) = draw(random, [(&PLANS[0], 0), (&PLANS[1], 0b110_0000)]);
    let untimed = Timed { transfers: 1, ..Timed::OFF };
    let timed = Timed { timing: draw_timing(random), clocks: CLOCKS, ..untimed };
    GroupProtocol {
        replicas: REPLICAS,
        terms: u64::MAX,
        commands: 100,
        commands_together: 3,
        reads: 0,
        heartbeats: true,
        at_election: draw(random, [AtElection::AppendNoOp, AtElection::Wait]),
        announce_commit: draw(random, [AnnounceCommit::WithNextAppend, AnnounceCommit::AtOnce]),
        append_entries_max: draw(random, [1, 2, 64]),
        cut_anywhere: false,
        inflight_entries_max: draw(random, [1, 1024]),
        members: Members {
            outside: draw(random, [0, 0, 1, 3]),
            plan,
            in_order: false,
            requests: draw(random, [0, 1, 1]),
        },
        trim: draw(random, [Trim::BelowEveryCheckpoint, Trim::Never]),
        time: draw(random, [untimed, timed]),
        log_replicas,
        mortal: 0,
        after_loss: AfterLoss::Gone,
        retries: 0,
        clients: Clients::Unrelated,
        hearsay: false,
        hosts: Hosts::PLAIN,
        finds_traps: false,
        is_generated: false,
    }
}

struct Walker {
    protocol: GroupProtocol,
    mapping: Mapping,
}

struct Envelope {
    from: ReplicaId,
    to: ReplicaId,
    message: Message<u8>,
}

#[derive(Clone)]
struct Cluster {
    nodes: Vec<Rc<Node<GroupProtocol>>>,
    network: Vec<Rc<Envelope>>,
    /// The ghost state from which the possible requests are derived. Only its count of commands
    /// advances, so all other requests are unlimited.
    ghost: Ghost,
    run: Run,
}

struct Step {
    /// The events of the step. There is one event for a single node, or one for every node if time
    /// passes.
    node_events: Vec<(ReplicaId, NodeEvent<GroupProtocol>)>,
    /// The position of the message that the step removes from the network, if any.
    consumed: Option<usize>,
}

impl Walker {
    fn new(protocol: GroupProtocol) -> Self {
        Self { mapping: node::mapping_for(&protocol), protocol }
    }
}

impl Subject for Walker {
    type State = Cluster;
    type Step = Step;

    fn initial(&self) -> Cluster {
        let nodes = (0..self.protocol.replicas)
            .map(|id| Rc::new(Node::start(&self.protocol, ReplicaId(id))));
        Cluster {
            nodes: nodes.collect(),
            network: Vec::new(),
            ghost: Ghost::default(),
            run: self.mapping.initial(),
        }
    }

    fn take(&mut self, cluster: &Cluster, step: &Step) -> Result<Option<Cluster>> {
        let mut next = cluster.clone();
        if let Some(position) = step.consumed {
            next.network.remove(position);
        }
        for (id, node_event) in &step.node_events {
            let (abstraction, at) = ((&mut self.mapping, &mut next.run), usize::from(id.0));
            let (node, outbox) =
                node::step(abstraction, (&self.protocol, FSYNC), &cluster.nodes[at], node_event)?;
            next.run.check_vote(*id, node.machine.vote())?;
            next.nodes[at] = Rc::new(node);
            let sent = outbox.sends.into_iter();
            next.network
                .extend(sent.map(|(to, message)| Rc::new(Envelope { from: *id, to, message })));
            if let NodeEvent::Request {
                request: Request::Write(_) | Request::WriteAll(_), ..
            } = node_event
            {
                next.ghost.commands += self.protocol.commands_together;
            }
        }
        next.network.drain(..next.network.len().saturating_sub(IN_FLIGHT_MAX));
        Ok(Some(next))
    }

    fn describe(&self, _: &Cluster, step: &Step) -> String {
        let each = step.node_events.iter().map(|(id, it)| describe_step(&self.protocol, *id, it));
        each.collect::<Vec<_>>().join("; ")
    }

    fn coverage(&self) -> BTreeSet<&'static str> {
        self.mapping.coverage()
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Deliver,
    /// Delivers a message, and leaves a copy in the network.
    Repeat,
    Persist,
    Election,
    LeaderTimer,
    Request,
    /// A strong read. Only a read ends a pause, because that is when a stale clock reading matters
    /// most.
    Read,
    Chore,
    Time,
    /// Pauses a leader that holds a lease.
    Pause,
    Crash,
    Partition,
}

/// How one walk chooses its steps.
struct Schedule {
    /// The kinds of step to draw from. Each kind is repeated in proportion to its weight.
    kinds: Vec<Kind>,
    /// The replicas on one side of a network partition, as a bit mask. Messages between the two
    /// sides wait until the partition heals.
    side: usize,
    /// The paused replica, if any. Its clock advances, but it takes no other step.
    paused: Option<ReplicaId>,
    /// Whether leaders' clocks are always slow and all other clocks always fast. Otherwise each
    /// clock's rate keeps changing at random.
    has_worst_drift: bool,
    /// The number of request ids used so far.
    requests: u64,
}

impl Schedule {
    fn draw(random: &mut Random) -> Self {
        let weights = [
            (Kind::Deliver, 300),
            (Kind::Repeat, draw(random, [0, 30, 100])),
            (Kind::Persist, draw(random, [60, 200])),
            (Kind::Election, draw(random, [2, 5, 15])),
            (Kind::LeaderTimer, draw(random, [10, 25])),
            (Kind::Request, draw(random, [15, 50])),
            (Kind::Chore, 40),
            (Kind::Read, draw(random, [3, 20])),
            (Kind::Time, draw(random, [10, 30])),
            (Kind::Pause, draw(random, [0, 3])),
            (Kind::Crash, draw(random, [0, 2, 8])),
            (Kind::Partition, draw(random, [0, 2, 6])),
        ];
        let kinds =
            weights.into_iter().flat_map(|(kind, weight)| std::iter::repeat_n(kind, weight));
        let has_worst_drift = draw(random, [false, true]);
        Self { kinds: kinds.collect(), side: 0, paused: None, has_worst_drift, requests: 0 }
    }

    fn new_id(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(FIRST_REQUEST + self.requests)
    }

    /// Returns a step that advances every clock, none by more than twice as much as any other.
    fn pass_time(&self, cluster: &Cluster, random: &mut Random) -> Step {
        let pass = |node: &Rc<Node<GroupProtocol>>| {
            let is_slow =
                if self.has_worst_drift { node.machine.is_leader() } else { random.below(2) == 0 };
            (node.id, NodeEvent::Pass(Tick(if is_slow { 1 } else { 2 })))
        };
        Step { node_events: cluster.nodes.iter().map(pass).collect(), consumed: None }
    }

    /// Proposes a step, unless that step would wake the paused replica too early.
    fn next(
        &mut self,
        protocol: &GroupProtocol,
        cluster: &Cluster,
        random: &mut Random,
    ) -> Option<Step> {
        let step = self.propose(protocol, cluster, random)?;
        match &step.node_events[..] {
            [(id, NodeEvent::Pause)] => self.paused = Some(*id),
            [(id, node_event)] if self.paused == Some(*id) => {
                let is_read =
                    matches!(node_event, NodeEvent::Request { request: Request::Read, .. });
                self.paused.take_if(|_| is_read && random.below(3) == 0)?;
            }
            _ => {}
        }
        Some(step)
    }

    fn propose(
        &mut self,
        protocol: &GroupProtocol,
        cluster: &Cluster,
        random: &mut Random,
    ) -> Option<Step> {
        let nodes = || cluster.nodes.iter();
        let kind = self.kinds[random.below(self.kinds.len())];
        let (node, node_event) = match kind {
            Kind::Deliver | Kind::Repeat => {
                let is_linked =
                    |it: &Envelope| self.side >> it.from.0 & 1 == self.side >> it.to.0 & 1;
                let (at, envelope) = one_of(
                    random,
                    cluster.network.iter().enumerate().filter(|it| is_linked(it.1)),
                )?;
                let node_event =
                    NodeEvent::Deliver { from: envelope.from, message: envelope.message.clone() };
                let consumed = matches!(kind, Kind::Deliver).then_some(at);
                return Some(Step { node_events: vec![(envelope.to, node_event)], consumed });
            }
            Kind::Persist => {
                (one_of(random, nodes().filter(|it| !it.pending.is_empty()))?, NodeEvent::Persist)
            }
            Kind::Election => {
                let is_armed =
                    |node: &&Rc<Node<GroupProtocol>>| node.armed().any(|it| it == Timer::Election);
                (one_of(random, nodes().filter(is_armed))?, NodeEvent::Fire(Timer::Election))
            }
            Kind::LeaderTimer => {
                let leader = one_of(random, nodes().filter(|it| it.machine.is_leader()))?;
                // The other timers end a leadership or a transfer, so they fire less often.
                let is_any = random.below(5) == 0;
                (
                    leader,
                    NodeEvent::Fire(one_of(
                        random,
                        leader.armed().filter(|it| is_any || *it == Timer::Heartbeat),
                    )?),
                )
            }
            Kind::Request => {
                let leader = one_of(random, nodes().filter(|it| it.machine.is_leader()))?;
                let is_any = random.below(3) == 0;
                let requests = protocol.requests(&cluster.ghost, leader).into_iter();
                let is_write =
                    |it: &Request<u8>| matches!(it, Request::Write(_) | Request::WriteAll(_));
                let (id, request) =
                    one_of(random, requests.filter(|it| is_any || is_write(&it.1)))?;
                let id = if is_write(&request) { id } else { self.new_id() };
                (leader, NodeEvent::Request { id, request })
            }
            Kind::Read => {
                let leader = one_of(random, nodes().filter(|it| it.machine.is_leader()))?;
                (leader, NodeEvent::Request { id: self.new_id(), request: Request::Read })
            }
            Kind::Pause => {
                let has_lease = |it: &&Rc<Node<GroupProtocol>>| it.machine.holds_lease(it.now());
                let leaders = nodes().filter(|it| self.paused.is_none() && it.may_pause());
                (one_of(random, leaders.filter(has_lease))?, NodeEvent::Pause)
            }
            Kind::Chore => {
                let node = one_of(random, nodes())?;
                (node, NodeEvent::Chore(one_of(random, protocol.chores(node))?))
            }
            Kind::Time if protocol.time.clocks == Clocks::Off => return None,
            Kind::Time => return Some(self.pass_time(cluster, random)),
            Kind::Crash => (one_of(random, nodes())?, NodeEvent::Crash),
            Kind::Partition => {
                self.side = if self.side == 0 { random.below(1 << protocol.replicas) } else { 0 };
                return None;
            }
        };
        Some(Step { node_events: vec![(node.id, node_event)], consumed: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The solver assumes the axioms without proof. This test evaluates them, and the invariants
    /// too, on real logs and sets.
    #[test]
    fn the_states_of_walks_satisfy_the_axioms_and_the_invariants() {
        let mut coverage = BTreeSet::new();
        for seed in 0..12 {
            let random = &mut Random::new(seed);
            let members =
                Members { outside: 0, plan: &PLANS[0][..8], in_order: false, requests: 1 };
            let small = GroupProtocol {
                replicas: 4,
                commands: 6,
                log_replicas: 0,
                members,
                ..draw_protocol(random)
            };
            let (mut walker, mut schedule) = (Walker::new(small), Schedule::draw(random));
            let mut cluster = walker.initial();
            for _ in 0..800 {
                if let Some(step) = schedule.next(&walker.protocol, &cluster, random) {
                    cluster = walker.take(&cluster, &step).unwrap().unwrap();
                }
            }
            assert_eq!(walker.mapping.violated(&cluster.run), None, "seed {seed}");
            coverage.extend(walker.coverage());
        }
        assert!(super::super::PROTOCOL.actions().all(|it| coverage.contains(it)), "{coverage:?}");
    }
}
