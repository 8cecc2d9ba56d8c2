//! The reports that nodes send to the planner.

use super::disks::Room;
use super::state::{Extent, NodeInfo};
use crate::host::{GroupId, NodeId};
use crate::keyspace::range::Token;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use ringleader_core::group::{Group, Membership};
use ringleader_core::ids::{LogIndex, ReplicaId, Term};

/// Where a fork divides a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Cut {
    /// A whole table or index leaves its home group.
    Detach,
    /// A partition is split. It keeps the tokens up to and including this one, and the child gets
    /// the rest.
    After(Token),
}

/// A range report: a key range that a group holds, with its size and load.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct RangeReport {
    /// The range.
    pub extent: Extent,
    /// The total size of the range's items, in bytes.
    pub bytes: u64,
    /// The number of items in the range.
    pub items: u64,
    /// Reads per second.
    pub reads: u32,
    /// Writes per second.
    pub writes: u32,
    /// The fork that the group's leader requests for this range, if any.
    pub cut: Option<Cut>,
    /// The reason why the range is not being split although it exceeds a threshold.
    pub not_split: Option<String>,
}

impl RangeReport {
    /// Creates the report of a range that has no load and requests no fork.
    #[must_use]
    pub fn new(extent: Extent, bytes: u64, items: u64) -> Self {
        Self { extent, bytes, items, reads: 0, writes: 0, cut: None, not_split: None }
    }
}

/// The part of a replica's report that only the leader sends.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct LeaderReport {
    /// The leader's term.
    pub term: Term,
    /// The leader's latest configuration.
    pub members: Membership,
    /// The group's initial configuration.
    pub founders: Membership,
    /// The replica that the leader is adding.
    pub learner: Option<ReplicaId>,
    /// Whether the leader has committed its latest configuration and an entry of its own term.
    pub is_settled: bool,
    /// The revision of the last [`super::Step::Confirm`] that the leader committed. The agent fills
    /// in this field.
    pub confirmed: u64,
    /// The child of the last fork that took effect in the group.
    pub last_child: Option<GroupId>,
    /// The ranges that the group holds.
    pub holdings: Vec<RangeReport>,
    /// The tables and global indexes that a home group defines. Each entry holds the table's id,
    /// the index's name (`None` for the table itself), and the table's name.
    pub defined: Vec<(u128, Option<String>, String)>,
}

impl LeaderReport {
    /// A settled leader of a group without data.
    #[must_use]
    pub fn new(term: Term, members: Membership) -> Self {
        Self {
            term,
            members,
            founders: members,
            learner: None,
            is_settled: true,
            confirmed: 0,
            last_child: None,
            holdings: Vec::new(),
            defined: Vec::new(),
        }
    }

    /// The group's reads and writes per second.
    pub(super) fn requests(&self) -> u64 {
        self.holdings.iter().map(|it| u64::from(it.reads) + u64::from(it.writes)).sum()
    }
}

/// One replica on a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct ReplicaReport {
    /// The replica's group.
    pub group: GroupId,
    /// The version of the replica's peer list, or 0 if it has none.
    pub roster: u64,
    /// The index of the replica's latest configuration, if the replica knows that it is committed.
    pub committed_members: Option<LogIndex>,
    /// Whether the replica has halted because an invariant was violated.
    pub is_halted: bool,
    /// The leader's report, if this replica is the leader.
    pub leader: Option<LeaderReport>,
}

impl ReplicaReport {
    /// A follower that has committed the initial configuration.
    #[must_use]
    pub fn new(group: GroupId, peer_list: u64) -> Self {
        let committed_members = Some(LogIndex::ZERO);
        Self { group, roster: peer_list, committed_members, is_halted: false, leader: None }
    }

    /// Builds the report of a Raft replica. On a leader, the caller must add the information from
    /// the state machine.
    #[must_use]
    pub fn of<C: Clone + Debug + Eq + Ord + Hash>(
        group: GroupId,
        peer_list: u64,
        raft: &Group<C>,
    ) -> Self {
        let committed_members = Some(raft.members_index()).filter(|&it| it <= raft.commit());
        let has_own_commit = raft.log().term_at(raft.commit()) == Some(raft.term());
        let leader = (raft.is_leader() && !raft.is_halted()).then(|| LeaderReport {
            founders: raft.first_members(),
            learner: raft.learner(),
            is_settled: has_own_commit && committed_members.is_some(),
            ..LeaderReport::new(raft.term(), raft.members())
        });
        Self { group, roster: peer_list, committed_members, is_halted: raft.is_halted(), leader }
    }

    /// Whether the two differ in more than sizes and load.
    pub(super) fn differs_materially(&self, other: &Self) -> bool {
        let without_statistics = |report: &Self| {
            let mut report = report.clone();
            for holding in report.leader.iter_mut().flat_map(|it| &mut it.holdings) {
                let cut = holding.cut;
                *holding = RangeReport { cut, ..RangeReport::new(holding.extent.clone(), 0, 0) };
            }
            report
        };
        without_statistics(self) != without_statistics(other)
    }
}

/// A node's heartbeat, with what has changed since its previous one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct NodeReport {
    /// The node.
    pub node: NodeId,
    /// A number that changes whenever the node's process restarts.
    pub incarnation: u64,
    /// The number of this report within the incarnation.
    pub sequence: u64,
    /// How busy the node is, in percent of its capacity.
    pub load_percent: u32,
    /// The node's description. It is present if the report starts over, and absent if it builds on
    /// the previous report.
    pub info: Option<NodeInfo>,
    /// The replicas that are new or have changed.
    pub replicas: Vec<ReplicaReport>,
    /// The replicas that were deleted.
    pub gone: Vec<GroupId>,
    /// The node's free space. It is sent separately from the report, because the report's wire
    /// format cannot be extended.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub room: Room,
}
