//! Repair: a replica whose disk is damaged or lost rejoins under its old id, from a snapshot of the
//! leader.
//!
//! The damaged replica has lost its votes and the entries that it acknowledged, so it must send no
//! Raft messages (`DISK-1`). A snapshot can repair it only if the snapshot includes an entry that
//! was appended *after* the replica stopped. To find such an entry, the leader records a *fence*:
//! its term and the end of its log at a moment when the replica has already stopped.
//!
//! ```text
//! silent replica                 leader
//!   asks                 ---->   Group::fence: its term, and the end of its log
//!                                commits an entry beyond the fence, with the others alone
//!   repair_writes(mark)  <----   Group::repair_mark, and the state at that mark
//!   starts from them
//! ```
//!
//! This is safe because a commit quorum without the damaged replica accepted that entry, in the
//! term of the fence. So no later term had a leader before then, and every entry that the replica
//! acknowledged is either in the snapshot or was overwritten. Also, every candidate that the
//! replica voted for lacks the entry and can no longer win, so the lost votes need not be restored.
//!
//! Source: the problem is described by Michael et al., DISC 2017, and Alagappan et al., FAST 2018.
//! Differences from the sources: one commit replaces a poll of the peers, the whole state is copied
//! and not only the damaged part, and a quorum must be healthy.
//!
//! * `REPAIR-1` a repaired replica counts like any other: `COMMIT-1` holds with it among the
//!   voters. Like a learner's, its log begins with a snapshot: if it becomes leader, it sends a
//!   snapshot to any peer that lags behind that point.

use super::{Group, SnapshotMark, Write};
use crate::ids::{LogIndex, Term};
use core::fmt::Debug;
use core::hash::Hash;

/// A leader's term and last index at some moment. Any entry of that term with a higher index was
/// appended after that moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fence {
    term: Term,
    last: LogIndex,
}

impl Fence {
    /// Returns the term of the leader that set the fence.
    #[must_use]
    pub fn term(self) -> Term {
        self.term
    }
}

impl<C: Clone + Debug + Eq + Ord + Hash> Group<C> {
    /// Returns a fence for repairing another replica, which must already be stopped and must stay
    /// stopped until it is repaired. Returns `None` unless this replica is the leader, because only
    /// the leader knows every entry of its term.
    #[must_use]
    pub fn fence(&self) -> Option<Fence> {
        self.is_leader().then(|| Fence { term: self.term, last: self.log.last() })
    }

    /// Returns the mark of a snapshot of this replica's state at `applied`, if that snapshot is
    /// recent enough to repair the replica for which `fence` was set.
    ///
    /// # Panics
    ///
    /// Panics if the entry at `applied` has not been handed to the state machine.
    #[must_use]
    pub fn repair_mark(&self, fence: Fence, applied: LogIndex) -> Option<SnapshotMark> {
        assert!(applied <= self.applying, "APPLY-1: a copy of {} unapplied", applied.0);
        let mark = self.own_mark(applied)?;
        (mark.end.term == fence.term && mark.end.index > fence.last).then_some(mark)
    }

    /// Returns whether a log replica can be repaired with only a snapshot mark and no data. The
    /// repaired replica will count as holding the entries before the mark although it holds none of
    /// them, so every storage replica must hold the entries up to the fence.
    #[must_use]
    pub fn may_repair_a_log(&self, fence: Fence) -> bool {
        let mut others = self.storage_voters().without(self.config.id).iter();
        others.all(|peer| self.progress(peer).is_some_and(|it| it.matched >= fence.last))
    }

    /// Returns the writes that create the hard state and the log of a repaired replica. The driver
    /// stores them beside the state at `mark`.
    #[must_use]
    pub fn repair_writes(mark: SnapshotMark) -> [Write<C>; 2] {
        [Write::Ballot { term: mark.end.term, vote: None }, Write::Install { mark }]
    }
}
