//! The split on an unrestricted network, which loses, repeats and reorders every packet.
//!
//! The nodes, clients and properties are the same as in the partition models of
//! [`ringleader_database_models::partition`]. Those models cover more of Raft's options and a whole control
//! plane, but have to restrict the network to stay small.

pub(crate) mod catalog;
mod machine;

use super::entry::Chosen;
use super::group::View;
use super::group::describe::describe_message;
use super::group::relevance::{self, To};
use super::wording::count;
use machine::{GROUPS, Message, Server};
use ringleader_core::group;
use ringleader_core::ids::{LogIndex, ReplicaId, RequestId, Term};
use ringleader_core::quorum::ReplicaSet;
use ringleader_database_models::partition::parts::{
    self, CHILD, Call, Cause, Host, Note, Observer, PARENT,
};
use ringleader_database_models::partition::{Command, Operation};
use ringleader_engine::Parameters;
use ringleader_protocols::host::GroupId;
use ringleader_world::node::{Node, Outbox};
use ringleader_world::protocol::{Bounded, Concern, Kind, Outlines, Property, Protocol};

/// The clients' scripts. One client writes an item in the right half of the partition, and another
/// client reads it. Both initially know only the parent.
const CLIENTS: &[&[Operation]] = &[&[Operation::Put(20, 1)], &[Operation::Get(20)]];
/// The initial term of each of [`GROUPS`]. The parent has already had one election.
const FIRST_TERMS: [u64; 2] = [2, 1];
/// The background action that flushes the store. The lower numbers start a campaign in the group at
/// that index of [`GROUPS`].
const FLUSH: u8 = 2;

/// A bounded model of one split of a partition on three nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SplitProtocol {
    /// The maximum number of elections in each of [`GROUPS`]. Initially the parent has a leader and
    /// the child has none.
    elections: [u8; 2],
    /// The maximum number of times that the control plane orders the split.
    orders: u8,
    /// The number of nodes that start their replica of the child. The others are too slow.
    starters: u8,
    /// The number of [`CLIENTS`] that take part.
    clients: u8,
    /// Whether the read may begin before the write has ended.
    clients_overlap: bool,
}

/// An event that a step reports for the history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Event {
    Called(Call),
    Noted(Note),
}

type Views = [Option<View<Command>>; 2];

fn view_of(views: &Views, group: GroupId) -> Option<&View<Command>> {
    views[usize::from(group == CHILD)].as_ref()
}

impl SplitProtocol {
    /// Returns whether a node may campaign in the group at this index of [`GROUPS`]. The parent is
    /// led by nodes 0, 1 and 2 in turn, and the child by 2, 0 and 1, so that the child's leader is
    /// not on a node that has led the parent.
    fn may_campaign(&self, node: &Node<Self>, place: u8) -> bool {
        node.machine.raft(GROUPS[usize::from(place)]).is_some_and(|raft| {
            let held = raft.term().0 - FIRST_TERMS[usize::from(place)];
            let is_its_turn = (held + 1 + u64::from(place)) % 3 == u64::from(node.id.0);
            is_its_turn && held < self.elections[usize::from(place)].into() && !raft.is_leader()
        })
    }
}

impl Protocol for SplitProtocol {
    type Machine = Server;
    type Host = ();
    type Event = Event;
    type Ghost = Observer;
    type View = Views;
    /// The term in which the node leads each of [`GROUPS`], or 0.
    type Outline = [u64; 2];

    fn nodes(&self) -> u8 {
        3
    }

    fn interchangeable_sets(&self) -> Vec<ReplicaSet> {
        Vec::new()
    }

    fn config(&self, id: ReplicaId) -> Host {
        let mut host = parts::start(&CLIENTS[..self.clients.into()]).0.swap_remove(id.0.into());
        host.forget_leaders();
        host
    }

    /// Reports a checkpoint at index 1, because every store holds the parent's first entry.
    fn after_crash(&self, _: &Node<Self>) -> ((), LogIndex) {
        ((), LogIndex(1))
    }

    fn initial_ghost(&self) -> Observer {
        parts::start(&CLIENTS[..self.clients.into()]).1
    }

    fn view(&self, node: &Node<Self>) -> Views {
        let (host, restarted) = (&node.machine.host, node.machine.host.restarted());
        GROUPS.map(|it| {
            Some(View::new(host.replica(it)?.1.log.clone(), restarted.replica(it)?.0.clone()))
        })
    }

    fn outline(&self, (node, _): (&Node<Self>, &Views)) -> [u64; 2] {
        GROUPS
            .map(|it| node.machine.raft(it).filter(|it| it.is_leader()).map_or(0, |it| it.term().0))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        type Holds = fn(&SplitProtocol, &Outlines<'_, SplitProtocol>) -> bool;
        let always = |name, holds: Holds| Property::of_outlines(name, Kind::Always, holds);
        let sometimes = |name, holds: Holds| Property::of_outlines(name, Kind::Sometimes, holds);
        vec![
            always("OWNER-1", |_, it| it.ghost.upholds("OWNER-1")),
            always("OWNER-2", |_, it| it.ghost.upholds("OWNER-2")),
            always("LINEARIZABLE", |_, it| it.ghost.upholds("LINEARIZABLE")),
            always("REDIRECT-1", |_, it| it.ghost.upholds("REDIRECT-1")),
            always("SPLIT-1", |_, it| it.ghost.upholds("SPLIT-1")),
            always("SPLIT-2", |_, it| it.ghost.upholds("SPLIT-2")),
            always("REGISTRY-1", |_, it| it.ghost.upholds("REGISTRY-1")),
            always("COMMIT-3", |_, it| it.ghost.upholds("COMMIT-3")),
            sometimes("the last leaders serve clients that have found the child", |model, it| {
                let is_led = |place: usize| {
                    let last = FIRST_TERMS[place] + u64::from(model.elections[place]);
                    it.nodes.iter().any(|led| led[place] == last)
                };
                let is_served = is_led(1) && it.ghost.finished() == usize::from(model.clients);
                is_led(0) && it.ghost.redirected() > 0 && (is_served || model.elections[1] == 0)
            }),
        ]
    }

    fn may_observe_silence(&self) -> bool {
        false
    }

    /// A replica that halts violates `COMMIT-3`.
    fn reports_halts(&self) -> bool {
        true
    }

    fn on_ask(&self, _: &mut Node<Self>, note: Note, out: &mut Outbox<Self>) {
        out.events.push(Event::Noted(note));
    }

    fn requests(&self, ghost: &Observer, node: &Node<Self>) -> Vec<(RequestId, Call)> {
        let mut calls = ghost.calls(&node.machine.host, self.orders);
        calls.retain(|it| {
            self.clients_overlap
                || !matches!(it.1, Call::Client(number, ..) if number > ghost.finished())
        });
        calls
    }

    fn invoked(&self, _: RequestId, call: &Call) -> Vec<Event> {
        vec![Event::Called(call.clone())]
    }

    fn remember(&self, ghost: &mut Observer, node: ReplicaId, event: &Event) {
        match event {
            Event::Called(call) => ghost.on_call(node, call),
            Event::Noted(what) => ghost.on_note(node, what),
        }
    }

    fn has_chores(&self) -> bool {
        true
    }

    fn chores(&self, node: &Node<Self>) -> Vec<u8> {
        let campaigns = (0..FLUSH).filter(|&place| self.may_campaign(node, place));
        // The nodes start the child in the order in which they would lead it.
        let starts = (node.id.0 + 1) % 3 < self.starters && node.machine.host.has_unstarted();
        campaigns.chain(starts.then_some(FLUSH)).collect()
    }

    fn do_chore(&self, _: &mut Node<Self>, chore: u8, out: &mut Outbox<Self>) {
        out.tell.push_back(
            GROUPS.get(usize::from(chore)).map_or(Cause::Flush, |&it| Cause::Campaign(it)),
        );
    }

    /// Classifies a packet by the same rules as the Raft models. If the receiver does not have the
    /// packet's group yet, the packet may act later.
    fn concerns(
        &self,
        from: ReplicaId,
        message: &Message,
        (to, views): (&Node<Self>, &Views),
        may_crash: bool,
    ) -> Concern {
        let Message::Packet(packet) = message else { return Concern::Acts };
        let replica = to.machine.host.replica(packet.group()).zip(view_of(views, packet.group()));
        replica.map_or(Concern::Acts, |((machine, disk), view)| {
            let to = To { machine, disk, view, minds_leader: false, may_pull: false };
            relevance::receiver(from, &packet.message, &to, may_crash)
        })
    }

    fn awaits(
        &self,
        (from, views): (&Node<Self>, &Views),
        message: &Message,
        to: ReplicaId,
        may_crash: bool,
    ) -> bool {
        let Message::Packet(packet) = message else { return false };
        let sender = from.machine.raft(packet.group()).zip(view_of(views, packet.group()));
        sender.is_none_or(|it| relevance::sender(it, &packet.message, to, may_crash))
    }

    fn gist(&self, message: &Message, (_, views): (&Node<Self>, &Views)) -> Option<Message> {
        let Message::Packet(packet) = message else { return Some(message.clone()) };
        let Some(view) = view_of(views, packet.group()) else { return Some(message.clone()) };
        relevance::gist(&packet.message, view).map(|it| Message::Packet(packet.saying(it)))
    }

    fn tidy(&self, node: &mut Node<Self>) {
        node.machine.host.forget_leaders();
    }

    fn has_hearsay(&self) -> bool {
        self.elections[0] > 0 || self.elections[1] > 1
    }

    fn is_hearsay(&self, message: &Message) -> bool {
        matches!(message, Message::Packet(it) if matches!(it.message, group::Message::NewerTerm { .. }))
    }

    fn hearsay(&self, from: &Node<Self>) -> Option<Message> {
        Some(Message::Terms(
            GROUPS.map(|it| from.machine.raft(it).map_or(Term(0), group::Group::term)),
        ))
    }

    fn minds_hearsay(&self, to: &Node<Self>, message: &Message) -> bool {
        matches!(*message, Message::Terms(terms) if !to.machine.outdated(terms).is_empty())
    }

    fn describe_chore(&self, chore: u8) -> String {
        let campaigns = |&group| format!("campaigns in the {}", name_of(group));
        GROUPS.get(usize::from(chore)).map_or_else(|| "flushes its store".to_owned(), campaigns)
    }

    fn describe_message(&self, message: &Message) -> String {
        match message {
            Message::Packet(it) => {
                format!("{}: {}", name_of(it.group()), describe_message(&it.message))
            }
            Message::Terms([parent, child]) => format!("the terms {} and {}", parent.0, child.0),
        }
    }

    fn describe_request(&self, call: &Call) -> String {
        match call {
            Call::Client(number, group, operation) => {
                format!("client {number} to the {}: {operation:?}", name_of(*group))
            }
            Call::Split(_) => "control plane: split".to_owned(),
        }
    }

    fn describe_event(&self, event: &Event) -> Option<String> {
        let Event::Noted(note) = event else { return None };
        note.describe()
    }

    fn describe_node(&self, node: &Node<Self>) -> String {
        let replica = |group| {
            let raft = node.machine.raft(group)?;
            let role = if raft.is_leader() { " leads" } else { "" };
            let (term, last, commit) = (raft.term().0, raft.log().last().0, raft.commit().0);
            Some(format!("{}{role} t{term}, {commit} of {last} committed", name_of(group)))
        };
        GROUPS.into_iter().filter_map(replica).collect::<Vec<_>>().join("; ")
    }
}

fn name_of(group: GroupId) -> &'static str {
    if group == PARENT { "parent" } else { "child" }
}

impl Bounded for SplitProtocol {
    fn describe_bounds(&self) -> String {
        let [parent, child] = self.elections.map(|it| count(it, "election"));
        let orders = count(self.orders, "order");
        let clients = match (self.clients, self.clients_overlap) {
            (1, _) => "1 write",
            (_, true) => "1 write beside 1 read",
            (_, false) => "1 write, then 1 read",
        };
        let starters = self.starters;
        format!(
            "3 nodes, {orders} to split, {clients}, {parent} in the parent and {child} in the child, \
             which starts on {starters} nodes"
        )
    }

    fn subject(&self) -> &'static str {
        "split"
    }

    fn is_served(&self) -> bool {
        true
    }

    fn restrictions(&self) -> Vec<String> {
        [
            "fixed order of leaders",
            "fixed membership",
            "no snapshots",
            "no pre-vote",
            "no heartbeats",
            "no pipelining",
        ]
        .map(str::to_owned)
        .into()
    }
}

impl Chosen for SplitProtocol {
    fn chosen(&self, _: bool, parameters: &mut Parameters) -> Self {
        let elections = [
            parameters.get("parent-elections", self.elections[0], 0..=3),
            parameters.get("child-elections", self.elections[1], 0..=3),
        ];
        let orders = parameters.get("orders", self.orders, 1..=3);
        let clients_overlap = parameters.get("overlap", u8::from(self.clients_overlap), 0..=1) == 1;
        let starters = parameters.get("starters", self.starters, 0..=3);
        let clients = parameters.get("clients", self.clients, 1..=2);
        Self { elections, orders, starters, clients, clients_overlap }
    }
}
