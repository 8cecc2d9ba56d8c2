//! What the planner does about the free space of nodes.
//!
//! A replica goes only to a node with room for it (`CONTROL-10`), and leaves a node whose disk is full (`CONTROL-11`). A move
//! that is not needed for the number of copies asks for more room than the replica takes. Otherwise a replica that has left a
//! full disk would return as soon as its own space is free.

use super::placement::Need;
use super::planner::{Leader, Planner};
use super::state::GroupRecord;
use crate::host::{GroupId, Member, NodeId};

/// The free space of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Room {
    /// The bytes that it can take before its disk is full. With 0 the disk is full.
    pub spare_bytes: u64,
    /// The bytes that it keeps free beyond those.
    pub reserve_bytes: u64,
}

impl Room {
    /// A node with so many spare bytes, and such a reserve.
    #[must_use]
    pub fn new(spare_bytes: u64, reserve_bytes: u64) -> Self {
        Self { spare_bytes, reserve_bytes }
    }

    pub(super) fn is_full(self) -> bool {
        self.spare_bytes == 0
    }

    /// Whether so many bytes fit. For an optional move they must fit twice, with a second reserve left over.
    pub(super) fn fits(self, bytes: u64, is_optional: bool) -> bool {
        let margin = if is_optional { bytes.saturating_add(self.reserve_bytes) } else { 0 };
        self.spare_bytes > bytes.saturating_add(margin)
    }
}

impl Default for Room {
    /// A node that does not report its space has room for everything.
    fn default() -> Self {
        Self::new(u64::MAX, 0)
    }
}

impl Planner {
    pub(super) fn is_full(&self, node: NodeId) -> bool {
        self.node_table.get(node).is_some_and(|it| it.room.is_full())
    }

    /// Whether a node has room for a new replica of a group. The copies that the node is receiving count as equally large.
    pub(super) fn has_room(&self, node: NodeId, id: GroupId, need: Need) -> bool {
        let holdings = self.leader(id).filter(|_| !need.is_log).map(|it| &it.report.holdings);
        let bytes = holdings.into_iter().flatten().fold(0, |sum, it| it.bytes.saturating_add(sum));
        self.node_table.get(node).is_some_and(|it| {
            it.room.fits(bytes.saturating_mul(u64::from(it.receiving) + 1), need.is_optional)
        })
    }

    /// What a node needs to take over a member whose disk is full.
    pub(super) fn need_of_full(&self, group: &GroupRecord, member: &Member) -> Need {
        Need { is_optional: true, ..self.need(group.is_log(member), Some(member.slot)) }
    }

    /// Moves a replica off a full disk, if another node has room. Returns true also if the move must wait.
    ///
    /// The move does not wait for a member that is silent, because without that member the full disk may stop the group's writes.
    pub(super) fn leave_full_disk(
        &mut self,
        id: GroupId,
        group: &GroupRecord,
        leader: &Leader,
    ) -> bool {
        let Some(full) =
            group.members().find(|it| self.is_full(it.node) && self.is_working(id, it))
        else {
            return false;
        };
        // Another node may get room without any event of this group.
        self.wait(id);
        let may_move = |it: &Member| !self.is_failed(id, it) && !self.has_pending_fork(id, it);
        group.members().all(may_move)
            && self.place(id, group, leader, self.need_of_full(group, full))
    }

    /// Transfers the leadership from a full disk to a member with room. A group can do without a follower whose disk runs out of
    /// space, but its leader must store every write.
    pub(super) fn lead_with_room(&mut self, id: GroupId, group: &GroupRecord, leader: &Leader) {
        if !self.is_full(leader.node) {
            return;
        }
        self.wait(id);
        let successor = self.successor(id, group, leader.node).filter(|it| !self.is_full(it.node));
        if let Some(to) = successor
            && self.may_wake(leader.node)
        {
            self.transfer(id, leader, to);
        }
    }
}
