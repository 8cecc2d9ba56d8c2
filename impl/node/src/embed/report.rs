//! A member's view of itself and the other members.

use super::service::{Service, State};
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::member_table::Standing;
use ringleader_replica::Replica;
use ringleader_replica::embed::Members;
use std::collections::BTreeMap;

/// The last entry that each member has applied.
pub(super) type AppliedBy = BTreeMap<NodeId, u64>;

/// A member's current role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// The member has not been added yet, or has not yet applied the entry that adds it.
    #[default]
    Joining,
    /// The member receives every command, but does not vote.
    Learner,
    /// The member is a voter, and is neither the leader nor a candidate.
    Follower,
    /// The member is a voter that has started an election, or has won one and is still applying the
    /// log.
    Candidate,
    /// The member believes that it is the leader, and has applied every command of earlier leaders.
    /// A leader that is partitioned or paused may already have been replaced without knowing it.
    Leader,
    /// The member has learned that it was removed from the cluster.
    Removed,
    /// The member has stopped.
    Stopped,
}

/// One member's current view of the cluster. Other members may have more recent information.
///
/// The indexes in a report are the ones that `apply` sees: each command has its own index,
/// even if it shares a log entry with other commands.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// This member's id.
    pub id: u64,
    /// This member's role.
    pub role: Role,
    /// The id of the leader, if this member knows it.
    pub leader: Option<u64>,
    /// The current Raft term. Each term has at most one leader, and a later leader has a higher
    /// term.
    pub term: u64,
    /// The term and the index of the last entry in this member's log. The member with the greatest
    /// pair has the most up-to-date log.
    pub last_entry: (u64, u64),
    /// The index of the last entry that this member knows to be committed.
    pub committed: u64,
    /// The index of the last entry that this member has applied.
    pub applied: u64,
    /// The index of the last entry in this member's snapshot.
    pub snapshot: u64,
    /// A lower bound on the index of the last entry that this member has trimmed from its log.
    pub trimmed: u64,
    /// All members including this one, keyed by id, as of the last applied entry.
    pub members: BTreeMap<u64, Peer>,
    /// The ids of the other processes to which a connection is open. Unlike [`Report::members`], this
    /// includes those that are waiting to be added.
    pub connected: Vec<u64>,
    /// The error of the most recent failed attempt to connect to any member, however long ago that
    /// was.
    pub connection_error: Option<String>,
    /// The error of the state machine's most recent failure to produce a snapshot, however long ago
    /// that was. The member retries automatically.
    pub snapshot_error: Option<String>,
    /// The [version](super::Config::version) of the application in this process.
    pub version: u64,
    /// The highest version that a command may require. This is the lowest version of any member, or
    /// the highest version that an earlier command has required if that is greater.
    pub cluster_version: u64,
}

/// A membership change that was requested but has not taken effect. The leader carries it out as
/// soon as it can, unless it is [canceled](super::Member::cancel_change).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PendingChange {
    /// The member is to become a voter.
    Promotion,
    /// The voter is to become a learner.
    Demotion,
    /// The voter is to be removed.
    Removal,
}

impl PendingChange {
    pub(super) fn of(standing: Standing, votes: bool) -> Option<Self> {
        match (standing, votes) {
            (Standing::Voter, false) => Some(Self::Promotion),
            (Standing::Learner, true) => Some(Self::Demotion),
            (Standing::Leaving, true) => Some(Self::Removal),
            (Standing::Voter, true) | (Standing::Learner | Standing::Leaving, false) => None,
        }
    }
}

/// One member of the cluster, as seen by the member that made the report.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peer {
    /// The address at which the member is reached.
    pub address: String,
    /// Whether the member is a voter. If not, it is a learner or is still being added.
    pub votes: bool,
    /// Whether a connection to the member is open.
    pub is_connected: bool,
    /// The number of committed log entries that the member is not known to have applied. An entry
    /// holds one command or a batch. This is `None` except on the leader.
    pub lag: Option<u64>,
    /// The membership change that is waiting to take effect for this member, if any.
    pub pending: Option<PendingChange>,
    /// The [version](super::Config::version) of the application that the member last announced.
    pub version: u64,
    /// Whether the member's state had the same [digest](super::StateMachine::digest) as the
    /// reporting member's when the two were last compared. It stays false once their
    /// answers or events have differed, until the member has another version. This is `None` if they have not been
    /// compared, and for the reporting member itself.
    pub agrees: Option<bool>,
}

impl Report {
    /// Returns whether this member is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Returns whether this member is still the leader of `term`, the term of an earlier report in
    /// which it led.
    #[must_use]
    pub fn leads(&self, term: u64) -> bool {
        self.is_leader() && self.term == term
    }
}

impl<S: State> Service<S> {
    pub(super) fn report(&self) -> Report {
        // A member table received from another member may show that this member was removed.
        let was_removed = self.offered.borrow().has_left(self.node.id());
        let connected = self.node.peers().into_iter().filter(|&it| self.node.is_reachable(it));
        let empty = Report {
            id: self.node.id().0,
            role: if was_removed { Role::Removed } else { Role::Joining },
            connected: connected.map(|it| it.0).collect(),
            connection_error: self.node.0.network.last_failure(),
            snapshot_error: self.bridge.snapshot_failures().1,
            version: self.agreement.version,
            ..Report::default()
        };
        self.with_replica(|it| self.report_of(it, &empty)).unwrap_or(empty)
    }

    fn report_of(&self, replica: &Replica<S>, empty: &Report) -> Report {
        let (node, bookkeeping) = (&self.node, replica.state().bookkeeping());
        let (raft, members, status) =
            (replica.group(), replica.state().members(), replica.status());
        let role = match members.member(node.id()) {
            _ if raft.is_leader() && has_applied_own_term(replica) => Role::Leader,
            _ if raft.is_leader() || raft.is_candidate() => Role::Candidate,
            _ if node.0.local.is_member(self.group, replica) => Role::Follower,
            Some((_, Standing::Learner)) => Role::Learner,
            _ if members.voters.contains(raft.id()) => Role::Removed,
            Some((_, Standing::Leaving)) => Role::Removed,
            None if members.has_left(node.id()) => Role::Removed,
            Some((_, Standing::Voter)) | None => empty.role,
        };
        // Unless this member is a follower, report only a reachable leader. A member that never
        // campaigns would otherwise name a dead leader forever.
        let leader =
            node.leader(self.group).filter(|&it| role == Role::Follower || node.is_reachable(it));
        let (index_of, peers) = (|entry| bookkeeping.index_of(raft, entry), self.peers(members));
        let lowest_version = peers.values().map(|it| it.version).min().unwrap_or_default();
        Report {
            role,
            leader: leader.map(|it| it.0),
            term: status.term.0,
            last_entry: (raft.log().end().term.0, index_of(status.last)),
            committed: index_of(status.commit),
            applied: index_of(status.applied),
            snapshot: index_of(replica.checkpointed()),
            trimmed: index_of(status.start),
            members: peers,
            cluster_version: lowest_version.max(bookkeeping.required_version()),
            ..empty.clone()
        }
    }

    /// Describes each member. The lag is filled in only if this member is the leader.
    pub(super) fn peers(&self, members: &Members) -> BTreeMap<u64, Peer> {
        let (node, applied, comparisons) =
            (&self.node, self.applied_by.borrow(), self.comparisons());
        let mut all = BTreeMap::new();
        for (member, standing) in members.listed() {
            let votes = members.voters.contains(member.slot);
            if !votes && standing == Standing::Leaving {
                continue;
            }
            let lag = |replica: &Replica<S>| {
                let raft = Some(replica.group()).filter(|it| it.is_leader())?;
                let logged = raft.progress(member.slot).map_or(0, |it| it.matched.0);
                // Without a member table, a member may run a release that does not report its
                // applied index, so fall back to the end of its log.
                let unknown = if members.table().is_some() { 0 } else { logged };
                let held = logged.min(applied.get(&member.node).copied().unwrap_or(unknown));
                Some(if member.node == node.id() {
                    0
                } else {
                    raft.commit().0.saturating_sub(held)
                })
            };
            let version = self.with_replica(|it| it.state().bookkeeping().version_of(member.node));
            let peer = Peer {
                address: node.address(member.node).unwrap_or_default(),
                votes,
                is_connected: node.is_reachable(member.node),
                lag: self.with_replica(lag).flatten(),
                pending: PendingChange::of(standing, votes),
                version: version.unwrap_or_default(),
                agrees: comparisons.get(&member.node).copied(),
            };
            all.insert(member.node.0, peer);
        }
        all
    }
}

/// Returns whether a replica has applied an entry of its current term, and therefore every command
/// of earlier leaders.
pub(super) fn has_applied_own_term<S: State>(replica: &Replica<S>) -> bool {
    let raft = replica.group();
    raft.log().term_at(replica.status().applied) == Some(raft.term())
}
