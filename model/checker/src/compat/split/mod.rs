//! The checker's adapter for a split with full Raft groups: three replicas of a parent and its children.

pub mod catalog;

use crate::compat::keyspace::Asked;
use crate::protocols::group::View;
use crate::protocols::group::describe::describe_message;
use crate::protocols::group::log_replicas::masked;
use crate::protocols::group::membership;
use crate::protocols::group::relevance::{self, To};
use crate::protocols::wording::{applicable, count, timing};
use crate::world::clock::Clocks;
use crate::world::guarantees::{Guarantee, Seen, client_of, request_of, value_of};
use crate::world::history::Value;
use crate::world::node::{Node, Outbox};
use crate::world::protocol::{Bounded, Concern, Property, Protocol, Snapshot, always, sometimes};
use ringleader_core::compat::partition_map::PartitionId;
use ringleader_core::compat::store::{
    Access, Answer, Beginning, Command, Content, Message, Replica, Request, Store, StoreConfig,
    Timer,
};
use ringleader_core::group::{
    self, AnnounceCommit, AtElection, Change, Config, Group, Rename, Timing, Trim, invariant,
};
use ringleader_core::ids::{ReplicaId, RequestId, Term, Tick};
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_core::machine::{Effect, Effects, Input, Machine};
use ringleader_core::quorum::ReplicaSet;
use std::collections::BTreeMap;

/// The initial partition, which is the one that splits.
const PARENT: PartitionId = PartitionId(1);

/// The client id under which the control plane's requests, such as the split, are numbered.
const CONTROL_PLANE: u8 = 200;

/// The optional features that a model adds to plain Raft groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Options {
    /// The log replicas, which hold a log but no state, as a bit mask.
    pub log_replicas: u8,
    /// The number of replicas that are initially not members of the parent. These replicas have the
    /// highest ids.
    pub outside: u8,
    /// A membership change that is requested once from the parent's leader.
    pub change: Option<Change>,
    /// The timing rules of the Raft groups.
    pub timing: Timing,
    /// The model of time.
    pub clocks: Clocks,
    /// Whether leaders take turns, which restricts the executions as follows:
    ///
    /// - Only replica `k` campaigns for term `k + 1` of the parent.
    /// - Only the parent's first leader receives reads, and it renews its lease once.
    /// - Only that leader and the children receive writes.
    pub in_turn: bool,
}

impl Options {
    /// The default options: every replica holds state, membership is fixed, and there are no
    /// clocks.
    pub const PLAIN: Self = Self {
        log_replicas: 0,
        outside: 0,
        change: None,
        timing: Timing { evidence: None, quorum_timeout: None, lease: None, promise: None },
        clocks: Clocks::Off,
        in_turn: false,
    };
}

/// A bounded model of the replicas of a parent partition and its children.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreProtocol {
    /// The number of nodes. Each node has a replica of every partition.
    pub replicas: u8,
    /// The replicas that may campaign for the parent, as a bit mask, and the last term in which
    /// they may do so.
    pub parent: (u8, u64),
    /// The replicas that may campaign for a child, as a bit mask, and the last term in which they
    /// may do so. Only children that a client accesses hold elections.
    pub child: (u8, u64),
    /// The operations of each client, in order.
    pub clients: Vec<Vec<Asked>>,
    /// The last token of the left child.
    pub split_at: u128,
    /// The model's optional features.
    pub options: Options,
}

/// An event that a step reports for the history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A client or the control plane made a request.
    Invoked(RequestId),
    /// A client was answered.
    Done(RequestId, Option<Value>),
    /// A client's request ended without a result, because its partition ended or its leader was
    /// deposed.
    Ended(RequestId),
    /// The partition was split.
    Split,
    /// The parent's membership changed.
    Changed,
}

/// The ghost state: the history that the properties need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// The clients' observations of each key.
    seen: BTreeMap<u128, Seen>,
    /// For each client, the number of operations that it has requested, and whether it is waiting
    /// for a response.
    clients: Vec<(u8, bool)>,
    /// The progress of the split and of the membership change.
    steps: [Step; 2],
}

/// The progress of an operation that the control plane requests once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Step {
    /// The operation has not been requested yet.
    #[default]
    Ahead,
    /// The operation has been requested.
    Asked,
    /// The operation has completed and been answered.
    Done,
}

/// The index of the split in `Ghost::steps`. `CHANGE` is the index of the membership change.
const SPLIT: u8 = 0;
const CHANGE: u8 = 1;

impl Ghost {
    fn step(&self, step: u8) -> Step {
        self.steps[usize::from(step)]
    }
}

/// Derived facts about a node, computed once per node state. There is one view for each partition
/// that would survive a crash in this state.
#[derive(Debug)]
pub struct Views(BTreeMap<PartitionId, View<Command<Value>>>);

type StoreNode = Node<StoreProtocol>;

impl StoreProtocol {
    /// Returns the log replicas, which hold a log but no state.
    fn log_only(&self) -> ReplicaSet {
        masked(self.options.log_replicas, self.replicas)
    }

    /// Returns whether `Options::in_turn` allows a client to send this operation to this leader.
    fn is_its_turn(
        &self,
        (partition, leader): (PartitionId, &Replica<Value>),
        asked: Asked,
    ) -> bool {
        let writes = matches!(asked, Asked::Put(_));
        let is_first = partition == PARENT && leader.group().term() == Term(1);
        !self.options.in_turn || is_first || partition != PARENT && writes
    }

    fn asked(&self, request: RequestId) -> Option<Asked> {
        let (client, index) = client_of(request);
        self.clients.get(usize::from(client))?.get(usize::from(index)).copied()
    }

    /// Returns whether any client accesses a key in this range.
    fn is_asked_of(&self, range: KeyRange) -> bool {
        self.clients.iter().flatten().any(|asked| range.contains(asked.token()))
    }

    fn note(&self, ghost: &mut Ghost, request: RequestId, note: impl FnOnce(&mut Seen, Asked)) {
        if let Some(asked) = self.asked(request) {
            note(ghost.seen.entry(asked.token().0).or_default(), asked);
        }
    }
}

impl Protocol for StoreProtocol {
    type Machine = Store<Value>;
    type Host = ();
    type Event = Event;
    type Ghost = Ghost;
    type View = Views;
    type Outline = ();

    fn nodes(&self) -> u8 {
        self.replicas
    }

    fn interchangeable(&self) -> u8 {
        let all = (1 << self.replicas) - 1;
        let are_alike =
            self.parent.0 == all && self.child.0 == all && self.options == Options::PLAIN;
        if are_alike { self.replicas } else { 0 }
    }

    fn config(&self, id: ReplicaId) -> StoreConfig {
        let group = Config {
            id,
            voters: ReplicaSet::first(self.replicas - self.options.outside),
            log_replicas: self.log_only(),
            election_timeout: Tick(0),
            heartbeat_interval: Tick(0),
            append_entries_max: 64,
            inflight_entries_max: 1,
            at_election: AtElection::Wait,
            announce_commit: AnnounceCommit::AtOnce,
            timing: self.options.timing,
            trim: Trim::Never,
        };
        StoreConfig { group, first: PARENT, range: KeyRange::EVERYTHING }
    }

    fn initial_ghost(&self) -> Ghost {
        Ghost { clients: vec![(0, false); self.clients.len()], ..Ghost::default() }
    }

    fn on_answer(&self, id: RequestId, answer: Answer<Value>, out: &mut Outbox<Self>) {
        let by_control_plane = client_of(id).0 == CONTROL_PLANE;
        out.events.push(match answer {
            Answer::Children(_) if by_control_plane => Event::Split,
            Answer::Changed => Event::Changed,
            Answer::Value(value) => Event::Done(id, value),
            Answer::Children(_) | Answer::Refused | Answer::Group(_) => Event::Ended(id),
        });
    }

    fn after_step(&self, _: &Store<Value>, node: &StoreNode, out: &mut Outbox<Self>) {
        for (_, replica) in node.machine.replicas() {
            if let Err(broken) = invariant::replica_is_sound(replica.group()) {
                out.violate(broken);
            }
        }
        let begun = node.intended_disk().beginnings;
        let mut partitions = node.machine.replicas().map(|(partition, _)| partition);
        if partitions.any(|it| it != PARENT && !begun.contains_key(&it)) {
            out.violate("SPLIT-1: a child's replica has what the child began with");
        }
    }

    fn on_send(
        &self,
        from: &StoreNode,
        to: ReplicaId,
        Message { partition, message }: &Message<Value>,
    ) -> Option<&'static str> {
        let nothing = group::Durable::default();
        let disk = from.disk.groups.get(partition).unwrap_or(&nothing);
        let durable = invariant::promise_is_durable(disk, to, message);
        (!durable).then_some("ELECTION-2: a promise is durable before anybody can see it")
    }

    fn remember(&self, ghost: &mut Ghost, _: ReplicaId, event: &Event) {
        match *event {
            Event::Invoked(request) => {
                let (client, index) = client_of(request);
                if client == CONTROL_PLANE {
                    ghost.steps[usize::from(index)] = Step::Asked;
                    return;
                }
                ghost.clients[usize::from(client)] = (index + 1, true);
                self.note(ghost, request, |seen, asked| match asked {
                    Asked::Put(_) => seen.write_invoked(request),
                    Asked::Get(_) => seen.read_invoked(request),
                });
            }
            Event::Done(request, value) => {
                ghost.clients[usize::from(client_of(request).0)].1 = false;
                self.note(ghost, request, |seen, asked| match asked {
                    Asked::Put(_) => seen.write_returned(request),
                    Asked::Get(_) => seen.read_returned(request, value),
                });
            }
            Event::Ended(request) => {
                if let Some(client) = ghost.clients.get_mut(usize::from(client_of(request).0)) {
                    client.1 = false;
                }
                self.note(ghost, request, |seen, _| seen.ended(request));
            }
            Event::Split => ghost.steps[usize::from(SPLIT)] = Step::Done,
            Event::Changed => ghost.steps[usize::from(CHANGE)] = Step::Done,
        }
    }

    fn may_fire(&self, machine: &Store<Value>, Timer { partition, timer }: Timer) -> bool {
        let Some(replica) = machine.replica(partition) else { return false };
        let of_parent = partition == PARENT;
        let (candidates, terms) = if of_parent { self.parent } else { self.child };
        let group = replica.group();
        match timer {
            group::Timer::Election => {
                let is_its_turn = !of_parent
                    || !self.options.in_turn
                    || group.term().0 == u64::from(group.id().0);
                !group.is_leader()
                    && is_its_turn
                    && group.term() < Term(terms)
                    && candidates & 1 << group.id().0 != 0
                    && (of_parent || self.is_asked_of(replica.content().range))
            }
            // The modeled network never loses a message permanently, so a leader needs heartbeats
            // only to renew its lease.
            group::Timer::Heartbeat => {
                let has_lease = self.options.timing.lease.is_some() && group.is_leader();
                let is_first = of_parent && group.term() == Term(1);
                has_lease && is_first && !group.has_open_round() && group.rounds() == 0
            }
            group::Timer::Quorum | group::Timer::Transfer => false,
        }
    }

    fn clocks(&self) -> Clocks {
        self.options.clocks
    }

    /// Lets only a leader of the parent have a slow clock, because no other replica renews a lease.
    /// The model of a single group ([`crate::protocols::group`]) makes the same reduction.
    fn may_be_slow(&self, node: &StoreNode) -> bool {
        node.machine.replica(PARENT).is_some_and(|it| it.group().is_leader())
    }

    fn ticks_together(&self) -> bool {
        true
    }

    fn may_pause(&self, node: &StoreNode) -> bool {
        holds_a_lease(node).next().is_some()
    }

    /// Lets a client send its request to the leader of any partition that owns the key or once
    /// owned it, because a router's map may be stale. Writes to a leader that already knows of the
    /// split are omitted, since that leader would only redirect them to the children.
    fn requests(&self, ghost: &Ghost, node: &StoreNode) -> Vec<(RequestId, Request<Value>)> {
        let mut requests = Vec::new();
        let leading = || node.machine.replicas().filter(|(_, it)| it.group().is_leader());
        for (client, (script, (asked, waits))) in (0..).zip(self.clients.iter().zip(&ghost.clients))
        {
            let Some(next) = script.get(usize::from(*asked)).filter(|_| !waits) else { continue };
            let (id, token) = (request_of(client, *asked), next.token());
            let access = match next {
                Asked::Put(_) => Access::Write(Command::Put { token, value: value_of(id) }),
                Asked::Get(_) => Access::Read(token),
            };
            let is_late = |it: &Replica<Value>| it.children().is_some();
            let may_ask = |it: &Replica<Value>| matches!(next, Asked::Get(_)) || !is_late(it);
            let owners = leading().filter(|(id, it)| {
                it.content().range.contains(token)
                    && may_ask(it)
                    && self.is_its_turn((*id, it), *next)
            });
            requests.extend(
                owners.map(|(partition, _)| (id, Request { partition, access: access.clone() })),
            );
        }
        if leading().any(|(partition, _)| partition == PARENT) {
            let split = Access::Write(Command::Split { at: Token(self.split_at) });
            let steps = [(SPLIT, Some(split)), (CHANGE, self.options.change.map(Access::Change))];
            let ahead = steps.into_iter().filter(|(step, _)| ghost.step(*step) == Step::Ahead);
            let numbered = ahead.filter_map(|(step, access)| {
                let request = Request { partition: PARENT, access: access? };
                Some((request_of(CONTROL_PLANE, step), request))
            });
            requests.extend(numbered.filter(|(id, request)| is_taken(node, *id, request)));
        }
        requests
    }

    fn invoked(&self, id: RequestId, _: &Request<Value>) -> Vec<Event> {
        vec![Event::Invoked(id)]
    }

    fn view(&self, node: &StoreNode) -> Views {
        let recovered = node.recovered_machine(self);
        let mut disk = node.intended_disk();
        let mut view = |(id, replica): (PartitionId, &Replica<Value>)| {
            let log = disk.groups.remove(&id).unwrap_or_default().log;
            (id, View::new(log, replica.group().clone()))
        };
        Views(recovered.replicas().map(&mut view).collect())
    }

    /// Classifies a message by the same rules as the model of a single group
    /// ([`crate::protocols::group`]). If the receiver does not know the partition yet, or would
    /// forget it in a crash, every message for that partition may still have an effect.
    fn concerns(
        &self,
        from: ReplicaId,
        Message { partition, message }: &Message<Value>,
        (to, views): (&StoreNode, &Views),
        may_crash: bool,
    ) -> Concern {
        let here = to.machine.replica(*partition).map(Replica::group);
        let Some((machine, view)) = here.zip(views.0.get(partition)) else { return Concern::Acts };
        let lasting = view.lasting_term(machine, may_crash);
        if let group::Message::NewerTerm { term } = message {
            return Concern::acts_or_spent(*term > lasting);
        }
        let nothing = group::Durable::default();
        let disk = to.disk.groups.get(partition).unwrap_or(&nothing);
        let to = To { machine, disk, view, minds_leader: true, may_pull: true };
        match relevance::receiver(from, message, &to, may_crash) {
            // This adapter defines no gists, so the whole message is kept.
            Concern::Teaches => Concern::Acts,
            concern @ (Concern::Acts | Concern::Answers | Concern::Spent) => concern,
        }
    }

    fn awaits(
        &self,
        (from, views): (&StoreNode, &Views),
        Message { partition, message }: &Message<Value>,
        to: ReplicaId,
        may_crash: bool,
    ) -> bool {
        let here = from.machine.replica(*partition).map(Replica::group);
        let sender = here.zip(views.0.get(partition));
        sender.is_some_and(|it| relevance::sender(it, message, to, may_crash))
    }

    fn rename(&self, node: &StoreNode, name: &dyn Fn(ReplicaId) -> ReplicaId) -> StoreNode {
        let pending = node.pending.iter().map(|write| write.rename(name)).collect();
        node.renamed(node.machine.rename(name), node.disk.rename(name), pending, name)
    }

    /// Treats `NewerTerm` as an implicit message for the parent, as the model of a single group
    /// does. The children send it through the network.
    fn is_hearsay(&self, message: &Message<Value>) -> bool {
        message.partition == PARENT && matches!(message.message, group::Message::NewerTerm { .. })
    }

    fn has_hearsay(&self) -> bool {
        true
    }

    fn hearsay(&self, from: &StoreNode) -> Option<Message<Value>> {
        let term = from.disk.groups.get(&PARENT)?.term;
        Some(Message { partition: PARENT, message: group::Message::NewerTerm { term } })
    }

    fn minds_hearsay(&self, to: &StoreNode, Message { message, .. }: &Message<Value>) -> bool {
        let group = to.machine.replica(PARENT).map(Replica::group);
        group.is_some_and(|it| (it.is_leader() || it.is_candidate()) && message.term() > it.term())
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties: Vec<Property<Self>> = vec![
            always("ELECTION-1", |_, it| {
                let mut partitions = it.nodes.iter().flat_map(|node| node.machine.replicas());
                partitions.all(|(id, _)| {
                    let here = it.nodes.iter().filter_map(|node| node.machine.replica(id));
                    let groups: Vec<_> = here.map(Replica::group).collect();
                    invariant::at_most_one_leader_per_term(&groups)
                })
            }),
            always("SPLIT-1", |protocol, it| {
                let with_state = |node: &&&StoreNode| !protocol.log_only().contains(node.id);
                let nodes = it.nodes.iter().filter(with_state);
                let all = nodes.flat_map(|node| &node.disk.beginnings);
                let mut known: BTreeMap<PartitionId, &Beginning<Value>> = BTreeMap::new();
                let mut same = |(id, begun)| *known.entry(id).or_insert(begun) == begun;
                all.map(|(id, begun)| (*id, begun)).all(&mut same)
                    && it.nodes.iter().all(|node| !breaks_split(node))
            }),
            always("ITEM-1", |_, it| {
                let mut replicas = it.nodes.iter().flat_map(|node| node.machine.replicas());
                replicas.all(|(_, replica)| {
                    let Content { range, items } = replica.content();
                    items.keys().all(|token| range.contains(*token))
                })
            }),
            always("LINEARIZABLE", |_, it| {
                let broken =
                    |seen: &Seen| seen.invented() || seen.is_broken(Guarantee::Linearizable);
                !it.ghost.seen.values().any(broken)
            }),
            always("MACHINE", |_, it| {
                it.nodes.iter().all(|node| node.violation.is_none() || breaks_split(node))
            }),
            sometimes("the split and every client were answered", |protocol, it| {
                let all: usize = protocol.clients.iter().map(Vec::len).sum();
                let answered: usize = it.ghost.seen.values().map(Seen::answered).sum();
                it.ghost.step(SPLIT) == Step::Done && answered == all
            }),
            sometimes("a child leads while a replica does not know of the split", |_, it| {
                let leads = |node: &&StoreNode| {
                    node.machine.replicas().any(|(id, it)| id != PARENT && it.group().is_leader())
                };
                let lags = |node: &&StoreNode| node.machine.replicas().count() == 1;
                it.nodes.iter().any(leads) && it.nodes.iter().any(lags)
            }),
        ];
        if self.options.change.is_some() {
            properties.push(always("SPLIT-3", |_, it| everybody_may_hear_of_the_split(it)));
            properties
                .push(sometimes("the partition is split, and its members changed", |_, it| {
                    it.ghost.step(SPLIT) == Step::Done && it.ghost.step(CHANGE) == Step::Done
                }));
        }
        if self.options.timing.lease.is_some() {
            properties.push(always("LEASE-1", |_, it| {
                let mut holders = it.nodes.iter().flat_map(|node| holds_a_lease(node));
                holders.all(|(partition, holder)| !leads_later(it, partition, holder.term()))
            }));
            properties.push(sometimes("a lease holds while a child has a leader", |_, it| {
                let leads = |node: &&StoreNode| {
                    node.machine.replicas().any(|(id, it)| id != PARENT && it.group().is_leader())
                };
                let holds = |node: &&StoreNode| holds_a_lease(node).next().is_some();
                it.nodes.iter().any(leads) && it.nodes.iter().any(holds)
            }));
        }
        properties
    }

    fn describe_message(&self, Message { partition, message }: &Message<Value>) -> String {
        let message = message.clone().map(&mut |command| describe_command(&command));
        format!("P{}: {}", partition.0, describe_message(&message))
    }

    fn describe_request(&self, Request { partition, access }: &Request<Value>) -> String {
        let what = match access {
            Access::Write(command) => describe_command(command),
            Access::Read(token) => format!("get key {}", token.0),
            Access::Change(change) => membership::describe_change(*change),
        };
        format!("P{}: {what}", partition.0)
    }

    fn describe_event(&self, event: &Event) -> Option<String> {
        let client = |request: RequestId| client_of(request).0;
        match *event {
            Event::Invoked(_) => None,
            Event::Done(request, value) => {
                let value = value.map_or("nothing".to_owned(), |it| format!("v{it}"));
                Some(format!("client {} is answered: {value}", client(request)))
            }
            Event::Ended(request) => Some(format!("client {} gives up", client(request))),
            Event::Split => Some("the partition is split".to_owned()),
            Event::Changed => Some("somebody else takes part".to_owned()),
        }
    }

    fn describe_timer(&self, Timer { partition, .. }: Timer) -> String {
        format!("P{}: no leader heard: campaigns", partition.0)
    }

    fn describe_node(&self, node: &StoreNode) -> String {
        let describe = |(id, replica): (PartitionId, &Replica<Value>)| {
            let group = replica.group();
            let role = if group.is_leader() {
                "leads"
            } else if group.is_candidate() {
                "campaigns in"
            } else {
                "follows in"
            };
            let items = replica.content().items.iter();
            let items: Vec<_> = items.map(|(token, it)| format!("{}: v{it}", token.0)).collect();
            let ended = if replica.children().is_some() { ", split" } else { "" };
            let (id, term, items) = (id.0, group.term().0, items.join(" "));
            format!("P{id} {role} term {term} {{{items}}}{ended}")
        };
        node.machine.replicas().map(describe).collect::<Vec<_>>().join(", ")
    }
}

impl Bounded for StoreProtocol {
    fn describe_bounds(&self) -> String {
        let operations: usize = self.clients.iter().map(Vec::len).sum();
        [
            count(self.replicas, "replica"),
            count(1, "split"),
            count(self.parent.1, "parent term"),
            count(self.child.1, "child term"),
            count(operations, "operation"),
        ]
        .join(", ")
    }

    fn subject(&self) -> &'static str {
        "split"
    }

    fn restrictions(&self) -> Vec<String> {
        let Options { log_replicas, outside: _, change, timing: timing_rules, clocks, in_turn } =
            self.options;
        let [parent, child] = [self.parent.0, self.child.0].map(u8::count_ones);
        let replicas = u32::from(self.replicas);
        let mut all = applicable(&[
            (in_turn, "fixed order of leaders"),
            (in_turn, "only the first leader and the children get requests"),
            (parent < replicas, &format!("{} for the parent", count(parent, "candidate"))),
            (child < replicas, &format!("{} for a child", count(child, "candidate"))),
            (true, "scripted clients"),
            (true, "only children with requests elect a leader"),
            (change.is_none(), "fixed membership"),
            (change.is_some(), "1 scripted membership change"),
            (log_replicas != 0, &count(log_replicas.count_ones(), "log replica")),
            (true, "no snapshots"),
            (true, "no leader no-op"),
            (true, "no pipelining"),
            (timing_rules.lease.is_none(), "no heartbeats"),
            (timing_rules.lease.is_some(), "1 lease renewal, by the first leader"),
        ]);
        all.extend(timing(clocks, false));
        all
    }
}

/// Returns the groups that this node leads with a valid lease, so that it may answer their reads
/// locally.
fn holds_a_lease(node: &StoreNode) -> impl Iterator<Item = (PartitionId, &Group<Command<Value>>)> {
    let groups = node.machine.replicas().map(|(id, it)| (id, it.group()));
    groups.filter(|(_, group)| group.holds_lease(node.now()))
}

fn describe_command(command: &Command<Value>) -> String {
    match command {
        Command::Put { token, value } => format!("put key {} v{value}", token.0),
        Command::Split { at } => format!("split after {}", at.0),
    }
}

fn leads_later(it: &Snapshot<'_, StoreProtocol>, partition: PartitionId, term: Term) -> bool {
    let groups = it.nodes.iter().filter_map(|node| node.machine.replica(partition));
    groups.map(Replica::group).any(|group| group.is_leader() && group.term() > term)
}

/// Checks `SPLIT-3`: every voter of a child has either started that child or is still a voter of
/// the parent, so that the parent's leader will tell it of the split.
fn everybody_may_hear_of_the_split(it: &Snapshot<'_, StoreProtocol>) -> bool {
    let parents = it.nodes.iter().filter_map(|node| node.machine.replica(PARENT));
    let leaders = parents.map(Replica::group).filter(|group| group.is_leader());
    let Some(leader) = leaders.max_by_key(|group| group.term()) else { return true };
    let mut children = it.nodes.iter().flat_map(|node| &node.disk.beginnings);
    children.all(|(child, begun)| {
        begun.voters.iter().all(|id| {
            let has_begun = it.nodes[usize::from(id.0)].machine.replica(*child).is_some();
            has_begun || leader.voters().contains(id)
        })
    })
}

/// Returns whether a node would accept a request rather than refuse it at once.
fn is_taken(node: &StoreNode, id: RequestId, request: &Request<Value>) -> bool {
    let (mut after, mut effects) = (node.machine.clone(), Effects::new());
    after.step(node.now(), Input::Request { id, request: request.clone() }, &mut effects);
    !matches!(effects.as_slice(), [Effect::Answer { .. }])
}

fn breaks_split(node: &StoreNode) -> bool {
    node.violation.is_some_and(|name| name.starts_with("SPLIT-1"))
}
