//! Models of one Raft group with all of the server's options at once: every replica runs
//! [`Config::new`], with the lease that an operator may choose.
//!
//! Those options are the leader's no-op, pipelining, trimming and snapshots, pre-vote, check-quorum
//! and leases. The other Raft models explore every schedule, but with only a few of the options.
//! These models instead bound the number of deviations, as described in the module `cluster`.
//!
//! Time jumps from one deadline to the next, where a deadline is the end of a lease, a promise or a
//! pre-vote window. The first leader's clock is 10 % slow and the other clocks are 10 % fast, which
//! is the drift that the defaults allow. Timers may fire regardless of their delays. A log sync is
//! modeled as a packet from a node to itself, so it can be late, and a crash can precede it.

mod observed;

pub use observed::{Observed, Position, Step};

use crate::cluster::{self, Bound, Bounded, Cluster, Kind, Letter, Shared, World};
use observed::Journal;
use ringleader_core::group::invariant::{self, Committed};
use ringleader_core::group::script::{Cause, Turn};
use ringleader_core::group::{
    Ask, Change, Config, Durable, Group, Lease, Message, Payload, Request, Timer, Told,
};
use ringleader_core::ids::{IoNumber, LogIndex, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::{Spec, Tier};
use stateright::Property;
use std::collections::VecDeque;

/// The number of ticks that each node's clock counts in ten ticks of true time.
const RATES: [u64; 3] = [9, 11, 11];
/// A time beyond every deadline, in units of ten true ticks.
const HORIZON: u64 = 1 << 20;
/// The number of confirmation rounds that a leader may start by heartbeat in one term. It may start
/// more only to offer a snapshot.
const ROUNDS_MAX: u64 = 1;
const TERMS_MAX: u64 = 2;

type State = cluster::State<Production>;

/// A command, represented by the id of its request.
type Command = u64;

/// The id of the request for a membership change, which has no command.
const CHANGE: u64 = 3;

struct Production {
    /// The requests that the hosts make of the group. Each may come at any moment, but they come in
    /// this order.
    script: &'static [Event],
    /// Whether the states keep a [`Journal`].
    is_observed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Packet {
    Raft(Message<Command>),
    Synced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Timer(Timer),
    TimePasses,
    /// Two pipelined writes: the second does not wait for the first.
    Writes,
    Read,
    /// The leader is asked to remove itself.
    Leave,
    /// Every replica makes its state durable.
    Checkpoint,
    GivesUpOn(u8),
    Crash,
    CutOff,
    Reconnect,
}

#[derive(Clone, Debug, Hash)]
struct Node {
    group: Group<Command>,
    /// The state that would survive a crash. `written` is the state that a sync would make durable.
    disk: Shared<Durable<Command>>,
    written: Shared<Durable<Command>>,
    /// The number of the last write. `held` has the messages that are waiting for that write.
    issued: IoNumber,
    held: Vec<(ReplicaId, Message<Command>)>,
    /// The index of the last applied entry, which stands for the whole state of the state machine.
    applied: LogIndex,
    checkpointed: LogIndex,
    /// The requests that are waiting for an entry to be applied. A read has no command.
    awaiting: Vec<(LogIndex, Option<Command>)>,
}

/// A situation that the model must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Mark {
    LeaseRead,
    LostWrite,
    Installed,
}

#[derive(Clone, Debug, Hash)]
struct Nodes {
    all: [Shared<Node>; 3],
    cut_off: Option<u8>,
    committed: Vec<Committed<Command>>,
    /// The index of the last entry whose client has been answered.
    answered: LogIndex,
    /// The value that `answered` had when the read began.
    read_after: Option<LogIndex>,
    /// The number of events of the script that have happened.
    position: usize,
    /// The situation that the last step reached, if any.
    shown: Option<Mark>,
    journal: Journal,
}

fn config(node: u8) -> Config {
    let mut config = Config::new(ReplicaId(node), ReplicaSet::first(3));
    config.timing.lease = Some(Lease::USUAL);
    config
}

impl Node {
    fn recover(node: u8, disk: Shared<Durable<Command>>, checkpointed: LogIndex) -> Self {
        let recovered = Recovered { durable: Durable::clone(&disk), checkpointed, wiped: false };
        let mut effects = Effects::new();
        let mut group = Group::recover(&config(node), recovered, Tick(0), &mut effects);
        // Recovery needs no work from the host, because this model syncs a snapshot's log record
        // and installs the snapshot in a single step.
        assert!(!effects.drain().any(|it| matches!(it, Effect::Ask(_))), "nothing is half done");
        group.reset_polls();
        Self {
            group,
            written: disk.clone(),
            disk,
            issued: IoNumber::NONE,
            held: Vec::new(),
            applied: checkpointed,
            checkpointed,
            awaiting: Vec::new(),
        }
    }

    /// Carries out a request from the replica to its host. Returns the host's reports, and adds any
    /// messages to `sent`.
    fn serve(
        &mut self,
        ask: &Ask<Command>,
        sent: &mut Vec<(ReplicaId, Message<Command>)>,
    ) -> Vec<Told> {
        match *ask {
            Ask::Apply { upto } => {
                self.applied = upto;
                return vec![Told::Applied(upto)];
            }
            Ask::AnswerFrom { id: RequestId(CHANGE), .. } => {}
            Ask::AnswerFrom { id, index } => self.awaiting.push((index, Some(id.0))),
            Ask::ReadReady { index, .. } => self.awaiting.push((index, None)),
            Ask::SendRange { to, term, prev, last, commit } => {
                let log = &self.written.log;
                if [prev, last].iter().all(|end| log.term_at(end.index) == Some(end.term)) {
                    let entries = log.entries_after(prev.index, last.index.0 - prev.index.0);
                    sent.push((to, Message::Append { term, prev, entries, commit }));
                }
            }
            Ask::SendSnapshot { to, mark, .. } if mark.end.index != self.checkpointed => {
                return vec![Told::Gone(to)];
            }
            Ask::SendSnapshot { to, term, mark, part } => {
                let content = Vec::new();
                sent.push((to, Message::SnapshotPart { term, mark, part, last: true, content }));
            }
            Ask::Stage { mark, .. } => return vec![Told::Staged(mark)],
            Ask::Install { mark } => {
                (self.applied, self.checkpointed) = (mark.end.index, mark.end.index);
                return vec![Told::Installed(self.applied), Told::Checkpointed(self.applied)];
            }
            Ask::SendPulled { .. } => unreachable!("the group has no log replica"),
        }
        Vec::new()
    }

    /// Returns whether the lease, the promise and the pre-vote window are each still in force after
    /// `time` units of true time.
    fn deadlines(&self, rate: u64, time: u64) -> [bool; 3] {
        let (group, now) = (&self.group, Tick(rate * time));
        [group.holds_lease(now), group.is_bound(now), group.hears_leader(now)]
    }
}

impl Nodes {
    fn groups(&self) -> impl Iterator<Item = &Group<Command>> + Clone {
        self.all.iter().map(|node| &node.group)
    }

    /// Returns whether some deadline passes within `time` units of true time.
    fn expires_within(&self, time: u64) -> bool {
        let mut clocks = self.all.iter().zip(RATES);
        clocks.any(|(node, rate)| node.deadlines(rate, time) != node.deadlines(rate, 0))
    }

    fn pass_time(&mut self) {
        let (mut early, mut late) = (0, HORIZON);
        while late - early > 1 {
            let middle = u64::midpoint(early, late);
            if self.expires_within(middle) { late = middle } else { early = middle }
        }
        for (node, rate) in self.all.iter_mut().zip(RATES) {
            node.group.rebase(Tick(rate * late), IoNumber::NONE);
            self.journal.note(|| Turn::new(Cause::Time, &node.group, Tick(0)));
        }
    }
}

fn send(state: &mut State, from: u8, to: ReplicaId, message: Message<Command>) {
    let disk = &state.nodes.all[usize::from(from)].disk;
    state.require("ELECTION-2", invariant::promise_is_durable(disk, to, &message));
    state.nodes.journal.note_message(to, &message);
    if state.nodes.cut_off.is_none_or(|node| node != from && node != to.0) {
        state.network.send(from, to.0, Packet::Raft(message));
    }
}

/// Steps a replica with an input, and carries out all resulting effects on its node.
fn step(state: &mut State, at: u8, input: Input<Group<Command>>) {
    let durable = if let Input::Persisted(io) = input { io } else { IoNumber::NONE };
    let mut observed = state.nodes.journal.is_kept().then(|| (input.clone(), Vec::new()));
    let (mut inputs, mut sent, mut has_halted) = (VecDeque::from([input]), Vec::new(), false);
    let node = &mut *state.nodes.all[usize::from(at)];
    if durable != IoNumber::NONE {
        node.disk = node.written.clone();
        sent = std::mem::take(&mut node.held);
    }
    let (was_synced, mut effects) = (node.issued == durable, Effects::new());
    while let Some(input) = inputs.pop_front() {
        node.group.step(Tick(0), input, &mut effects);
        if let Some((_, all)) = &mut observed {
            all.extend_from_slice(effects.as_slice());
        }
        for effect in effects.drain() {
            match effect {
                Effect::Write { io, write } => {
                    Group::fold(&mut node.written, &write);
                    node.issued = io;
                }
                Effect::Send { to, message, after } if after > durable => {
                    // Hold each message only once, because timers repeat the same messages
                    // endlessly while a sync is late.
                    if !node.held.contains(&(to, message.clone())) {
                        node.held.push((to, message));
                    }
                }
                Effect::Send { to, message, .. } => sent.push((to, message)),
                Effect::Ask(ask) => {
                    if matches!(ask, Ask::Install { .. }) {
                        state.nodes.shown = Some(Mark::Installed);
                    }
                    inputs.extend(node.serve(&ask, &mut sent).into_iter().map(Input::Told));
                }
                Effect::Halt { .. } => has_halted = true,
                Effect::Answer { .. } | Effect::Arm { .. } | Effect::Disarm { .. } => {}
            }
        }
    }
    node.group.rebase(Tick(0), durable);
    node.issued.0 -= durable.0;
    if let Some((input, effects)) = observed {
        state.nodes.journal.note_step(input, effects, &node.group);
    }
    if was_synced && node.issued != IoNumber::NONE {
        state.network.send(at, at, Packet::Synced);
    }
    state.require("COMMIT-3", !has_halted);
    for (to, message) in sent {
        send(state, at, to, message);
    }
    answer(state, at);
    judge(state, at);
}

/// Answers the requests whose entries are applied.
fn answer(state: &mut State, at: u8) {
    let node = &mut *state.nodes.all[usize::from(at)];
    let (applied, written) = (node.applied, node.written.clone());
    for (index, command) in node.awaiting.extract_if(.., |it| it.0 <= applied).collect::<Vec<_>>() {
        if let Some(command) = command {
            state.require(
                "COMMIT-3",
                written.log.payload(index) == Some(&Payload::Command(command)),
            );
            state.nodes.answered = state.nodes.answered.max(index);
        } else {
            state.require("READ-1", state.nodes.read_after <= Some(applied));
        }
    }
}

/// Checks the invariants after a step of one replica.
fn judge(state: &mut State, at: u8) {
    let Nodes { all, committed, .. } = &mut state.nodes;
    let Node { group, written, .. } = &*all[usize::from(at)];
    let new = (committed.len() as u64 + 1..=group.commit().0).map(LogIndex);
    let new = new.map_while(|index| written.log.entry(index));
    committed.extend(new.map(|entry| Committed { entry, in_term: group.term() }));
    let disk_of = |id: ReplicaId| &all[usize::from(id.0)].disk.log;
    let leaders = all.iter().filter(|node| node.group.is_leader());
    let is_complete = |it: &Shared<Node>| {
        invariant::leader_is_complete(committed, it.group.term(), &it.written.log)
    };
    let is_last =
        |it: &Shared<Node>| leaders.clone().all(|other| other.group.term() <= it.group.term());
    let checks = [
        ("ELECTION-1", invariant::no_term_is_led_twice(leaders.clone().map(|it| it.group.term()))),
        ("LOG-4", all.iter().all(|it| invariant::logs_match(&it.written.log, &written.log))),
        ("COMMIT-1", invariant::committed_are_durable(committed, ReplicaSet::first(3), disk_of)),
        ("COMMIT-2", leaders.clone().all(is_complete)),
        ("COMMIT-3", invariant::commits_agree(committed, group.commit(), &written.log)),
        ("APPLY-1", invariant::replica_is_sound(group).is_ok()),
        ("LEASE-1", leaders.clone().filter(|it| it.group.holds_lease(Tick(0))).all(is_last)),
    ];
    for (property, holds) in checks {
        state.require(property, holds);
    }
}

impl Cluster for Production {
    type Nodes = Nodes;
    type Packet = Packet;
    type Event = Event;

    fn start(&self) -> State {
        let new = |node| Node::recover(node, Durable::default().into(), LogIndex::ZERO).into();
        let mut state = World::new(Nodes {
            all: [0, 1, 2].map(new),
            cut_off: None,
            committed: Vec::new(),
            answered: LogIndex::ZERO,
            read_after: None,
            position: 0,
            shown: None,
            journal: Journal::new(self.is_observed),
        });
        while state.nodes.expires_within(HORIZON) {
            state.nodes.pass_time();
        }
        self.play(&mut state, 0, Event::Timer(Timer::Election));
        self.play(&mut state, 0, Event::Timer(Timer::Heartbeat));
        state
    }

    fn events(&self, State { nodes, .. }: &State) -> Vec<(Kind, u8, Event)> {
        let mut events = Vec::new();
        let mut allow = |kind, node, event, is_allowed: bool| {
            events.extend(is_allowed.then_some((kind, node, event)));
        };
        let may_elect = nodes.groups().all(|group| group.term().0 < TERMS_MAX);
        let (done, next) =
            (&self.script[..nodes.position], self.script.get(nodes.position).copied());
        let is_checkpointed = done.contains(&Event::Checkpoint);
        allow(Kind::Fair, 0, Event::TimePasses, nodes.expires_within(HORIZON));
        allow(Kind::Optional, 0, Event::Checkpoint, next == Some(Event::Checkpoint));
        for (at, group) in (0..).zip(nodes.groups()) {
            let is_cut_off = nodes.cut_off == Some(at);
            allow(Kind::Fault, at, Event::Crash, true);
            allow(Kind::Fault, at, Event::CutOff, nodes.cut_off.is_none());
            allow(Kind::Optional, at, Event::Reconnect, is_cut_off);
            if !group.is_leader() {
                allow(Kind::Fair, at, Event::Timer(Timer::Election), may_elect);
                continue;
            }
            // A leader offers a snapshot with a heartbeat, so allow more heartbeats while a peer
            // needs one.
            let needs_snapshot = |peer: &Group<Command>| {
                let is_trimmed = peer.log().last() < group.log().start().index;
                is_trimmed && nodes.cut_off.is_none() && group.rounds() < ROUNDS_MAX + 2
            };
            let may_beat = group.rounds() < ROUNDS_MAX
                || group.has_open_round()
                || nodes.groups().any(needs_snapshot);
            allow(Kind::Fair, at, Event::Timer(Timer::Heartbeat), may_beat);
            allow(Kind::Fair, at, Event::Timer(Timer::Quorum), is_cut_off);
            for request in [Event::Writes, Event::Read, Event::Leave] {
                allow(Kind::Optional, at, request, next == Some(request));
            }
            if let Some(peer) = nodes.cut_off.filter(|_| !is_cut_off && is_checkpointed) {
                allow(Kind::Optional, at, Event::GivesUpOn(peer), true);
            }
        }
        events
    }

    fn happen(&self, state: &mut State, at: u8, event: Event) {
        let request = |id, request| Input::Request { id: RequestId(id), request };
        let (nodes, index) = (&mut state.nodes, usize::from(at));
        nodes.shown = None;
        nodes.position += usize::from(self.script.contains(&event));
        match event {
            Event::Timer(timer) => {
                if timer == Timer::Election {
                    nodes.all[index].group.reset_polls();
                }
                step(state, at, Input::Timer(timer));
            }
            Event::TimePasses => nodes.pass_time(),
            Event::Writes => {
                (1..=2).for_each(|id| step(state, at, request(id, Request::Write(id))));
            }
            Event::Read => {
                nodes.read_after = Some(nodes.answered);
                nodes.shown =
                    nodes.all[index].group.holds_lease(Tick(0)).then_some(Mark::LeaseRead);
                step(state, at, request(0, Request::Read));
            }
            Event::Leave => {
                step(state, at, request(CHANGE, Request::Change(Change::Remove(ReplicaId(at)))));
            }
            Event::Checkpoint => {
                for at in 0..3 {
                    let node = &mut state.nodes.all[usize::from(at)];
                    let applied = node.applied;
                    node.checkpointed = applied;
                    step(state, at, Input::Told(Told::Checkpointed(applied)));
                }
            }
            Event::GivesUpOn(peer) => step(state, at, Input::Told(Told::Gone(ReplicaId(peer)))),
            Event::Crash => {
                let node = &nodes.all[index];
                nodes.shown = (node.issued != IoNumber::NONE).then_some(Mark::LostWrite);
                nodes.all[index] = Node::recover(at, node.disk.clone(), node.checkpointed).into();
                let Node { group, disk, .. } = &*nodes.all[index];
                nodes
                    .journal
                    .note(|| Turn::new(Cause::Start(Durable::clone(disk)), group, Tick(0)));
            }
            Event::CutOff => nodes.cut_off = Some(at),
            Event::Reconnect => nodes.cut_off = None,
        }
    }

    fn receive(&self, state: &mut State, Letter { from, to, packet }: Letter<Packet>) {
        if let Packet::Raft(message) = packet {
            return step(state, to, Input::Receive { from: ReplicaId(from), message });
        }
        let issued = state.nodes.all[usize::from(to)].issued;
        step(state, to, Input::Persisted(issued));
    }

    fn properties(&self) -> Vec<Property<Bounded<Self>>> {
        let mut properties = vec![
            Property::always("ELECTION-1", |_, state: &State| state.upholds("ELECTION-1")),
            Property::always("ELECTION-2", |_, state: &State| state.upholds("ELECTION-2")),
            Property::always("LOG-4", |_, state: &State| state.upholds("LOG-4")),
            Property::always("COMMIT-1", |_, state: &State| state.upholds("COMMIT-1")),
            Property::always("COMMIT-2", |_, state: &State| state.upholds("COMMIT-2")),
            Property::always("COMMIT-3", |_, state: &State| state.upholds("COMMIT-3")),
            Property::always("APPLY-1", |_, state: &State| state.upholds("APPLY-1")),
            Property::always("LEASE-1", |_, state: &State| state.upholds("LEASE-1")),
            Property::sometimes("a write is answered", |_, state: &State| {
                state.nodes.answered > LogIndex::ZERO
            }),
            Property::sometimes("two leaders at once, in different terms", |_, state: &State| {
                state.nodes.groups().filter(|group| group.is_leader()).count() == 2
            }),
            Property::sometimes("a crash lost a write on its way", |_, state: &State| {
                state.nodes.shown == Some(Mark::LostWrite)
            }),
            Property::always("READ-1", |_, state: &State| state.upholds("READ-1")),
            Property::sometimes("a read under a lease follows a write", |_, state: &State| {
                state.nodes.shown == Some(Mark::LeaseRead)
                    && state.nodes.read_after > Some(LogIndex::ZERO)
            }),
        ];
        if self.script.contains(&Event::Checkpoint) {
            properties.push(Property::sometimes("a snapshot is installed", |_, state: &State| {
                state.nodes.shown == Some(Mark::Installed)
            }));
        }
        if self.script.contains(&Event::Leave) {
            properties.push(Property::sometimes(
                "a leader of the smaller group serves a read",
                |_, state: &State| {
                    let is_smaller =
                        |it: &Group<Command>| it.is_leader() && it.voters().size() == 2;
                    state.nodes.shown == Some(Mark::LeaseRead)
                        && state.nodes.groups().any(|it| is_smaller(it) && it.holds_lease(Tick(0)))
                },
            ));
        }
        properties
    }
}

/// A catalog entry for a model with the server's options.
struct Entry {
    title: (&'static str, &'static str),
    script: &'static [Event],
    /// A description of the script.
    requests: &'static str,
    bound: Bound,
    tier: Tier,
}

const CATALOG: [Entry; 3] = [
    Entry {
        title: ("production", "whether Raft is safe with all of the server's options together"),
        script: &[Event::Writes, Event::Checkpoint, Event::Read],
        requests: "2 pipelined writes, then 1 checkpoint, then 1 read",
        bound: Bound::Faults(1),
        tier: Tier::Quick,
    },
    Entry {
        title: (
            "production-lossy",
            "whether the server's options are safe if a packet is lost or late",
        ),
        script: &[Event::Writes, Event::Read],
        requests: "2 pipelined writes, then 1 read",
        bound: Bound::Deviations(1),
        tier: Tier::Standard,
    },
    Entry {
        title: (
            "production-leave",
            "whether the server's options are safe while the leader leaves",
        ),
        script: &[Event::Writes, Event::Leave, Event::Read],
        requests: "2 pipelined writes, then the leader's removal, then 1 read",
        bound: Bound::Faults(1),
        tier: Tier::Standard,
    },
];

pub(crate) fn specs() -> Vec<Spec> {
    let spec = |Entry { title, script, requests, bound, tier }| {
        let bounds = format!(
            "3 replicas, {TERMS_MAX} terms, lease renewals per term: {ROUNDS_MAX}, {requests}"
        );
        let cluster = Production { script, is_observed: false };
        Bounded::spec_with_slow_disks(title, (3, &bounds), cluster, bound)
            .trigger("READ-1", |_, state| state.nodes.shown == Some(Mark::LeaseRead))
            .trigger("LEASE-1", |_, state| state.nodes.groups().any(|it| it.holds_lease(Tick(0))))
            .subject("replication")
            .tier(tier)
            .build()
    };
    CATALOG.map(spec).into()
}
