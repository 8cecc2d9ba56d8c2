//! Tests that worlds are independent of Raft, by exploring a different state machine.
//!
//! Two nodes mirror one cell. The node that receives a request writes the value, sends a copy to
//! the other node, and answers the client once that node has acknowledged the copy. *Careful* nodes
//! send the copy and the acknowledgment only after their write is durable. *Hasty* nodes do not
//! wait, so a crash can lose an acknowledged value.

use ringleader_core::ids::{IoNumber, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_engine::check::{Listed, Options, Report, Verdict};
use ringleader_world::node::{Fsync, Node, NodeEvent, Outbox};
use ringleader_world::protocol::{Bounded, Kind, Property, Protocol, always};
use ringleader_world::{Bounds, WorldSpec};

/// One of the two nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Mirror {
    config: MirrorConfig,
    cell: Option<u8>,
    asked: Option<RequestId>,
    issued: IoNumber,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct MirrorConfig {
    id: ReplicaId,
    hasty: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Said {
    Copy(u8),
    Held(u8),
}

impl Mirror {
    fn write(&mut self, value: u8, effects: &mut Effects<Self>) -> IoNumber {
        self.cell = Some(value);
        self.issued.0 += 1;
        effects.push(Effect::Write { io: self.issued, write: value });
        if self.config.hasty { IoNumber::NONE } else { self.issued }
    }
}

impl Machine for Mirror {
    type Config = MirrorConfig;
    type Message = Said;
    type Request = u8;
    type Answer = u8;
    type Timer = ();
    type Write = u8;
    type Durable = Option<u8>;
    type Ask = ();
    type Told = ();

    fn fold(durable: &mut Option<u8>, write: &u8) {
        *durable = Some(*write);
    }

    fn recover(
        config: &MirrorConfig,
        disk: Recovered<Option<u8>>,
        _: Tick,
        _: &mut Effects<Self>,
    ) -> Self {
        let issued = IoNumber::NONE;
        Self { config: config.clone(), cell: disk.durable, asked: None, issued }
    }

    fn step(&mut self, _: Tick, input: Input<Self>, effects: &mut Effects<Self>) {
        match input {
            Input::Request { id, request } => {
                self.asked = Some(id);
                let after = self.write(request, effects);
                let other = ReplicaId(1 - self.config.id.0);
                effects.send(other, Said::Copy(request), after);
            }
            Input::Receive { from, message: Said::Copy(value) } => {
                let after = self.write(value, effects);
                effects.send(from, Said::Held(value), after);
            }
            Input::Receive { message: Said::Held(answer), .. } => {
                if let Some(id) = self.asked.take() {
                    effects.push(Effect::Answer { id, answer, after: IoNumber::NONE });
                }
            }
            Input::Timer(()) | Input::Persisted(_) | Input::Told(()) => {}
        }
    }

    fn rebase(&mut self, _: Tick, io: IoNumber) {
        self.issued.0 -= io.0;
    }
}

/// The adapter for the two nodes. One client sends one request to either of them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Mirrors {
    /// Whether the adapter makes the mistake of putting a replica id in a state projection.
    names_in_outlines: bool,
    hasty: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Seen {
    asked: bool,
    answered: Option<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Happened {
    Asked,
    Answered(u8),
}

const VALUE: u8 = 7;

impl Bounded for Mirrors {
    fn describe_bounds(&self) -> String {
        "2 mirrors, 1 request".to_owned()
    }
}

impl Protocol for Mirrors {
    type Machine = Mirror;
    type Host = ();
    type Event = Happened;
    type Ghost = Seen;
    type View = ();
    type Outline = Option<ReplicaId>;

    fn nodes(&self) -> u8 {
        2
    }
    fn config(&self, id: ReplicaId) -> MirrorConfig {
        MirrorConfig { id, hasty: self.hasty }
    }
    fn initial_ghost(&self) -> Seen {
        Seen::default()
    }
    fn on_answer(&self, _: RequestId, answer: u8, out: &mut Outbox<Self>) {
        out.events.push(Happened::Answered(answer));
    }
    fn remember(&self, ghost: &mut Seen, _: ReplicaId, event: &Happened) {
        match event {
            Happened::Asked => ghost.asked = true,
            Happened::Answered(value) => ghost.answered = Some(*value),
        }
    }
    fn requests(&self, ghost: &Seen, _: &Node<Self>) -> Vec<(RequestId, u8)> {
        if ghost.asked { Vec::new() } else { vec![(RequestId(1), VALUE)] }
    }
    fn invoked(&self, _: RequestId, _: &u8) -> Vec<Happened> {
        vec![Happened::Asked]
    }
    fn view(&self, _: &Node<Self>) {}
    fn outline(&self, (node, ()): (&Node<Self>, &())) -> Option<ReplicaId> {
        self.names_in_outlines.then_some(node.id)
    }
    fn rename(&self, node: &Node<Self>, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Node<Self> {
        let mut machine = node.machine.clone();
        machine.config.id = name(machine.config.id);
        node.renamed(machine, node.disk, node.pending.clone(), name)
    }
    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            always("an answered value is on both disks", |_, it| {
                let held = |value| it.nodes.iter().all(|node| node.disk == Some(value));
                it.ghost.answered.is_none_or(held)
            }),
            Property::of_outlines("an answer", Kind::Sometimes, |_, it| {
                it.ghost.answered.is_some()
            }),
        ]
    }
    fn describe_request(&self, request: &u8) -> String {
        format!("client: set {request}")
    }
    fn describe_node(&self, node: &Node<Self>) -> String {
        format!("cell {:?} disk {:?}", node.machine.cell, node.disk)
    }
}

fn check(hasty: bool) -> Report {
    explore(&Mirrors { names_in_outlines: false, hasty })
}

fn explore(mirrors: &Mirrors) -> Report {
    let fsync = Fsync::OwnStep { pending_max: 2 };
    let bounds = Bounds { crashes: 1, fsync, collect: true, symmetry: true };
    let spec =
        WorldSpec::new("mirrors", "", mirrors.clone(), bounds).unreachable(&["hear", "timer"]);
    spec.check(&Options::default(), &mut |_| ())
}

#[test]
fn careful_mirrors_keep_what_they_answered() {
    let report = check(false);
    assert!(matches!(report.verdict, Verdict::Holds), "{:?}", report.verdict);
}

/// A state projection must not mention a replica. Its verdict is shared by a whole class of states,
/// in which that id may denote a different replica.
#[test]
#[should_panic(expected = "an outline mentions a replica")]
fn names_in_outlines_are_refused() {
    explore(&Mirrors { names_in_outlines: true, hasty: false });
}

#[test]
fn hasty_mirrors_are_caught_on_the_shortest_way() {
    let Verdict::Violated { property, trace } = check(true).verdict else {
        panic!("the receipt did not wait for the disk, and nobody noticed");
    };
    assert_eq!(property, "an answered value is on both disks");
    // The shortest counterexample is the request, the copy and the acknowledgment, with nothing
    // durable yet.
    let told: Vec<_> = trace.steps.iter().map(|step| step.what.as_str()).collect();
    assert_eq!(told, ["client: set 7", "Copy(7)", "Held(7)"]);
}

/// Steps a node directly, to show that a careful node sends its acknowledgment only once the
/// corresponding write is durable.
#[test]
fn a_gated_send_leaves_with_its_write() {
    let mirrors = Mirrors { names_in_outlines: false, hasty: false };
    let fsync = Fsync::OwnStep { pending_max: 2 };
    let node = Node::start(&mirrors, ReplicaId(1));
    let copy = NodeEvent::Deliver { from: ReplicaId(0), message: Said::Copy(VALUE) };
    let (waiting, out) = node.after(&mirrors, &copy, fsync);
    assert_eq!((out.sends.len(), waiting.pending.len(), waiting.disk), (0, 1, None));
    let (durable, out) = waiting.after(&mirrors, &NodeEvent::Persist, fsync);
    assert_eq!(out.sends, [(ReplicaId(0), Said::Held(VALUE))]);
    assert_eq!(durable.disk, Some(VALUE));
    let (crashed, out) = waiting.after(&mirrors, &NodeEvent::Crash, fsync);
    assert_eq!((out.sends.len(), crashed.disk, crashed.machine.cell), (0, None, None));
}
