//! The replicas on one node: a replication group for each partition, and the protocol that splits
//! one group into two.
//!
//! [`super::split`] models a group as a single log that never fails. Here each partition is a real
//! [`Group`], with elections, lagging replicas and crashes. A split is a command in the parent's
//! log. Each replica that applies it ends the parent and starts both children in place, from the
//! parent's state at that entry. That state is the same on every replica, so no data is sent.
//!
//! ```text
//! parent   put a   put b   split   put c        c comes too late: its client is told of the children
//!                            │
//!                            ├── left   a       put d ...
//!                            └── right  b
//! ```
//!
//! All I/Os of a node are in a single order, across its groups. So a child's first vote becomes
//! durable only after the child's initial state does.
//!
//! A child's members are the members that its parent had at the split. So no member may be removed
//! from a partition that has ended or is about to end: the children count on that member, but it
//! would never learn of them. A learner of the parent joins only the parent. A log replica has no
//! state to divide, and just starts the children's logs.
//!
//! Source: none. Elhemali et al., USENIX ATC 2022, section 4.1, say that partitions split, but not
//! how. This module does not cover adding a replica to a child on a node that lacks the parent. It
//! also keeps everything in memory, whereas a server keeps logs and items in its storage, and moves
//! a child to other nodes after the split.
//!
//! Invariants (checked in the model):
//! * `SPLIT-1` a child starts with the same items on every replica.
//! * `SPLIT-2` a child is started only once on each replica, so its later votes and
//!   acknowledgements are never lost.
//! * `SPLIT-3` every member of a child has started it or is a member of its parent.
//! * `ITEM-1` a partition holds only items of its own range.

use super::partition_map::PartitionId;
use crate::group::{self, Ask, Change, Config, Group, Membership, Payload, Rename};
use crate::ids::{IoNumber, LogIndex, ReplicaId, RequestId, Tick};
use crate::keyspace::range::{KeyRange, Token};
use crate::machine::{Effect, Effects, Input, Machine, Recovered};
use crate::quorum::ReplicaSet;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

/// The Raft configuration that this node uses in every group, and the initial partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreConfig {
    /// The configuration of each group; its voters are those of the first partition.
    pub group: Config,
    /// The first partition.
    pub first: PartitionId,
    /// The key range of the first partition.
    pub range: KeyRange,
}

/// A command in a partition's log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Command<V> {
    /// Stores a new value for a key.
    Put {
        /// The key.
        token: Token,
        /// The new value.
        value: V,
    },
    /// Ends the partition and starts its children. The tokens up to `at` go to the left child.
    Split {
        /// The last token of the left child.
        at: Token,
    },
}

/// An operation on a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access<V> {
    /// Append this command.
    Write(Command<V>),
    /// Change the group's membership.
    Change(Change),
    /// Read the value of a key.
    Read(Token),
}

/// A request to a partition's replica on this node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request<V> {
    /// The partition that the request is for.
    pub partition: PartitionId,
    /// The requested operation.
    pub access: Access<V>,
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Answer<V> {
    /// The value that was read or written.
    Value(Option<V>),
    /// The membership has changed.
    Changed,
    /// The partition has been split, and these children own its range. For the split request
    /// itself, this means success. Any other request has had no effect and will have none.
    Children([PartitionId; 2]),
    /// The partition is not on this node, does not own the token, or cannot be split at that token.
    Refused,
    /// The answer came from the Raft group, not from the state machine.
    Group(group::Answer),
}

/// A message between the replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message<V> {
    /// The partition that the message is for.
    pub partition: PartitionId,
    /// The Raft message.
    pub message: group::Message<Command<V>>,
}

/// A timer of one of the groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timer {
    /// The partition.
    pub partition: PartitionId,
    /// The timer.
    pub timer: group::Timer,
}

/// A partition's key range and items.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Content<V> {
    /// The key range that the partition owns.
    pub range: KeyRange,
    /// The partition's items. Invariant: `ITEM-1`.
    pub items: BTreeMap<Token, V>,
}

/// The initial state of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Beginning<V> {
    /// The initial range and items. On a log replica there are no items.
    pub content: Content<V>,
    /// The initial voters.
    pub voters: ReplicaSet,
}

/// One atomic I/O.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Write<V> {
    /// A write of one of the groups.
    Of {
        /// The partition.
        partition: PartitionId,
        /// The group's write.
        write: group::Write<Command<V>>,
    },
    /// Creates the two children of a split on this node.
    Begin {
        /// The children's ids and initial states.
        children: [(PartitionId, Beginning<V>); 2],
    },
}

/// What the disk of a node holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Durable<V> {
    /// The initial state of each partition that a split created here. The first partition's comes
    /// from the configuration.
    pub beginnings: BTreeMap<PartitionId, Beginning<V>>,
    /// The durable Raft state of each partition's group.
    pub groups: BTreeMap<PartitionId, group::Durable<Command<V>>>,
}

impl<V> Default for Durable<V> {
    fn default() -> Self {
        Self { beginnings: BTreeMap::new(), groups: BTreeMap::new() }
    }
}

/// A partition's replica on this node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Replica<V> {
    group: Group<Command<V>>,
    /// The partition's content after applying the entries up to `applied`.
    content: Content<V>,
    applied: LogIndex,
    /// The children that own the range, once the partition has been split.
    children: Option<[PartitionId; 2]>,
    /// The open writes, each answered when its entry is applied.
    writes: Vec<(RequestId, LogIndex)>,
    /// The open reads. Each has the index that must be applied before it is served, once the group
    /// has provided that index.
    reads: Vec<(RequestId, Token, Option<LogIndex>)>,
    /// The node-wide numbers of the group's I/Os in flight, oldest first.
    writing: VecDeque<IoNumber>,
    /// The last durable I/O of the group, in the group's own numbering.
    persisted: u64,
}

/// The replicas on one node. See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Store<V> {
    config: StoreConfig,
    replicas: BTreeMap<PartitionId, Replica<V>>,
    issued: IoNumber,
}

type GroupEffects<V> = Effects<Group<Command<V>>>;

impl<V: Clone + Debug + Eq + Ord + Hash> Machine for Store<V> {
    type Config = StoreConfig;
    type Message = Message<V>;
    type Request = Request<V>;
    type Answer = Answer<V>;
    type Timer = Timer;
    type Write = Write<V>;
    type Durable = Durable<V>;
    type Ask = ();
    type Told = ();

    fn fold(durable: &mut Durable<V>, write: &Write<V>) {
        match write {
            Write::Of { partition, write } => {
                Group::fold(durable.groups.entry(*partition).or_default(), write);
            }
            Write::Begin { children } => durable.beginnings.extend(children.iter().cloned()),
        }
    }

    fn recover(
        config: &StoreConfig,
        disk: Recovered<Durable<V>>,
        now: Tick,
        effects: &mut Effects<Self>,
    ) -> Self {
        let Recovered { durable: Durable { beginnings, mut groups }, wiped, .. } = disk;
        let replicas = BTreeMap::new();
        let mut store = Self { config: config.clone(), replicas, issued: IoNumber::NONE };
        let content = Content { range: config.range, items: BTreeMap::new() };
        let first = (config.first, Beginning { content, voters: config.group.voters });
        for (partition, beginning) in core::iter::once(first).chain(beginnings) {
            let durable = groups.remove(&partition).unwrap_or_default();
            // There are no checkpoints, so the whole log is applied again.
            let disk = Recovered { durable, checkpointed: LogIndex::ZERO, wiped };
            store.start((partition, beginning), disk, now, effects);
        }
        store
    }

    fn step(&mut self, now: Tick, input: Input<Self>, effects: &mut Effects<Self>) {
        match input {
            Input::Timer(Timer { partition, timer }) => {
                self.feed(partition, now, Input::Timer(timer), effects);
            }
            // A node that does not know a partition yet lacks its initial state, so it stays silent
            // in that group until it has applied the split itself.
            Input::Receive { from, message: Message { partition, message } } => {
                self.feed(partition, now, Input::Receive { from, message }, effects);
            }
            Input::Request { id, request } => self.on_request(id, request, now, effects),
            Input::Persisted(io) => self.on_persisted(io, now, effects),
            Input::Told(()) => {}
        }
    }

    fn rebase(&mut self, now: Tick, io: IoNumber) {
        self.issued.0 -= io.0;
        for replica in self.replicas.values_mut() {
            replica.writing.iter_mut().for_each(|it| it.0 -= io.0);
            let persisted = core::mem::take(&mut replica.persisted);
            replica.group.rebase(now, IoNumber(persisted));
        }
    }
}

impl<V: Clone + Debug + Eq + Ord + Hash> Store<V> {
    /// Starts the replica of a partition from its initial state and its group's durable state.
    fn start(
        &mut self,
        (partition, Beginning { content, voters }): (PartitionId, Beginning<V>),
        disk: Recovered<group::Durable<Command<V>>>,
        now: Tick,
        effects: &mut Effects<Self>,
    ) {
        let mut own = Effects::new();
        let config = Config { voters, ..self.config.group.clone() };
        let replica = Replica {
            group: Group::recover(&config, disk, now, &mut own),
            content,
            applied: LogIndex::ZERO,
            children: None,
            writes: Vec::new(),
            reads: Vec::new(),
            writing: VecDeque::new(),
            persisted: 0,
        };
        self.replicas.insert(partition, replica);
        self.carry_out(partition, now, own, effects);
    }

    /// Passes an input to the group of a partition, if this node has that partition.
    fn feed(
        &mut self,
        partition: PartitionId,
        now: Tick,
        input: Input<Group<Command<V>>>,
        effects: &mut Effects<Self>,
    ) {
        let Some(replica) = self.replicas.get_mut(&partition) else { return };
        let mut own = Effects::new();
        replica.group.step(now, input, &mut own);
        self.carry_out(partition, now, own, effects);
    }

    fn on_request(
        &mut self,
        id: RequestId,
        Request { partition, access }: Request<V>,
        now: Tick,
        effects: &mut Effects<Self>,
    ) {
        let replica = self.replicas.get_mut(&partition);
        let Some(replica) = replica.filter(|it| it.may_be_asked(partition, &access)) else {
            effects.push(Effect::Answer { id, answer: Answer::Refused, after: IoNumber::NONE });
            return;
        };
        let request = match access {
            Access::Write(command) => group::Request::Write(command),
            Access::Change(change) => group::Request::Change(change),
            Access::Read(token) => {
                replica.reads.push((id, token, None));
                group::Request::Read
            }
        };
        self.feed(partition, now, Input::Request { id, request }, effects);
    }

    fn on_persisted(&mut self, io: IoNumber, now: Tick, effects: &mut Effects<Self>) {
        let writing = |it: &Replica<V>| it.writing.front().is_some_and(|first| *first <= io);
        let due = self.replicas.iter().filter(|(_, it)| writing(it)).map(|(id, _)| *id);
        for partition in due.collect::<Vec<_>>() {
            let Some(replica) = self.replicas.get_mut(&partition) else { continue };
            let durable = replica.writing.iter().take_while(|it| **it <= io).count();
            replica.writing.drain(..durable);
            replica.persisted += durable as u64;
            let own = IoNumber(replica.persisted);
            self.feed(partition, now, Input::Persisted(own), effects);
        }
    }

    /// Carries out a group's effects. Writes, messages and timers are passed on to the node's
    /// driver, and entries are applied here.
    fn carry_out(
        &mut self,
        partition: PartitionId,
        now: Tick,
        mut own: GroupEffects<V>,
        effects: &mut Effects<Self>,
    ) {
        for effect in own.drain() {
            let Some(replica) = self.replicas.get_mut(&partition) else { return };
            match effect {
                Effect::Write { write, .. } => {
                    self.issued.0 += 1;
                    replica.writing.push_back(self.issued);
                    effects.push(Effect::Write {
                        io: self.issued,
                        write: Write::Of { partition, write },
                    });
                }
                Effect::Send { to, message, after } => {
                    let after = replica.number_of(after);
                    effects.send(to, Message { partition, message }, after);
                }
                Effect::Answer { id, answer, after } => {
                    replica.reads.retain(|(read, ..)| *read != id);
                    let after = replica.number_of(after);
                    effects.push(Effect::Answer { id, answer: Answer::Group(answer), after });
                }
                Effect::Arm { timer, delay, jitter } => {
                    effects.push(Effect::Arm { timer: Timer { partition, timer }, delay, jitter });
                }
                Effect::Disarm { timer } => {
                    effects.push(Effect::Disarm { timer: Timer { partition, timer } });
                }
                Effect::Halt { invariant } => effects.push(Effect::Halt { invariant }),
                Effect::Ask(Ask::AnswerFrom { id, index }) => replica.writes.push((id, index)),
                Effect::Ask(Ask::ReadReady { id, index }) => {
                    let waiting = replica.reads.iter_mut().filter(|(read, ..)| *read == id);
                    waiting.for_each(|(.., after)| *after = Some(index));
                    replica.answer_reads(effects);
                }
                Effect::Ask(Ask::Apply { upto }) => self.apply(partition, upto, now, effects),
                // These logs are never trimmed, so no snapshot is needed.
                Effect::Ask(
                    Ask::SendRange { .. }
                    | Ask::SendPulled { .. }
                    | Ask::SendSnapshot { .. }
                    | Ask::Stage { .. }
                    | Ask::Install { .. },
                ) => {}
            }
        }
        self.apply_splits(partition, now, effects);
    }

    /// Applies committed entries on a log replica. Raft never asks a log replica to apply anything,
    /// but it must still act on the splits in its log.
    fn apply_splits(&mut self, partition: PartitionId, now: Tick, effects: &mut Effects<Self>) {
        let Some(replica) = self.replicas.get(&partition) else { return };
        let upto = replica.group.commit().min(replica.group.durable_end());
        if replica.group.is_log_replica() && upto > replica.applied {
            self.apply(partition, upto, now, effects);
        }
    }

    /// Applies the entries up to `upto`, answers the requests that waited for them, and starts the
    /// children of a split.
    fn apply(
        &mut self,
        partition: PartitionId,
        upto: LogIndex,
        now: Tick,
        effects: &mut Effects<Self>,
    ) {
        let Some(replica) = self.replicas.get_mut(&partition) else { return };
        let mut begun = None;
        while replica.applied < upto {
            replica.applied = replica.applied.next();
            let index = replica.applied;
            let answer = match replica.group.log().payload(index).cloned() {
                Some(Payload::Command(command)) => replica.execute(partition, command, &mut begun),
                Some(Payload::Members(_)) => Answer::Changed,
                Some(Payload::NoOp) | None => continue,
            };
            let waiting = replica.writes.iter().position(|(_, at)| *at == index);
            if let Some((id, _)) = waiting.map(|at| replica.writes.remove(at)) {
                effects.push(Effect::Answer { id, answer, after: IoNumber::NONE });
            }
        }
        replica.answer_reads(effects);
        if let Some(children) = begun {
            self.begin(children, now, effects);
        }
    }

    /// Starts the children of a split, unless they already exist (`SPLIT-2`). They may, because a
    /// restarted replica applies its whole log again.
    fn begin(
        &mut self,
        children: [(PartitionId, Beginning<V>); 2],
        now: Tick,
        effects: &mut Effects<Self>,
    ) {
        if children.iter().any(|(id, _)| self.replicas.contains_key(id)) {
            return;
        }
        self.issued.0 += 1;
        let write = Write::Begin { children: children.clone() };
        effects.push(Effect::Write { io: self.issued, write });
        for child in children {
            self.start(child, Recovered::default(), now, effects);
        }
    }

    /// The replicas here, by partition.
    pub fn replicas(&self) -> impl Iterator<Item = (PartitionId, &Replica<V>)> {
        self.replicas.iter().map(|(id, replica)| (*id, replica))
    }

    /// The replica of a partition, if it is here.
    #[must_use]
    pub fn replica(&self, partition: PartitionId) -> Option<&Replica<V>> {
        self.replicas.get(&partition)
    }
}

impl<V: Clone + Debug + Eq + Ord + Hash> Replica<V> {
    /// Returns the replica's Raft group.
    #[must_use]
    pub fn group(&self) -> &Group<Command<V>> {
        &self.group
    }

    /// Returns the partition's content as of the last applied entry.
    #[must_use]
    pub fn content(&self) -> &Content<V> {
        &self.content
    }

    /// Returns the children that own the range, if this replica has applied the partition's split.
    #[must_use]
    pub fn children(&self) -> Option<[PartitionId; 2]> {
        self.children
    }

    /// Whether the partition has ended, or a split is in its log.
    fn is_ending(&self) -> bool {
        let log = self.group.log();
        let is_split = |index| {
            matches!(log.payload(LogIndex(index)), Some(Payload::Command(Command::Split { .. })))
        };
        self.children.is_some() || (self.applied.0 + 1..=log.last().0).any(is_split)
    }

    /// Returns whether a request is valid for this partition. The partition's range never changes,
    /// so an invalid request can be refused without going through the log.
    fn may_be_asked(&self, partition: PartitionId, access: &Access<V>) -> bool {
        let range = self.content.range;
        match access {
            Access::Read(token) | Access::Write(Command::Put { token, .. }) => {
                range.contains(*token)
            }
            Access::Change(_) => !self.is_ending(),
            Access::Write(Command::Split { at }) => {
                partition.children().is_some() && range.split_after(*at).is_some()
            }
        }
    }

    /// Applies one command. Commands that follow a split have no effect.
    fn execute(
        &mut self,
        partition: PartitionId,
        command: Command<V>,
        begun: &mut Option<[(PartitionId, Beginning<V>); 2]>,
    ) -> Answer<V> {
        if let Some(children) = self.children {
            return Answer::Children(children);
        }
        match command {
            Command::Put { token, value } => {
                if !self.group.is_log_replica() {
                    self.content.items.insert(token, value.clone());
                }
                Answer::Value(Some(value))
            }
            Command::Split { at } => {
                let parts = self.content.range.split_after(at).zip(partition.children());
                let Some(((left, right), names)) = parts else { return Answer::Refused };
                let children = [names.0, names.1];
                *begun = Some([(names.0, self.part(left)), (names.1, self.part(right))]);
                self.children = Some(children);
                Answer::Children(children)
            }
        }
    }

    /// Returns the initial state of the child that owns `range`.
    fn part(&self, range: KeyRange) -> Beginning<V> {
        let own = self.content.items.iter().filter(|(token, _)| range.contains(**token));
        let items = own.map(|(token, value)| (*token, value.clone())).collect();
        let members = self.group.log().members_at(self.applied).map(|(_, members)| members);
        let Membership { voters, .. } = members.unwrap_or_else(|| self.group.first_members());
        Beginning { content: Content { range, items }, voters }
    }

    /// Answers the reads whose index has been applied. After a split, the answer names the children
    /// instead of a value, because they may have overwritten it.
    fn answer_reads(&mut self, effects: &mut Effects<Store<V>>) {
        let Self { reads, content, children, applied, .. } = self;
        reads.retain(|&(id, token, after)| {
            if after.is_none_or(|index| index > *applied) {
                return true;
            }
            let value = || Answer::Value(content.items.get(&token).cloned());
            let answer = children.map_or_else(value, Answer::Children);
            effects.push(Effect::Answer { id, answer, after: IoNumber::NONE });
            false
        });
    }

    /// Converts the number of one of the group's I/Os to the node's numbering.
    fn number_of(&self, own: IoNumber) -> IoNumber {
        let on_its_way = own.0.checked_sub(self.persisted + 1);
        let at = on_its_way.and_then(|at| usize::try_from(at).ok());
        at.and_then(|at| self.writing.get(at)).copied().unwrap_or(IoNumber::NONE)
    }
}

impl<V: Clone> Rename for Write<V> {
    fn rename(&self, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Self {
        match self {
            Self::Of { partition, write } => {
                Self::Of { partition: *partition, write: write.rename(name) }
            }
            Self::Begin { children: [left, right] } => {
                let renamed = |(id, it): &(PartitionId, Beginning<V>)| (*id, it.rename(name));
                Self::Begin { children: [renamed(left), renamed(right)] }
            }
        }
    }
}

impl<V: Clone> Rename for Durable<V> {
    fn rename(&self, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Self {
        let groups = self.groups.iter().map(|(id, group)| (*id, group.rename(name)));
        let beginnings = self.beginnings.iter().map(|(id, it)| (*id, it.rename(name)));
        Self { beginnings: beginnings.collect(), groups: groups.collect() }
    }
}

impl<V: Clone> Rename for Beginning<V> {
    fn rename(&self, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Self {
        Self { content: self.content.clone(), voters: self.voters.rename(name) }
    }
}

impl<V: Clone> Rename for Store<V> {
    fn rename(&self, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Self {
        let renamed = |it: &Replica<V>| Replica { group: it.group.rename(name), ..it.clone() };
        let group = self.config.group.rename(name);
        Self {
            config: StoreConfig { group, ..self.config.clone() },
            replicas: self.replicas.iter().map(|(id, it)| (*id, renamed(it))).collect(),
            issued: self.issued,
        }
    }
}

#[cfg(test)]
mod tests;
