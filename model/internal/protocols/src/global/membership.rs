//! Invites and removes replicas, and decides whether a table that stops being global is kept or deleted.
//!
//! * `GLOBAL-21` the last table with all items is deleted only if a client has asked its own region for that.
//! * `GLOBAL-22` another region's request deletes no active table that has a policy or deletion protection.
//! * `GLOBAL-23` whichever regions are lost, clients can end every leaving replica by removing them.

use super::{MemberId, State, View};
use alloc::collections::BTreeSet;
use alloc::string::String;

/// The maximum number of replicas in a view. A limit is needed because a view keeps removed
/// replicas until its table stops being global.
pub const MEMBERS_MAX: usize = 256;

/// A replica's view, and the removals that clients have requested from that replica. Only the view
/// is shared with other regions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Membership {
    /// The replicas.
    pub view: View,
    /// Whether a client has asked this region itself to delete its table.
    pub is_deleted_here: bool,
    /// The replicas whose removal this region has authorized, perhaps including its own.
    pub dismissed: BTreeSet<MemberId>,
}

/// A step in the removal of a replica. Each step may be repeated or arrive late. The order of the
/// variants is part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Removal {
    /// A client asks for the removal of the given replica.
    Dismiss(MemberId),
    /// The region of the given replica has answered that it has no such table.
    Forget(MemberId),
    /// The given replica has been unable to deliver its writes for a long time.
    GiveUp(MemberId),
    /// This region's own replica ends. The value is the peer that has all its writes, or `None` if
    /// no peer is staying.
    Depart(Option<MemberId>),
}

/// What keeps a table from being deleted on another region's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Guard {
    /// The table is not protected.
    None,
    /// The table has a resource policy, which only its own region can evaluate.
    Policy,
    /// The table has deletion protection.
    Protection,
}

/// The effect of a membership change on the local table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fate {
    /// The table remains a replica of the global table.
    Global,
    /// The table becomes an ordinary table.
    Kept,
    /// The table is deleted.
    Deleted,
}

/// Why a replica cannot invite another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// The inviting replica does not have all items yet, or is leaving.
    NotActive,
    /// The region has a replica already.
    RegionTaken,
    /// The view has [`MEMBERS_MAX`] replicas.
    TooMany,
}

/// Creates the membership of a replica from which no client has requested a removal.
impl From<View> for Membership {
    fn from(view: View) -> Self {
        Self::new(view, false, BTreeSet::new())
    }
}

impl Membership {
    /// The membership with these fields.
    #[must_use]
    pub fn new(view: View, is_deleted_here: bool, dismissed: BTreeSet<MemberId>) -> Self {
        Self { view, is_deleted_here, dismissed }
    }

    /// Adds a replica. `sealed` is the time that the table's home group has sealed.
    ///
    /// # Errors
    /// When that is not possible now.
    pub fn invite(
        &mut self,
        member: MemberId,
        region: String,
        sealed: u64,
    ) -> Result<(), Obstacle> {
        let view = &mut self.view;
        if view.state(view.own) != State::Active {
            return Err(Obstacle::NotActive);
        }
        if view.peers().any(|(id, it)| it.region == region && id != member) {
            return Err(Obstacle::RegionTaken);
        }
        if view.members.len() >= MEMBERS_MAX {
            return Err(Obstacle::TooMany);
        }
        view.invite(member, region, sealed);
        Ok(())
    }

    /// Starts this replica's departure for a client's `DeleteTable`. Returns false, and does
    /// nothing, while this region is removing another replica. If this region left now, no region
    /// would finish that removal.
    #[must_use]
    pub fn delete_table(&mut self) -> bool {
        if self.view.peers().any(|it| self.dismissed.contains(&it.0)) {
            return false;
        }
        self.view.advance(self.view.own, State::Leaving);
        self.is_deleted_here = true;
        true
    }

    /// Merges a peer's view, and returns the effect on the local table.
    pub fn merge(&mut self, other: &View, guard: Guard) -> Fate {
        let is_redundant = self.is_redundant();
        self.view.merge(other);
        self.fate(is_redundant, guard)
    }

    /// Applies a step of a removal, and returns the effect on the local table.
    pub fn remove(&mut self, removal: Removal, guard: Guard) -> Fate {
        let is_redundant = self.is_redundant();
        match removal {
            Removal::Dismiss(member) => {
                self.view.advance(member, State::Leaving);
                self.dismissed.insert(member);
            }
            Removal::GiveUp(member) if !self.dismissed.contains(&member) => {}
            Removal::Forget(member) | Removal::GiveUp(member) => {
                self.view.advance(member, State::Removed);
            }
            Removal::Depart(successor) => return self.depart(successor, guard),
        }
        self.fate(is_redundant, guard)
    }

    /// Returns whether this replica can be deleted without loss. That is the case if it is not
    /// active yet, and so has no writes of its own, and a complete replica remains. If a client has
    /// asked it to remove all complete replicas, its partial copy may be the last one.
    fn is_redundant(&self) -> bool {
        let mut complete = self.view.peers().filter(|it| it.1.state >= State::Active);
        self.view.state(self.view.own) < State::Active
            && complete.any(|it| !self.dismissed.contains(&it.0))
    }

    /// Decides what happens to the local table after a change of the view. A replica that ends up
    /// alone is normally kept, because it may have writes that no other replica has.
    fn fate(&self, was_redundant: bool, guard: Guard) -> Fate {
        let (is_alone, is_leaving) =
            (self.view.is_alone(), self.view.state(self.view.own) == State::Leaving);
        let is_cancelled = was_redundant && (is_alone || is_leaving);
        if (is_cancelled || is_alone && self.is_deleted_here) && guard != Guard::Protection {
            Fate::Deleted
        } else if is_alone {
            Fate::Kept
        } else {
            Fate::Global
        }
    }

    /// Ends this region's own replica, unless the view has changed in a way that invalidates the
    /// decision. Without a successor, the table is kept unless a client deleted it here. Otherwise
    /// two regions that remove each other would delete the last copy.
    fn depart(&self, successor: Option<MemberId>, guard: Guard) -> Fate {
        let holds = match successor {
            Some(it) => self.view.state(it) == State::Active,
            None => self.view.staying().next().is_none(),
        };
        if !holds {
            return Fate::Global;
        }
        let is_allowed = match guard {
            Guard::None => true,
            Guard::Policy => self.is_deleted_here || self.dismissed.contains(&self.view.own),
            Guard::Protection => false,
        };
        if is_allowed && (successor.is_some() || self.is_deleted_here) {
            Fate::Deleted
        } else {
            Fate::Kept
        }
    }

    /// Decides what happens to the local table by the rules of the commands below feature level 7,
    /// which existing logs may still contain. `is_drained` says whether the replica has decided to
    /// end.
    #[must_use]
    pub fn earlier_fate(&self, is_drained: bool, guard: Guard) -> Fate {
        let has_successor = is_drained && self.view.staying().next().is_some();
        match (is_drained || self.view.is_alone(), has_successor || self.is_deleted_here) {
            (false, _) => Fate::Global,
            (true, true) if !matches!(guard, Guard::Protection) => Fate::Deleted,
            (true, _) => Fate::Kept,
        }
    }
}
