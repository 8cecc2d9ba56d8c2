//! The member table of a group that manages its own membership. The table is part of that group's
//! replicated state.
//!
//! The table issues the group's [`PeerList`], as the control plane does for the database. Members
//! have 63-bit ids, and each member holds one of Raft's few slots for as long as it exists. An id
//! is refused once its member has left, until [`Edit::Forget`].
//!
//! * A member joins with [`Edit::Admit`], and Raft then adds it.
//! * A member leaves in three steps: [`Edit::Retire`], Raft's removal, and [`Edit::Unlist`]. Its
//!   slot cannot be reused until [`Edit::Release`].
//! * A voter becomes a learner with [`MemberTable::demote`], followed by Raft's removal. It keeps
//!   its slot.
//! * Until Raft has removed a voter, [`MemberTable::reinstate`] cancels its departure or demotion.
//!
//! Invariants:
//! * `SLOT-1` a slot gets a new holder only once no member's log still uses it for the previous
//!   holder. Otherwise a new member would replay an old configuration and conclude that it is a
//!   voter in it.
//! * `SLOT-2` every voter is listed.
//! * `PENDING-1` whatever changes are pending, at least one member is meant to remain a voter.
//! * `PENDING-2` a member that Raft has removed while it was leaving never returns.

use super::peer_list::{Member, NodeId, PeerList};
use alloc::collections::{BTreeMap, BTreeSet};
use ringleader_core::group::Membership;
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_core::quorum::ReplicaSet;

/// The number of versions that a recovery skips, because the lost members may have issued them.
const SKIPPED_VERSIONS: u64 = 1 << 32;

/// The intended role of a listed member. Raft's configuration is changed to match it later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Standing {
    /// A voter.
    Voter,
    /// A permanent learner.
    Learner,
    /// A member that is being removed.
    Leaving,
}

/// A log entry that changes the table. Repeating an edit changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Edit {
    /// Lists a new member, or makes a learner a voter.
    Admit {
        /// The member.
        node: NodeId,
        /// The id of the member's store.
        store: u64,
        /// Whether the member should become a voter.
        votes: bool,
    },
    /// Marks a member as leaving.
    Retire(NodeId),
    /// Drops a leaving member that Raft has removed.
    Unlist(NodeId),
    /// Frees the slots of the members that were unlisted up to an entry. See [`MemberTable::release`].
    Release {
        /// The version of the peer list whose members were asked where their logs start.
        version: u64,
        /// The entry up to which all those members have trimmed their logs.
        upto: LogIndex,
    },
    /// Drops all other members as lost, after a recovery has made this member the only voter.
    KeepOnly(NodeId),
    /// Allows a node that has left to be admitted again, as a new member with a new serial number.
    Forget(NodeId),
}

/// Why an edit has had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EditRefusal {
    /// The id belongs to a member that has left or is leaving.
    UsedId,
    /// No member has or had this id.
    UnknownId,
    /// The member is a voter, and cannot be admitted as a learner.
    Votes,
    /// Every slot is taken or held back.
    NoFreeSlot,
    /// No voter would be left.
    LastVoter,
    /// Raft's configuration or the table is not what the edit expects.
    Outdated,
}

/// The members of a self-managed group, with their slots. See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemberTable {
    /// The version of the peer list.
    version: u64,
    /// The initial voters. Their slots are never reused, because an empty log implies the initial
    /// configuration.
    founders: ReplicaSet,
    /// The slots for new members, whether free or not.
    slots: ReplicaSet,
    listed: BTreeMap<NodeId, (Member, Standing)>,
    /// The slots of former members that cannot be reused yet, each with the index of the entry that
    /// unlisted its member.
    held_back: BTreeMap<ReplicaId, LogIndex>,
    former: BTreeSet<NodeId>,
    /// The former members that a recovery has declared lost.
    lost: BTreeSet<NodeId>,
}

impl MemberTable {
    /// Creates the table for a group in which each member's slot has so far been equal to its id.
    /// `members` are all members that the group has had up to the entry `index`, and `retired` are
    /// those that have left or are leaving. New members get slots below `slots_end`.
    #[must_use]
    pub fn new(
        (founders, slots_end): (ReplicaSet, ReplicaId),
        (members, retired): (ReplicaSet, ReplicaSet),
        (voters, index): (ReplicaSet, LogIndex),
    ) -> Self {
        let slots = founders.iter().fold(ReplicaSet::first(slots_end.0), ReplicaSet::without);
        let (listed, held_back, former, lost) = Default::default();
        let mut table = Self { version: 1, founders, slots, listed, held_back, former, lost };
        for slot in founders.iter().fold(members, ReplicaSet::with).iter() {
            let is_retired = retired.contains(slot);
            let standing = if is_retired { Standing::Leaving } else { Standing::Voter };
            table.listed.insert(slot.into(), (Member::new(slot, slot.into(), 0, 0), standing));
            if is_retired && !voters.contains(slot) {
                table.drop_member(slot.into(), index);
            }
        }
        table
    }

    /// Creates the table of a new group whose voters are these nodes, each with its store. Their
    /// serial number is 1, and that of any later member is higher.
    #[must_use]
    pub fn of_founders(founders: impl IntoIterator<Item = (NodeId, u64)>) -> Self {
        let listed = (0..Member::FIRST_LOG_SLOT.0).zip(founders).map(|(slot, (node, store))| {
            (node, (Member::new(ReplicaId(slot), node, store, 1), Standing::Voter))
        });
        let listed: BTreeMap<_, _> = listed.collect();
        let (slots, none) = (listed.values().map(|it| it.0.slot).collect(), ReplicaSet::default());
        let first = (slots, LogIndex::ZERO);
        Self { listed, ..Self::new((slots, Member::FIRST_LOG_SLOT), (slots, none), first) }
    }

    /// Applies the edit in the entry at `index`. `voters` is the Raft configuration at that entry.
    ///
    /// # Errors
    /// When the edit has no effect and is no repetition.
    pub fn apply(
        &mut self,
        index: LogIndex,
        edit: Edit,
        voters: ReplicaSet,
    ) -> Result<(), EditRefusal> {
        match edit {
            Edit::Admit { node, store, votes } => self.admit(node, store, votes),
            Edit::Retire(node) => self.retire(node, voters),
            Edit::Unlist(node) => match self.listed.get(&node) {
                Some((member, Standing::Leaving)) if !voters.contains(member.slot) => {
                    self.drop_member(node, index);
                    self.version += 1;
                    Ok(())
                }
                Some(_) => Err(EditRefusal::Outdated),
                None => Ok(()),
            },
            Edit::Release { version, upto } if version == self.version => {
                self.held_back.retain(|slot, unlisted| *unlisted > upto || voters.contains(*slot));
                Ok(())
            }
            Edit::Release { .. } => Err(EditRefusal::Outdated),
            Edit::KeepOnly(node) => self.keep_only(node, voters, index),
            Edit::Forget(node) if self.lost.contains(&node) => Err(EditRefusal::UsedId),
            Edit::Forget(node) => {
                self.former.remove(&node);
                Ok(())
            }
        }
    }

    fn admit(&mut self, node: NodeId, store: u64, votes: bool) -> Result<(), EditRefusal> {
        let standing = if votes { Standing::Voter } else { Standing::Learner };
        match self.listed.get_mut(&node) {
            Some((_, Standing::Leaving)) => return Err(EditRefusal::UsedId),
            Some((_, Standing::Voter)) if !votes => return Err(EditRefusal::Votes),
            Some((_, present)) => *present = standing,
            None if self.former.contains(&node) => return Err(EditRefusal::UsedId),
            None => {
                let slot = self.free_slots().iter().next().ok_or(EditRefusal::NoFreeSlot)?;
                self.version += 1;
                debug_assert!(
                    !self.founders.contains(slot) && !self.held_back.contains_key(&slot),
                    "SLOT-1: a slot is reused too early"
                );
                self.listed.insert(node, (Member::new(slot, node, store, self.version), standing));
            }
        }
        debug_assert!(self.peer_list().is_well_formed(), "two members share a slot");
        Ok(())
    }

    /// Marks a member as a learner. `voters` is the current Raft configuration. Repeating the call
    /// changes nothing.
    ///
    /// # Errors
    /// When the member is not listed or is leaving, or when no other voter would stay.
    pub fn demote(&mut self, node: NodeId, voters: ReplicaSet) -> Result<(), EditRefusal> {
        let has_other_voter = self.has_other_voter(node, voters);
        match self.listed.get_mut(&node) {
            None if self.former.contains(&node) => return Err(EditRefusal::UsedId),
            None => return Err(EditRefusal::UnknownId),
            Some((_, Standing::Leaving)) => return Err(EditRefusal::UsedId),
            Some(_) if !has_other_voter => return Err(EditRefusal::LastVoter),
            Some((_, standing)) => *standing = Standing::Learner,
        }
        Ok(())
    }

    /// Cancels the removal or the demotion of a member that is still one of `voters`.
    ///
    /// # Errors
    /// [`EditRefusal::Outdated`] when the member no longer votes.
    pub fn reinstate(&mut self, node: NodeId, voters: ReplicaSet) -> Result<(), EditRefusal> {
        let voter = self.listed.get_mut(&node).filter(|(member, _)| voters.contains(member.slot));
        voter.ok_or(EditRefusal::Outdated)?.1 = Standing::Voter;
        Ok(())
    }

    /// Increments the version. Call this when other data that is distributed with the table has
    /// changed.
    pub fn raise_version(&mut self) {
        self.version += 1;
    }

    /// Whether a member other than `node` votes and is meant to go on voting.
    fn has_other_voter(&self, node: NodeId, voters: ReplicaSet) -> bool {
        self.members().any(|(member, standing)| {
            member.node != node && standing == Standing::Voter && voters.contains(member.slot)
        })
    }

    fn retire(&mut self, node: NodeId, voters: ReplicaSet) -> Result<(), EditRefusal> {
        let has_other_voter = self.has_other_voter(node, voters);
        match self.listed.get_mut(&node) {
            None if self.former.contains(&node) => {}
            None => return Err(EditRefusal::UnknownId),
            Some(_) if !has_other_voter => return Err(EditRefusal::LastVoter),
            Some((_, standing)) => *standing = Standing::Leaving,
        }
        Ok(())
    }

    fn keep_only(
        &mut self,
        node: NodeId,
        voters: ReplicaSet,
        index: LogIndex,
    ) -> Result<(), EditRefusal> {
        let (member, standing) = self.listed.get_mut(&node).ok_or(EditRefusal::UnknownId)?;
        if voters != ReplicaSet::default().with(member.slot) {
            return Err(EditRefusal::Outdated);
        }
        *standing = Standing::Voter;
        let others: BTreeSet<_> = self.listed.keys().copied().filter(|&it| it != node).collect();
        if !others.is_empty() {
            self.version += SKIPPED_VERSIONS;
        }
        for other in others {
            self.drop_member(other, index);
            self.lost.insert(other);
        }
        Ok(())
    }

    fn drop_member(&mut self, node: NodeId, index: LogIndex) {
        let (member, _) = self.listed.remove(&node).expect("only a listed member is dropped");
        debug_assert!(
            !self.held_back.contains_key(&member.slot),
            "SLOT-1: a listed member had a held-back slot"
        );
        self.former.insert(node);
        if self.slots.contains(member.slot) {
            self.held_back.insert(member.slot, index);
        }
    }

    /// Returns the edit that frees held-back slots, if any can be freed (`SLOT-1`). `log_start`
    /// returns the entry up to which a member has durably trimmed its log. A member may report that
    /// entry only once it durably holds this peer list.
    #[must_use]
    pub fn release(&self, log_start: impl Fn(NodeId) -> LogIndex) -> Option<Edit> {
        let upto = self.listed.keys().map(|&node| log_start(node)).min()?;
        let frees = self.held_back.values().any(|&unlisted| unlisted <= upto);
        frees.then_some(Edit::Release { version: self.version, upto })
    }

    /// The slots that a new member may get.
    #[must_use]
    pub fn free_slots(&self) -> ReplicaSet {
        let taken = self.members().map(|(member, _)| member.slot);
        taken.chain(self.held_back.keys().copied()).fold(self.slots, ReplicaSet::without)
    }

    /// Returns the entry up to which every log must be trimmed before all held-back slots can be
    /// released, or `None` if no slot is held back.
    #[must_use]
    pub fn held_back_upto(&self) -> Option<LogIndex> {
        self.held_back.values().copied().max()
    }

    /// The listed members, by id.
    pub fn members(&self) -> impl Iterator<Item = (Member, Standing)> {
        self.listed.values().copied()
    }

    /// A listed member.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<(Member, Standing)> {
        self.listed.get(&node).copied()
    }

    /// Whether a member with this id has left.
    #[must_use]
    pub fn has_left(&self, node: NodeId) -> bool {
        self.former.contains(&node)
    }

    /// Returns the members that a recovery has declared lost. All their messages must be ignored.
    #[must_use]
    pub fn lost(&self) -> &BTreeSet<NodeId> {
        &self.lost
    }

    /// The version of [`MemberTable::peer_list`].
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the peer list, which says which member holds which slot.
    #[must_use]
    pub fn peer_list(&self) -> PeerList {
        let founders = Membership { voters: self.founders, log_replicas: ReplicaSet::default() };
        PeerList::new(self.version, self.members().map(|it| it.0).collect()).with_founders(founders)
    }
}
