//! The coordinator: it sends each phase of a request to a key's owners and counts their replies.
//!
//! | Request | Phases |
//! |---|---|
//! | read | fetch from R, then repair the stale replicas in the background |
//! | write | prepare at one owner, then store on W |
//! | delete of siblings without a context | fetch from R, then store on W |
//! | strong write (ABD) | fetch from R, then store on W with a higher stamp |
//! | strong read (ABD) | fetch from R, then store on W unless they already hold it |
//!
//! Every phase can be repeated safely. During a ring change it needs its quorum in both rings.

use super::blob::Blob;
use super::message::{Action, Failure, Message, Output, Request, Success};
use super::object::{Context, Object, Stamp};
use super::peer::{Io, Peer};
use super::table::{Conflicts, Guarantee, Table};
use crate::host::NodeId;
use crate::leaderless::Tally;
use alloc::vec::Vec;
use ringleader_core::causality::Dot;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;

/// The number of nodes along the ring that a sloppy quorum searches for fallback nodes.
const FALLBACKS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase {
    Prepare,
    Fetch,
    Store,
}

/// A node that takes part in a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Target {
    node: NodeId,
    /// For a fallback node, the owner that it stands in for.
    hint_for: Option<NodeId>,
    /// Whether the node counts toward the quorum in the current ring, and in the next ring.
    rings: [bool; 2],
    /// Whether the node has replied in this phase.
    replied: bool,
    /// The digest of the object that the node is known to hold.
    holds: Option<u64>,
}

/// An open request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Operation {
    /// The number that the answer will carry, or `None` once the request has been answered.
    number: Option<u64>,
    request: Request,
    conflicts: Conflicts,
    hints: bool,
    /// Whether this is a read that must store its result on W replicas before it answers.
    writes_back: bool,
    phase: Phase,
    /// Ticks since the request began.
    age: u32,
    /// The number of `Prepare` attempts so far.
    attempts: usize,
    targets: Vec<Target>,
    /// The replies counted for each ring. Nodes are identified by their position in `targets`.
    tallies: [Tally; 2],
    /// The join of what was fetched, or what is being stored.
    object: Object,
    /// The highest floor in the replies. A node's floor is the time of the latest tombstone that it
    /// has collected.
    floor: u64,
    /// The dot of the new sibling.
    dot: Option<Dot>,
    /// Whether the object may include a dot that this node has issued but not yet synced. That dot
    /// must not be sent before it is durable, because the node could otherwise issue it again after
    /// a crash.
    awaits_disk: bool,
}

impl Operation {
    fn begin(&mut self, phase: Phase) {
        let quorums = self.request.quorums;
        let needed = if phase == Phase::Fetch { quorums.r } else { quorums.w };
        self.phase = phase;
        self.tallies = [0, 1].map(|ring| {
            let is_used = self.targets.iter().any(|target| target.rings[ring]);
            // A ring without targets is either absent or has lost all owners of the key, so it
            // needs no replies.
            Tally::new(if is_used { needed } else { 0 }, ReplicaSet::default())
        });
        self.targets.iter_mut().for_each(|target| target.replied = false);
    }

    fn count(&mut self, position: usize) {
        self.targets[position].replied = true;
        let target = &self.targets[position];
        // A fallback node and its owner count as one vote, because after the handoff only one copy
        // remains.
        let owner = self.targets.iter().position(|it| Some(it.node) == target.hint_for);
        let voter = ReplicaId(u8::try_from(owner.unwrap_or(position)).unwrap_or(0));
        for (tally, _) in self.tallies.iter_mut().zip(target.rings).filter(|it| it.1) {
            tally.count(voter);
        }
    }

    /// Whether an owner, or a fallback node in its place, has replied.
    fn is_covered(&self, owner: NodeId) -> bool {
        self.targets.iter().any(|it| it.replied && it.hint_for.unwrap_or(it.node) == owner)
    }

    fn has_quorum(&self) -> bool {
        self.tallies.iter().all(|tally| tally.is_met())
    }

    fn message(&self, id: u64, hint_for: Option<NodeId>) -> Message {
        let key = self.request.key.clone();
        match self.phase {
            Phase::Fetch => Message::Fetch { id, key, is_fallback: hint_for.is_some() },
            Phase::Store => Message::Store { id, key, hint_for, object: self.object.clone() },
            Phase::Prepare => {
                let put = if let (Action::Put(value), Conflicts::Siblings) =
                    (&self.request.action, self.conflicts)
                {
                    Some((self.seen().0.clock, value.len() as u64))
                } else {
                    None
                };
                Message::Prepare { id, key, hint_for, put }
            }
        }
    }

    /// Sends the current phase to the targets that have not replied and that `filter` selects.
    fn send(&self, id: u64, filter: impl Fn(&Target) -> bool, io: &mut Io) {
        for target in self.targets.iter().filter(|target| !target.replied && filter(target)) {
            io.send_if(target.node, self.message(id, target.hint_for), self.awaits_disk);
        }
    }

    fn seen(&self) -> Context {
        self.request.context.clone().unwrap_or_default()
    }

    fn succeed(&mut self, io: &mut Io) {
        let Some(number) = self.number.take() else { return };
        let mut context = self.object.context();
        let mut object = Object::default();
        if self.request.action == Action::Get {
            context.0.join(&self.seen().0);
            object.clone_from(&self.object);
        } else if self.conflicts == Conflicts::LastWriteWinsPerAttribute {
            // The owner that prepared the write may lack attributes which the client has seen.
            if !self.request.has_old_context {
                context.0.join(&self.seen().0);
            }
        } else {
            // Leave the other siblings out of the context. The client has not seen them, so its
            // next write must not replace them.
            for dot in self.object.siblings.keys().filter(|dot| Some(**dot) != self.dot) {
                context.0.siblings.remove(dot);
                context.0.clock.remove(*dot);
            }
        }
        let replied = |fallback: bool| {
            let replied =
                self.targets.iter().filter(|it| it.replied && it.hint_for.is_some() == fallback);
            u8::try_from(replied.count()).unwrap_or(u8::MAX)
        };
        let answer = Success { object, context, owners: replied(false), fallbacks: replied(true) };
        io.outputs.push(Output::Answer(number, Ok(answer)));
    }

    fn fail(&mut self, failure: Failure, io: &mut Io) {
        if let Some(number) = self.number.take() {
            io.outputs.push(Output::Answer(number, Err(failure)));
        }
    }

    fn time_out(&mut self, io: &mut Io) {
        let failure = self.tallies.iter().find(|tally| !tally.is_met()).map_or(
            Failure::SessionBehind,
            |tally| {
                let (replied, needed) =
                    (tally.counted().size().try_into().unwrap_or(0), tally.needed());
                if self.phase == Phase::Store && self.request.action != Action::Get {
                    Failure::Unconfirmed { replied, needed }
                } else {
                    Failure::Unavailable { replied, needed }
                }
            },
        );
        self.fail(failure, io);
    }

    /// Applies the request to the object, in a table without siblings.
    fn write_cells(&mut self, stamp: Stamp) {
        let mut change = Object::default();
        match &self.request.action {
            Action::Get => {}
            Action::Delete => change.cleared = stamp,
            Action::Put(value) => {
                change.cleared = stamp;
                change.cells.insert(Blob::default(), (stamp, value.clone()));
            }
            Action::Update(attributes) => {
                let cells = attributes.iter().map(|it| (it.0.clone(), (stamp, it.1.clone())));
                change.cells.extend(cells);
            }
        }
        self.object.join(&change);
    }
}

fn validate(table: &Table, request: &Request) -> Result<(), Failure> {
    let quorums = request.quorums;
    let is_strong = table.conflicts == Conflicts::Strong;
    if ![quorums.r, quorums.w].iter().all(|count| (1..=table.n).contains(count)) {
        Err(Failure::InvalidQuorum)
    } else if is_strong && quorums.sloppy {
        Err(Failure::SloppyStrong)
    } else if is_strong
        && request.action != Action::Get
        && (quorums.r < table.r || quorums.w < table.w)
    {
        Err(Failure::WeakWrite)
    } else {
        Ok(())
    }
}

impl Peer {
    pub(super) fn on_request(&mut self, number: u64, request: &Request, io: &mut Io) {
        let table = self.layout.table(request.key.table).ok_or(Failure::NoSuchTable);
        let table = match table.and_then(|table| validate(table, request).map(|()| table)) {
            Ok(table) => table,
            Err(failure) => return io.outputs.push(Output::Answer(number, Err(failure))),
        };
        let mut request = request.clone();
        let is_read = request.action == Action::Get;
        if is_read {
            request.quorums.w = table.w;
        }
        request.quorums.sloppy &= table.hints;
        let is_blind_delete = request.action == Action::Delete
            && request.context.is_none()
            && table.conflicts == Conflicts::Siblings;
        let fetches = is_read || is_blind_delete || table.conflicts == Conflicts::Strong;
        let operation = Operation {
            number: Some(number),
            conflicts: table.conflicts,
            hints: table.hints,
            writes_back: is_read && table.guarantee(request.quorums) == Guarantee::Strong,
            request,
            phase: if fetches { Phase::Fetch } else { Phase::Prepare },
            age: 0,
            attempts: 0,
            targets: Vec::new(),
            tallies: [Tally::new(0, ReplicaSet::default()); 2],
            object: Object::default(),
            floor: 0,
            dot: None,
            awaits_disk: false,
        };
        let id = self.next_id();
        self.start(id, operation, io);
    }

    /// Starts an operation's phase with the owners of the current layout.
    fn start(&mut self, id: u64, mut operation: Operation, io: &mut Io) {
        let key = &operation.request.key;
        let Some(table) = self.layout.table(key.table) else {
            return operation.fail(Failure::NoSuchTable, io);
        };
        let (old, new) = self.layout.owners_by_ring(key.slot, table.n);
        let new = new.unwrap_or_default();
        let owners = old.iter().chain(new.iter().filter(|node| !old.contains(node)));
        let target = |node: &NodeId| {
            let rings = [old.contains(node), new.contains(node)];
            Target { node: *node, hint_for: None, rings, replied: false, holds: None }
        };
        operation.targets = owners.map(target).collect();
        operation.begin(operation.phase);
        let reachable = operation.targets.iter().filter(|it| !self.suspects(it.node)).count();
        let needed = operation.tallies.iter().map(|tally| usize::from(tally.needed())).max();
        if Some(reachable) < needed {
            self.add_fallbacks(&mut operation, |target| self.suspects(target.node));
        }
        self.ask(id, &mut operation, io);
        self.operations.insert(id, operation);
    }

    /// In a sloppy quorum, adds a fallback node for each owner for which `is_missing` returns true.
    fn add_fallbacks(&self, operation: &mut Operation, is_missing: impl Fn(&Target) -> bool) {
        if !operation.request.quorums.sloppy {
            return;
        }
        let missing = operation.targets.iter().filter(|it| it.hint_for.is_none() && is_missing(it));
        let missing: Vec<Target> =
            missing.filter(|it| !operation.is_covered(it.node)).cloned().collect();
        let ring = self.layout.next.as_ref().unwrap_or(&self.layout.ring);
        let mut nodes = ring.preference_list(operation.request.key.slot, FALLBACKS_MAX);
        // After a timeout, try this node first: the failure detector is evidently out of date, and
        // only this node is sure to be reachable.
        let own = if operation.age > 0 { 0 } else { nodes.len() };
        nodes.insert(own, self.config.node);
        for owner in missing {
            let is_free = |node: &&NodeId| operation.targets.iter().all(|it| it.node != **node);
            let Some(&node) = nodes.iter().filter(is_free).find(|it| !self.suspects(**it)) else {
                break;
            };
            operation.targets.push(Target {
                node,
                hint_for: Some(owner.node),
                holds: None,
                ..owner
            });
        }
    }

    fn ask(&self, id: u64, operation: &mut Operation, io: &mut Io) {
        if operation.phase != Phase::Prepare {
            return operation.send(id, |_| true, io);
        }
        // Ask one node at a time, because a dot that is never used leaves a gap in the key's clock.
        // The order is: this node if it is an owner, reachable owners, fallback nodes, suspected
        // owners.
        let is_late = operation.attempts > 1;
        let mut order: Vec<&Target> = operation.targets.iter().collect();
        order.sort_by_key(|it| {
            (self.suspects(it.node), it.hint_for.is_some(), it.node != self.config.node)
        });
        let own = order.iter().find(|it| is_late && self.is_member && it.node == self.config.node);
        if let Some(target) = own.or(order.get(operation.attempts % order.len().max(1))) {
            io.send(target.node, operation.message(id, target.hint_for));
        }
        operation.attempts += 1;
    }

    pub(super) fn is_preparing(&self, id: u64) -> bool {
        self.operations.get(&id).is_some_and(|operation| operation.phase == Phase::Prepare)
    }

    /// Makes the `Store` messages of a write wait for this node's disk.
    pub(super) fn store_when_durable(&mut self, id: u64) {
        if let Some(operation) = self.operations.get_mut(&id) {
            operation.awaits_disk = true;
        }
    }

    /// Applies a write to the object that one replica has returned, starts the store phase, and
    /// returns the new object.
    pub(super) fn on_prepared(
        &mut self,
        id: u64,
        object: &Object,
        dot: Option<Dot>,
        io: &mut Io,
    ) -> Option<Object> {
        let operation = self.operations.get_mut(&id).filter(|it| it.phase == Phase::Prepare)?;
        let seen = operation.seen().0;
        operation.object.clone_from(object);
        let is_full = if operation.conflicts == Conflicts::Siblings {
            operation.object.join(&Object { clock: seen.clock, ..Object::default() });
            if let (Action::Put(value), Some(dot)) = (&operation.request.action, dot) {
                operation.object.join(&Object::written(dot, value.clone()));
                operation.awaits_disk |= dot.actor.store == self.config.store;
                operation.dot = Some(dot);
            }
            dot.is_none() && operation.request.action != Action::Delete
        } else {
            self.last_time = io.now.max(self.last_time + 1);
            let time = self.last_time.max(object.time().max(seen.time()) + 1);
            operation.write_cells(Stamp { time, node: self.config.node.0 });
            let (new, limits) = (&operation.object, &self.config);
            new.cells.len() > limits.values_max.max(object.cells.len())
                || new.size() > limits.object_bytes_max.max(object.size())
        };
        if is_full {
            operation.fail(Failure::KeyFull, io);
            self.operations.remove(&id);
            return None;
        }
        operation.begin(Phase::Store);
        operation.send(id, |_| true, io);
        Some(operation.object.clone())
    }

    pub(super) fn on_fetched(
        &mut self,
        from: NodeId,
        id: u64,
        object: &Object,
        floor: u64,
        io: &mut Io,
    ) {
        let Some(operation) = self.operations.get_mut(&id) else { return };
        let position = operation.targets.iter().position(|target| target.node == from);
        let Some(position) = position.filter(|_| operation.phase == Phase::Fetch) else { return };
        operation.object.join(object);
        operation.floor = operation.floor.max(floor);
        operation.targets[position].holds = Some(object.digest());
        operation.count(position);
        if !operation.has_quorum() {
            return;
        }
        if operation.request.action != Action::Get {
            if operation.conflicts == Conflicts::Strong {
                let time = operation.object.time().max(operation.floor) + 1;
                operation.write_cells(Stamp { time, node: self.config.node.0 });
            } else {
                operation.object.siblings.clear();
            }
        } else if !operation.writes_back {
            let session = operation.request.context.as_ref();
            if session.is_none_or(|token| token.is_satisfied_by(&operation.object)) {
                operation.succeed(io);
                self.read_repair(id, io);
            }
            return;
        }
        operation.begin(Phase::Store);
        let digest = Some(operation.object.digest());
        for position in 0..operation.targets.len() {
            if operation.targets[position].holds == digest {
                operation.count(position);
            }
        }
        if operation.has_quorum() || operation.object.is_empty() {
            operation.succeed(io);
            self.operations.remove(&id);
        } else {
            operation.send(id, |_| true, io);
        }
    }

    /// Sends the join of all replies so far to the owners whose reply was stale.
    fn read_repair(&mut self, id: u64, io: &mut Io) {
        let Some(operation) = self.operations.get_mut(&id) else { return };
        let digest = operation.object.digest();
        for target in operation.targets.iter_mut().filter(|it| it.hint_for.is_none()) {
            if target.holds.is_some_and(|held| held != digest) {
                target.holds = Some(digest);
                let (key, object) = (operation.request.key.clone(), operation.object.clone());
                io.send(target.node, Message::Store { id: 0, key, hint_for: None, object });
            }
        }
        self.close_if_complete(id, io);
    }

    pub(super) fn on_stored(&mut self, from: NodeId, id: u64, io: &mut Io) {
        let Some(operation) = self.operations.get_mut(&id) else { return };
        let position = operation.targets.iter().position(|target| target.node == from);
        let Some(position) = position.filter(|_| operation.phase == Phase::Store) else { return };
        operation.count(position);
        if operation.has_quorum() {
            operation.succeed(io);
            self.close_if_complete(id, io);
        }
    }

    /// Closes an answered operation once no further reply is expected.
    fn close_if_complete(&mut self, id: u64, io: &mut Io) {
        let is_settled = |target: &Target| target.replied || self.suspects(target.node);
        if self.operations.get(&id).is_some_and(|it| it.targets.iter().all(is_settled))
            && let Some(operation) = self.operations.remove(&id)
        {
            self.leave_hints(&operation, io);
        }
    }

    /// Stores a local hint for each owner that has not acknowledged a write, unless a fallback node
    /// has acknowledged it in the owner's place.
    fn leave_hints(&self, operation: &Operation, io: &mut Io) {
        if operation.phase != Phase::Store || !operation.hints {
            return;
        }

        for owner in operation.targets.iter().filter(|it| it.hint_for.is_none()) {
            if owner.node != self.config.node && !operation.is_covered(owner.node) {
                io.send(self.config.node, operation.message(0, Some(owner.node)));
            }
        }
    }

    pub(super) fn retry_operations(&mut self, io: &mut Io) {
        for (id, mut operation) in core::mem::take(&mut self.operations) {
            operation.age += 1;
            let (age, first) = (operation.age, self.config.retry_ticks.max(1));
            if operation.number.is_none() {
                if age >= self.config.linger_ticks {
                    self.leave_hints(&operation, io);
                    continue;
                }
            } else if age >= self.config.timeout_ticks {
                operation.time_out(io);
                continue;
            } else if age % first == 0 && (age / first).is_power_of_two() {
                self.add_fallbacks(&mut operation, |_| true);
                if operation.phase == Phase::Fetch && operation.has_quorum() {
                    operation.begin(Phase::Fetch); // The replicas may have caught up with the session.
                }
                self.ask(id, &mut operation, io);
            }
            self.operations.insert(id, operation);
        }
    }

    /// Repeats each open phase in a new epoch. Replies from the old epoch no longer count.
    pub(super) fn restart_operations(&mut self, io: &mut Io) {
        for (id, mut operation) in core::mem::take(&mut self.operations) {
            if self.is_given_up() {
                // Do not restart the operation. The node may have been paused, and the operation
                // may carry a value that was deleted long ago.
                operation.time_out(io);
            } else if operation.number.is_some() {
                operation.attempts = 0;
                self.start(id, operation, io);
            }
        }
    }

    /// Resends the open phases to a node that dropped them because it had an older layout.
    pub(super) fn resend_to(&self, node: NodeId, io: &mut Io) {
        for (id, operation) in self.operations.iter().filter(|it| it.1.phase != Phase::Prepare) {
            operation.send(*id, |target| target.node == node, io);
        }
    }
}
