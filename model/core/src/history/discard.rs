//! The one rule for discarding data (`HISTORY-3`).

use super::Era;

/// The reason for which someone wants to discard data, with the facts that decide about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ground {
    /// A node gives up its store, by a repair or because it has forgotten data.
    Replaced {
        /// How many of the node's groups do not work without it. `None` if nobody can tell.
        groups_in_need: Option<usize>,
    },
    /// A client or an operator no longer wants what the archive holds of a table.
    Unwanted {
        /// The era in which the archive was last seen to hold nothing that the cluster lacks.
        matched: Era,
        /// The present era.
        present: Era,
    },
    /// The data has reached its age.
    Expired {
        /// When it may go, in milliseconds since 1970.
        due_ms: u64,
        /// The time that has certainly come: [`crate::clock::Clock::expiry_ms`].
        expiry_ms: u64,
    },
}

/// Whether data may be discarded on this ground.
#[must_use]
pub fn may_discard(ground: Ground) -> bool {
    match ground {
        Ground::Replaced { groups_in_need } => groups_in_need == Some(0),
        // After a rollback, the archive may have the only copy of the lost writes.
        Ground::Unwanted { matched, present } => matched == present,
        Ground::Expired { due_ms, expiry_ms } => due_ms <= expiry_ms,
    }
}
