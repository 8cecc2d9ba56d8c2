//! What a member knows about itself and the others.

use super::error::Error;
use crate::node::Node;
use ringleader_core::group::Group;
use ringleader_core::host::NodeId;
use ringleader_core::host::member_table::Standing;
use ringleader_replica::embed::{EmbeddedState, GROUP, Members};
use ringleader_replica::host::Host;
use ringleader_wire::Command;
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
    /// It votes, and has begun an election.
    Candidate,
    /// It leads, as far as it knows. A leader that is cut off or paused learns late that it was replaced.
    Leader,
    /// It knows that it was removed.
    Removed,
    /// It has stopped.
    Stopped,
}

/// What one member knows at the moment. Another member may know better.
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
    /// The index of the last entry that this member has trimmed from its log.
    pub trimmed: u64,
    /// All members by id, this one included, as of the last applied entry.
    pub members: BTreeMap<u64, Peer>,
    /// Why the last attempt to connect to some member failed, however long ago.
    pub connection_error: Option<String>,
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
    /// How many committed entries it is not known to have applied. Only the leader knows.
    pub lag: Option<u64>,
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

    /// The report of a node. `was_removed` says whether another member's table has shown that.
    pub(super) fn of<S: EmbeddedState>(
        node: &Node<S>,
        was_removed: bool,
        applied: &AppliedBy,
    ) -> Self {
        let role = if was_removed { Role::Removed } else { Role::Joining };
        let connection_error = node.0.network.last_failure();
        let empty = Self { id: node.id().0, role, connection_error, ..Self::default() };
        node.with_host(|host| Self::of_replica(node, host, &empty, applied))
            .flatten()
            .unwrap_or(empty)
    }

    fn of_replica<S: EmbeddedState>(
        node: &Node<S>,
        host: &Host<S>,
        empty: &Self,
        applied: &AppliedBy,
    ) -> Option<Self> {
        let replica = host.replica(GROUP)?;
        let (raft, members, status) =
            (replica.group(), replica.state().members(), replica.status());
        let role = match members.member(node.id()) {
            _ if raft.is_leader() => Role::Leader,
            _ if raft.is_candidate() => Role::Candidate,
            _ if node.0.local.is_member(GROUP, replica) => Role::Follower,
            _ if members.voters.contains(raft.id()) => Role::Removed,
            Some((_, Standing::Learner)) => Role::Learner,
            Some((_, Standing::Leaving)) => Role::Removed,
            None if members.has_left(node.id()) => Role::Removed,
            Some((_, Standing::Voter)) | None => empty.role,
        };
        // A member that does not campaign would otherwise name a dead leader for ever.
        let leader =
            host.leader(GROUP).filter(|&it| role == Role::Follower || node.is_reachable(it));
        Some(Self {
            role,
            leader: leader.map(|it| it.0),
            term: status.term.0,
            last_entry: (raft.log().end().term.0, status.last.0),
            committed: status.commit.0,
            applied: status.applied.0,
            snapshot: replica.checkpointed().0,
            trimmed: status.start.0,
            members: peers(node, members, Some(raft), applied),
            ..empty.clone()
        })
    }
}

/// Describes the members. `raft` knows their lag if it leads.
pub(super) fn peers<S: EmbeddedState>(
    node: &Node<S>,
    members: &Members,
    raft: Option<&Group<Command>>,
    applied: &AppliedBy,
) -> BTreeMap<u64, Peer> {
    let leader = raft.filter(|it| it.is_leader());
    let mut all = BTreeMap::new();
    for (member, standing) in members.listed() {
        let votes = members.voters.contains(member.slot);
        let lag = leader.map(|raft| {
            let logged = raft.progress(member.slot).map_or(0, |it| it.matched.0);
            // Without a table, a member may run a release that does not say what it has applied.
            let unknown = if members.table().is_some() { 0 } else { logged };
            let held = logged.min(applied.get(&member.node).copied().unwrap_or(unknown));
            if member.node == node.id() { 0 } else { raft.commit().0.saturating_sub(held) }
        });
        if votes || standing != Standing::Leaving {
            let address = node.address(member.node).unwrap_or_default();
            all.insert(
                member.node.0,
                Peer { address, votes, is_connected: node.is_reachable(member.node), lag },
            );
        }
    }
    all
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
    pub(super) fn of<S: EmbeddedState>(node: &Node<S>) -> Result<Self, Error> {
        let Report { id, leader, term, applied, trimmed, connection_error, .. } =
            Report::of(node, false, &AppliedBy::new());
        let connected = node.peers().into_iter().filter(|&it| node.is_reachable(it));
        let connected = connected.map(|NodeId(id)| short_id(id)).collect::<Result<_, _>>()?;
        let (id, leader) = (short_id(id)?, leader.map(short_id).transpose()?);
        Ok(Self { id, leader, term, applied, trimmed, connected, connection_error })
    }
}
