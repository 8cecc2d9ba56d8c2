//! A quorum register with N copies: writes wait for W copies, reads for R, both chosen per request.
//!
//! Every node is both a *replica*, which keeps a copy, and a *request coordinator*, which contacts
//! the owners of the register and counts their answers. A copy is a value with a *stamp*. Stamps
//! are totally ordered, and the highest wins. A table of many registers would need one machine for
//! each register with open requests, because between requests all state is on the disk.
//!
//! With R + W > N, every read reaches at least one copy of every acknowledged write. That alone
//! does not make reads linearizable: a read that overlaps a write may find the new value, and the
//! next read the old value. Linearizability needs two more steps. A write first asks R copies for
//! the highest stamp ([`Order::AskFirst`]), and a read stores what it found on W copies before it
//! answers ([`Repair::Blocking`]).
//!
//! Source: `DeCandia` et al., SOSP 2007, sections 4.5 and 4.6 (N, R, W, sloppy quorum); Gifford 1979
//! (quorums); Attiya, Bar-Noy & Dolev 1995 (write-back); Lynch & Shvartsman 1997 (writers that ask
//! first).
//!
//! Differences from the sources:
//! * Disks are asynchronous: a copy is acknowledged, and shown to a reader, only once it is
//!   durable.
//! * Stamps are counters with the writer's id, not version vectors. So there is one value per key,
//!   and no siblings.
//! * A request carries the *epoch* of the coordinator's ring. A replica with a different ring
//!   refuses the request ([`ForeignEpoch::Refuse`]), which it does not in SOSP 2007.
//! * A *stand-in* (fallback node) keeps a copy for an owner that does not answer (section 4.6), and
//!   answers in the owner's place. It does not hand the copy over when the owner returns.
//! * No data is moved from one ring to the next, so the guarantees hold only within one epoch.
//!
//! Invariants (checked by [`invariant`] and by the model):
//! * `STAMP-1` a stamp always identifies the same value.
//! * `STAMP-2` no stamp and no question number is used twice, not even after a crash. A *question*
//!   asks a replica for its copy.
//! * `COPY-1` the stamp of a copy never decreases.
//! * `COPY-2` a copy that a node acknowledges or returns is on its disk.
//! * `ACK-1` an answered write is on the disks of W different nodes.
//! * `VALUE-1` a read returns a value that a client asked to write.
//! * `EPOCH-1` a replica takes part in no request of another ring.

mod coordinator;
pub mod invariant;
mod message;
mod replica;
mod symmetry;
#[cfg(test)]
mod tests;

pub use message::{
    Ask, Config, Durable, ForeignEpoch, Message, Order, Placement, RegisterResult, Repair, Request,
    Ring, RingEpoch, Stamp, Timer, Told, Version, Write,
};

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use ringleader_core::ids::{IoNumber, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_core::quorum::ReplicaSet;

/// The highest accepted stamp counter, which keeps a corrupt stamp from exhausting the counters. At
/// a million writes per second, reaching it would take thousands of years.
const COUNTER_MAX: u64 = 1 << 60;

/// The phase of an open request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase<V> {
    /// Waiting for `r` replicas to return their copies.
    Asking {
        /// The number of the question. It is never used twice, not even after a restart.
        number: u64,
        /// How many copies must answer.
        r: u8,
        /// The nodes that have answered.
        heard: ReplicaSet,
        /// The highest version among the answers.
        best: Option<Version<V>>,
        /// The nodes that answered with that version. Invariant: a subset of `heard`.
        at: ReplicaSet,
    },
    /// Waiting for `w` replicas to hold `version` durably.
    Storing {
        /// The version that is being stored.
        version: Version<V>,
        /// The number of replicas that must hold the version.
        w: u8,
        /// The nodes that hold the version.
        held: ReplicaSet,
    },
}

/// The goal of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Purpose<V> {
    /// Write this value to `w` replicas.
    Write { value: V, w: u8 },
    /// Read the register.
    Read { repair: Repair },
}

/// One request that this node coordinates.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Operation<V> {
    request: RequestId,
    purpose: Purpose<V>,
    phase: Phase<V>,
    /// The number of times that the retry timer has fired for this request.
    retries: u8,
    /// The stand-ins, each mapped to the silent owner that it replaces. Empty in a strict quorum.
    stand_ins: BTreeMap<ReplicaId, ReplicaId>,
}

/// The counters whose values a node must not reuse after a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Counters {
    /// The highest counter of a stamp.
    stamp: u64,
    /// The last number of a question.
    question: u64,
}

/// One node's part in one register. See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Quorum<V> {
    config: Config,
    /// This node's ring: the one from the configuration, or a later one that the host has provided.
    ring: Ring,
    /// The copy that this node keeps as an owner.
    copy: Option<Version<V>>,
    /// The copies that this node keeps as a stand-in, by owner.
    hints: BTreeMap<ReplicaId, Version<V>>,
    /// The highest counter values used or seen since this node started.
    used: Counters,
    /// The counter values that are reserved on disk once every write in flight is durable.
    /// Invariant: they cover every value that this node has handed out itself.
    reserved: Counters,
    /// The I/O that writes `reserved`, or 0 once it is durable.
    reserving: IoNumber,
    issued: IoNumber,
    persisted: IoNumber,
    /// The replies from this node to itself that wait for its disk.
    to_self: Vec<(IoNumber, Message<V>)>,
    /// Requests that this node coordinates, in the order of arrival.
    operations: Vec<Operation<V>>,
    /// Whether an invariant was violated. If so, the node ignores every input.
    halted: bool,
}

impl<V: Clone + Debug + Eq + Ord + Hash> Machine for Quorum<V> {
    type Config = Config;
    type Message = Message<V>;
    type Request = Request<V>;
    type Answer = RegisterResult<V>;
    type Timer = Timer;
    type Write = Write<V>;
    type Durable = Durable<V>;
    type Ask = Ask;
    type Told = Told;

    fn fold(durable: &mut Durable<V>, write: &Write<V>) {
        match write {
            Write::Copy(version) => durable.copy = Some(version.clone()),
            Write::Hint { owner, version } => {
                durable.hints.insert(*owner, version.clone());
            }
            Write::Reserve { stamps, questions } => {
                durable.stamps = *stamps;
                durable.questions = *questions;
            }
            Write::Ring(ring) => durable.ring = Some(ring.clone()),
        }
    }

    fn recover(
        config: &Config,
        disk: Recovered<Durable<V>>,
        _now: Tick,
        _effects: &mut Effects<Self>,
    ) -> Self {
        let Durable { copy, hints, stamps, questions, ring } = disk.durable;
        let told = ring.filter(|it| it.epoch > config.ring.epoch);
        let reserved = Counters { stamp: stamps, question: questions };
        Self {
            config: config.clone(),
            ring: told.unwrap_or_else(|| config.ring.clone()),
            copy,
            hints,
            // Any reserved value may have been used before the crash.
            used: reserved,
            reserved,
            reserving: IoNumber::NONE,
            issued: IoNumber::NONE,
            persisted: IoNumber::NONE,
            to_self: Vec::new(),
            operations: Vec::new(),
            halted: false,
        }
    }

    fn step(&mut self, _now: Tick, input: Input<Self>, effects: &mut Effects<Self>) {
        if self.halted {
            return;
        }
        match input {
            Input::Timer(Timer::Retry) => self.on_retry(effects),
            Input::Receive { from, message } => {
                // Ignore a sender whose id does not fit in a replica set, and a message that claims
                // to be from this node.
                if from.0 < ReplicaSet::IDS && from != self.config.id {
                    self.receive(from, message, effects);
                }
            }
            Input::Request { id, request } => self.on_request(id, request, effects),
            Input::Persisted(io) => self.on_persisted(io, effects),
            Input::Told(Told::Ring(ring)) => self.on_ring(ring, effects),
        }
    }

    fn rebase(&mut self, _now: Tick, io: IoNumber) {
        self.issued.0 -= io.0;
        self.persisted.0 = self.persisted.0.saturating_sub(io.0);
        self.reserving.0 = self.reserving.0.saturating_sub(io.0);
        for (after, _) in &mut self.to_self {
            after.0 -= io.0;
        }
    }
}

impl<V: Clone + Debug + Eq + Ord + Hash> Quorum<V> {
    fn receive(&mut self, from: ReplicaId, message: Message<V>, effects: &mut Effects<Self>) {
        match message {
            Message::Store { epoch, version, keep_for } => {
                self.on_store(from, epoch, version, keep_for, effects);
            }
            Message::Stored { epoch, stamp } => self.on_stored(from, epoch, stamp, effects),
            Message::Question { epoch, number, instead_of } => {
                self.on_question(from, epoch, number, instead_of, effects);
            }
            Message::Copy { epoch, number, version } => {
                self.on_copy(from, epoch, number, version, effects);
            }
            Message::OtherRing { epoch } => self.on_other_ring(epoch, effects),
        }
    }

    fn on_persisted(&mut self, io: IoNumber, effects: &mut Effects<Self>) {
        assert!(io <= self.issued, "the driver persisted I/O {} of {}", io.0, self.issued.0);
        self.persisted = self.persisted.max(io);
        if self.reserving <= io {
            self.reserving = IoNumber::NONE;
        }
        let (ready, waiting) = core::mem::take(&mut self.to_self)
            .into_iter()
            .partition::<Vec<_>, _>(|(after, _)| *after <= io);
        self.to_self = waiting;
        for (_, message) in ready {
            self.receive(self.config.id, message, effects);
        }
    }

    /// Adopts a later ring from the host. The open requests of the earlier ring fail, since
    /// replicas may no longer answer them.
    fn on_ring(&mut self, ring: Ring, effects: &mut Effects<Self>) {
        if ring.epoch <= self.ring.epoch {
            return;
        }
        self.ring = ring.clone();
        self.write(Write::Ring(ring), effects);
        for operation in core::mem::take(&mut self.operations) {
            coordinator::give_up(&operation, effects);
        }
        effects.push(Effect::Disarm { timer: Timer::Retry });
    }

    /// Issues a disk write, and returns the number of its I/O.
    fn write(&mut self, write: Write<V>, effects: &mut Effects<Self>) -> IoNumber {
        self.issued.0 += 1;
        effects.push(Effect::Write { io: self.issued, write });
        self.issued
    }

    /// Returns the I/O that an effect must wait for if it requires all earlier writes to be
    /// durable.
    fn everything(&self) -> IoNumber {
        if self.issued > self.persisted { self.issued } else { IoNumber::NONE }
    }

    /// Sends a message to a node, which may be this one.
    fn say(
        &mut self,
        to: ReplicaId,
        message: Message<V>,
        after: IoNumber,
        effects: &mut Effects<Self>,
    ) {
        if to != self.config.id {
            effects.send(to, message, after);
        } else if after == IoNumber::NONE {
            self.receive(to, message, effects);
        } else {
            self.to_self.push((after, message));
        }
    }

    fn halt(&mut self, invariant: &'static str, effects: &mut Effects<Self>) {
        self.halted = true;
        effects.push(Effect::Halt { invariant });
    }

    /// The copy that this node keeps as an owner, in memory.
    #[must_use]
    pub fn copy(&self) -> Option<&Version<V>> {
        self.copy.as_ref()
    }

    /// The copy that this node keeps for a silent owner, in memory.
    #[must_use]
    pub fn hint(&self, owner: ReplicaId) -> Option<&Version<V>> {
        self.hints.get(&owner)
    }

    /// The ring that this node knows.
    #[must_use]
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Whether an invariant broke on this node.
    #[must_use]
    pub fn is_halted(&self) -> bool {
        self.halted
    }

    /// How many requests this node coordinates.
    #[must_use]
    pub fn open_requests(&self) -> usize {
        self.operations.len()
    }

    /// Returns whether some read is writing back, that is, waiting until enough replicas hold the
    /// version that it found.
    #[must_use]
    pub fn writes_back(&self) -> bool {
        self.operations.iter().any(|it| {
            matches!((&it.purpose, &it.phase), (Purpose::Read { .. }, Phase::Storing { .. }))
        })
    }

    /// Returns the lowest retry count among the open requests.
    #[must_use]
    pub fn retries_min(&self) -> Option<u8> {
        self.operations.iter().map(|it| it.retries).min()
    }

    /// Returns the highest retry count among the open requests.
    #[must_use]
    pub fn retries_max(&self) -> Option<u8> {
        self.operations.iter().map(|it| it.retries).max()
    }

    /// The number of the last question of this node.
    #[must_use]
    pub fn questions_asked(&self) -> u64 {
        self.used.question
    }

    /// Whether an answer of `from` to this question would still count.
    #[must_use]
    pub fn awaits_copy(&self, from: ReplicaId, number: u64) -> bool {
        self.operations.iter().any(|it| match &it.phase {
            Phase::Asking { number: asked, heard, .. } => *asked == number && !heard.contains(from),
            Phase::Storing { .. } => false,
        })
    }

    /// Returns whether an acknowledgement that `from` holds this version would still count.
    #[must_use]
    pub fn awaits_stored(&self, from: ReplicaId, stamp: Stamp) -> bool {
        self.operations.iter().any(|it| match &it.phase {
            Phase::Asking { .. } => false,
            Phase::Storing { version, held, .. } => version.stamp == stamp && !held.contains(from),
        })
    }
}
