//! Global tables: one table in several regions, each of which takes writes. This module is no part of the stable
//! interface.
//!
//! A write gets a [`Stamp`], which is stored beside its item and outlasts a delete. The write also goes into the log of
//! its group's [`Outbox`], from which the group's leader sends it to each other region. A region applies what has a
//! higher stamp than its own version, and does not log it again.
//!
//! Where the log is not enough, a group sends its state. It *resends* every item that has a stamp when it has given up
//! a backlog, or when a region has fallen silent or left. For a new region it also *copies* all items. The regions agree
//! on who takes part by merging their [`View`]s, and a [`Membership`] has the rules for changing
//! that. A [`Round`] finds a time before which every region has every write, so
//! that older stamps can be deleted. The [`coordinator`] decides when each of these steps is taken.
//!
//! * `GLOBAL-1` once writes and faults end, all active regions that still reach each other hold the same items;
//! * `GLOBAL-2` no region replaces a write by one with a lower stamp, and a write outranks the one that it replaces;
//! * `GLOBAL-3` a deleted item returns only by a later write;
//! * `GLOBAL-4` a region applies a write at most once, and logs only its own;
//! * `GLOBAL-5` a region becomes active only when it has every item that its sponsor had at the invitation, unless the
//!   sponsor is removed;
//! * `GLOBAL-6` once writes and faults end, so does all sending, and every addition, removal and round;
//! * `GLOBAL-12` a comparison of [versions](Version) undoes no write, and gives a region that has gone back all that
//!   the others hold.

#[doc(hidden)]
pub mod coordinator;
mod membership;
mod outbox;
mod round;
mod version;
mod view;

pub use membership::{Fate, Guard, MEMBERS_MAX, Membership, Obstacle, Removal};
pub use outbox::{Link, Outbox, Pass, Receipt};
pub use round::{Progress, Round};
pub use version::Version;
pub use view::{Member, MemberId, Roll, State, View};

/// Orders the writes of one item. The default is that of an item without a stored stamp, which is older than any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Stamp {
    /// In microseconds since 1970.
    pub time: u64,
    /// The region that took the write. It breaks ties.
    pub origin: MemberId,
}

impl Stamp {
    /// The stamp of a write that replaces this one, however slow the writer's clock is.
    #[must_use]
    pub fn next(self, now: u64, origin: MemberId) -> Self {
        Self { time: now.max(self.time.saturating_add(1)), origin }
    }
}
