//! Repair: a replica whose disk is damaged or lost rejoins under its old id, from a snapshot of the
//! leader.
//!
//! The replica has forgotten its votes and acknowledgements, so it must stay silent (`DISK-1`). A
//! snapshot repairs it only if it includes an entry that was appended *after* the replica fell
//! silent.
//!
//! ```text
//! silent replica                 leader
//!   asks                 ---->   Group::fence: its term, and the end of its log
//!                                commits an entry beyond the fence, with the others alone
//!   repair_writes(mark)  <----   Group::repair_mark, and the state at that mark
//!   starts from them
//! ```
//!
//! A commit quorum without the silent replica took that entry, in the term of the fence. So no replica led a
//! later term before, and all that the replica acknowledged is in the copy or was overwritten. And every
//! candidate that it voted for lacks the entry, so that none can still win: its votes need no repair.
//!
//! Source: the problem is that of Michael et al., DISC 2017, and Alagappan et al., FAST 2018.
//! Differences: one commit takes the place of a poll of the peers; the whole state is copied, not
//! what is damaged; a quorum must be healthy.
//!
//! * `REPAIR-1` a repaired replica counts like any other: `COMMIT-1` holds with it among the
//!   voters. Like a learner's, its log begins with a snapshot: if it becomes leader, it sends a
//!   snapshot to any peer that lags behind that point.

use super::{Group, SnapshotMark, Write};
use crate::ids::{LogIndex, Term};
use core::fmt::Debug;
use core::hash::Hash;

/// The end of a leader's log at some moment. Every later entry of that term was appended after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Fence {
    term: Term,
    last: LogIndex,
}

impl Fence {
    /// The term of the leader that set it.
    #[must_use]
    pub fn term(self) -> Term {
        self.term
    }
}

impl<C: Clone + Debug + Eq + Ord + Hash> Group<C> {
    /// A fence for a replica that has stopped and stays stopped until it is repaired. `None` unless
    /// this replica is the leader, because only the leader knows every entry of its term.
    #[must_use]
    pub fn fence(&self) -> Option<Fence> {
        self.is_leader().then(|| Fence { term: self.term, last: self.log.last() })
    }

    /// The snapshot of this replica's state at `applied`, if it is recent enough to repair the
    /// replica for which `fence` was set.
    ///
    /// # Panics
    ///
    /// If that entry was not handed to the state machine.
    #[must_use]
    pub fn repair_mark(&self, fence: Fence, applied: LogIndex) -> Option<SnapshotMark> {
        assert!(applied <= self.applying, "APPLY-1: a copy of {} unapplied", applied.0);
        let mark = self.own_mark(applied)?;
        (mark.end.term == fence.term && mark.end.index > fence.last).then_some(mark)
    }

    /// Whether a mark alone can repair a log replica. That replica will count as holding the
    /// earlier entries without holding any, so every storage replica must hold them.
    #[must_use]
    pub fn may_repair_a_log(&self, fence: Fence) -> bool {
        let mut others = self.storage_voters().without(self.config.id).iter();
        others.all(|peer| self.progress(peer).is_some_and(|it| it.matched >= fence.last))
    }

    /// The whole log of a repaired replica, to be stored beside the state at `mark`.
    #[must_use]
    pub fn repair_writes(mark: SnapshotMark) -> [Write<C>; 2] {
        [Write::Ballot { term: mark.end.term, vote: None }, Write::Install { mark }]
    }
}
