//! Checks bounds on the work of one log entry and of one read. The replicas count the work instead
//! of timing it, so the bounds hold on any machine.
//!
//! * `COST-1` applying an entry restarts only a few times because of cache misses;
//! * `COST-2` an entry or a read fetches a bounded number of bytes from the store.

use super::settle::each_replica;
use super::world::{World, sleep_ms};
use ringleader_core::ids::LogIndex;
use std::rc::Rc;

/// The maximum number of cache misses for one entry. It allows a miss for each kind of record that
/// the entry reads, but not for each record.
const MISSES_MAX: u64 = 64;

/// The maximum number of bytes that an entry or a read may fetch. It equals the size limit of
/// requests and responses.
const BYTES_MAX: u64 = 16 << 20;

const LOOK_INTERVAL_MS: u64 = 200;

/// Polls the costs of all replicas until the run ends or a cost exceeds its bound. The operator's
/// collector of audit files shares this timer.
pub(super) async fn watch(world: Rc<World>) {
    loop {
        sleep_ms(LOOK_INTERVAL_MS).await;
        for machine in world.nodes() {
            super::operator::collect_audit_files(&world, &machine);
            for (group, costs) in
                each_replica(&machine, |group, it| (group, it.state().tables().costs()))
            {
                let ((misses, missing), (bytes, reading)) = (costs.entry_misses, costs.entry_bytes);
                let kind = |index| world.raft.borrow().kind_at(group, LogIndex(index));
                let (check, what) = if misses > MISSES_MAX {
                    (
                        "COST-1",
                        format!("begins again for {misses} cache misses in {}", kind(missing)),
                    )
                } else if bytes > BYTES_MAX {
                    ("COST-2", format!("reads {bytes} bytes for {}", kind(reading)))
                } else if costs.read_bytes > BYTES_MAX {
                    ("COST-2", format!("reads {} bytes for one query", costs.read_bytes))
                } else {
                    continue;
                };
                let detail = format!("group {group} on machine {} {what}", machine.number);
                // Fail at once, because with many indexes the repeated work would make the rest of
                // the run take minutes.
                if world.setup.extra_indexes > 3 {
                    return world.record.fail(check, detail);
                }
                return world.record.fail_later(check, detail);
            }
        }
    }
}
