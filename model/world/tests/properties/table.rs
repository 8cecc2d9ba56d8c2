//! A machine whose rules are a table, so that one type serves for many small protocols.

use ringleader_core::ids::{IoNumber, ReplicaId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_world::Bounds;
use ringleader_world::clock::Clocks;
use ringleader_world::node::{Fsync, Node, Outbox};
use ringleader_world::protocol::{Bounded, Concern, Property, Protocol};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The event to which a node reacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Cause {
    Start,
    Message(u8),
    Timer,
    Told,
}

/// One part of a node's reaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Deed {
    Become(u8),
    Write(u8),
    /// Sends a message to the node at the given offset from this one. If the flag is set, the send
    /// waits for the latest write.
    Send(u8, u8, bool),
    SendTo(u8),
    /// Sends a message to the next node that waits for I/O number 1, regardless of when that write
    /// was issued.
    SendAfterFirstWrite,
    Arm,
    Ask,
    Halt,
    Panic,
    /// Stores the current time. If the flag is set, it goes into the field that `rebase` adjusts.
    Remember(bool),
    /// Sets a flag that `tidy` erases.
    Note,
    BecomeIfNoted(u8),
}

/// The reactions by node, state and cause. When a node starts, its state is read from its disk.
pub(crate) type Rules = BTreeMap<(u8, u8, Cause), Vec<Deed>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Table {
    pub(crate) nodes: u8,
    pub(crate) rules: Arc<Rules>,
    pub(crate) clocks: Clocks,
    /// A message that the world is told to forget although it may still have an effect.
    pub(crate) forgets_wrongly: Option<u8>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Follower {
    table: Table,
    id: u8,
    pub(crate) state: u8,
    written: IoNumber,
    /// A time that `rebase` wrongly leaves unchanged, and a time that it adjusts.
    times: [Tick; 2],
    is_noted: bool,
}

impl std::fmt::Debug for Follower {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Follower {{ state: {}, times: {:?} }}", self.state, self.times)
    }
}

impl Follower {
    fn react(&mut self, cause: Cause, now: Tick, out: &mut Effects<Self>) {
        let further = |places: u8| ReplicaId((self.id + places) % self.table.nodes);
        for &deed in self.table.rules.get(&(self.id, self.state, cause)).into_iter().flatten() {
            match deed {
                Deed::Become(state) => self.state = state,
                Deed::Note => self.is_noted = true,
                Deed::BecomeIfNoted(state) => {
                    self.state = if self.is_noted { state } else { self.state }
                }
                Deed::Write(write) => {
                    self.written.0 += 1;
                    out.push(Effect::Write { io: self.written, write });
                }
                Deed::Send(places, message, waits) => {
                    out.send(
                        further(places),
                        message,
                        if waits { self.written } else { IoNumber::NONE },
                    );
                }
                Deed::SendTo(to) => out.send(ReplicaId(to), 0, IoNumber::NONE),
                Deed::SendAfterFirstWrite => out.send(further(1), 0, IoNumber(1)),
                Deed::Arm => out.push(Effect::Arm { timer: (), delay: Tick(1), jitter: Tick(0) }),
                Deed::Ask => out.push(Effect::Ask(())),
                Deed::Halt => out.push(Effect::Halt { invariant: "HALTS" }),
                Deed::Panic => panic!("the table says so"),
                Deed::Remember(is_moved) => self.times[usize::from(is_moved)] = Tick(now.0 + 2),
            }
        }
    }
}

impl Machine for Follower {
    type Config = (Table, u8);
    type Message = u8;
    type Request = ();
    type Answer = ();
    type Timer = ();
    type Write = u8;
    type Durable = u8;
    type Ask = ();
    type Told = ();

    fn fold(disk: &mut u8, write: &u8) {
        *disk = *write;
    }

    fn recover(
        (table, id): &(Table, u8),
        disk: Recovered<u8>,
        now: Tick,
        out: &mut Effects<Self>,
    ) -> Self {
        let (table, written, times) = (table.clone(), IoNumber::NONE, [Tick(0); 2]);
        let mut machine =
            Self { table, id: *id, state: disk.durable, written, times, is_noted: false };
        machine.react(Cause::Start, now, out);
        machine
    }

    fn step(&mut self, now: Tick, input: Input<Self>, out: &mut Effects<Self>) {
        match input {
            Input::Receive { message, .. } => self.react(Cause::Message(message), now, out),
            Input::Timer(()) => self.react(Cause::Timer, now, out),
            Input::Told(()) => self.react(Cause::Told, now, out),
            Input::Request { .. } | Input::Persisted(_) => {}
        }
    }

    fn rebase(&mut self, now: Tick, io: IoNumber) {
        self.written.0 = self.written.0.saturating_sub(io.0);
        self.times[1].0 = self.times[1].0.saturating_sub(now.0);
    }
}

impl Protocol for Table {
    type Machine = Follower;
    type Host = ();
    type Event = ();
    /// Whether any machine has made a request to its host.
    type Ghost = bool;
    type View = ();
    type Outline = ();

    fn nodes(&self) -> u8 {
        self.nodes
    }

    fn config(&self, id: ReplicaId) -> (Self, u8) {
        (self.clone(), id.0)
    }

    fn initial_ghost(&self) -> bool {
        false
    }

    fn view(&self, _: &Node<Self>) {}

    fn properties(&self) -> Vec<Property<Self>> {
        Vec::new()
    }

    fn clocks(&self) -> Clocks {
        self.clocks
    }

    fn on_ask(&self, _: &mut Node<Self>, (): (), out: &mut Outbox<Self>) {
        out.tell.push_back(());
        out.events.push(());
    }

    fn remember(&self, was_asked: &mut bool, _: ReplicaId, (): &()) {
        *was_asked = true;
    }

    /// A message is obsolete if its receiver cannot reach any state that reacts to it. If a crash
    /// may follow, every state counts as reachable.
    fn concerns(
        &self,
        _: ReplicaId,
        message: &u8,
        (to, ()): (&Node<Self>, &()),
        may_crash: bool,
    ) -> Concern {
        let own =
            || self.rules.iter().filter(|((id, ..), deeds)| *id == to.id.0 && !deeds.is_empty());
        let mut reachable = vec![to.machine.state];
        for _ in own() {
            let deeds = own().filter(|it| reachable.contains(&it.0.1)).flat_map(|it| it.1);
            let next = deeds
                .filter_map(|it| if let Deed::Become(state) = it { Some(*state) } else { None });
            let new: Vec<_> = next.filter(|it| !reachable.contains(it)).collect();
            reachable.extend(new);
        }
        let acts = own().any(|((_, state, cause), _)| {
            *cause == Cause::Message(*message) && (may_crash || reachable.contains(state))
        });
        Concern::acts_or_spent(acts && self.forgets_wrongly != Some(*message))
    }

    fn tidy(&self, node: &mut Node<Self>) {
        node.machine.is_noted = false;
    }

    fn forgets_waiting(&self) -> bool {
        true
    }

    fn rename(&self, node: &Node<Self>, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Node<Self> {
        let machine = Follower { id: name(node.id).0, ..node.machine.clone() };
        node.renamed(machine, node.disk, node.pending.clone(), name)
    }
}

impl Bounded for Table {
    fn describe_bounds(&self) -> String {
        format!("{} nodes", self.nodes)
    }
}

pub(crate) const CALM: Bounds =
    Bounds { crashes: 0, fsync: Fsync::Immediate, collect: false, symmetry: false };
/// The kinds of steps and the coverage mark that a table's check need not reach.
pub(crate) const OPTIONAL: [&str; 7] =
    ["deliver", "persist", "crash", "timer", "request", "time", "a crash lost a write on its way"];
