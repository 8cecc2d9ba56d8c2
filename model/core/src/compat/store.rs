//! The replicas on one node: a replication group for each partition, and how one becomes two.
//!
//! [`super::split`] takes a group for one log that does not fail. Here each partition is what it
//! is: a [`Group`] that elects, lags and crashes. A split is a command in the parent's log. Each
//! replica that applies it ends the parent and begins both children in place, with what the parent
//! held at that entry. That is the same on every replica, so no data is sent.
//!
//! ```text
//! parent   put a   put b   split   put c        c comes too late: its client is told of the children
//!                            │
//!                            ├── left   a       put d ...
//!                            └── right  b
//! ```
//!
//! All I/Os of a node have one order, whichever group they are for: a child's first vote is durable
//! only once its beginning is.
//!
//! A child's members are those that its parent had at the split. So no member is removed from a
//! partition that has ended or is about to: it would never learn of the children, which count on
//! it. A learner of the parent joins the parent only. A log replica has no state to divide, and
//! begins the children's logs.
//!
//! Source: none; Elhemali et al., USENIX ATC 2022, section 4.1, say that partitions split, not how.
//! Not here: adding a replica to a child that is not in the parent; a server keeps logs and items
//! in its storage and lets go of them in memory, and it moves a child away afterwards.
//!
//! Invariants (checked in the model):
//! * `SPLIT-1` a child begins with the same items on every replica.
//! * `SPLIT-2` a child begins once on each replica: what it has promised since is not forgotten.
//! * `SPLIT-3` every member of a child has started it or is a member of its parent.
//! * `ITEM-1` a partition holds items of its own range only.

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

/// Who this node is in every group, and the partition that all began with.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreConfig {
    /// The configuration of each group; its voters are those of the first partition.
    pub group: Config,
    /// The first partition.
    pub first: PartitionId,
    /// What it owns.
    pub range: KeyRange,
}

/// What the log of a partition carries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Command<V> {
    /// A key has a new value.
    Put {
        /// The key.
        token: Token,
        /// Its value.
        value: V,
    },
    /// The partition ends, and its children begin: tokens up to `at` go left.
    Split {
        /// The last token of the left child.
        at: Token,
    },
}

/// What is asked of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access<V> {
    /// To append this command.
    Write(Command<V>),
    /// To change who takes part.
    Change(Change),
    /// For the value of a key.
    Read(Token),
}

/// A request to a partition's replica on this node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request<V> {
    /// Which partition.
    pub partition: PartitionId,
    /// For what.
    pub access: Access<V>,
}

/// How a request ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Answer<V> {
    /// What a read found, or a write wrote.
    Value(Option<V>),
    /// The membership has changed.
    Changed,
    /// The partition has ended: these own its range. Of a split: it did that. Of anything else: it
    /// has had and will have no effect.
    Children([PartitionId; 2]),
    /// No such partition is here, or it does not own that token, or cannot be split there.
    Refused,
    /// The group ended it.
    Group(group::Answer),
}

/// A message between the replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message<V> {
    /// Which partition.
    pub partition: PartitionId,
    /// What it says.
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

/// What a partition owns and holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Content<V> {
    /// What it owns.
    pub range: KeyRange,
    /// What it holds. Invariant: `ITEM-1`.
    pub items: BTreeMap<Token, V>,
}

/// What a partition begins with.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Beginning<V> {
    /// What it owns and, but for a log replica, holds.
    pub content: Content<V>,
    /// Who takes part.
    pub voters: ReplicaSet,
}

/// One atomic I/O.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Write<V> {
    /// Of one of the groups.
    Of {
        /// The partition.
        partition: PartitionId,
        /// What.
        write: group::Write<Command<V>>,
    },
    /// Two partitions begin here.
    Begin {
        /// Their names, and what they begin with.
        children: [(PartitionId, Beginning<V>); 2],
    },
}

/// What the disk of a node holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Durable<V> {
    /// What the partitions that began here began with; the first one is in the configuration.
    pub beginnings: BTreeMap<PartitionId, Beginning<V>>,
    /// What their groups wrote.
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
    /// What all entries up to `applied` made of the beginning.
    content: Content<V>,
    applied: LogIndex,
    /// Who owns the range since the partition was split.
    children: Option<[PartitionId; 2]>,
    /// Writes that end when their entry is applied.
    writes: Vec<(RequestId, LogIndex)>,
    /// Reads, and what must be applied before them, once the group has said so.
    reads: Vec<(RequestId, Token, Option<LogIndex>)>,
    /// The node's numbers of the group's I/Os on their way, oldest first.
    writing: VecDeque<IoNumber>,
    /// How many of the group's I/Os are durable, as the group counts them.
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
            // The log holds everything: it is applied again from the beginning.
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
    /// Starts the replica of a partition from what it began with and what its group wrote since.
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

    /// Gives an input to the group of a partition, if that is here.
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

    /// Carries out what a group wants: disk and network are the node's, the state machine is ours.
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

    /// A log replica is never told to apply anything. The splits in its log concern it all the same.
    fn apply_splits(&mut self, partition: PartitionId, now: Tick, effects: &mut Effects<Self>) {
        let Some(replica) = self.replicas.get(&partition) else { return };
        let upto = replica.group.commit().min(replica.group.durable_end());
        if replica.group.is_log_replica() && upto > replica.applied {
            self.apply(partition, upto, now, effects);
        }
    }

    /// Applies what is committed, answers who waited for it, and begins the children of a split.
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

    /// `SPLIT-2`: a restarted replica applies its log again, and its children may be long at work.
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
    /// Its group.
    #[must_use]
    pub fn group(&self) -> &Group<Command<V>> {
        &self.group
    }

    /// What it holds, as far as it has applied.
    #[must_use]
    pub fn content(&self) -> &Content<V> {
        &self.content
    }

    /// Who owns the range since the partition was split, if this replica has applied that.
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

    /// What a partition owns never changes: what does not fit it need not go through the log.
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

    /// Applies one command. After a split nothing has an effect here any more.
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

    /// What a child begins with.
    fn part(&self, range: KeyRange) -> Beginning<V> {
        let own = self.content.items.iter().filter(|(token, _)| range.contains(**token));
        let items = own.map(|(token, value)| (*token, value.clone())).collect();
        let members = self.group.log().members_at(self.applied).map(|(_, members)| members);
        let Membership { voters, .. } = members.unwrap_or_else(|| self.group.first_members());
        Beginning { content: Content { range, items }, voters }
    }

    /// Answers the reads whose moment has come. A partition that has ended knows nothing any more: its
    /// children go on writing.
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

    /// The node's number of one of the group's I/Os.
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
