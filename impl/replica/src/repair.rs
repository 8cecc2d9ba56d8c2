//! Both ends of a repair: a leader's copy of its state, and the store that a silent replica makes of it.
//!
//! The rules are in `group/repair.rs` of the core. A driver carries the copy, and promises two things: the
//! replica is silent before a [`Donation`] for it begins, and it starts again only from a store that is whole.

use crate::action::LogRecord;
use crate::replica::Replica;
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::{Fence, Group, SnapshotMark};
use ringleader_core::ids::{IoNumber, ReplicaId};
use ringleader_wire::record;

/// A copy that a leader prepares for one replica.
#[derive(Debug)]
pub struct Donation {
    fence: Fence,
    is_for_a_log_replica: bool,
    checkpoint_is_begun: bool,
}

/// How far a [`Donation`] is.
#[derive(Debug)]
pub enum Offer<N> {
    /// A command has to be applied first, or the checkpoint after it is not done.
    NotYet,
    /// This state repairs the replica.
    Ready(SnapshotMark, N),
    /// This replica leads that term no more, or a storage replica lags behind what a log replica would skip.
    Withdrawn,
}

impl<S: ReplicatedState> Replica<S> {
    /// Begins a copy for a replica that is silent by now. Nothing unless this one leads.
    #[must_use]
    pub fn donation(&self, to: ReplicaId) -> Option<Donation> {
        let is_for_a_log_replica = self.group.members().log_replicas.contains(to);
        self.group.fence().map(|fence| Donation {
            fence,
            is_for_a_log_replica,
            checkpoint_is_begun: false,
        })
    }

    /// Goes on with a copy; to be called every now and then.
    ///
    /// # Errors
    /// When the state machine's storage fails. The replica must not be used any more.
    pub fn donate(&mut self, donation: &mut Donation) -> Result<Offer<S::Snapshot>, StateError> {
        let fence = donation.fence;
        if self.is_halted() || self.group.fence().map(Fence::term) != Some(fence.term()) {
            return Ok(Offer::Withdrawn);
        }
        let is_fresh = self.group.repair_mark(fence, self.state.applied()).is_some();
        if is_fresh && !std::mem::replace(&mut donation.checkpoint_is_begun, true) {
            self.snapshots.begin();
            self.state.begin_checkpoint()?;
        }
        Ok(match self.group.repair_mark(fence, self.state.checkpointed()?) {
            Some(_) if donation.is_for_a_log_replica && !self.group.may_repair_a_log(fence) => {
                Offer::Withdrawn
            }
            Some(mark) => Offer::Ready(mark, self.state.snapshot()?),
            None => Offer::NotYet,
        })
    }
}

/// Lets a copy of which every part is staged be the state. Returns what an empty log must hold beside it.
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

/// What an empty log must hold: all that a log replica needs.
#[must_use]
pub fn restore_log(mark: SnapshotMark) -> [LogRecord; 2] {
    let writes = Group::repair_writes(mark);
    writes.map(|write| LogRecord { io: IoNumber::NONE, bytes: record::encode(&write) })
}
