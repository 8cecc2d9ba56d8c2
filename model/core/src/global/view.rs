//! Which regions have a replica of a table. States only advance, so views merge in any order.

use super::{Progress, Removal};
use alloc::collections::BTreeMap;
use alloc::string::String;

/// Names one replica. It is random, so a region that is added again has a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemberId(pub u64);

/// The stages of a replica, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum State {
    /// Its table may not exist yet. Only its sponsor creates it.
    Invited,
    /// It is receiving the existing items.
    Creating,
    /// It has them.
    Active,
    /// It takes no more writes, and deletes its table once it has delivered the earlier ones.
    Leaving,
    /// The others neither send to it nor listen to it.
    Removed,
}

/// A replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Member {
    /// The name of its region.
    pub region: String,
    /// Its stage.
    pub state: State,
    /// The replica that has invited it.
    pub sponsor: MemberId,
}

/// Every replica that there has been, and whether it is removed.
pub type Roll = BTreeMap<MemberId, bool>;

/// What one replica knows about all.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct View {
    /// The replica itself.
    pub own: MemberId,
    /// All replicas, with this one and the removed ones.
    pub members: BTreeMap<MemberId, Member>,
    /// The earliest time that a new replica may give a write. The others may ignore earlier ones.
    pub earliest: u64,
}

impl View {
    /// That of a table which is about to invite its first other region.
    #[must_use]
    pub fn new(own: MemberId, region: String) -> Self {
        Self {
            own,
            members: [(own, Member { region, state: State::Active, sponsor: own })].into(),
            earliest: 0,
        }
    }

    /// An unknown replica counts as removed.
    #[must_use]
    pub fn state(&self, member: MemberId) -> State {
        self.members.get(&member).map_or(State::Removed, |it| it.state)
    }

    /// The other replicas that are not removed.
    pub fn peers(&self) -> impl Iterator<Item = (MemberId, &Member)> {
        self.members
            .iter()
            .filter(|it| *it.0 != self.own && it.1.state != State::Removed)
            .map(|it| (*it.0, it.1))
    }

    /// See [`Roll`].
    #[must_use]
    pub fn roll(&self) -> Roll {
        self.members.iter().map(|(id, it)| (*id, it.state == State::Removed)).collect()
    }

    /// Adds a replica. `sealed` is the time that the table's home group has sealed.
    pub fn invite(&mut self, member: MemberId, region: String, sealed: u64) {
        self.members.entry(member).or_insert(Member {
            region,
            state: State::Invited,
            sponsor: self.own,
        });
        self.earliest = self.earliest.max(sealed);
    }

    /// The view with which an invited replica begins, if this is its sponsor's.
    #[must_use]
    pub fn for_invited(&self, member: MemberId) -> Option<Self> {
        self.members
            .get(&member)
            .filter(|it| it.state == State::Invited && it.sponsor == self.own)?;
        let mut view = Self { own: member, ..self.clone() };
        view.advance(member, State::Creating);
        Some(view)
    }

    /// Moves a replica on to a state, unless it is further already.
    pub fn advance(&mut self, member: MemberId, state: State) {
        self.members.entry(member).and_modify(|it| it.state = it.state.max(state));
    }

    /// Takes in a peer's view. A removed replica could bring in a new one with items that were deleted since.
    pub fn merge(&mut self, other: &Self) {
        if self.state(other.own) == State::Removed {
            return;
        }
        for (&id, member) in &other.members {
            self.members.entry(id).or_insert_with(|| member.clone());
            self.advance(id, member.state);
        }
    }

    /// Whether a replica is to be removed if its region, asked under this view, says that it has no such table.
    #[must_use]
    pub fn expects_table(&self, member: MemberId) -> bool {
        self.members
            .get(&member)
            .is_some_and(|it| it.state > State::Invited || self.is_in_charge_of(it))
    }

    fn is_in_charge_of(&self, member: &Member) -> bool {
        member.sponsor == self.own || self.state(member.sponsor) == State::Removed
    }

    /// The new replicas that become active, given the progress of all groups of this one.
    pub fn completed<'v>(&'v self, progress: &'v Progress) -> impl Iterator<Item = MemberId> + 'v {
        let waiting =
            self.peers().filter(|(_, it)| it.state == State::Creating && self.is_in_charge_of(it));
        waiting.map(|it| it.0).filter(|it| progress.copied.contains(it))
    }

    /// The view that tells a new replica that it is active. Its sender does not adopt it: the others hear the news from
    /// that replica, so no region lists it as active before it takes writes.
    #[must_use]
    pub fn activating(&self, member: MemberId) -> Self {
        let mut view = self.clone();
        view.advance(member, State::Active);
        view
    }

    /// Whether this replica was invited, and is active now.
    #[must_use]
    pub fn was_activated(&self) -> bool {
        let own = self.members.get(&self.own);
        own.is_some_and(|it| it.sponsor != self.own && it.state == State::Active)
    }

    /// Whether this replica is leaving, or another one is receiving its copy.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.state(self.own) == State::Leaving
            || self.peers().any(|it| it.1.state == State::Creating)
    }

    /// Whether this replica could be deleted before any other has heard that `member` is to leave. A client's request to
    /// remove `member` is refused then.
    #[must_use]
    pub fn may_end_before(&self, member: MemberId) -> bool {
        self.state(self.own) == State::Leaving
            && self.staying().any(|(id, it)| id != member && it.state == State::Active)
    }

    /// The view that this replica shows to others while some of its groups may not know that it is active.
    #[must_use]
    pub fn before_activation(&self) -> Self {
        let mut view = self.clone();
        if let Some(own) = view.members.get_mut(&self.own).filter(|it| it.state == State::Active) {
            own.state = State::Creating;
        }
        view
    }

    /// The other replicas that nobody has asked to leave.
    pub fn staying(&self) -> impl Iterator<Item = (MemberId, &Member)> {
        self.peers().filter(|it| it.1.state < State::Leaving)
    }

    /// The step with which this replica may end. It first completes the replicas that it has invited. One active region
    /// must have all its writes, and will resend them; a new one would be deleted with them if it were cancelled.
    #[must_use]
    pub fn departure(&self, progress: &Progress) -> Option<Removal> {
        let is_sponsor =
            self.staying().any(|(_, it)| it.sponsor == self.own && it.state < State::Active);
        let mut active =
            self.staying().filter(|(_, peer)| peer.state == State::Active).map(|it| it.0);
        let successor = active.find(|it| progress.drained.contains(it));
        let is_last = self.staying().next().is_none();
        (self.state(self.own) == State::Leaving && !is_sponsor && (is_last || successor.is_some()))
            .then_some(Removal::Depart(successor))
    }

    /// Whether this replica has a [departure](Self::departure).
    #[must_use]
    pub fn may_delete(&self, progress: &Progress) -> bool {
        self.departure(progress).is_some()
    }

    /// Whether the table is no longer global.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.state(self.own) == State::Removed || self.peers().next().is_none()
    }
}
