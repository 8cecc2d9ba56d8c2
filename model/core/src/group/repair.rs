//! Repair: a replica whose disk is damaged or lost comes back as itself, from a copy of a peer's state.
//!
//! It has forgotten its votes and what it acknowledged, and is silent (`DISK-1`). Not every copy ends
//! that: it must hold an entry that was appended *after* the replica fell silent.
//!
//! ```text
//! silent replica                 leader
//!   asks                 ---->   Group::fence: its term, and the end of its log
//!                                commits an entry beyond the fence, with the others alone
//!   repair_writes(mark)  <----   Group::repair_mark, and the state at that mark
//!   starts from them
//! ```
//!
//! A majority without the silent replica took that entry, in the term of the fence. So nobody led a
//! later term before, and all that the replica acknowledged is in the copy or was overwritten. And every
//! candidate that it voted for lacks the entry, so that none can still win: its votes need no repair.
//!
//! Source: the problem is that of Michael et al., DISC 2017, and Alagappan et al., FAST 2018.
//! Differences: one commit takes the place of a poll of the peers; the whole state is copied, not what is
//! damaged; a majority must be well.
//!
//! * `REPAIR-1` a repaired replica counts like any other: `COMMIT-1` holds with it among the voters. Like a
//!   newcomer's, its log begins with a snapshot: should it lead, it sends one to whoever lags behind that.

use super::{Group, SnapshotMark, Write};
use crate::ids::{LogIndex, Term};
use core::fmt::Debug;
use core::hash::Hash;

/// Where a leader's log ended at some moment: what follows in its term was appended later.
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
    /// The fence for a replica that is silent by now, and stays so until it is repaired. Nothing unless
    /// this one leads: only a leader knows every entry of its term.
    #[must_use]
    pub fn fence(&self) -> Option<Fence> {
        self.is_leader().then(|| Fence { term: self.term, last: self.log.last() })
    }

    /// Names this replica's state after the entry `applied`, if a copy of it repairs the replica for which
    /// the fence was set.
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

    /// Whether the mark alone repairs a log replica. It will count as holding what came before without
    /// holding any of it, so every storage replica must.
    #[must_use]
    pub fn may_repair_a_log(&self, fence: Fence) -> bool {
        let mut others = self.storage_voters().without(self.config.id).iter();
        others.all(|peer| self.progress(peer).is_some_and(|it| it.matched >= fence.last))
    }

    /// All that the log of a repaired replica holds, beside the state at `mark`.
    #[must_use]
    pub fn repair_writes(mark: SnapshotMark) -> [Write<C>; 2] {
        [Write::Ballot { term: mark.end.term, vote: None }, Write::Install { mark }]
    }
}
