//! One run of a swarm: plain nodes, and the messages that they have sent.

use crate::world::Bounds;
use crate::world::node::{Node, NodeEvent, Outbox};
use crate::world::protocol::{Outlines, Predicate, Property, Protocol, Snapshot};
use ringleader_core::ids::ReplicaId;
use ringleader_core::machine::Machine;
use std::mem::discriminant;

/// The maximum number of messages on their way. Beyond that, the oldest are lost.
const IN_FLIGHT_MAX: usize = 48;

/// One step of a run.
#[derive(Clone)]
pub(super) struct Move<P: Protocol> {
    /// A number that the move keeps when others are removed from its run.
    pub(super) number: usize,
    /// One event at one node, or one at every node if time passes.
    pub(super) events: Vec<(ReplicaId, NodeEvent<P>)>,
    /// The number of the move that sent the message, if this is a delivery.
    pub(super) sent_by: usize,
}

/// A message that has been sent.
pub(super) struct Sent<P: Protocol> {
    pub(super) from: ReplicaId,
    pub(super) to: ReplicaId,
    message: <P::Machine as Machine>::Message,
    by: usize,
}

impl<P: Protocol> Sent<P> {
    pub(super) fn delivery(&self, number: usize) -> Move<P> {
        let event = NodeEvent::Deliver { from: self.from, message: self.message.clone() };
        Move { number, events: vec![(self.to, event)], sent_by: self.by }
    }
}

pub(super) struct Run<'r, P: Protocol> {
    pub(super) protocol: &'r P,
    pub(super) bounds: Bounds,
    pub(super) nodes: Vec<Node<P>>,
    /// The view and the outline of each node, unless the node has changed since they were computed.
    derived: Vec<Option<(P::View, P::Outline)>>,
    ghost: P::Ghost,
    /// Every message so far, because the network may repeat any of them.
    pub(super) sent: Vec<Sent<P>>,
    /// The positions in `sent` of the messages that have not arrived yet, oldest first.
    pub(super) in_flight: Vec<usize>,
}

impl<'r, P: Protocol> Run<'r, P> {
    pub(super) fn new(protocol: &'r P, bounds: Bounds) -> Self {
        let (nodes, derived, sent, in_flight) = Default::default();
        let mut run = Self {
            protocol,
            bounds,
            nodes,
            derived,
            ghost: protocol.initial_ghost(),
            sent,
            in_flight,
        };
        for id in (0..protocol.nodes()).map(ReplicaId) {
            let mut out = Outbox::default();
            run.nodes.push(Node::first_start(protocol, id, &mut out));
            run.derived.push(None);
            run.record(id, usize::MAX, out);
        }
        run
    }

    fn record(&mut self, from: ReplicaId, by: usize, out: Outbox<P>) {
        for event in &out.events {
            self.protocol.remember(&mut self.ghost, from, event);
        }
        for (to, message) in out.sends {
            self.in_flight.push(self.sent.len());
            self.sent.push(Sent { from, to, message, by });
        }
        self.in_flight.drain(..self.in_flight.len().saturating_sub(IN_FLIGHT_MAX));
    }

    /// Takes a move, and returns false if a node has noticed a violation.
    pub(super) fn take(&mut self, next: &Move<P>) -> bool {
        let mut is_sound = true;
        for (id, event) in &next.events {
            if let NodeEvent::Deliver { message, .. } = event {
                let is_it =
                    |it: &Sent<P>| (it.by, it.to) == (next.sent_by, *id) && it.message == *message;
                self.in_flight.retain(|&at| !is_it(&self.sent[at]));
            }
            self.bounds.crashes -= u8::from(*event == NodeEvent::Crash);
            let (at, fsync) = (usize::from(id.0), self.bounds.fsync);
            let (node, out) = self.nodes[at].after(self.protocol, event, fsync);
            is_sound &= node.violation.is_none();
            (self.nodes[at], self.derived[at]) = (node, None);
            self.record(*id, next.number, out);
        }
        is_sound
    }

    /// Returns the events of the same kind as `like` that are possible at a node. `like` is no delivery and no passing
    /// of time.
    pub(super) fn possible(&self, node: &Node<P>, like: Local) -> Vec<NodeEvent<P>> {
        let (protocol, only_if) =
            (self.protocol, |is: bool, event| Vec::from_iter(is.then_some(event)));
        match like {
            Local::Persist => only_if(!node.pending.is_empty(), NodeEvent::Persist),
            Local::Crash => only_if(self.bounds.crashes > 0, NodeEvent::Crash),
            Local::Pause => only_if(node.may_pause() && protocol.may_pause(node), NodeEvent::Pause),
            Local::Timer => {
                let timers = node.armed().filter(|&it| protocol.may_fire(&node.machine, it));
                timers.map(NodeEvent::Fire).collect()
            }
            Local::Request => {
                let requests = protocol.requests(&self.ghost, node).into_iter();
                requests.map(|(id, request)| NodeEvent::Request { id, request }).collect()
            }
            Local::Chore => protocol.chores(node).into_iter().map(NodeEvent::Chore).collect(),
        }
    }

    /// Returns a passing of time in which a clock is slow if it may be, and `is_slow` says so.
    pub(super) fn passing(&self, number: usize, mut is_slow: impl FnMut(usize) -> bool) -> Move<P> {
        let pass = |(at, node): (usize, &Node<P>)| {
            let way = if is_slow(at) && self.protocol.may_be_slow(node) { 0 } else { u8::MAX };
            (node.id, NodeEvent::Pass(self.protocol.clocks().advance(way, node.id.0)))
        };
        Move { number, events: self.nodes.iter().enumerate().map(pass).collect(), sent_by: 0 }
    }

    /// Returns the move of this run that comes closest to a move of a longer one. Without some earlier moves, a message
    /// may have other contents, and a request another id.
    pub(super) fn adapt(&self, wanted: &Move<P>) -> Option<Move<P>> {
        let (id, event) = &wanted.events[0];
        let kind = match event {
            NodeEvent::Deliver { message, .. } => {
                let is_alike = |it: &&Sent<P>| {
                    (it.by, it.to) == (wanted.sent_by, *id)
                        && discriminant(&it.message) == discriminant(message)
                };
                let sent =
                    self.sent.iter().filter(is_alike).min_by_key(|it| it.message != *message)?;
                return Some(sent.delivery(wanted.number));
            }
            NodeEvent::Pass(_) => {
                let was_slow =
                    |at: usize| matches!(wanted.events[at].1, NodeEvent::Pass(time) if time.0 == 1);
                return Some(self.passing(wanted.number, was_slow));
            }
            NodeEvent::Persist => Local::Persist,
            NodeEvent::Crash => Local::Crash,
            NodeEvent::Pause => Local::Pause,
            NodeEvent::Fire(_) => Local::Timer,
            NodeEvent::Request { .. } => Local::Request,
            NodeEvent::Chore(_) => Local::Chore,
            NodeEvent::Cut(_)
            | NodeEvent::Stop
            | NodeEvent::RunAhead(_)
            | NodeEvent::Detect { .. } => return None,
        };
        let distance = |it: &NodeEvent<P>| match (it, event) {
            (NodeEvent::Request { request: new, .. }, NodeEvent::Request { request: old, .. }) => {
                (discriminant(new) == discriminant(old)).then_some(new != old)
            }
            _ => (it == event).then_some(false),
        };
        let possible = self.possible(&self.nodes[usize::from(id.0)], kind).into_iter();
        let (_, event) =
            possible.filter_map(|it| Some((distance(&it)?, it))).min_by_key(|it| it.0)?;
        Some(Move { events: vec![(*id, event)], ..*wanted })
    }

    /// Returns the first of these invariants that the current state violates.
    pub(super) fn first_violated<'p>(
        &mut self,
        mut properties: impl Iterator<Item = &'p Property<P>>,
    ) -> Option<&'static str> {
        let protocol = self.protocol;
        let derived = self.nodes.iter().zip(&mut self.derived).map(|(node, derived)| {
            let (view, outline) = &*derived.get_or_insert_with(|| {
                let view = protocol.view(node);
                let outline = protocol.outline((node, &view));
                (view, outline)
            });
            (view, outline)
        });
        let ((views, outlines), ghost) = (derived.unzip(), &self.ghost);
        let whole = Snapshot {
            nodes: self.nodes.iter().collect(),
            views,
            ghost,
            silent: self.sent.is_empty(),
        };
        let outlines = Outlines { nodes: outlines, ghost };
        let violated = properties.find(|it| match &it.predicate {
            Predicate::Nodes(holds) => !holds(protocol, &whole),
            Predicate::Outlines(holds) => !holds(protocol, &outlines),
        });
        violated.map(|it| it.name)
    }
}

/// The kinds of events that begin at a node.
#[derive(Clone, Copy)]
pub(super) enum Local {
    Persist,
    Crash,
    Pause,
    Timer,
    Request,
    Chore,
}
