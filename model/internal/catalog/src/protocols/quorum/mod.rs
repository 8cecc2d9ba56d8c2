//! The adapter of the quorum register: its clients, its properties and its obsolete messages.

pub mod catalog;
pub mod guarantees;
pub mod table;

use crate::protocols::entry::Chosen;
use crate::protocols::history::Value;
use crate::protocols::quorum::guarantees::{Guarantee, Seen, client_of, request_of, value_of};
use crate::protocols::wording::{applicable, count};
use ringleader_core::group::Rename;
use ringleader_core::ids::{ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine};
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::Parameters;
use ringleader_protocols::leaderless::quorum::{
    Ask, Config, ForeignEpoch, Message, Order, Placement, Quorum, RegisterResult, Repair, Request,
    Ring, Stamp, Timer, Told, Version, invariant,
};
use ringleader_world::node::{MARK_LOST_WRITE, Node, Outbox};
use ringleader_world::protocol::{
    Bounded, Concern, Property, Protocol, Snapshot, always, sometimes,
};
use std::fmt::Write as _;

/// An operation in a client's script.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Asked {
    /// Writes a value that no other client writes.
    Write {
        /// The number of replicas that must acknowledge the write.
        w: u8,
        /// The way in which the write is ordered relative to other writes.
        order: Order,
    },
    /// Reads the register.
    Read {
        /// The number of replicas that must answer the read.
        r: u8,
        /// The policy for repairing stale replicas.
        repair: Repair,
    },
}

/// A client, which sends its requests one at a time and always to the same node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Client {
    /// The node to which the client sends its requests.
    pub node: u8,
    /// The client's operations, in order.
    pub script: Vec<Asked>,
}

/// A bounded model of the quorum register. The owners have the lowest node ids, followed by the
/// nodes that only coordinate requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuorumProtocol {
    /// The number of nodes.
    pub nodes: u8,
    /// All rings, indexed by epoch.
    pub rings: Vec<Ring>,
    /// For each node, the index of the ring that it initially knows.
    pub knows: Vec<u8>,
    /// Whether a node that looks up a later ring finds it.
    pub rings_are_found: bool,
    /// The kind of quorum: strict or sloppy.
    pub placement: Placement,
    /// The replicas' policy for requests that use a different ring.
    pub foreign_epoch: ForeignEpoch,
    /// The maximum number of times that the retry timer fires for a request. Safety checks of a
    /// strict quorum need no retries, because the modeled network never loses a message
    /// permanently.
    pub retries: u8,
    /// The number of retries after which a coordinator gives up on a request.
    pub retries_max: u8,
    /// The number of counter values that a node reserves with one disk write.
    pub reserved_at_once: u64,
    /// The clients.
    pub clients: Vec<Client>,
    /// The guarantees that the model checks.
    pub claims: Vec<Guarantee>,
}

/// An event that a step reports for the history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A client made a request.
    Invoked(RequestId),
    /// A write was answered, with this stamp.
    Written(RequestId, Stamp),
    /// A read was answered.
    Found(RequestId, Option<Value>),
    /// A request failed, or ended with an unknown outcome.
    Ended(RequestId),
}

/// The ghost state: the history that the properties need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// The clients' observations.
    pub seen: Seen,
    /// For each write quorum size, the latest stamp of an acknowledged write.
    answered: Vec<(u8, Stamp)>,
}

/// Derived facts about a node, computed once per node state.
#[derive(Debug)]
pub struct View {
    /// The machine as it would recover from a crash in this state.
    recovered: Quorum<Value>,
}

const MARKS: [&str; 7] = [
    "a crash lost a write on its way",
    "a copy was replaced by a later one",
    "a copy arrived that was replaced already",
    "a read waited for copies to hold what it found",
    "a stand-in kept a copy",
    "a request of another ring was refused",
    "a request ended without an answer",
];
const _: () = assert!(MARK_LOST_WRITE == 0);

impl Protocol for QuorumProtocol {
    type Machine = Quorum<Value>;
    type Host = ();
    type Event = Event;
    type Ghost = Ghost;
    type View = View;
    type Outline = ();

    fn nodes(&self) -> u8 {
        self.nodes
    }

    /// Counts as interchangeable the owners that coordinate no request, because no stamp contains
    /// their ids. In a sloppy quorum no nodes are interchangeable, because fallback nodes are
    /// chosen in order of id.
    fn interchangeable_sets(&self) -> Vec<ReplicaSet> {
        let first_asked = self.clients.iter().map(|it| it.node).min().unwrap_or(0);
        let alike = self.rings.len() == 1 && self.placement == Placement::Strict;
        let owners = u8::try_from(self.rings[0].owners.len()).unwrap_or(0);
        vec![ReplicaSet::first(if alike { first_asked.min(owners) } else { 0 })]
    }

    fn config(&self, id: ReplicaId) -> Config {
        let known = self.knows.get(usize::from(id.0)).copied().unwrap_or(0);
        Config {
            id,
            ring: self.rings[usize::from(known)].clone(),
            placement: self.placement,
            foreign_epoch: self.foreign_epoch,
            retry_interval: Tick(0),
            retries_max: self.retries_max,
            reserved_at_once: self.reserved_at_once,
        }
    }

    fn initial_ghost(&self) -> Ghost {
        Ghost::default()
    }

    fn on_ask(&self, _: &mut Node<Self>, Ask::Ring { at_least }: Ask, out: &mut Outbox<Self>) {
        let found = self.rings.iter().find(|it| it.epoch >= at_least);
        if let Some(ring) = found.filter(|_| self.rings_are_found) {
            out.tell.push_back(Told::Ring(ring.clone()));
        }
    }

    fn on_answer(&self, id: RequestId, answer: RegisterResult<Value>, out: &mut Outbox<Self>) {
        let event = match answer {
            RegisterResult::Written(stamp) => Event::Written(id, stamp),
            RegisterResult::Found(version) => Event::Found(id, version.map(|it| it.value)),
            RegisterResult::NoSuchQuorum { .. }
            | RegisterResult::Unknown
            | RegisterResult::Unavailable => {
                out.mark(6);
                Event::Ended(id)
            }
        };
        out.events.push(event);
    }

    fn after_step(&self, before: &Quorum<Value>, node: &Node<Self>, out: &mut Outbox<Self>) {
        let after = &node.machine;
        if let Err(broken) = invariant::node_is_sound(after) {
            out.violate(broken);
        }
        if !invariant::copies_never_go_back(before, after) {
            out.violate("COPY-1: a copy was replaced by an earlier one");
        }
        if before.copy().is_some() && before.copy() != after.copy() {
            out.mark(1);
        }
        let acknowledged = |stamp: Stamp| {
            let says = |it: &(ReplicaId, Message<Value>)| matches!(it.1, Message::Stored { stamp: said, .. } if said == stamp);
            out.sends.iter().any(says)
        };
        if before.copy().is_some_and(|it| before.copy() == after.copy() && !acknowledged(it.stamp))
            && out.sends.iter().any(|it| matches!(it.1, Message::Stored { .. }))
        {
            out.mark(2);
        }
        if (0..self.nodes).any(|id| after.hint(ReplicaId(id)).is_some()) {
            out.mark(4);
        }
        if out.sends.iter().any(|it| matches!(it.1, Message::OtherRing { .. })) {
            out.mark(5);
        }
        if after.writes_back() {
            out.mark(3);
        }
    }

    fn on_send(
        &self,
        from: &Node<Self>,
        _: ReplicaId,
        message: &Message<Value>,
    ) -> Option<&'static str> {
        let started_with = self.config(from.id).ring.epoch;
        let durable = from.disk.ring.as_ref().map_or(started_with, |it| it.epoch.max(started_with));
        let takes_part = match message {
            Message::Stored { epoch, .. } | Message::Copy { epoch, .. } => Some(*epoch),
            Message::Store { .. } | Message::Question { .. } | Message::OtherRing { .. } => None,
        };
        if takes_part.is_some_and(|epoch| epoch > durable) {
            return Some("EPOCH-1: takes part in a ring that a crash would make it forget");
        }
        invariant::is_durable(from.id, &from.disk, message).err()
    }

    fn remember(&self, ghost: &mut Ghost, _: ReplicaId, event: &Event) {
        match event {
            Event::Invoked(request) => match self.asked(*request) {
                Some(Asked::Write { .. }) => ghost.seen.write_invoked(*request),
                Some(Asked::Read { .. }) => ghost.seen.read_invoked(*request),
                None => {}
            },
            Event::Written(request, stamp) => {
                ghost.seen.write_returned(*request);
                if let Some(Asked::Write { w, .. }) = self.asked(*request) {
                    ghost.answered.retain(|it| it.0 != w || it.1 > *stamp);
                    if ghost.answered.iter().all(|it| it.0 != w) {
                        ghost.answered.push((w, *stamp));
                    }
                    ghost.answered.sort_unstable();
                }
            }
            Event::Found(request, value) => ghost.seen.read_returned(*request, *value),
            Event::Ended(request) => ghost.seen.ended(*request),
        }
    }

    fn may_fire(&self, machine: &Quorum<Value>, Timer::Retry: Timer) -> bool {
        machine.retries_min().is_some_and(|it| it < self.retries)
    }

    fn requests(&self, ghost: &Ghost, node: &Node<Self>) -> Vec<(RequestId, Request<Value>)> {
        let clients = (0_u8..).zip(&self.clients).filter(|(_, it)| it.node == node.id.0);
        let next = clients.filter_map(|(client, it)| {
            // If the client is waiting but its node has no open request, the node lost the request
            // in a crash, and the client moves on without a response.
            if ghost.seen.is_waiting(client) && node.machine.open_requests() > 0 {
                return None;
            }
            let index = ghost.seen.next_index(client);
            let request = request_of(client, index);
            Some((
                request,
                match *it.script.get(usize::from(index))? {
                    Asked::Write { w, order } => {
                        Request::Write { value: value_of(request), w, order }
                    }
                    Asked::Read { r, repair } => Request::Read { r, repair },
                },
            ))
        });
        next.collect()
    }

    fn invoked(&self, id: RequestId, _: &Request<Value>) -> Vec<Event> {
        vec![Event::Invoked(id)]
    }

    fn view(&self, node: &Node<Self>) -> View {
        View { recovered: node.recovered_machine(self) }
    }

    /// Classifies a message as obsolete only if its receiver would ignore it in this state and in
    /// every later state, even after a crash. The rules rely on two facts: a stored version never
    /// regresses, and no number is used twice.
    fn concerns(
        &self,
        from: ReplicaId,
        message: &Message<Value>,
        (to, view): (&Node<Self>, &View),
        may_crash: bool,
    ) -> Concern {
        match message {
            // Ask the machine whether it ignores an older version, because assuming so would hide a
            // bug. Even a `Question` may change its receiver, by revealing a later ring.
            Message::Store { .. } | Message::Question { .. } => Concern::acts_or_answers(
                !only_answers(&to.machine, from, message)
                    || may_crash && !only_answers(&view.recovered, from, message),
            ),
            Message::Stored { stamp, .. } => {
                Concern::acts_or_spent(to.machine.awaits_stored(from, *stamp))
            }
            // Keep a reply whose number the coordinator has not reached. Dropping it would hide a
            // bug that reuses the number of an earlier question.
            Message::Copy { number, .. } => {
                let asker = &to.machine;
                let awaited = asker.awaits_copy(from, *number) || *number > asker.questions_asked();
                Concern::acts_or_spent(awaited)
            }
            Message::OtherRing { epoch } => {
                Concern::acts_or_spent(self.rings_are_found && *epoch > to.machine.ring().epoch)
            }
        }
    }

    fn awaits(
        &self,
        (from, _): (&Node<Self>, &View),
        message: &Message<Value>,
        to: ReplicaId,
        _: bool,
    ) -> bool {
        let asker = &from.machine;
        match message {
            Message::Store { version, .. } => asker.awaits_stored(to, version.stamp),
            Message::Question { number, .. } => {
                asker.awaits_copy(to, *number) || *number > asker.questions_asked()
            }
            Message::Stored { .. } | Message::Copy { .. } | Message::OtherRing { .. } => false,
        }
    }

    fn rename(&self, node: &Node<Self>, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Node<Self> {
        let pending = node.pending.iter().map(|write| write.rename(name)).collect();
        node.renamed(node.machine.rename(name), node.disk.rename(name), pending, name)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties: Vec<Property<Self>> = vec![
            always("MACHINE", |_, it| unbroken(it, "MACHINE")),
            always("COPY-1", |_, it| unbroken(it, "COPY-1")),
            always("COPY-2", |_, it| unbroken(it, "COPY-2")),
            always("STAMP-1", |_, it| {
                unbroken(it, "STAMP-1") && invariant::stamps_name_one_value(&versions(it))
            }),
            always("STAMP-2", |_, it| unbroken(it, "STAMP-2")),
            always("ACK-1", |_, it| {
                it.ghost.answered.iter().all(|&(w, stamp)| {
                    let disks = it.nodes.iter().map(|node| &node.disk);
                    invariant::is_on_enough_disks(disks, stamp, w)
                })
            }),
            always("EPOCH-1", |_, it| {
                unbroken(it, "EPOCH-1")
                    && it.nodes.iter().all(|node| {
                        let told = node.disk.ring.as_ref();
                        told.is_none_or(|ring| node.machine.ring().epoch >= ring.epoch)
                    })
            }),
            always("VALUE-1", |_, it| !it.ghost.seen.invented()),
            sometimes("every client came to its end", |protocol, it| {
                let all: usize = protocol.clients.iter().map(|it| it.script.len()).sum();
                it.ghost.seen.finished() == all
            }),
        ];
        let reads = |it: &Client| it.script.iter().any(|it| matches!(it, Asked::Read { .. }));
        if self.clients.iter().any(reads) {
            properties
                .push(sometimes("a read found a value", |_, it| it.ghost.seen.read_something()));
            properties
                .push(sometimes("a read overlapped a write", |_, it| it.ghost.seen.has_overlap()));
        }
        properties.extend(self.claims.iter().map(|it| claim(*it)));
        properties
    }

    fn marks(&self) -> &'static [&'static str] {
        &MARKS
    }

    fn describe_message(&self, message: &Message<Value>) -> String {
        match message {
            Message::Store { version, keep_for, .. } => {
                let instead = instead_of(*keep_for);
                format!("keep {}{instead}", describe(Some(version)))
            }
            Message::Stored { stamp, .. } => format!("I hold {}", describe_stamp(*stamp)),
            Message::Question { number, instead_of: owner, .. } => {
                format!("question {number}: what do you hold{}?", instead_of(*owner))
            }
            Message::Copy { number, version, .. } => {
                format!("to question {number}: {}", describe(version.as_ref()))
            }
            Message::OtherRing { epoch } => format!("I know ring {}", epoch.0),
        }
    }

    fn describe_request(&self, request: &Request<Value>) -> String {
        match request {
            Request::Write { value, w, order } => {
                let how = match order {
                    Order::OwnCounter => String::new(),
                    Order::AskFirst { r } => format!(", ask {r} first"),
                };
                format!("client: write v{value}, W={w}{how}")
            }
            Request::Read { r, repair } => {
                let how = match repair {
                    Repair::None => "",
                    Repair::Asynchronous => ", repair",
                    Repair::Blocking { .. } => ", write back",
                };
                format!("client: read, R={r}{how}")
            }
        }
    }

    fn describe_event(&self, event: &Event) -> Option<String> {
        let client = |request: RequestId| client_of(request).0;
        match event {
            Event::Invoked(request) => Some(format!("asked by client {}", client(*request))),
            Event::Written(request, stamp) => {
                let stamp = describe_stamp(*stamp);
                Some(format!("client {} is answered: written as {stamp}", client(*request)))
            }
            Event::Found(request, value) => {
                let value = value.map_or("nothing".to_owned(), |it| format!("v{it}"));
                Some(format!("client {} is answered: {value}", client(*request)))
            }
            Event::Ended(request) => Some(format!("client {} learns nothing", client(*request))),
        }
    }

    fn describe_timer(&self, Timer::Retry: Timer) -> String {
        "asks again".to_owned()
    }

    fn describe_node(&self, node: &Node<Self>) -> String {
        let mut text = format!("holds {}", describe(node.machine.copy()));
        if node.disk.copy.as_ref() != node.machine.copy() {
            let _ = write!(text, ", disk {}", describe(node.disk.copy.as_ref()));
        }
        for id in (0..self.nodes).map(ReplicaId) {
            if let Some(version) = node.machine.hint(id) {
                let _ = write!(text, ", for {} {}", id.0, describe(Some(version)));
            }
        }
        text
    }
}

impl Chosen for QuorumProtocol {
    fn chosen(&self, has_reserve: bool, parameters: &mut Parameters) -> Self {
        let least = if has_reserve { self.retries } else { 0 };
        Self { retries: parameters.get("retries", self.retries, least..=u8::MAX), ..self.clone() }
    }
}

impl Bounded for QuorumProtocol {
    fn describe_bounds(&self) -> String {
        let operations: usize = self.clients.iter().map(|it| it.script.len()).sum();
        [
            count(self.rings[0].owners.len(), "copy"),
            count(self.nodes, "node"),
            count(self.clients.len(), "client"),
            count(operations, "operation"),
        ]
        .join(", ")
    }

    fn subject(&self) -> &'static str {
        "quorum"
    }

    fn restrictions(&self) -> Vec<String> {
        applicable(&[
            (true, "1 key"),
            (true, "scripted clients with fixed coordinators"),
            (self.rings.len() == 1, "fixed ring"),
            (self.rings.len() > 1, &count(self.rings.len(), "ring")),
            (self.rings.len() > 1 && !self.rings_are_found, "no ring discovery"),
            (true, &format!("{} per request", count(self.retries, "retry"))),
        ])
    }
}

impl QuorumProtocol {
    fn asked(&self, request: RequestId) -> Option<Asked> {
        let (client, index) = client_of(request);
        self.clients.get(usize::from(client))?.script.get(usize::from(index)).copied()
    }
}

/// Returns whether a node would at most answer this message, without changing its state.
fn only_answers(machine: &Quorum<Value>, from: ReplicaId, message: &Message<Value>) -> bool {
    let mut after = machine.clone();
    let mut effects = Effects::new();
    let input = Input::Receive { from, message: message.clone() };
    after.step(Tick(0), input, &mut effects);
    let answers = effects.drain().all(|it| matches!(it, Effect::Send { .. }));
    answers && after == *machine
}

fn versions<'a>(it: &Snapshot<'a, QuorumProtocol>) -> Vec<&'a Version<Value>> {
    let of_node = |node: &&'a Node<QuorumProtocol>| {
        node.disk.copy.iter().chain(node.disk.hints.values()).chain(node.machine.copy())
    };
    it.nodes.iter().flat_map(of_node).collect()
}

fn unbroken(it: &Snapshot<'_, QuorumProtocol>, prefix: &str) -> bool {
    it.nodes.iter().all(|node| node.violation.is_none_or(|name| !name.starts_with(prefix)))
}

fn claim(guarantee: Guarantee) -> Property<QuorumProtocol> {
    let name = guarantee.name();
    match guarantee {
        Guarantee::Linearizable => always(name, |_, it| fits(it, Guarantee::Linearizable)),
        Guarantee::Regular => always(name, |_, it| fits(it, Guarantee::Regular)),
        Guarantee::ReadYourWrites => always(name, |_, it| fits(it, Guarantee::ReadYourWrites)),
        Guarantee::MonotonicReads => always(name, |_, it| fits(it, Guarantee::MonotonicReads)),
        Guarantee::Eventual => always(name, |protocol, it| {
            let idle = it.silent && it.ghost.seen.is_idle();
            !idle || owners_agree(protocol, it)
        }),
    }
}

fn fits(it: &Snapshot<'_, QuorumProtocol>, guarantee: Guarantee) -> bool {
    !it.ghost.seen.is_broken(guarantee)
}

/// Returns whether all owners in the latest ring hold the latest version that exists on any node.
fn owners_agree(protocol: &QuorumProtocol, it: &Snapshot<'_, QuorumProtocol>) -> bool {
    let latest = versions(it).into_iter().max();
    let ring = protocol.rings.iter().max_by_key(|it| it.epoch);
    let owners = ring.into_iter().flat_map(|it| &it.owners);
    owners.map(|id| &it.nodes[usize::from(id.0)]).all(|node| node.machine.copy() == latest)
}

fn describe(version: Option<&Version<Value>>) -> String {
    version
        .map_or("nothing".to_owned(), |it| format!("v{} ({})", it.value, describe_stamp(it.stamp)))
}

fn describe_stamp(stamp: Stamp) -> String {
    format!("stamp {}.{}", stamp.counter, stamp.writer.0)
}

fn instead_of(owner: Option<ReplicaId>) -> String {
    owner.map_or(String::new(), |it| format!(" instead of {}", it.0))
}
