//! The host of partitions: it serves their keys, splits them and migrates them.
//!
//! A *host* models all the replication groups in one place. Each group is a single durable log
//! whose entries are applied in order.
//!
//! A split is one entry in the parent's log. That entry ends the parent and starts both children in
//! place, and they inherit the parent's items and its promise not to replace its leader before a
//! given time. A move takes two entries in two logs: the first ends the partition on the old host,
//! and the second starts it on the new host. In between, a migration snapshot ([`Parcel`]) is sent,
//! and retransmitted as needed.
//!
//! Source: Elhemali et al., USENIX ATC 2022, section 4.1 (split and move). The protocol is our own:
//! the paper says that partitions split and move, but not how.
//!
//! Invariants (checked in the model):
//! * `OWNER-1` at most one partition, on any host, may answer for a key.
//! * `OWNER-2` a key without an owner can always get one again.
//! * `ITEM-1` a partition holds only items of its own range, and no item is in two partitions.
//! * `PROMISE-1` children and successors keep the parent's promise.
//! * `COPY-3` no change is visible before it is durable.

use super::partition_map::{Assignment, Epoch, PartitionId};
use super::routing::{Access, Message};
use crate::ids::{IoNumber, ReplicaId, RequestId, Tick};
use crate::keyspace::range::{KeyRange, Token};
use crate::machine::{Effect, Effects, Input, Machine, Recovered};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

/// A host's id, initial partitions and resend interval.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostConfig {
    /// The id of this host.
    pub id: ReplicaId,
    /// The partitions that were created here.
    pub created: Vec<Assignment>,
    /// The interval between retransmissions of a migration snapshot.
    pub resend_interval: Tick,
}

/// The value of a key, and who wrote it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Item<V> {
    /// The value.
    pub value: V,
    /// The number of each router's last write to this key. A write with that number or a lower one
    /// has already taken effect.
    pub written: BTreeMap<ReplicaId, u64>,
}

/// The stage of a partition's life on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Stage {
    /// The partition serves requests.
    Open,
    /// The partition has stopped serving here and is being sent to its successor, which may not
    /// have it yet.
    Leaving {
        /// The next assignment of the range.
        successor: Assignment,
    },
    /// The successor has durably stored the partition.
    Gone {
        /// The assignment that followed this one.
        successor: Assignment,
    },
}

/// One partition on one host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Partition<V> {
    /// The range that the partition owns or used to own, with its epoch.
    pub assignment: Assignment,
    /// Whether the partition is serving, leaving or gone.
    pub stage: Stage,
    /// The partition's items. Invariant: `ITEM-1`.
    pub items: BTreeMap<Token, Item<V>>,
    /// The time, on the group's clock, before which the partition's leader must not be replaced.
    pub promised: u64,
}

/// A migration snapshot: a partition in transit to its new host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(alias = "MigrationSnapshot")]
pub struct Parcel<V> {
    /// The assignment that the receiver takes over.
    pub assignment: Assignment,
    /// The partition's items.
    pub items: BTreeMap<Token, Item<V>>,
    /// The time before which the partition's leader must not be replaced.
    pub promised: u64,
}

/// What the control plane asks of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Change {
    /// Split the partition. The tokens up to `at` go to the left child.
    Split {
        /// The partition.
        partition: PartitionId,
        /// The last token of the left child.
        at: Token,
    },
    /// Move the partition to another host.
    Move {
        /// The partition.
        partition: PartitionId,
        /// The new host.
        to: ReplicaId,
    },
    /// Promise not to replace the partition's leader before `until`.
    Promise {
        /// The partition.
        partition: PartitionId,
        /// The end of the promise, on the group's clock.
        until: u64,
    },
}

/// The outcome of a requested change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    /// The change is durable on this host.
    Begun,
    /// The change does not apply to this host's partitions, and had no effect.
    Refused,
}

/// One entry of a log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Write<V> {
    /// Stores a new value for a key.
    Put {
        /// The owner.
        partition: PartitionId,
        /// The key.
        token: Token,
        /// The value and its writers.
        item: Item<V>,
    },
    /// Ends the parent and starts both children.
    Split {
        /// The parent.
        parent: PartitionId,
        /// The children's assignments.
        children: [Assignment; 2],
    },
    /// Stops serving the partition on this host.
    Leave {
        /// The partition.
        partition: PartitionId,
        /// The next assignment of the range.
        successor: Assignment,
    },
    /// Starts a migrated partition on this host.
    Install(Parcel<V>),
    /// Drops the items of a partition that its successor has durably stored.
    Forget {
        /// The partition.
        partition: PartitionId,
    },
    /// Records a promise not to replace the partition's leader before `until`.
    Promise {
        /// The partition.
        partition: PartitionId,
        /// The end of the promise.
        until: u64,
    },
}

/// The timer of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Resends the snapshots of the partitions that are leaving.
    Resend,
}

/// What the disk of a host holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Durable<V> {
    /// The partitions that are on this host, and those that have left it.
    pub partitions: BTreeMap<PartitionId, Partition<V>>,
}

impl<V> Default for Durable<V> {
    fn default() -> Self {
        Self { partitions: BTreeMap::new() }
    }
}

/// The owner of partitions. See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Host<V> {
    config: HostConfig,
    /// What the disk will hold once every write in flight is durable.
    state: Durable<V>,
    issued: IoNumber,
    persisted: IoNumber,
}

impl<V: Clone + Debug + Eq + Ord + Hash> Machine for Host<V> {
    type Config = HostConfig;
    type Message = Message<V>;
    type Request = Change;
    type Answer = Outcome;
    type Timer = Timer;
    type Write = Write<V>;
    type Durable = Durable<V>;
    type Ask = ();
    type Told = ();

    fn fold(durable: &mut Durable<V>, write: &Write<V>) {
        let partitions = &mut durable.partitions;
        match write {
            Write::Put { partition, token, item } => {
                if let Some(partition) = partitions.get_mut(partition) {
                    partition.items.insert(*token, item.clone());
                }
            }
            Write::Split { parent, children } => {
                if let Some(parent) = partitions.remove(parent) {
                    for child in children {
                        partitions.insert(child.partition, parent.child(*child));
                    }
                }
            }
            Write::Leave { partition, successor } => {
                if let Some(partition) = partitions.get_mut(partition) {
                    partition.stage = Stage::Leaving { successor: *successor };
                }
            }
            Write::Install(parcel) => {
                let Parcel { assignment, items, promised } = parcel.clone();
                let partition = Partition { assignment, stage: Stage::Open, items, promised };
                partitions.insert(assignment.partition, partition);
            }
            Write::Forget { partition } => {
                if let Some(partition) = partitions.get_mut(partition)
                    && let Stage::Leaving { successor } = partition.stage
                {
                    partition.stage = Stage::Gone { successor };
                    partition.items.clear();
                }
            }
            Write::Promise { partition, until } => {
                if let Some(partition) = partitions.get_mut(partition) {
                    partition.promised = *until;
                }
            }
        }
    }

    fn recover(
        config: &HostConfig,
        disk: Recovered<Durable<V>>,
        _: Tick,
        effects: &mut Effects<Self>,
    ) -> Self {
        let is_first_start = disk.durable.partitions.is_empty();
        let mut host = Self {
            config: config.clone(),
            state: disk.durable,
            issued: IoNumber::NONE,
            persisted: IoNumber::NONE,
        };
        if is_first_start {
            for &assignment in &config.created {
                let parcel = Parcel { assignment, items: BTreeMap::new(), promised: 0 };
                host.write(Write::Install(parcel), effects);
            }
        }
        host.arm_resend(effects);
        host
    }

    fn step(&mut self, _: Tick, input: Input<Self>, effects: &mut Effects<Self>) {
        match input {
            Input::Receive { from, message } => match message {
                Message::Do { number, epoch, token, access } => {
                    self.on_do((from, number), epoch, token, access, effects);
                }
                Message::Install(parcel) => self.on_install(from, parcel, effects),
                Message::Installed { assignment } => self.on_installed(from, assignment, effects),
                // These messages are meant for routers, so a host ignores them.
                Message::Done { .. } | Message::Refused { .. } => {}
            },
            Input::Request { id, request } => self.on_change(id, request, effects),
            Input::Timer(Timer::Resend) => self.on_resend(effects),
            Input::Persisted(io) => {
                assert!(
                    io <= self.issued,
                    "the driver persisted I/O {} of {}",
                    io.0,
                    self.issued.0
                );
                self.persisted = self.persisted.max(io);
            }
            Input::Told(()) => {}
        }
    }

    fn rebase(&mut self, _: Tick, io: IoNumber) {
        self.issued.0 -= io.0;
        self.persisted.0 = self.persisted.0.saturating_sub(io.0);
    }
}

impl<V: Clone + Debug + Eq + Ord + Hash> Host<V> {
    /// Executes a router's request if a partition on this host owns the token in `epoch`. Otherwise
    /// refuses it, with the latest known assignment.
    fn on_do(
        &mut self,
        (router, number): (ReplicaId, u64),
        epoch: Epoch,
        token: Token,
        access: Access<V>,
        effects: &mut Effects<Self>,
    ) {
        let owner = self.partition_of(token);
        let serves = |it: &&Partition<V>| it.stage == Stage::Open && it.assignment.epoch == epoch;
        let Some(partition) = owner.filter(serves) else {
            let known = owner.map(Partition::successor);
            effects.send(router, Message::Refused { number, known }, self.everything());
            return;
        };
        let id = partition.assignment.partition;
        let item = partition.items.get(&token).cloned();
        let value = match access {
            Access::Get => item.map(|it| it.value),
            Access::Put(value) => {
                let mut written = item.map(|it| it.written).unwrap_or_default();
                // Skip a repeated write. It has already taken effect, and must not overwrite later
                // writes.
                if written.get(&router).is_none_or(|&last| last < number) {
                    written.insert(router, number);
                    let item = Item { value: value.clone(), written };
                    self.write(Write::Put { partition: id, token, item }, effects);
                }
                Some(value)
            }
        };
        effects.send(router, Message::Done { number, value }, self.everything());
    }

    /// Handles a change that the control plane requests. A change that does not apply is refused
    /// and has no effect.
    fn on_change(&mut self, id: RequestId, change: Change, effects: &mut Effects<Self>) {
        let begun = match change {
            Change::Split { partition, at } => self.split(partition, at, effects),
            Change::Move { partition, to } => self.hand_over(partition, to, effects),
            Change::Promise { partition, until } => self.promise(partition, until, effects),
        };
        let answer = if begun.is_some() { Outcome::Begun } else { Outcome::Refused };
        effects.push(Effect::Answer { id, answer, after: self.everything() });
    }

    /// Splits a partition with a single entry, which ends the parent and starts the children with
    /// the parent's items and promise.
    fn split(&mut self, id: PartitionId, at: Token, effects: &mut Effects<Self>) -> Option<()> {
        let parent = self.open(id)?.assignment;
        let (left, right) = parent.range.split_after(at)?;
        let (left_id, right_id) = id.children()?;
        // A child must not replace a partition of another table.
        if [left_id, right_id].iter().any(|id| self.state.partitions.contains_key(id)) {
            return None;
        }
        let epoch = parent.epoch.next();
        let child = |range, partition| Assignment { range, epoch, partition, home: parent.home };
        let children = [child(left, left_id), child(right, right_id)];
        self.write(Write::Split { parent: id, children }, effects);
        Some(())
    }

    /// Stops serving a partition here, and sends it to its successor once that is durable.
    fn hand_over(
        &mut self,
        id: PartitionId,
        to: ReplicaId,
        effects: &mut Effects<Self>,
    ) -> Option<()> {
        let now = self.open(id)?.assignment;
        if to == self.config.id {
            return None;
        }
        let successor = Assignment { epoch: now.epoch.next(), home: to, ..now };
        self.write(Write::Leave { partition: id, successor }, effects);
        self.send_parcels(effects);
        Some(())
    }

    fn promise(&mut self, id: PartitionId, until: u64, effects: &mut Effects<Self>) -> Option<()> {
        let promised = self.open(id)?.promised;
        if until > promised {
            self.write(Write::Promise { partition: id, until }, effects);
        }
        Some(())
    }

    /// Installs a migrated partition and acknowledges it. If this host has already had the range in
    /// this epoch or a later one, nothing is installed, because the partition may have been written
    /// or moved on since.
    fn on_install(&mut self, from: ReplicaId, parcel: Parcel<V>, effects: &mut Effects<Self>) {
        let assignment = parcel.assignment;
        let is_known = self.state.partitions.values().any(|it| {
            it.assignment.range.overlaps(assignment.range)
                && it.successor().epoch >= assignment.epoch
        });
        if !is_known && assignment.home == self.config.id {
            self.write(Write::Install(parcel), effects);
        }
        effects.send(from, Message::Installed { assignment }, self.everything());
    }

    /// Drops a leaving partition's items once its successor has acknowledged storing it durably.
    fn on_installed(
        &mut self,
        from: ReplicaId,
        assignment: Assignment,
        effects: &mut Effects<Self>,
    ) {
        let id = assignment.partition;
        let leaving = Stage::Leaving { successor: assignment };
        let stage = self.state.partitions.get(&id).map(|it| it.stage);
        if from == assignment.home && stage == Some(leaving) {
            self.write(Write::Forget { partition: id }, effects);
            if self.leaving().next().is_none() {
                effects.push(Effect::Disarm { timer: Timer::Resend });
            }
        }
    }

    fn on_resend(&mut self, effects: &mut Effects<Self>) {
        self.send_parcels(effects);
    }

    fn send_parcels(&self, effects: &mut Effects<Self>) {
        for (parcel, to) in self.leaving() {
            effects.send(to, Message::Install(parcel), self.everything());
        }
        self.arm_resend(effects);
    }

    /// Returns the snapshot and the destination of each partition that is leaving.
    fn leaving(&self) -> impl Iterator<Item = (Parcel<V>, ReplicaId)> {
        self.state.partitions.values().filter_map(|it| match it.stage {
            Stage::Leaving { successor } => {
                let (items, promised) = (it.items.clone(), it.promised);
                Some((Parcel { assignment: successor, items, promised }, successor.home))
            }
            Stage::Open | Stage::Gone { .. } => None,
        })
    }

    fn arm_resend(&self, effects: &mut Effects<Self>) {
        if self.leaving().next().is_some() {
            let delay = self.config.resend_interval;
            effects.push(Effect::Arm { timer: Timer::Resend, delay, jitter: delay });
        }
    }

    /// Appends an entry, and applies it in memory.
    fn write(&mut self, write: Write<V>, effects: &mut Effects<Self>) {
        Self::fold(&mut self.state, &write);
        self.issued.0 += 1;
        effects.push(Effect::Write { io: self.issued, write });
    }

    /// Returns the I/O that an effect must wait for if it reveals any of the state in memory
    /// (`COPY-3`).
    fn everything(&self) -> IoNumber {
        if self.issued > self.persisted { self.issued } else { IoNumber::NONE }
    }

    /// The latest partition here that owns, or owned, the token.
    fn partition_of(&self, token: Token) -> Option<&Partition<V>> {
        let here = self.state.partitions.values();
        here.filter(|it| it.assignment.range.contains(token)).max_by_key(|it| it.assignment.epoch)
    }

    fn open(&self, id: PartitionId) -> Option<&Partition<V>> {
        self.state.partitions.get(&id).filter(|it| it.stage == Stage::Open)
    }

    /// The partitions that are here, and those that left.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition<V>> {
        self.state.partitions.values()
    }
}

impl<V: Clone> Partition<V> {
    /// Returns the latest assignment of the range that this host knows.
    #[must_use]
    pub fn successor(&self) -> Assignment {
        match self.stage {
            Stage::Open => self.assignment,
            Stage::Leaving { successor } | Stage::Gone { successor } => successor,
        }
    }

    /// Builds a child of this partition, with the items in the child's range and the parent's
    /// promise.
    fn child(&self, assignment: Assignment) -> Self {
        let own = self.items.iter().filter(|(token, _)| assignment.range.contains(**token));
        let items = own.map(|(token, item)| (*token, item.clone())).collect();
        Self { assignment, stage: Stage::Open, items, promised: self.promised }
    }

    /// Checks `ITEM-1` for one partition: it holds only items of its own range.
    #[must_use]
    pub fn holds_only_its_own(&self) -> bool {
        let range: KeyRange = self.assignment.range;
        self.items.keys().all(|token| range.contains(*token))
    }
}
