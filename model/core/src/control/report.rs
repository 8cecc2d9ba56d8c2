//! What nodes tell the planner.

use super::disks::Room;
use super::state::{Extent, NodeInfo};
use crate::group::{Group, Membership};
use crate::host::{GroupId, NodeId};
use crate::ids::{LogIndex, ReplicaId, Term};
use crate::keyspace::range::Token;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

/// Where a fork divides a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Cut {
    /// A whole table or index leaves its home group.
    Detach,
    /// A partition keeps the tokens up to this one.
    After(Token),
}

/// A range that a group holds, with its size and load.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Holding {
    /// The range.
    pub extent: Extent,
    /// The size of its items.
    pub bytes: u64,
    /// The number of its items.
    pub items: u64,
    /// Reads per second.
    pub reads: u32,
    /// Writes per second.
    pub writes: u32,
    /// The fork that its leader asks for.
    pub cut: Option<Cut>,
    /// Why it is not split although it is beyond a threshold.
    pub not_split: Option<String>,
}

impl Holding {
    /// A range without load that asks for no fork.
    #[must_use]
    pub fn new(extent: Extent, bytes: u64, items: u64) -> Self {
        Self { extent, bytes, items, reads: 0, writes: 0, cut: None, not_split: None }
    }
}

/// What only the leader of a group reports.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct LeaderReport {
    /// Its term.
    pub term: Term,
    /// Its latest configuration.
    pub members: Membership,
    /// Its initial configuration.
    pub founders: Membership,
    /// The replica that it is adding.
    pub learner: Option<ReplicaId>,
    /// Whether it has committed that configuration and an entry of its own term.
    pub is_settled: bool,
    /// The revision of the last [`super::Step::Confirm`] that it committed. The agent fills it in.
    pub confirmed: u64,
    /// The child of the last fork that took effect in the group.
    pub last_child: Option<GroupId>,
    /// The ranges that the group holds.
    pub holdings: Vec<Holding>,
    /// For a home group, every table that it defines, with `None`, and every global index of those,
    /// each with the name of the table.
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
    /// Its group.
    pub group: GroupId,
    /// The version of its peer list, or 0 without one.
    pub roster: u64,
    /// The index of its latest configuration, if it knows that to be committed.
    pub committed_members: Option<LogIndex>,
    /// Whether it has stopped because an invariant broke.
    pub is_halted: bool,
    /// Present if it leads.
    pub leader: Option<LeaderReport>,
}

impl ReplicaReport {
    /// A follower that has committed the initial configuration.
    #[must_use]
    pub fn new(group: GroupId, roster: u64) -> Self {
        let committed_members = Some(LogIndex::ZERO);
        Self { group, roster, committed_members, is_halted: false, leader: None }
    }

    /// The report of a Raft replica. The caller adds what the leader's state machine holds.
    #[must_use]
    pub fn of<C: Clone + Debug + Eq + Ord + Hash>(
        group: GroupId,
        roster: u64,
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
        Self { group, roster, committed_members, is_halted: raft.is_halted(), leader }
    }

    /// Whether the two differ in more than sizes and load.
    pub(super) fn differs_materially(&self, other: &Self) -> bool {
        let without_statistics = |report: &Self| {
            let mut report = report.clone();
            for holding in report.leader.iter_mut().flat_map(|it| &mut it.holdings) {
                let cut = holding.cut;
                *holding = Holding { cut, ..Holding::new(holding.extent.clone(), 0, 0) };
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
    /// A number that differs between runs of its process.
    pub incarnation: u64,
    /// Counts the reports of this run.
    pub sequence: u64,
    /// How busy the node is, in percent of its capacity.
    pub load_percent: u32,
    /// Present if the report starts afresh instead of building on the previous one.
    pub info: Option<NodeInfo>,
    /// The replicas that are new or have changed.
    pub replicas: Vec<ReplicaReport>,
    /// The replicas that were deleted.
    pub gone: Vec<GroupId>,
    /// The node's free space. It travels beside the report, whose wire form cannot grow.
    #[doc(hidden)]
    #[cfg_attr(feature = "serde", serde(skip))]
    pub room: Room,
}
