//! The view: a replica's knowledge of which regions have a replica of a table. A replica's state
//! only ever advances, so views can be merged in any order.

use super::{Progress, Removal};
use alloc::collections::BTreeMap;
use alloc::string::String;

/// The id of one replica. It is random, so a region that is removed and added again gets a new id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct MemberId(pub u64);

/// The stages of a replica's life, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum State {
    /// The replica has been invited, and its table may not exist yet. Only its sponsor creates the
    /// table.
    Invited,
    /// The replica is receiving the existing items.
    Creating,
    /// The replica has received all existing items.
    Active,
    /// The replica accepts no more writes, and deletes its table once it has delivered its earlier
    /// writes.
    Leaving,
    /// The other replicas neither send to this replica nor accept its writes.
    Removed,
}

/// A replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Member {
    /// The name of the replica's region.
    pub region: String,
    /// The replica's stage.
    pub state: State,
    /// The replica that invited this one.
    pub sponsor: MemberId,
}

/// Every replica that the table has ever had, each with whether it has been removed.
pub(crate) type Roll = BTreeMap<MemberId, bool>;

/// One replica's knowledge of all replicas of its table.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct View {
    /// The replica that holds this view.
    pub own: MemberId,
    /// All replicas, including this one and the removed ones.
    pub members: BTreeMap<MemberId, Member>,
    /// The earliest time that a new replica may use to stamp a write. The other replicas may ignore
    /// writes with earlier stamps.
    pub earliest: u64,
}

impl View {
    /// Creates the view of a table that is about to invite its first other region.
    #[must_use]
    pub fn new(own: MemberId, region: String) -> Self {
        Self {
            own,
            members: [(own, Member { region, state: State::Active, sponsor: own })].into(),
            earliest: 0,
        }
    }

    /// Returns the state of a replica. An unknown replica counts as removed.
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

    /// Returns the [`Roll`]: every replica, and whether it has been removed.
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

    /// Returns the initial view of the invited replica `member`, if this replica is its sponsor.
    #[must_use]
    pub(crate) fn for_invited(&self, member: MemberId) -> Option<Self> {
        self.members
            .get(&member)
            .filter(|it| it.state == State::Invited && it.sponsor == self.own)?;
        let mut view = Self { own: member, ..self.clone() };
        view.advance(member, State::Creating);
        Some(view)
    }

    /// Advances a replica to `state`, unless it is already further along.
    pub fn advance(&mut self, member: MemberId, state: State) {
        self.members.entry(member).and_modify(|it| it.state = it.state.max(state));
    }

    /// Merges a peer's view. The view of a removed replica is ignored, because it could introduce a
    /// new replica with items that have since been deleted.
    pub fn merge(&mut self, other: &Self) {
        if self.state(other.own) == State::Removed {
            return;
        }
        for (&id, member) in &other.members {
            self.members.entry(id).or_insert_with(|| member.clone());
            self.advance(id, member.state);
        }
    }

    /// Returns whether `member` should have a table. If so, and its region answers a request made
    /// under this view by saying that it has none, the replica is removed.
    #[must_use]
    pub(crate) fn expects_table(&self, member: MemberId) -> bool {
        self.members
            .get(&member)
            .is_some_and(|it| it.state > State::Invited || self.is_in_charge_of(it))
    }

    fn is_in_charge_of(&self, member: &Member) -> bool {
        member.sponsor == self.own || self.state(member.sponsor) == State::Removed
    }

    /// Returns the new replicas that this replica should activate, because all its groups have
    /// finished copying to them.
    pub fn completed<'v>(&'v self, progress: &'v Progress) -> impl Iterator<Item = MemberId> + 'v {
        let waiting =
            self.peers().filter(|(_, it)| it.state == State::Creating && self.is_in_charge_of(it));
        waiting.map(|it| it.0).filter(|it| progress.copied.contains(it))
    }

    /// Returns the view that tells a new replica that it is active. The sender does not adopt this
    /// view itself. All regions learn of the activation from the new replica, so none lists it as
    /// active before it accepts writes.
    #[must_use]
    pub(crate) fn activating(&self, member: MemberId) -> Self {
        let mut view = self.clone();
        view.advance(member, State::Active);
        view
    }

    /// Whether this replica was invited, and is active now.
    #[must_use]
    pub(crate) fn was_activated(&self) -> bool {
        let own = self.members.get(&self.own);
        own.is_some_and(|it| it.sponsor != self.own && it.state == State::Active)
    }

    /// Whether this replica is leaving, or another one is receiving its copy.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.state(self.own) == State::Leaving
            || self.peers().any(|it| it.1.state == State::Creating)
    }

    /// Returns the replica to which a client must send its request to remove `member`, or `None` if
    /// this replica accepts the request.
    ///
    /// A leaving replica could be deleted before it has finished the removal, so it refers the
    /// client to one that stays. If none of those `answers`, it accepts, because they may all be
    /// lost, and it cannot end while it waits for them (`GLOBAL-23`).
    #[must_use]
    pub fn referral(
        &self,
        member: MemberId,
        answers: impl Fn(MemberId) -> bool,
    ) -> Option<MemberId> {
        let mut active = self.staying().filter(|it| it.1.state == State::Active).map(|it| it.0);
        active
            .find(|it| *it != member && answers(*it))
            .filter(|_| self.state(self.own) == State::Leaving)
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

    /// Returns the other replicas that have not been asked to leave.
    pub fn staying(&self) -> impl Iterator<Item = (MemberId, &Member)> {
        self.peers().filter(|it| it.1.state < State::Leaving)
    }

    /// Returns the step that ends this leaving replica, if it may end now.
    ///
    /// The replicas that it has invited must be complete first. Unless no other replica is staying,
    /// an active replica must also have all its writes, and will resend them. A replica that is
    /// still being created is not enough, because canceling it would delete those writes.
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

    /// Whether the table is no longer global.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.state(self.own) == State::Removed || self.peers().next().is_none()
    }
}
