//! Limits the disk space that a backlog of changes may take while its receiver, a region or the
//! archive, is unreachable.

use super::Service;

/// A backlog up to this size is always kept, because dropping a backlog is costly.
const ROOM_BYTES_MIN: u64 = 1 << 20;

impl Service {
    /// Returns the size beyond which one group's backlog is dropped, so that clients can continue
    /// to write.
    ///
    /// The limit is half of the remaining free space. Some space is therefore left for the tables,
    /// however many groups have a backlog.
    pub fn backlog_room(&self) -> u64 {
        let node = &self.node;
        let Some(disk) = node.disk_report() else { return u64::MAX };
        let spare_bytes = disk.space.free_bytes.saturating_sub(disk.reserve_bytes);
        let free_bytes = if node.shares_a_full_disk() { 0 } else { spare_bytes };
        (free_bytes / 2).max(ROOM_BYTES_MIN)
    }
}
