//! The nodes and the history of the partition models as separate parts, for use in the checker's
//! worlds.
//!
//! A world interns each node separately and models the network as a set, so it can explore every
//! order of packets.

use super::client::Operation;
use super::content::Command;
use super::control;
use super::node::{Envelope, Node, Options, Output};
use super::world::{Partitions, UNHEARD, column};
use crate::cluster::{Cluster, State};
use ringleader_core::group::{Durable, Group, Message, Request, Timer};
use ringleader_core::ids::{ReplicaId, RequestId, Term};
use ringleader_core::machine::Input;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::keyspace::Owners;
use ringleader_protocols::keyspace::range::Token;

/// The partition that splits.
pub const PARENT: GroupId = super::ROOT;
/// The right half of the parent after the split.
pub const CHILD: GroupId = super::CHILD;
/// The last token that the parent keeps after the first order to split.
const LAST_KEPT: u128 = 10;

/// Returns the initial state: three nodes, with node 0 leading the parent, and an observer whose
/// clients have these scripts.
#[must_use]
pub fn start(clients: &'static [&'static [Operation]]) -> (Vec<Host>, Observer) {
    let model = Partitions { options: Options::Bare, clients, ..Partitions::PLAIN };
    let mut state = model.start();
    let hosts = state.nodes.all.drain(..).map(|node| Host(Node::clone(&node))).collect();
    (hosts, Observer { state, orders: 0 })
}

/// A Raft message with its addresses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Packet {
    envelope: Envelope,
    /// The Raft message.
    pub message: Message<Command>,
}

impl Packet {
    /// Returns the group to which the packet belongs.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.envelope.0
    }

    /// Returns a packet with the same addresses and a different message.
    #[must_use]
    pub fn saying(&self, message: Message<Command>) -> Self {
        Self { envelope: self.envelope, message }
    }
}

/// A request to a leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// The client with this number sends its current operation to a group.
    Client(usize, GroupId, Operation),
    /// The control plane orders the parent to split.
    Split(Command),
}

/// An input to a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Cause {
    /// A packet arrives from another node.
    Packet(ReplicaId, Packet),
    /// The replica of a group learns of another node's term.
    Term(ReplicaId, GroupId, Term),
    /// A request arrives.
    Call(RequestId, Call),
    /// The election timer of a replica fires.
    Campaign(GroupId),
    /// The store becomes durable.
    Flush,
}

/// An event that a node reports for the history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Note(Output);

impl Note {
    /// A node has started, or has started again.
    pub const RESTARTED: Self = Self(Output::Restarted);

    /// Briefly describes the event, or returns `None` if traces should omit it.
    #[must_use]
    pub fn describe(&self) -> Option<String> {
        match &self.0 {
            Output::Started(group, _) => Some(format!("starts its replica of group {group}")),
            Output::Applied(group, (index, _), command, (effect, _)) => {
                command.as_ref().map(|_| {
                    let effect = match effect {
                        super::Applied::Written(token, value) => {
                            format!("writes {value} to {}", token.0)
                        }
                        super::Applied::Forked(initial_config, _) => {
                            format!("forks group {}", initial_config.group)
                        }
                        super::Applied::Refused => "is refused".to_owned(),
                    };
                    format!("entry {} of group {group} {effect}", index.0)
                })
            }
            Output::Answered(group, id, content, _) if *id != UNHEARD => {
                let items: Vec<_> =
                    content.items.iter().map(|(token, value)| (token.0, value)).collect();
                Some(format!("group {group} answers from the items {items:?}"))
            }
            Output::Failed(group, id, _) if *id != UNHEARD => {
                Some(format!("a request to group {group} fails"))
            }
            Output::Halted(group) => Some(format!("its replica of group {group} halts")),
            Output::Send(..)
            | Output::Answered(..)
            | Output::Failed(..)
            | Output::Removed(_)
            | Output::Created(..)
            | Output::Flushed
            | Output::Restarted
            | Output::Installed(..) => None,
        }
    }
}

/// A node, with its registry, its replicas and their states.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Host(Node);

impl Host {
    /// Returns the replica of a group and its log on disk, if the replica has started.
    #[must_use]
    pub fn replica(&self, group: GroupId) -> Option<(&Group<Command>, &Durable<Command>)> {
        self.0.replicas.get(&group).map(|it| (&it.raft.group, &*it.raft.disk))
    }

    /// Returns whether a forked replica is waiting for a flush before it can start.
    #[must_use]
    pub fn has_unstarted(&self) -> bool {
        self.0.has_unstarted()
    }

    /// Returns the node as it would be after a crash.
    #[must_use]
    pub fn restarted(&self) -> Self {
        let mut node = self.0.clone();
        node.restart(&mut Vec::new());
        Self(node)
    }

    /// Makes the node's followers forget their leaders' ids, which have no effect under
    /// `Options::Bare`.
    pub fn forget_leaders(&mut self) {
        self.0.replicas.values_mut().for_each(|it| it.raft.group.forget_leader());
    }

    /// Takes a step. Returns the packets with their receivers, and the notes.
    pub fn step(&mut self, cause: Cause) -> (Vec<(ReplicaId, Packet)>, Vec<Note>) {
        let (node, mut outputs) = (&mut self.0, Vec::new());
        let input = match cause {
            Cause::Packet(
                from,
                Packet { envelope: Envelope(group, sender, receiver, version), message },
            ) => {
                let admission = node
                    .replicas
                    .get(&group)
                    .map(|it| it.record.admit(NodeId::from(from), sender, receiver, version));
                admission
                    .filter(|it| it.delivers)
                    .map(|_| (group, Input::Receive { from: sender.slot, message }))
            }
            Cause::Term(from, group, term) => {
                Some((group, Input::Receive { from, message: Message::NewerTerm { term } }))
            }
            Cause::Call(id, Call::Client(_, group, operation)) => {
                Some((group, Input::Request { id, request: operation.request() }))
            }
            Cause::Call(id, Call::Split(order)) => {
                Some((PARENT, Input::Request { id, request: Request::Write(order) }))
            }
            Cause::Campaign(group) => Some((group, Input::Timer(Timer::Election))),
            Cause::Flush => {
                node.flush(&mut outputs);
                None
            }
        };
        if let Some((group, input)) = input {
            node.step(group, input, &mut outputs);
        }
        let (mut packets, mut notes) = (Vec::new(), Vec::new());
        for output in outputs {
            if let Output::Send(to, envelope, message) = output {
                packets.push((ReplicaId(column(to)), Packet { envelope, message }));
            } else {
                notes.push(Note(output));
            }
        }
        (packets, notes)
    }
}

/// The clients, the control plane and the history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Observer {
    /// A model state with its nodes removed.
    state: State<Partitions>,
    /// How often the split has been ordered.
    orders: u8,
}

impl Observer {
    /// Returns the requests that a node may receive now. Clients run concurrently, and the split is
    /// ordered at most `orders` times.
    #[must_use]
    pub fn calls(&self, host: &Host, orders: u8) -> Vec<(RequestId, Call)> {
        let leader = |group| host.0.raft(group).filter(|it| it.is_leader());
        let clients = self.state.nodes.clients.iter().enumerate().filter_map(|(number, client)| {
            let group = client.target().filter(|&it| leader(it).is_some())?;
            Some((client.request_id(), Call::Client(number, group, client.script[0])))
        });
        // The control plane bases each order on the state that it saw at the start, but a repeated
        // order uses a different split point.
        let order = leader(PARENT).filter(|_| self.orders < orders).map(|raft| {
            let (peer_list, epoch) = (
                &self.state.nodes.control.peer_lists[&PARENT],
                ringleader_protocols::keyspace::Descriptor::WHOLE.epoch,
            );
            let initial_config = control::initial_config(CHILD, peer_list, raft.members());
            (
                UNHEARD,
                Call::Split(Command::Split(
                    epoch,
                    Token(LAST_KEPT - u128::from(self.orders)),
                    initial_config,
                )),
            )
        });
        clients.chain(order).collect()
    }

    /// Records that a node has received a request.
    pub fn on_call(&mut self, node: ReplicaId, call: &Call) {
        match *call {
            Call::Client(number, ..) => {
                Partitions::begin_attempt(&mut self.state, number, node.0);
            }
            Call::Split(_) => self.orders += 1,
        }
    }

    /// Records what a node has done.
    pub fn on_note(&mut self, node: ReplicaId, Note(output): &Note) {
        Partitions::carry_out(&mut self.state, node.0, output.clone());
    }

    /// Returns whether a property of the history holds. The property is `OWNER-1`, `OWNER-2`, or
    /// one of those that are checked during steps.
    #[must_use]
    pub fn upholds(&self, property: &str) -> bool {
        match property {
            "OWNER-1" => self.state.nodes.history.no_token_has_two_owners(),
            "OWNER-2" => self.state.nodes.history.owners_have_every_value(),
            _ => self.state.upholds(property),
        }
    }

    /// Returns the number of clients that have finished, counting from the first until one that has
    /// not.
    #[must_use]
    pub fn finished(&self) -> usize {
        self.state.nodes.clients.iter().take_while(|it| it.script.is_empty()).count()
    }

    /// Returns the number of clients that have learned of the child.
    #[must_use]
    pub fn redirected(&self) -> usize {
        self.state.nodes.clients.iter().filter(|it| it.owners != Owners::new(PARENT)).count()
    }
}
