//! Chooses the surviving replica from which a group continues.

use crate::host::{Member, NodeId, PeerList};
use alloc::vec;
use core::cmp::Reverse;
use core::fmt::Debug;
use core::hash::Hash;
use ringleader_core::group::{Entry, Group, Membership, Message, Payload};
use ringleader_core::ids::{LogEnd, LogIndex, Term};
use ringleader_core::quorum::{Quorum, ReplicaSet};

/// The number of terms that a forced configuration skips, because lost replicas may have led in
/// them.
const SKIPPED_TERMS: u64 = 1 << 16;

/// A replica on a surviving node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Survivor {
    /// The replica's slot, node and store.
    pub member: Member,
    /// Whether the replica is a log replica.
    pub is_log: bool,
    /// Whether the replica has halted because an invariant was violated.
    pub is_halted: bool,
    /// The replica's peer list.
    pub peers: PeerList,
    /// The replica's latest configuration.
    pub members: Membership,
    /// The replica's initial configuration.
    pub founders: Membership,
    /// The replica's current term.
    pub term: Term,
    /// The last entry that the replica has trimmed.
    pub start: LogIndex,
    /// The last entry of the replica's log.
    pub end: LogEnd,
}

impl Survivor {
    fn is_voter_of(&self, other: &Self) -> bool {
        other.members.voters.contains(self.member.slot)
    }

    /// Returns whether the replica holds the group's state. A log replica does not, and neither
    /// does a new replica that has received nothing.
    #[must_use]
    pub fn has_state(&self) -> bool {
        !self.is_log && (self.end.index > LogIndex::ZERO || self.is_voter_of(self))
    }

    /// Returns whether this replica helps to elect a leader in the candidate's configuration. A
    /// replica that is not ahead can vote for the candidate. A replica that is ahead helps too, if
    /// it can lead itself or is a log replica from which the candidate can pull.
    fn supports(&self, candidate: &Self) -> bool {
        let can_catch_up = !self.is_log || self.start <= candidate.end.index;
        self.end <= candidate.end || self.members == candidate.members && can_catch_up
    }
}

/// A configuration that one replica appends without the consent of a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Force {
    /// The node of the replica.
    pub node: NodeId,
    /// The entry at which the replica's log must still end.
    pub after: LogEnd,
    /// The term of the entry.
    pub term: Term,
    /// The configuration.
    pub members: Membership,
}

impl Force {
    /// Returns an append with the forced configuration, as a leader of its term would send it. An
    /// ordinary election then commits the entry, and with it the whole log before it. Returns
    /// `None` if the replica's log or term has advanced since it was chosen.
    #[must_use]
    pub fn message<C: Clone + Debug + Eq + Ord + Hash>(
        &self,
        replica: &Group<C>,
    ) -> Option<Message<C>> {
        let Self { after: prev, term, members, .. } = *self;
        let entries = vec![Entry { term, payload: Payload::Members(members) }];
        (replica.log().end() == prev && replica.term() < term).then_some(Message::Append {
            term,
            prev,
            entries,
            commit: LogIndex::ZERO,
        })
    }
}

/// What a recovery does with a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The group needs no change, because its survivors can elect a leader and commit.
    Works,
    /// The group continues from one survivor, with a forced configuration.
    Force(Force),
    /// No survivor holds the group's state.
    NoSurvivor,
}

/// The latest peer list that a survivor knows.
#[must_use]
pub fn newest_peers(survivors: &[Survivor]) -> Option<&PeerList> {
    survivors.iter().map(|it| &it.peers).max_by_key(|it| it.version)
}

/// Returns the survivors that have not halted and are on the latest peer list. Any other replica
/// will be deleted when it receives that list.
pub fn usable(survivors: &[Survivor]) -> impl Iterator<Item = &Survivor> + Clone {
    let peers = newest_peers(survivors);
    survivors.iter().filter(move |it| {
        let listed = peers.and_then(|peers| peers.on_node(it.member.node));
        !it.is_halted && listed.map(Member::peer_id) == Some(it.member.peer_id())
    })
}

/// Returns the group's next peer list, which no longer has these nodes. Their replicas are deleted
/// when they receive it.
#[must_use]
pub fn peers_without(survivors: &[Survivor], nodes: &[NodeId]) -> PeerList {
    let mut peers = newest_peers(survivors).cloned().unwrap_or_default();
    if let Some(any) = survivors.first().filter(|_| peers.version == 0) {
        // A home group that still has its listed members has no list yet.
        let members = survivors.iter().map(|it| it.member).collect();
        peers = PeerList::new(0, members).with_founders(any.founders);
    }
    peers.version += 1;
    peers.members.retain(|it| !nodes.contains(&it.node));
    peers
}

fn slots<'a>(survivors: impl Iterator<Item = &'a Survivor>) -> ReplicaSet {
    survivors.map(|it| it.member.slot).collect()
}

/// Decides how to recover a group, given all its replicas on surviving nodes.
#[must_use]
pub fn decide(survivors: &[Survivor]) -> Verdict {
    let all = usable(survivors);
    let candidates = all.clone().filter(|it| it.has_state());
    let can_elect = |candidate: &Survivor| {
        let votes = slots(all.clone().filter(|it| it.supports(candidate)));
        candidate.is_voter_of(candidate) && Quorum::both_are_met(votes, candidate.members.voters)
    };
    if candidates.clone().any(can_elect) {
        return Verdict::Works;
    }
    force(survivors)
}

/// Chooses the survivor from which a group continues, even if the survivors could elect a leader. A
/// group needs this if one of its survivors has lost entries that it had acknowledged, because the
/// leader would never send those entries again.
#[must_use]
pub fn force(survivors: &[Survivor]) -> Verdict {
    let all = usable(survivors);
    let candidates = all.clone().filter(|it| it.has_state());
    let Some(best) = candidates.max_by_key(|it| (it.end, Reverse(it.member.node))) else {
        return Verdict::NoSurvivor;
    };
    // Leave out a log replica that is ahead of the chosen one, because the new log would contradict
    // its committed entries.
    let followers = all.filter(|it| it.is_voter_of(best) && it.end <= best.end);
    let voters = slots(followers).with(best.member.slot);
    let members = Membership { voters, log_replicas: best.members.log_replicas.and(voters) };
    let term = survivors.iter().map(|it| it.term).fold(best.term, Term::max);
    let term = Term(term.0 + SKIPPED_TERMS);
    Verdict::Force(Force { node: best.member.node, after: best.end, term, members })
}
