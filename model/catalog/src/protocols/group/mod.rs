//! The checker's adapter for Raft: client requests, the host, ghost state and reductions.

pub mod catalog;

mod bounds;
// The hidden items are public only for the retired models in the package `ringleader-checker`.
#[doc(hidden)]
pub mod describe;
mod leases;
#[doc(hidden)]
pub mod log_replicas;
#[doc(hidden)]
pub mod membership;
mod properties;
#[doc(hidden)]
pub mod relevance;
mod repair;
mod session_tokens;
mod sessions;
mod snapshot_sender;
mod snapshots;
mod triggers;
mod votes;

pub use leases::{Timed, a_majority_is_led, could_be_led};
pub use membership::Members;
pub(crate) use membership::{is_changed, is_settled};
pub use properties::Outline;
pub use repair::AfterLoss;
pub use session_tokens::{Clients, Seen};

use crate::world::clock::Clocks;
use crate::world::history::{History, Moment, Value};
use crate::world::node::{MARK_LOST_WRITE, Node, Outbox};
use crate::world::protocol::{Concern, Property, Protocol, always, sometimes};
use describe::{describe_event, describe_message, describe_node};
use properties::unbroken;
use ringleader_core::group::{
    AnnounceCommit, Answer, Ask, AtElection, Change, Config, Group, Log, Message, Payload, Rename,
    Request, Timer, Told, Trim, invariant,
};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, RequestId, Term, Tick};
use ringleader_core::quorum::ReplicaSet;

/// Requests to read are numbered from here, those to write from 1.
const FIRST_READ: u64 = 100;
/// Who leads at first, where links are cut.
const FIRST_LEADER: ReplicaId = ReplicaId(0);

/// The replication group within bounds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupProtocol {
    /// How many replicas.
    pub replicas: u8,
    /// The last term in which a replica may campaign.
    pub terms: u64,
    /// How many commands clients may ask for.
    pub commands: u8,
    /// How many commands one request may carry.
    pub commands_together: u8,
    /// How many reads. The history is kept only if there are any.
    pub reads: u8,
    /// Whether leaders' heartbeat timers fire. Safety needs none: nothing is ever lost for good.
    pub heartbeats: bool,
    /// What a new leader does first.
    pub at_election: AtElection,
    /// When followers learn that the commit index moved.
    pub announce_commit: AnnounceCommit,
    /// Most entries in one append.
    pub append_entries_max: u64,
    /// Whether an append may arrive cut after any of its entries, or with none: what every limit on
    /// entries or bytes would make of it, at once.
    pub cut_anywhere: bool,
    /// Most entries on their way to one peer. With 1 a leader sends nothing new to a peer before
    /// it acknowledged: no pipelining.
    pub inflight_entries_max: u64,
    /// Who takes part at first, and what changes.
    pub members: Members,
    /// Where logs may begin.
    pub trim: Trim,
    /// What a world about time adds.
    pub time: Timed,
    /// Which replicas hold a log and no state, as a bit mask: those with the highest ids, unless
    /// members change.
    pub log_replicas: u8,
    /// Which replicas may lose their disks, as a bit mask.
    pub mortal: u8,
    /// What becomes of them then.
    pub after_loss: AfterLoss,
    /// How often clients send a command again, or end their sessions.
    pub retries: u8,
    /// Whether one client makes all requests.
    pub clients: Clients,
    /// Whether [`Message::NewerTerm`] is an implicit message, delivered by the step *hear*. Off only where
    /// nothing is collected.
    pub hearsay: bool,
}

/// What a node's host keeps for its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Host {
    /// Writes that end when their entry is applied.
    writes: Vec<(RequestId, LogIndex)>,
    /// Reads that wait for an index to be applied.
    reads: Vec<(RequestId, LogIndex)>,
    /// The last entry applied.
    applied: LogIndex,
    /// What the state machine holds, where logs do not hold everything.
    storage: snapshots::Storage,
    snapshot_transfer: repair::SnapshotTransfer,
}

/// What a step tells the world.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A client did something, or was answered.
    Client(Moment),
    /// A write was answered.
    Answered(Value),
    /// A replica came to know that entries are committed: those of its log, which begins after
    /// this one.
    Committed(LogIndex, Vec<invariant::Committed<Value>>),
    /// A client asked for a command.
    AskedToWrite,
    /// A client asked to read.
    AskedToRead,
    /// An operator asked for a change of the group.
    AskedToChange,
    /// A client asked for an eventual read.
    AskedToPeek,
    /// An eventual read was answered.
    Peeked {
        /// The value returned.
        value: Option<Value>,
        /// By the leader, as far as it knows.
        leads: bool,
    },
    /// A host asked for another leader.
    AskedToTransfer,
    /// A client sent a command again, or its session was to end.
    AskedAgain {
        /// Whether it was the end.
        expire: bool,
    },
    /// A leader ended a request without the state machine.
    Ended(RequestId, Answer),
}

/// What the world remembers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// What was ever taken for committed, by index.
    pub committed: Vec<invariant::Committed<Value>>,
    /// Commands asked for so far; command `k` is the `k`-th.
    pub commands: u8,
    /// Reads asked for so far.
    pub reads: u8,
    /// Changes asked for so far.
    pub changes: u8,
    /// Commands sent again so far.
    pub retries: u8,
    /// How many of those were to end the sessions.
    pub ends: u8,
    /// A write was answered that no leader had committed.
    pub answered_uncommitted: bool,
    /// Eventual reads asked for so far.
    pub peeks: u8,
    /// Transfers asked for so far.
    pub transfers: u8,
    /// An eventual read returned a value that no leader had committed.
    pub peeked_uncommitted: bool,
    /// An eventual read returned something at a replica that does not lead.
    pub peeked_at_a_follower: bool,
    /// What clients saw.
    pub history: History,
    /// What the one client saw, where there is one.
    pub seen: Seen,
}

/// What is worked out once about a replica.
#[derive(Debug)]
pub struct View<C = Value> {
    /// The log in memory, with every payload.
    log: Log<C>,
    /// The machine after a crash now.
    recovered: Group<C>,
}

impl<C: relevance::Command> View<C> {
    /// Of a replica with this log in memory, of which a crash now would leave that.
    #[doc(hidden)]
    pub fn new(log: Log<C>, recovered: Group<C>) -> Self {
        Self { log, recovered }
    }

    /// The term that this replica will never go below, if it may crash.
    #[doc(hidden)]
    pub fn lasting_term(&self, machine: &Group<C>, may_crash: bool) -> Term {
        if may_crash { machine.term().min(self.recovered.term()) } else { machine.term() }
    }
}

const MARKS: [&str; 7] = [
    "a crash lost a write on its way",
    "a follower replaced conflicting entries",
    "a follower objected to an append",
    "a leader was deposed with open requests",
    "an entry was committed before the leader's own write",
    "a candidate gave way to a leader of its term",
    "a candidate pulled entries",
];
const _: () = assert!(MARK_LOST_WRITE == 0);

impl Protocol for GroupProtocol {
    type Machine = Group<Value>;
    type Host = Host;
    type Event = Event;
    type Ghost = Ghost;
    type View = View;
    type Outline = Outline;

    fn nodes(&self) -> u8 {
        self.replicas
    }

    fn interchangeable(&self) -> u8 {
        let storage = self.interchangeable_sets()[0];
        (0..self.replicas).find(|&id| !storage.contains(ReplicaId(id))).unwrap_or(self.replicas)
    }

    /// Replicas are interchangeable if the bounds give them the same part. A configuration holds all of such a set or
    /// none of it, so messages and histories need no renaming.
    fn interchangeable_sets(&self) -> Vec<ReplicaSet> {
        let is_named = |id: ReplicaId| {
            let changes = |it: &Change| matches!(*it, Change::Add(its) | Change::AddLog(its) | Change::Remove(its) if its == id);
            self.members.plan.iter().any(changes)
                || !self.first_voters().contains(id)
                || self.mortal & 1 << id.0 != 0
                || leases::is_named(self, id)
        };
        let alike = || ReplicaSet::first(self.replicas).iter().filter(|&id| !is_named(id));
        let of_kind =
            |is_log| alike().filter(|&id| self.log_only().contains(id) == is_log).collect();
        vec![of_kind(false), of_kind(true)]
    }

    fn config(&self, id: ReplicaId) -> Config {
        Config {
            id,
            voters: self.first_voters(),
            election_timeout: self.time.election_timeout,
            heartbeat_interval: Tick(u64::from(self.time.clocks.is_prompt())),
            append_entries_max: self.append_entries_max,
            inflight_entries_max: self.inflight_entries_max,
            at_election: self.at_election,
            announce_commit: self.announce_commit,
            timing: self.time.of(id),
            trim: self.trim,
            log_replicas: self.log_only(),
        }
    }

    fn initial_ghost(&self) -> Ghost {
        Ghost::default()
    }

    fn on_ask(&self, node: &mut Node<Self>, ask: Ask<Value>, out: &mut Outbox<Self>) {
        match ask {
            Ask::AnswerFrom { id, index } => node.host.writes.push((id, index)),
            Ask::Apply { upto } => apply(self, node, upto, out),
            Ask::ReadReady { id, index } => {
                node.host.reads.push((id, index));
                answer_reads(node, out);
            }
            Ask::SendRange { to, term, prev, last, commit } => {
                let append = |entries| (to, Message::Append { term, prev, entries, commit });
                out.sends.extend(stored(node, prev, last).map(append));
            }
            Ask::SendPulled { to, term, prev, last, log_end } => {
                let commit = last.index;
                let pulled = |entries| Message::Pulled { term, prev, entries, log_end, commit };
                out.sends.extend(stored(node, prev, last).map(|it| (to, pulled(it))));
            }
            Ask::SendSnapshot { to, term, mark, part } => {
                snapshots::send(node, (to, term), (mark, part), out);
            }
            Ask::Stage { .. } | Ask::Install { .. } => snapshots::receive(node, ask),
        }
    }

    fn host_hears(
        &self,
        node: &mut Node<Self>,
        from: ReplicaId,
        message: &Message<Value>,
        out: &mut Outbox<Self>,
    ) -> bool {
        repair::hear(self, node, (from, message), out)
    }

    fn on_answer(&self, id: RequestId, answer: Answer, out: &mut Outbox<Self>) {
        out.mark(3);
        out.events.push(Event::Ended(id, answer));
    }

    fn tells_unasked(&self, machine: &Group<Value>) -> Option<Told> {
        let upto = machine.releasable();
        let lets_go = machine.is_log_replica() && !machine.is_halted();
        (lets_go && upto > machine.log().released()).then_some(Told::Applied(upto))
    }

    fn after_step(&self, before: &Group<Value>, node: &Node<Self>, out: &mut Outbox<Self>) {
        let after = &node.machine;
        if self.cut_anywhere {
            add_prefixes(&mut out.sends);
        }
        leases::watch(self, (before, after), out);
        snapshot_sender::watch((before, after), out);
        if let Err(broken) = invariant::replica_is_sound(after) {
            out.violate(broken);
        }
        // Against the disk itself, not against what the machine believes of it.
        let applied = after.applying();
        // While a snapshot is installed the log begins beyond the state.
        let has_state = !after.is_installing() && !after.is_log_replica();
        if has_state && node.disk.log.term_at(applied) != after.log().term_at(applied) {
            out.violate("APPLY-1: what is applied is on the disk");
        }
        if after.is_leader() && node.disk.term != after.term() {
            out.violate("ELECTION-2: a leader's own vote is on the disk");
        }
        if after.commit() > before.commit() {
            let log = node.intended_disk().log;
            let entries = (1..=after.commit().0).filter_map(|index| log.entry(LogIndex(index)));
            let in_term = after.term();
            let committed = entries.map(|entry| invariant::Committed { entry, in_term }).collect();
            // Before what follows from it: an answer comes after the commit that allows it.
            out.events.insert(0, Event::Committed(log.start().index, committed));
        }
        let common = before.log().last().min(after.log().last());
        if after.log().last() < before.log().last()
            || before.log().term_at(common) != after.log().term_at(common)
        {
            out.mark(1);
        }
        if out.sends.iter().any(|(_, message)| matches!(message, Message::Rejected { .. })) {
            out.mark(2);
        }
        if after.is_leader() && after.commit() > after.durable_end() {
            out.mark(4);
        }
        if before.is_candidate()
            && !after.is_candidate()
            && !after.is_leader()
            && before.term() == after.term()
        {
            out.mark(5);
        }
        if self.log_replicas != 0 && after.is_candidate() && after.log().end() > before.log().end()
        {
            out.mark(6);
        }
    }

    fn on_send(
        &self,
        from: &Node<Self>,
        to: ReplicaId,
        message: &Message<Value>,
    ) -> Option<&'static str> {
        let durable = invariant::promise_is_durable(&from.disk, to, message);
        let broken =
            (!durable).then_some("ELECTION-2: a promise is durable before anybody can see it");
        broken.or_else(|| leases::on_send(from, to, message))
    }

    fn remember(&self, ghost: &mut Ghost, _: ReplicaId, event: &Event) {
        if self.clients != Clients::Unrelated {
            session_tokens::remember(ghost, event);
        }
        match event {
            Event::AskedToWrite => ghost.commands += 1,
            Event::AskedToRead => ghost.reads += 1,
            Event::AskedToChange => ghost.changes += 1,
            Event::AskedToPeek => ghost.peeks += 1,
            Event::AskedToTransfer => ghost.transfers += 1,
            Event::Peeked { value, leads } => {
                let committed = |value: Value| {
                    let command = Payload::Command(value);
                    ghost.committed.iter().any(|it| it.entry.payload == command)
                };
                ghost.peeked_uncommitted |= value.is_some_and(|value| !committed(value));
                ghost.peeked_at_a_follower |= value.is_some() && !leads;
            }
            Event::AskedAgain { expire } => {
                ghost.retries += 1;
                ghost.ends += u8::from(*expire);
            }
            Event::Client(moment) => {
                if self.reads > 0 {
                    ghost.history.push(*moment);
                }
            }
            Event::Committed(start, entries) => {
                let known = ghost.committed.len() - usize::try_from(start.0).expect("a short log");
                ghost.committed.extend(entries.iter().skip(known).cloned());
            }
            Event::Answered(value) => {
                let command = Payload::Command(*value);
                let committed = ghost.committed.iter().any(|it| it.entry.payload == command);
                ghost.answered_uncommitted |= !committed;
            }
            // The history keeps such an operation open: it may have happened, or not.
            Event::Ended(..) => {}
        }
    }

    fn may_fire(&self, machine: &Group<Value>, timer: Timer) -> bool {
        match timer {
            Timer::Election => !machine.is_leader() && leases::may_campaign(self, machine),
            Timer::Heartbeat => machine.is_leader() && leases::may_beat(self, machine),
            Timer::Quorum | Timer::Transfer => machine.is_leader(),
        }
    }

    fn requests(&self, ghost: &Ghost, node: &Node<Self>) -> Vec<(RequestId, Request<Value>)> {
        let mut requests = Vec::new();
        if node.machine.is_leader() {
            let first = ghost.commands + 1;
            if first <= self.commands && leases::is_its_turn(self, &node.machine, first) {
                requests.push((RequestId(u64::from(first)), Request::Write(first)));
            }
            for last in first + 1..=self.commands.min(ghost.commands + self.commands_together) {
                let together = Request::WriteAll((first..=last).collect());
                requests.push((RequestId(u64::from(first)), together));
            }
            if ghost.reads < self.reads && leases::is_its_turn(self, &node.machine, 1) {
                requests.push((RequestId(FIRST_READ + u64::from(ghost.reads)), Request::Read));
            }
        }
        requests.extend(membership::requests(self, ghost, node));
        requests.extend(leases::requests(self, (ghost.peeks, ghost.transfers), node));
        requests.extend(sessions::requests(self, ghost, node));
        session_tokens::restrict(self.clients, &ghost.seen, &mut requests);
        requests
    }

    fn invoked(&self, id: RequestId, request: &Request<Value>) -> Vec<Event> {
        if let Some(again) = sessions::invoked(id, request) {
            return again;
        }
        let asked =
            |id, value| [Event::AskedToWrite, Event::Client(Moment::WriteInvoked(id, value))];
        match request {
            Request::Write(value) => asked(id, *value).into(),
            Request::WriteAll(values) => {
                let ids = (id.0..).map(RequestId);
                ids.zip(values).flat_map(|(id, &value)| asked(id, value)).collect()
            }
            Request::Read => vec![Event::AskedToRead, Event::Client(Moment::ReadInvoked(id))],
            Request::ReadEventual | Request::ReadAfter(_) => vec![Event::AskedToPeek],
            Request::Transfer { .. } => vec![Event::AskedToTransfer],
            Request::Change(_) => membership::invoked(),
        }
    }

    fn view(&self, node: &Node<Self>) -> View {
        View::new(node.intended_disk().log, node.recovered_machine(self))
    }

    fn outline(&self, (node, view): (&Node<Self>, &View)) -> Outline {
        Outline::of(self, node, view)
    }

    /// Each rule forgets what the receiver will ignore in this state and in every later one, a
    /// crash included: terms and votes never go back once they are durable, and `matched` never
    /// does within a term.
    fn concerns(
        &self,
        from: ReplicaId,
        message: &Message<Value>,
        (to, view): (&Node<Self>, &View),
        may_crash: bool,
    ) -> Concern {
        if let Some(concern) = repair::concerns(self, message, to) {
            return concern;
        }
        let is_of_its_reign = to.machine.is_leader() && message.term() == to.machine.term();
        if is_of_its_reign && self.members.may_return(from)
            || log_replicas::may_refuse_later(self, message, &to.machine)
            || leases::may_end_a_poll(self, message, &to.machine, may_crash)
        {
            return Concern::Acts;
        }
        let minds_leader = votes::leader_matters(self);
        let may_pull = self.log_replicas != 0;
        let to =
            relevance::To { machine: &to.machine, disk: &to.disk, view, minds_leader, may_pull };
        relevance::receiver(from, message, &to, may_crash)
    }

    fn awaits(
        &self,
        (from, view): (&Node<Self>, &View),
        message: &Message<Value>,
        to: ReplicaId,
        may_crash: bool,
    ) -> bool {
        // A rejection is spent by its sender's later term, which that may forget.
        matches!(message, Message::Rejected { .. }) && repair::may_forget(self, from)
            || self.members.may_return(to) && from.machine.is_leader()
            || relevance::sender((&from.machine, view), message, to, may_crash)
    }

    fn gist(
        &self,
        message: &Message<Value>,
        (_, view): (&Node<Self>, &View),
    ) -> Option<Message<Value>> {
        relevance::gist(message, view)
    }

    fn forgets_waiting(&self) -> bool {
        true
    }

    fn keeps_promises(&self) -> bool {
        self.mortal == 0 && !self.members.may_change()
    }

    fn asked_upto(&self, node: (&Node<Self>, &View), may_crash: bool) -> u64 {
        votes::asked_upto(node, may_crash).0
    }

    fn asks_in(&self, message: &Message<Value>) -> Option<u64> {
        matches!(message, Message::RequestVote { .. }).then_some(message.term().0)
    }

    fn forget_promises(&self, node: &Node<Self>, upto: u64) -> Node<Self> {
        votes::forget_votes(node, Term(upto))
    }

    fn tidy(&self, node: &mut Node<Self>) {
        if !votes::leader_matters(self) {
            node.machine.forget_leader();
        }
    }

    fn clocks(&self) -> Clocks {
        self.time.clocks
    }

    /// A follower's clock only ends what it promised, and a promise only makes it ignore what the
    /// network may lose anyway: ending it sooner adds to what may happen.
    fn may_be_slow(&self, node: &Node<Self>) -> bool {
        self.time.every_rate || node.machine.is_leader()
    }

    fn ticks_together(&self) -> bool {
        !self.time.every_rate
    }

    /// Only who may be reading alone is worth a pause.
    fn may_pause(&self, node: &Node<Self>) -> bool {
        node.machine.holds_lease(node.now())
    }

    fn cuts_links(&self) -> bool {
        self.time.cuts
    }

    /// While all is well with the first leader: links to followers between its first entry and its
    /// first heartbeat, links to itself at any time. In a larger group only those among the leader and
    /// two followers: every kind of link is among them.
    fn may_cut(&self, node: &Node<Self>, from: ReplicaSet) -> bool {
        let machine = &node.machine;
        let early = machine.is_leader() || machine.commit() == LogIndex::ZERO;
        let among_three = from.iter().chain([node.id]).all(|id| id.0 < 3);
        machine.leader() == Some(FIRST_LEADER) && early && among_three
    }

    fn rename_request(
        &self,
        request: &Request<Value>,
        name: &dyn Fn(ReplicaId) -> ReplicaId,
    ) -> Request<Value> {
        match request {
            Request::Transfer { to } => Request::Transfer { to: name(*to) },
            // A replica that a change names is interchangeable with no other.
            Request::Change(_)
            | Request::Write(_)
            | Request::WriteAll(_)
            | Request::Read
            | Request::ReadAfter(_)
            | Request::ReadEventual => request.clone(),
        }
    }

    fn is_hearsay(&self, message: &Message<Value>) -> bool {
        self.hearsay
            && !self.time.clocks.is_prompt()
            && matches!(message, Message::NewerTerm { .. })
    }

    /// The property `MACHINE` covers every violation that no other property names.
    fn reports_halts(&self) -> bool {
        true
    }

    fn may_observe_silence(&self) -> bool {
        false
    }

    fn has_hearsay(&self) -> bool {
        true
    }

    /// Stands for [`Message::NewerTerm`], whose only effect is that its receiver learns of a
    /// durable term. More than the protocol does: it may be learned without having asked.
    fn hearsay(&self, from: &Node<Self>) -> Option<Message<Value>> {
        Some(Message::NewerTerm { term: from.disk.term }).filter(|it| self.is_hearsay(it))
    }

    fn minds_hearsay(&self, to: &Node<Self>, message: &Message<Value>) -> bool {
        let machine = &to.machine;
        let acts_on_term = machine.is_leader() || machine.is_candidate() || machine.is_asking();
        acts_on_term && message.term() > machine.term()
    }

    fn is_told(&self, from: &Node<Self>, to: &Node<Self>) -> bool {
        relevance::heartbeat_meets_a_later_term(&to.machine, &from.machine)
    }

    fn rename(&self, node: &Node<Self>, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Node<Self> {
        let pending = node.pending.iter().map(|write| write.rename(name)).collect();
        let (machine, disk) = (node.machine.rename(name), node.disk.rename(name));
        let mut renamed = node.renamed(machine, disk, pending, name);
        renamed.host.storage = node.host.storage.rename(name);
        renamed
    }

    fn after_crash(&self, node: &Node<Self>) -> (Host, LogIndex) {
        snapshots::after_crash(node)
    }

    fn has_chores(&self) -> bool {
        self.trim == Trim::BelowEveryCheckpoint || self.mortal != 0
    }

    fn chores(&self, node: &Node<Self>) -> Vec<u8> {
        snapshots::chores(self, node)
    }

    fn do_chore(&self, node: &mut Node<Self>, chore: u8, out: &mut Outbox<Self>) {
        snapshots::do_chore(self, node, chore, out);
    }

    fn describe_chore(&self, chore: u8) -> String {
        snapshots::describe_chore(chore)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::of(self)
    }

    fn marks(&self) -> &'static [&'static str] {
        // The last needs a log replica.
        &MARKS[..MARKS.len() - usize::from(self.log_replicas == 0)]
    }

    fn describe_message(&self, message: &Message<Value>) -> String {
        repair::describe(message).unwrap_or_else(|| describe_message(message))
    }

    fn describe_request(&self, request: &Request<Value>) -> String {
        match request {
            Request::Write(value) => format!("client: write {value}"),
            Request::WriteAll(values) => format!("client: write {values:?}"),
            Request::Read => "client: read".to_owned(),
            Request::ReadEventual => "client: eventual read".to_owned(),
            Request::ReadAfter(token) => format!("client: read, having seen entry {}", token.0),
            Request::Transfer { to } => format!("host: let {} lead", to.0),
            Request::Change(change) => membership::describe_change(*change),
        }
    }

    fn describe_event(&self, event: &Event) -> Option<String> {
        describe_event(event)
    }

    fn describe_timer(&self, timer: Timer) -> String {
        match timer {
            Timer::Election => "no leader heard: campaigns".to_owned(),
            Timer::Heartbeat => "heartbeat".to_owned(),
            Timer::Quorum => "no majority heard".to_owned(),
            Timer::Transfer => "the transfer takes too long".to_owned(),
        }
    }

    fn describe_node(&self, node: &Node<Self>) -> String {
        describe_node(node)
    }
}

/// Sends every beginning of each append beside it; the network loses those that it likes.
fn add_prefixes(sends: &mut Vec<(ReplicaId, Message<Value>)>) {
    for (to, mut message) in sends.clone() {
        while let Message::Append { entries, .. } = &mut message
            && entries.pop().is_some()
        {
            let shorter = (to, message.clone());
            if !sends.contains(&shorter) {
                sends.push(shorter);
            }
        }
    }
}

/// Applies what is committed: answers the writes among it, and the reads that waited for it.
fn apply(
    protocol: &GroupProtocol,
    node: &mut Node<GroupProtocol>,
    upto: LogIndex,
    out: &mut Outbox<GroupProtocol>,
) {
    let log = node.intended_disk().log;
    if protocol.trim == Trim::BelowEveryCheckpoint || protocol.after_loss == AfterLoss::Repaired {
        node.host.storage.apply(&log, (node.host.applied, upto));
    }
    node.host.applied = upto;
    let writes = std::mem::take(&mut node.host.writes);
    for (id, index) in writes {
        if index > upto {
            node.host.writes.push((id, index));
            continue;
        }
        if let Some(Payload::Command(value)) = log.payload(index) {
            out.events.push(Event::Answered(*value));
        }
        out.events.push(Event::Client(Moment::WriteReturned(id)));
    }
    answer_reads(node, out);
    out.tell.push_back(Told::Applied(upto));
}

fn answer_reads(node: &mut Node<GroupProtocol>, out: &mut Outbox<GroupProtocol>) {
    let applied = node.host.applied;
    let (ready, waiting): (Vec<_>, Vec<_>) =
        std::mem::take(&mut node.host.reads).into_iter().partition(|&(_, index)| index <= applied);
    node.host.reads = waiting;
    if ready.is_empty() {
        return;
    }
    let log = node.intended_disk().log;
    let value = (1..=applied.0).rev().find_map(|index| match log.payload(LogIndex(index)) {
        Some(Payload::Command(value)) => Some(*value),
        Some(Payload::NoOp | Payload::Members(_)) | None => None,
    });
    let leads = node.machine.is_leader();
    let returned = |(id, _)| {
        if leases::is_peek(id) {
            Event::Peeked { value, leads }
        } else {
            Event::Client(Moment::ReadReturned(id, value))
        }
    };
    out.events.extend(ready.into_iter().map(returned));
}

fn holds(log: &Log<Value>, end: LogEnd) -> bool {
    log.term_at(end.index) == Some(end.term)
}

/// The entries after `prev` up to `last`, if the disk of a node holds both.
fn stored(
    node: &Node<GroupProtocol>,
    prev: LogEnd,
    last: LogEnd,
) -> Option<Vec<ringleader_core::group::Entry<Value>>> {
    let log = node.intended_disk().log;
    let count = last.index.0 - prev.index.0;
    (holds(&log, prev) && holds(&log, last)).then(|| log.entries_after(prev.index, count))
}
