//! A node that joins with too small a disk, and the check that no replica goes to a full disk.

use super::machine::Role;
use super::settle::each_replica;
use super::supervisor::{self, RESERVE_BYTES};
use super::world::{World, sleep_ms};
use std::rc::Rc;

/// The polling interval, which is shorter than the interval at which a node measures its disk.
const LOOK_INTERVAL_MS: u64 = 10;

/// Starts a node whose disk is full from the start, and enlarges the disk after a while. Until then the node must get no replica
/// (`CONTROL-10`).
pub(super) async fn join_with_small_disk(world: &Rc<World>, duration_ms: u64) {
    let machine = world.add_machine(Role::Joiner);
    let disk = machine.disk.borrow().clone();
    disk.set_capacity(Some(RESERVE_BYTES * 3 / 4));
    machine.fillers.update(|it| it + 1);
    supervisor::supervise(world, Rc::clone(&machine));
    let mut has_been_full = false;
    for _ in 0..duration_ms / LOOK_INTERVAL_MS {
        sleep_ms(LOOK_INTERVAL_MS).await;
        let Some(report) = machine.node().and_then(|it| it.disk_report()) else { continue };
        // Stop if the end of another fault has already enlarged the disk.
        if !report.is_full {
            break;
        }
        has_been_full = true;
        if let Some(group) = each_replica(&machine, |group, _| group).first() {
            let detail = format!(
                "machine {} has a full disk, and gets a replica of group {group}",
                machine.number
            );
            world.record.fail("CONTROL-10", detail);
        }
    }
    world.record.add("check: a full disk gets no replica", has_been_full.into());
    machine.fillers.update(|it| it - 1);
    disk.set_capacity(None);
}
