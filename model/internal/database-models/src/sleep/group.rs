//! The model of one group on three nodes, each with the real [`Sleep`]. The group starts asleep,
//! with node 0 as its leader.
//!
//! A timer fires only in states where it could fire in real time. Otherwise a timer that fired
//! early could lead out of a trap, and so hide it.

use crate::cluster::{self, Bounded, Cluster, Kind, Letter, Raft, Shared, State, World};
use ringleader_core::group::{Config, Durable, Group, Message, Request, Timer};
use ringleader_core::ids::{LogIndex, ReplicaId, RequestId, Term};
use ringleader_core::machine::{Effect, Input};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::sleep::{self, Local, Notice, Output, Sleep};
use ringleader_protocols::host::{GroupId, NodeId, PeerList};
use stateright::Property;

const GROUP: GroupId = GroupId(0);
const NODES: [u8; 3] = [0, 1, 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Restart,
    RestartFollower,
    /// The replica stops permanently, but its node keeps running.
    Halt,
    /// The node is cut off from the network, and may or may not return.
    Isolate,
    /// The node misses the beats of the next node, until it regards that node as silent.
    MissBeats,
}

#[derive(Clone, Copy)]
pub(super) struct Sleepers {
    /// Whether node 2 holds a log replica.
    pub(super) has_log_replica: bool,
    pub(super) faults: &'static [Fault],
    /// The possible requests, of which a run has at most one.
    pub(super) requests: &'static [Request<()>],
    /// The maximum number of resignations that a beat lists.
    pub(super) listed: usize,
}

#[derive(Clone, Debug, Hash)]
struct Node {
    raft: Shared<Raft<()>>,
    sleep: Shared<Sleep>,
    /// Whether the host is suppressing the replica's timers. Only [`Output`]s change this flag.
    is_paused: bool,
    is_halted: bool,
    starts: u64,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Nodes {
    all: [Node; 3],
    has_had_request: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Packet {
    Raft(Message<()>),
    Notice(Notice),
}

#[derive(Clone, Debug)]
pub(super) enum Event {
    /// A heartbeat interval passes, and the beats of the connected nodes arrive.
    Tick,
    Timer(Timer),
    Request(Request<()>),
    Fault(Fault),
    Reconnect,
}

impl Node {
    fn leads(&self) -> bool {
        self.raft.group.is_leader() && !self.is_halted
    }
}

/// Returns the nodes that are connected and whose replicas are running.
fn working(state: &State<Sleepers>) -> impl Iterator<Item = &Node> + Clone {
    let all = NODES.into_iter().zip(&state.nodes.all);
    all.filter(|(id, node)| state.network.is_connected(*id) && !node.is_halted).map(|it| it.1)
}

/// Returns whether this node receives heartbeats from some leader.
fn hears_heartbeats(state: &State<Sleepers>, id: u8) -> bool {
    state.network.is_connected(id) && working(state).any(|it| it.leads() && !it.is_paused)
}

/// Returns whether the goal of `PROGRESS-6` is reached: a working node leads, and all working nodes
/// have committed its whole log.
pub(super) fn is_led(state: &State<Sleepers>) -> bool {
    working(state).filter(|it| it.leads()).any(|leader| {
        let (term, last) = (leader.raft.group.term(), leader.raft.group.log().last());
        working(state).all(|it| it.raft.group.term() == term && it.raft.group.commit() == last)
    })
}

/// Returns whether the goal of `SLEEP-1` is reached: every working replica is up to date and
/// asleep. There are two exceptions. A group with a halted replica may stay awake, because that
/// replica answers no sleep notice. A log replica may stay awake too, because it starts no
/// election, and so a sleeping leader never learns that it is awake.
pub(super) fn is_at_rest(state: &State<Sleepers>) -> bool {
    let Some(leader) = working(state).find(|it| it.leads()) else { return false };
    let (term, last) = (leader.raft.group.term(), leader.raft.group.log().last());
    let may_stay_awake = state.nodes.all.iter().any(|it| it.is_halted);
    working(state).all(|node| {
        let group = &node.raft.group;
        let rests = node.is_paused || may_stay_awake || group.is_log_replica();
        group.term() == term && group.releasable() == last && rests
    })
}

impl Sleepers {
    fn config(self, id: u8) -> Config {
        let log_replicas: ReplicaSet =
            self.has_log_replica.then_some(ReplicaId(2)).into_iter().collect();
        Config { log_replicas, ..cluster::config(id) }
    }

    fn boot(self, id: u8, disk: Durable<()>, starts: u64) -> Node {
        let mut limits = sleep::Config::of(&self.config(id));
        (limits.silence_ticks, limits.idle_heartbeats, limits.attempts) = (1, 1, 1);
        limits.resignations_listed = self.listed;
        let raft = Raft::recover(&self.config(id), disk, LogIndex::ZERO);
        Node {
            raft: raft.into(),
            sleep: Sleep::new(limits, starts).into(),
            is_paused: false,
            is_halted: false,
            starts,
        }
    }

    /// Calls the node's [`Sleep`], and carries out its outputs.
    fn consult<T>(
        state: &mut State<Self>,
        id: u8,
        call: impl FnOnce(&mut Sleep, &Local<'_, ()>, &mut Vec<Output>) -> T,
    ) -> T {
        let (node, peer_list) = (&mut state.nodes.all[usize::from(id)], PeerList::default());
        let mut outputs = Vec::new();
        let result =
            call(&mut node.sleep, &Local::new(GROUP, &node.raft.group, &peer_list), &mut outputs);
        for output in outputs {
            match output {
                Output::Send(to, _, notice) => {
                    let to = to.configured().expect("one of three nodes").0;
                    state.network.send(id, to, Packet::Notice(notice));
                }
                Output::Pause(_) => node.is_paused = true,
                Output::Resume(_) | Output::ResumeOverdue(_) => node.is_paused = false,
            }
        }
        result
    }

    fn step(state: &mut State<Self>, id: u8, input: Input<Group<()>>) {
        let node = &mut state.nodes.all[usize::from(id)];
        let led = node.leads();
        let effects = node.raft.step(input);
        if led && !node.leads() {
            node.sleep.on_resigned(GROUP);
        }
        for effect in effects {
            if let Effect::Send { to, message, .. } = effect {
                state.network.send(id, to.0, Packet::Raft(message));
            }
        }
    }

    fn tick(state: &mut State<Self>, id: u8, missed: Option<u8>) {
        Self::consult(state, id, |sleep, _, out| sleep.tick(out));
        for from in NODES {
            if from != id && Some(from) != missed && state.network.links(from, id) {
                let beat = state.nodes.all[usize::from(from)].sleep.beat().clone();
                state.nodes.all[usize::from(id)].sleep.on_beat(NodeId(from.into()), &beat);
            }
        }
    }

    fn fire(state: &mut State<Self>, id: u8, timer: Timer) {
        if timer == Timer::Election {
            for other in NODES {
                if !hears_heartbeats(state, other) {
                    state.nodes.all[usize::from(other)].raft.forget_leader();
                }
            }
            state.nodes.all[usize::from(id)].raft.group.reset_polls();
        }
        if timer != Timer::Heartbeat || Self::consult(state, id, Sleep::on_heartbeat) {
            Self::step(state, id, Input::Timer(timer));
        }
    }

    fn timers(state: &State<Self>, id: u8) -> Vec<Timer> {
        let node = &state.nodes.all[usize::from(id)];
        if node.is_paused || node.is_halted {
            return Vec::new();
        }
        let armed = [
            (Timer::Heartbeat, node.leads()),
            (Timer::Quorum, node.leads() && !state.network.is_connected(id)),
            (Timer::Transfer, node.raft.group.gives_way_to().is_some()),
            (Timer::Election, !node.leads() && !hears_heartbeats(state, id)),
        ];
        armed.into_iter().filter(|it| it.1).map(|it| it.0).collect()
    }

    fn faults(self, state: &State<Self>, id: u8) -> impl Iterator<Item = Fault> {
        let node = &state.nodes.all[usize::from(id)];
        let is_whole = working(state).count() == NODES.len();
        self.faults.iter().copied().filter(move |fault| match fault {
            Fault::Restart | Fault::MissBeats => !node.is_halted,
            Fault::RestartFollower => !node.leads(),
            Fault::Halt | Fault::Isolate => is_whole,
        })
    }
}

impl Cluster for Sleepers {
    type Nodes = Nodes;
    type Packet = Packet;
    type Event = Event;

    fn start(&self) -> State<Self> {
        let all = NODES.map(|id| self.boot(id, Durable::default(), 0));
        let mut state = World::new(Nodes { all, has_had_request: false });
        for id in NODES {
            self.play(&mut state, id, Event::Tick);
        }
        for timer in [Timer::Election, Timer::Heartbeat, Timer::Heartbeat] {
            self.play(&mut state, 0, Event::Timer(timer));
        }
        state
    }

    fn events(&self, state: &State<Self>) -> Vec<(Kind, u8, Event)> {
        let mut events = Vec::new();
        for (id, node) in NODES.into_iter().zip(&state.nodes.all) {
            events.push((Kind::Fair, id, Event::Tick));
            let timers = Self::timers(state, id).into_iter();
            events.extend(timers.map(|timer| (Kind::Fair, id, Event::Timer(timer))));
            events.extend(self.faults(state, id).map(|it| (Kind::Fault, id, Event::Fault(it))));
            if !state.network.is_connected(id) {
                events.push((Kind::Optional, id, Event::Reconnect));
            }
            if node.leads() && !state.nodes.has_had_request {
                let requests = self.requests.iter().cloned();
                events.extend(requests.map(|it| (Kind::Optional, id, Event::Request(it))));
            }
        }
        events
    }

    fn happen(&self, state: &mut State<Self>, id: u8, event: Event) {
        let node = &mut state.nodes.all[usize::from(id)];
        match event {
            Event::Tick => Self::tick(state, id, None),
            Event::Fault(Fault::MissBeats) => {
                (0..2).for_each(|_| Self::tick(state, id, Some((id + 1) % 3)));
            }
            Event::Timer(timer) => Self::fire(state, id, timer),
            Event::Request(request) => {
                state.nodes.has_had_request = true;
                Self::consult(state, id, Sleep::on_request);
                Self::step(state, id, Input::Request { id: RequestId(0), request });
            }
            Event::Fault(Fault::Restart | Fault::RestartFollower) => {
                *node = self.boot(id, Durable::clone(&node.raft.disk), node.starts + 1);
            }
            Event::Fault(Fault::Halt) => {
                node.is_halted = true;
                node.sleep.on_resigned(GROUP);
            }
            Event::Fault(Fault::Isolate) => state.network.isolated = Some(id),
            Event::Reconnect => state.network.isolated = None,
        }
    }

    fn receive(&self, state: &mut State<Self>, Letter { from, to, packet }: Letter<Packet>) {
        let (sender, node) = (NodeId(from.into()), &state.nodes.all[usize::from(to)]);
        if node.is_halted {
            return;
        }
        match packet {
            Packet::Raft(message) => {
                if Self::consult(state, to, |it, local, out| {
                    it.on_message(local, sender, &message, out)
                }) {
                    Self::step(state, to, Input::Receive { from: ReplicaId(from), message });
                }
            }
            Packet::Notice(notice) => {
                let (applied, was_paused) = (node.raft.group.releasable(), node.is_paused);
                Self::consult(state, to, |sleep, local, out| {
                    sleep.on_notice(local, applied, (sender, notice), out);
                });
                if let Notice::Sleep(end, _) = notice {
                    let fell_asleep = !was_paused && state.nodes.all[usize::from(to)].is_paused;
                    state.require("SLEEP-2", !fell_asleep || applied == end.index);
                }
            }
        }
    }

    fn properties(&self) -> Vec<Property<Bounded<Self>>> {
        type Of = Property<Bounded<Sleepers>>;
        fn latest_term(state: &State<Sleepers>) -> Term {
            state.nodes.all.iter().map(|it| it.raft.group.term()).max().unwrap_or_default()
        }
        let mut properties = vec![
            Of::always("SLEEP-2", |_, state| state.upholds("SLEEP-2")),
            Of::always("ELECTION-1", |_, state| {
                state.nodes.all.iter().all(|it| !it.raft.group.is_halted())
            }),
            Of::sometimes("all sleep after a request", |_, state| {
                state.nodes.has_had_request && state.nodes.all.iter().all(|it| it.is_paused)
            }),
        ];
        if self.faults == [Fault::RestartFollower] {
            properties.push(Of::always("SLEEP-3", |_, state| latest_term(state) == Term(1)));
        }
        if self.faults.contains(&Fault::Isolate) {
            properties.push(Of::sometimes("a new leader is elected", |_, state| {
                state.network.isolated == Some(0) && latest_term(state) > Term(1)
            }));
        }
        properties
    }
}
