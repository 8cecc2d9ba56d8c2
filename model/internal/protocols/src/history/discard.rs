//! The single rule that decides whether data may be discarded (`HISTORY-3`).

use super::Era;

/// A reason for discarding data, with the facts that decide whether it is sufficient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ground {
    /// A node wants to discard its store, either for a repair or because it has lost data.
    Replaced {
        /// The number of the node's groups that cannot work without it, or `None` if that is
        /// unknown.
        groups_in_need: Option<usize>,
    },
    /// A client or an operator no longer wants a table's archived data.
    Unwanted {
        /// The era in which the archive was last seen to hold nothing that the cluster lacks.
        matched: Era,
        /// The present era.
        present: Era,
    },
    /// The data has a limited lifetime.
    Expired {
        /// The time from which the data may be discarded, in milliseconds since 1970.
        due_ms: u64,
        /// The time that has definitely been reached, from [`crate::clock::Clock::expiry_ms`].
        expiry_ms: u64,
    },
}

/// Returns whether data may be discarded for this reason.
#[must_use]
pub fn may_discard(ground: Ground) -> bool {
    match ground {
        Ground::Replaced { groups_in_need } => groups_in_need == Some(0),
        // After a rollback, the archive may have the only copy of the lost writes.
        Ground::Unwanted { matched, present } => matched == present,
        Ground::Expired { due_ms, expiry_ms } => due_ms <= expiry_ms,
    }
}
