//! The disks of the control plane's model, and the properties about them.

use super::World;
use ringleader_protocols::control::{GroupRecord, Record, Room, Task, Update};
use ringleader_protocols::host::{Member, NodeId};

/// The size of a storage replica.
pub(in crate::control) const REPLICA_BYTES: u64 = 10;

const RESERVE_BYTES: u64 = 1;

impl World {
    pub(super) fn used_bytes(&self, node: NodeId) -> u64 {
        let records = self.nodes[&node].registry.records();
        let storage = records.filter(|(_, it)| it.seat.slot < Member::FIRST_LOG_SLOT);
        storage.map(|_| REPLICA_BYTES).sum()
    }

    pub(super) fn room(&self, node: NodeId) -> Room {
        self.nodes[&node].capacity.map_or_else(Room::default, |capacity| {
            Room::new(capacity.saturating_sub(self.used_bytes(node)), RESERVE_BYTES)
        })
    }

    /// Records whether an update places a replica, and whether the chosen node lacks room for
    /// everything that it would then hold. Must be called before the update is applied.
    pub(super) fn judge_placements(&mut self, update: &Update) {
        for record in &update.records {
            let Record::Group(id, Some(group)) = record else { continue };
            let Task::Add { slot, .. } = group.task else { continue };
            let is_new = self.stored.groups.get(id).is_none_or(|it| it.task != group.task);
            let Some(member) = group.roster.in_slot(slot).filter(|_| is_new) else { continue };
            let stores = |it: &&GroupRecord| {
                it.roster.on_node(member.node).is_some_and(|own| !it.logs.contains(own.slot))
            };
            let planned = self.planner.state().groups.values().filter(stores);
            let bytes: u64 = planned.map(|_| REPLICA_BYTES).sum();
            self.seen.placement_without_room |=
                self.nodes[&member.node].capacity.is_some_and(|it| it <= bytes);
            self.seen.placement_beside_small_disk |=
                self.nodes.values().any(|it| it.capacity.is_some());
        }
    }

    /// Checks `CONTROL-11`: no group still has a replica on a full disk that it could move to an
    /// unlimited disk, and no leader is on a full disk.
    pub(in crate::control) fn has_left_full_disks(&self) -> bool {
        let is_full = |node: &NodeId| self.room(*node).spare_bytes == 0;
        self.groups.iter().all(|(&id, group)| {
            let voters = self.voters(id);
            let is_spare = |(node, it): (&NodeId, &super::Node)| {
                it.capacity.is_none() && self.runs(*node) && !voters.contains(node)
            };
            let could_move = voters.iter().any(is_full) && self.nodes.iter().any(is_spare);
            !could_move && !group.leader.iter().any(is_full)
        })
    }
}
