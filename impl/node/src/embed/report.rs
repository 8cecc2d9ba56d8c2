//! What a member knows about itself and the others.

use super::error::Error;
use super::service::{Service, State};
use ringleader_core::host::NodeId;
use ringleader_core::host::member_table::Standing;
use ringleader_replica::Replica;
use ringleader_replica::embed::{GROUP, Members};
use std::collections::BTreeMap;

/// The last entry that each member has applied.
pub(super) type AppliedBy = BTreeMap<NodeId, u64>;

/// What a member is at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// It has not been added, or has not caught up with its addition.
    #[default]
    Joining,
    /// It receives every command, and does not vote.
    Learner,
    /// It votes.
    Follower,
    /// It votes, and has begun an election, or has won one and is still applying the log.
    Candidate,
    /// It leads, as far as it knows, and has applied every command of earlier leaders. A leader that is cut off or paused learns late that it was replaced.
    Leader,
    /// It knows that it was removed.
    Removed,
    /// It has stopped.
    Stopped,
}

/// What one member knows at the moment. Another member may know better.
///
/// Its indexes are those that `apply_at` gets: each command has one of its own, even if it shares a log entry with others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// This member.
    pub id: u64,
    /// Its role.
    pub role: Role,
    /// The leader, if this member knows one.
    pub leader: Option<u64>,
    /// Raft's term. It has at most one leader, and a later leader has a higher term.
    pub term: u64,
    /// The term and the index of the last entry in this member's log. The greatest pair is the most recent log.
    pub last_entry: (u64, u64),
    /// The index of the last entry that this member knows to be committed.
    pub committed: u64,
    /// The index of the last entry that this member has applied.
    pub applied: u64,
    /// The index of the last entry in this member's snapshot.
    pub snapshot: u64,
    /// The index of the last entry that this member has trimmed from its log, or a lower one.
    pub trimmed: u64,
    /// All members by id, this one included, as of the last applied entry.
    pub members: BTreeMap<u64, Peer>,
    /// Why the last attempt to connect to some member failed, however long ago.
    pub connection_error: Option<String>,
    /// Why the state machine last failed to give a snapshot, however long ago. The member tries again by itself.
    pub snapshot_error: Option<String>,
    /// The [version](super::Config::version) of the application in this process.
    pub version: u64,
    /// The highest version that a command may require: the lowest of the members' versions, or one that a command has
    /// required before.
    pub cluster_version: u64,
}

/// A membership change that was requested, and has not taken effect. The leader carries it out as soon as it can, unless
/// it is [cancelled](super::Member::cancel_change).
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

/// A member, as another one or itself sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peer {
    /// Where it is reached.
    pub address: String,
    /// Whether it votes. Otherwise it is a learner, or is still being added.
    pub votes: bool,
    /// Whether a connection to it is open.
    pub is_connected: bool,
    /// How many committed log entries it is not known to have applied. An entry holds one command or a batch. Only the
    /// leader knows.
    pub lag: Option<u64>,
    /// The change that waits to take effect.
    pub pending: Option<PendingChange>,
    /// The [version](super::Config::version) of the application that it has announced last.
    pub version: u64,
    /// Whether its state had the same [digest](super::StateMachine::digest) as this member's when the two were last
    /// compared. It is `None` if they have not been compared, and for this member itself.
    pub agrees: Option<bool>,
}

impl Report {
    /// Whether this member leads.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Whether this member still leads the term in which it was found to lead.
    #[must_use]
    pub fn leads(&self, term: u64) -> bool {
        self.is_leader() && self.term == term
    }
}

impl<S: State> Service<S> {
    pub(super) fn report(&self) -> Report {
        // Another member's table may show the removal.
        let was_removed = self.offered.borrow().has_left(self.node.id());
        let empty = Report {
            id: self.node.id().0,
            role: if was_removed { Role::Removed } else { Role::Joining },
            connection_error: self.node.0.network.last_failure(),
            snapshot_error: self.bridge.snapshot_failures().1,
            version: self.agreement.version,
            ..Report::default()
        };
        self.with_replica(|it| self.report_of(it, &empty)).unwrap_or(empty)
    }

    fn report_of(&self, replica: &Replica<S>, empty: &Report) -> Report {
        let (node, ledger) = (&self.node, replica.state().ledger());
        let (raft, members, status) =
            (replica.group(), replica.state().members(), replica.status());
        let role = match members.member(node.id()) {
            _ if raft.is_leader() && has_applied_own_term(replica) => Role::Leader,
            _ if raft.is_leader() || raft.is_candidate() => Role::Candidate,
            _ if node.0.local.is_member(GROUP, replica) => Role::Follower,
            Some((_, Standing::Learner)) => Role::Learner,
            _ if members.voters.contains(raft.id()) => Role::Removed,
            Some((_, Standing::Leaving)) => Role::Removed,
            None if members.has_left(node.id()) => Role::Removed,
            Some((_, Standing::Voter)) | None => empty.role,
        };
        // A member that does not campaign would otherwise name a dead leader for ever.
        let leader =
            node.leader(GROUP).filter(|&it| role == Role::Follower || node.is_reachable(it));
        let (index_of, peers) = (|entry| ledger.index_of(raft, entry), self.peers(members));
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
            cluster_version: lowest_version.max(ledger.required_version()),
            ..empty.clone()
        }
    }

    /// Describes the members. This member knows their lag if it leads.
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
                // Without a table, a member may run a release that does not say what it has applied.
                let unknown = if members.table().is_some() { 0 } else { logged };
                let held = logged.min(applied.get(&member.node).copied().unwrap_or(unknown));
                Some(if member.node == node.id() {
                    0
                } else {
                    raft.commit().0.saturating_sub(held)
                })
            };
            let version = self.with_replica(|it| it.state().ledger().version_of(member.node));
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

/// Whether a replica has applied an entry of its present term, and so every command of earlier leaders.
pub(super) fn has_applied_own_term<S: State>(replica: &Replica<S>) -> bool {
    let raft = replica.group();
    raft.log().term_at(replica.status().applied) == Some(raft.term())
}

/// An id as the calls of the first release have it.
pub(super) fn short_id(id: u64) -> Result<u8, Error> {
    let why =
        |_| format!("member {id} has an id above 255, so use `report` or `membership` instead");
    u8::try_from(id).map_err(why).map_err(Error::Refused)
}

/// A shorter [`Report`], for clusters whose ids are below 256.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// This member.
    pub id: u8,
    /// The leader, if this member knows one.
    pub leader: Option<u8>,
    /// Raft's term.
    pub term: u64,
    /// The index of the last entry that this member has applied.
    pub applied: u64,
    /// The index of the last entry that this member has trimmed from its log.
    pub trimmed: u64,
    /// The other members to which a connection is open.
    pub connected: Vec<u8>,
    /// Why the last attempt to connect to some member failed, however long ago.
    pub connection_error: Option<String>,
}

impl Status {
    pub(super) fn of<S: State>(service: &Service<S>) -> Result<Self, Error> {
        let Report { id, leader, term, applied, trimmed, connection_error, .. } = service.report();
        let node = &service.node;
        let connected = node.peers().into_iter().filter(|&it| node.is_reachable(it));
        let connected = connected.map(|NodeId(id)| short_id(id)).collect::<Result<_, _>>()?;
        let (id, leader) = (short_id(id)?, leader.map(short_id).transpose()?);
        Ok(Self { id, leader, term, applied, trimmed, connected, connection_error })
    }
}
