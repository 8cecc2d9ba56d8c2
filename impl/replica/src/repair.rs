//! Both sides of the repair of a damaged replica: the leader sends a repair snapshot, and the
//! damaged replica builds a new store from it.
//!
//! The rules are in the core's `group/repair.rs`. The driver transports the snapshot, and
//! guarantees two things: the damaged replica has stopped before its [`RepairSnapshot`] begins, and it
//! restarts only from a complete store.

use crate::action::LogRecord;
use crate::replica::Replica;
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::{Fence, Group, SnapshotMark};
use ringleader_core::ids::{IoNumber, ReplicaId};
use ringleader_wire::record;

/// A snapshot transfer that a leader prepares to repair one replica.
#[derive(Debug)]
pub struct RepairSnapshot {
    fence: Fence,
    is_for_a_log_replica: bool,
    checkpoint_is_begun: bool,
}

/// The status of a [`RepairSnapshot`].
#[derive(Debug)]
pub enum Offer<N> {
    /// The snapshot is not ready. The leader must first apply another command, and then finish a
    /// checkpoint.
    NotYet,
    /// The repair snapshot is ready to be sent.
    Ready(SnapshotMark, N),
    /// The transfer is canceled. Either this replica is not the leader of that term anymore, or the
    /// target is a log replica and the repair would skip entries that a lagging storage replica
    /// still needs.
    Withdrawn,
}

impl<S: ReplicatedState> Replica<S> {
    /// Starts a repair snapshot transfer for a replica that has stopped. Returns `None` if this
    /// replica is not the leader.
    #[must_use]
    pub fn repair_snapshot(&self, to: ReplicaId) -> Option<RepairSnapshot> {
        let is_for_a_log_replica = self.group.members().log_replicas.contains(to);
        self.group.fence().map(|fence| RepairSnapshot {
            fence,
            is_for_a_log_replica,
            checkpoint_is_begun: false,
        })
    }

    /// Advances the transfer. The driver calls it periodically.
    ///
    /// # Errors
    /// When the state machine's storage fails. The replica must not be used any more.
    pub(crate) fn send_repair_snapshot(
        &mut self,
        transfer: &mut RepairSnapshot,
    ) -> Result<Offer<S::Snapshot>, StateError> {
        let fence = transfer.fence;
        if self.is_halted() || self.group.fence().map(Fence::term) != Some(fence.term()) {
            return Ok(Offer::Withdrawn);
        }
        let is_fresh = self.group.repair_mark(fence, self.state.applied()).is_some();
        if is_fresh && !std::mem::replace(&mut transfer.checkpoint_is_begun, true) {
            self.snapshots.interval.begin();
            self.state.begin_checkpoint()?;
        }
        Ok(match self.group.repair_mark(fence, self.state.checkpointed()?) {
            Some(_) if transfer.is_for_a_log_replica && !self.group.may_repair_a_log(fence) => {
                Offer::Withdrawn
            }
            Some(mark) => Offer::Ready(mark, self.state.snapshot()?),
            None => Offer::NotYet,
        })
    }
}

/// Installs a fully staged snapshot. Returns the records that the new log must hold.
///
/// # Errors
/// When the state machine's storage fails.
pub fn restore(
    state: &mut impl ReplicatedState,
    mark: SnapshotMark,
) -> Result<[LogRecord; 2], StateError> {
    state.finish_staging(mark.end.index)?;
    state.install(mark.end.index)?;
    Ok(restore_log(mark))
}

/// Returns the records that a repaired replica's new log must hold. A log replica needs only these
/// records.
#[must_use]
pub fn restore_log(mark: SnapshotMark) -> [LogRecord; 2] {
    let writes = Group::repair_writes(mark);
    writes.map(|write| LogRecord { io: IoNumber::NONE, bytes: record::encode(&write) })
}
