//! Two-phase commit, for a transaction whose items lie in several replication groups.
//!
//! Each *part* of a transaction is one item. *Preparing* a part checks its condition and locks the item. The
//! first part is the *primary*: the group that owns its item decides the outcome, in one log entry, and keeps a
//! commit record. *Finishing* a part applies or discards its write, and unlocks the item. Locks and records are
//! stored under their item's token, so they follow a split.
//!
//! ```text
//! coordinator   Prepare all  ->  Decide at the primary  ->  Finish the others  ->  Forget the record
//! recovery                       Decide (proposes abort) -> Finish what it knows -> Forget, if it knows all
//! ```
//!
//! The coordinator keeps no durable state. A node that finds an old lock or commit record runs
//! [`Coordinator::recover`]. No transaction waits for a lock while holding one, so there are no
//! deadlocks.
//!
//! The driver guarantees that a group evaluates each prepare, and the coordinator's decision, at most once.
//! Any step may be lost or delayed.
//!
//! This example commits a transaction with two parts, which are in different groups:
//!
//! ```
//! use ringleader_protocols::transaction::{Coordinator, Decision::Commit, Parts, Step};
//!
//! let (primary, second) = (Parts::from_iter([0]), Parts::from_iter([1]));
//! let mut coordinator = Coordinator::begin(2);
//! coordinator.prepared(primary, true);
//! assert_eq!(coordinator.step(), Step::Prepare(second));
//! coordinator.prepared(second, true);
//! assert_eq!(coordinator.step(), Step::Decide(Commit));
//! // One log entry of the primary's group decides, and finishes the primary.
//! coordinator.decided(Commit, primary);
//! assert_eq!(coordinator.step(), Step::Finish(second, Commit));
//! coordinator.finished(second);
//! assert_eq!(coordinator.step(), Step::Forget);
//! ```
//!
//! Invariants:
//! * `TXN-1` atomicity: all parts of a transaction are finished with the same decision.
//! * `TXN-2` isolation: transactions, writes and strong reads are strictly serializable.
//! * `TXN-3` recovery can always release every lock and record, without the coordinator.
//! * `TXN-4` if coordinators and recovery keep taking steps, every lock and record is eventually
//!   released.
//!
//! Source: Idziorek et al., "Distributed Transactions at Scale in Amazon `DynamoDB`", USENIX
//! ATC 2023. There are two differences from the source. There is no separate transaction ledger,
//! because the primary's group holds the decision, as in Percolator (OSDI 2010). And conflicts are
//! decided by locks alone, so no clock affects the order.

/// The id of one attempt of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct TransactionId {
    /// A number that is roughly the time at which the attempt began. It must be above the floor of
    /// the primary's group.
    pub number: u64,
    /// A random number that distinguishes attempts with the same `number`.
    pub nonce: u64,
}

impl TransactionId {
    /// The id with these fields.
    #[must_use]
    pub const fn new(number: u64, nonce: u64) -> Self {
        Self { number, nonce }
    }
}

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Decision {
    /// Every part takes effect.
    Commit,
    /// No part takes effect.
    Abort,
}

/// What a request does with an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// The request writes or prepares the item.
    Write,
    /// The request reads the item, and must see every committed transaction.
    StrongRead,
}

/// A prepared part, as the item's group sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Lock {
    /// The transaction that holds the lock.
    pub transaction: TransactionId,
    /// Whether the part writes the item. It is false for a part that only checks a condition.
    pub writes: bool,
}

impl Lock {
    /// The lock with these fields.
    #[must_use]
    pub const fn new(transaction: TransactionId, writes: bool) -> Self {
        Self { transaction, writes }
    }

    /// Returns whether the lock blocks an access. A prepared write blocks strong reads too, because
    /// its transaction may already be committed and visible in another group.
    #[must_use]
    pub fn blocks(self, access: Access) -> bool {
        match access {
            Access::Write => true,
            Access::StrongRead => self.writes,
        }
    }

    /// Returns whether `transaction` holds this lock, and so may release it. A late step of an
    /// earlier transaction must not release a later lock.
    #[must_use]
    pub fn is_held_by(self, transaction: TransactionId) -> bool {
        self.transaction == transaction
    }
}

/// The abort floor of a group: the highest number of any transaction that the group has aborted
/// without holding its primary's lock.
///
/// The primary of a transaction at or below the floor cannot be prepared. The floor takes the place
/// of individual abort records, which could never be deleted. Both halves of a split inherit it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Floor(pub u64);

impl Floor {
    /// Whether the primary of a transaction may be prepared.
    #[must_use]
    pub fn admits(self, transaction: TransactionId) -> bool {
        transaction.number > self.0
    }

    /// Decides a transaction in its primary's group, and returns the decision and the group's new
    /// floor. `lock` is the lock on the primary's item, and `is_committed` says whether the group
    /// has a commit record for the transaction.
    ///
    /// The group must finish the primary in the same log entry and, for a commit, store a commit
    /// record.
    #[must_use]
    pub fn decide(
        self,
        transaction: TransactionId,
        proposal: Decision,
        lock: Option<Lock>,
        is_committed: bool,
    ) -> (Decision, Self) {
        if is_committed {
            return (Decision::Commit, self);
        }
        if lock.is_some_and(|lock| lock.is_held_by(transaction)) {
            return (proposal, self);
        }
        // The primary's prepare may still be in flight, so raise the floor to make it fail.
        let floor = self.max(Self(transaction.number));
        debug_assert!(!floor.admits(transaction), "TXN-1: an aborted transaction can be prepared");
        (Decision::Abort, floor)
    }
}

/// A set of parts, by their positions in the transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Parts(u128);

impl Parts {
    /// The most parts that a transaction can have.
    pub const MAX: usize = 128;

    /// Whether the part at a position is in the set.
    #[must_use]
    pub fn contains(self, part: usize) -> bool {
        part < Self::MAX && self.0 >> part & 1 == 1
    }

    /// The positions, in ascending order.
    pub fn iter(self) -> impl Iterator<Item = usize> + Clone {
        (0..Self::MAX - self.0.leading_zeros() as usize).filter(move |&part| self.contains(part))
    }

    fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl FromIterator<usize> for Parts {
    /// Collects positions into a set, ignoring those at or above [`Parts::MAX`].
    fn from_iter<I: IntoIterator<Item = usize>>(parts: I) -> Self {
        Self(
            parts.into_iter().filter(|&part| part < Self::MAX).fold(0, |set, part| set | 1 << part),
        )
    }
}

/// A coordinator's next step. The driver sends it to the groups that own the parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Step {
    /// Prepare these parts, and report by [`Coordinator::prepared`].
    Prepare(Parts),
    /// Propose a decision to the primary's group, and report by [`Coordinator::decided`].
    Decide(Decision),
    /// Finish these parts, and report by [`Coordinator::finished`].
    Finish(Parts, Decision),
    /// Delete the commit record. The client need not wait for this.
    Forget,
    /// Nothing is left to do.
    Done,
}

/// The volatile state of the coordinator of one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Coordinator {
    /// The parts that the coordinator knows about.
    parts: Parts,
    /// Whether `parts` includes every part of the transaction.
    knows_all: bool,
    /// Whether a prepare has failed, or has an unknown outcome.
    has_failed: bool,
    step: Step,
    decision: Option<Decision>,
}

impl Coordinator {
    /// Creates the coordinator of a new transaction with `count` parts.
    #[must_use]
    pub fn begin(count: usize) -> Self {
        let parts = (0..count).collect();
        Self {
            parts,
            knows_all: true,
            has_failed: false,
            step: Step::Prepare(parts),
            decision: None,
        }
    }

    /// Creates a coordinator that recovers an abandoned transaction, of which `count` parts are
    /// known, beginning with the primary. `knows_all` is true if the parts come from a commit
    /// record, and false if they come from locks.
    #[must_use]
    pub fn recover(count: usize, knows_all: bool) -> Self {
        Self { knows_all, step: Step::Decide(Decision::Abort), ..Self::begin(count) }
    }

    /// Returns the parts that the coordinator knows about.
    #[must_use]
    pub fn parts(&self) -> Parts {
        self.parts
    }

    /// Returns the coordinator's next step.
    #[must_use]
    pub fn step(&self) -> Step {
        self.step
    }

    /// The outcome, once it is certain.
    #[must_use]
    pub fn decision(&self) -> Option<Decision> {
        self.decision
    }

    /// Records a group's answer to the prepare of these parts. `holds` is false if the group
    /// refused, or if the outcome is unknown.
    pub fn prepared(&mut self, parts: Parts, holds: bool) {
        let Step::Prepare(waiting) = self.step else { return };
        self.has_failed |= !holds;
        let waiting = waiting.without(parts);
        if waiting != Parts::default() {
            self.step = Step::Prepare(waiting);
        } else if self.has_failed {
            // Only this coordinator could propose a commit, so it can abort without a log entry in
            // the primary's group.
            self.finish(self.parts, Decision::Abort);
        } else {
            self.step = Step::Decide(Decision::Commit);
        }
        self.assert_valid();
    }

    /// Records the decision of the primary's group, and the parts that this group has already
    /// finished.
    pub fn decided(&mut self, decision: Decision, finished: Parts) {
        if let Step::Decide(_) = self.step {
            self.finish(self.parts.without(finished), decision);
        }
    }

    /// Records that a group has finished these parts.
    pub fn finished(&mut self, parts: Parts) {
        if let Step::Finish(waiting, decision) = self.step {
            self.finish(waiting.without(parts), decision);
        }
    }

    fn finish(&mut self, waiting: Parts, decision: Decision) {
        debug_assert!(self.decision.is_none_or(|it| it == decision), "TXN-1: the decision changes");
        debug_assert!(
            waiting.without(self.parts) == Parts::default(),
            "TXN-1: an unknown part is finished"
        );
        self.decision = Some(decision);
        self.step = if waiting != Parts::default() {
            Step::Finish(waiting, decision)
        } else if decision == Decision::Commit && self.knows_all {
            Step::Forget
        } else {
            Step::Done
        };
        self.assert_valid();
    }

    fn assert_valid(&self) {
        let commits =
            self.step == Step::Decide(Decision::Commit) || self.decision == Some(Decision::Commit);
        debug_assert!(!(commits && self.has_failed), "TXN-2: a commit after a failed prepare");
        let is_valid = match self.step {
            Step::Prepare(_) | Step::Decide(_) => self.decision.is_none(),
            Step::Finish(_, decision) => self.decision == Some(decision),
            Step::Forget => commits && self.knows_all,
            Step::Done => self.decision.is_some(),
        };
        debug_assert!(is_valid, "TXN-1: the step contradicts the decision in {self:?}");
        let leaves_record = self.step == Step::Done && commits && self.knows_all;
        debug_assert!(!leaves_record, "TXN-3: the commit record is never deleted");
    }
}

/// Whether an item that a read transaction has read at the log index `read_at` is unchanged. `written_at` is the
/// latest index at which it may have been written.
#[must_use]
pub fn confirms_read(read_at: u64, written_at: u64) -> bool {
    written_at <= read_at
}

/// The steps with which a read transaction validates the items that it has read. It takes no locks
/// and waits for none.
///
/// A valid read takes effect at a moment between reading the last item and checking the first. A
/// transaction that had committed by then and is missing from the read is always detected: either
/// it has written an item since that item was read, or it still holds the item's lock and has a
/// commit record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Validation {
    /// Check whether any item was written since it was read or has a prepared write, and report by
    /// [`Validation::checked`].
    #[default]
    Check,
    /// Ask the primary of each prepared write for a commit record, and report by [`Validation::asked`].
    AskPrimaries,
    /// Check the locked items again, because a commit record is deleted once its writes are applied.
    Recheck,
    /// The items were all current at one moment.
    Valid,
    /// The read must begin again.
    Conflict,
}

impl Validation {
    /// The next step after all groups have answered a check.
    #[must_use]
    pub fn checked(self, is_any_written: bool, is_any_locked: bool) -> Self {
        match self {
            Self::Check | Self::Recheck if is_any_written => Self::Conflict,
            Self::Check if is_any_locked => Self::AskPrimaries,
            Self::Check | Self::Recheck => Self::Valid,
            Self::AskPrimaries | Self::Valid | Self::Conflict => self,
        }
    }

    /// The next step after all primaries have answered.
    #[must_use]
    pub fn asked(self, is_any_committed: bool) -> Self {
        debug_assert_eq!(self, Self::AskPrimaries);
        if is_any_committed { Self::Conflict } else { Self::Recheck }
    }
}
