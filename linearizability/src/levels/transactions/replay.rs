//! Verifies a legal verdict by replaying its serial order. Executes the transactions one after
//! another on a table of current versions, and shares no code with the algorithm that found the
//! order.

use super::{Action, NEVER, RealTime, Transactions, UNPLACED};

/// The reason why an order is not a valid serial order of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The order does not contain every transaction exactly once.
    #[error("{found} transactions in the order, {expected} in the history, or one of them twice")]
    NotAll {
        /// The number of transactions in the order.
        found: usize,
        /// The number of transactions in the history.
        expected: usize,
    },
    /// Real time is violated.
    #[error("transaction {later} returned before transaction {earlier} was invoked")]
    Disorder {
        /// The position of the transaction that comes first in the order.
        earlier: u32,
        /// The position of the transaction that comes later in the order.
        later: u32,
    },
    /// A read saw a version other than the current one, or a write's version is not greater than
    /// all earlier versions.
    #[error("transaction {transaction} contradicts the versions of key {key} at its place")]
    Contradiction {
        /// The position of the transaction.
        transaction: u32,
        /// The key.
        key: u32,
    },
}

/// Checks that `order` is a serial order of `transactions`.
///
/// # Errors
/// Returns the first rule that the order breaks.
pub fn replay(
    transactions: &Transactions,
    order: &[u32],
    real_time: RealTime,
) -> Result<(), ReplayError> {
    let all = transactions.len();
    let not_all = ReplayError::NotAll { found: order.len(), expected: all };
    let mut executed = vec![false; all];
    let keys = transactions.key_count();
    // The current version of each key, and the greatest version so far. They differ after a write
    // of unknown version, which replaces the current version but does not restrict the versions
    // that may follow.
    let mut current = vec![0_u64; keys];
    let mut greatest = vec![0_u64; keys];
    let mut last_invoked: Option<u32> = None;
    for at in order.iter().copied() {
        let once = executed.get_mut(at as usize).is_some_and(|done| !std::mem::replace(done, true));
        if !once {
            return Err(not_all);
        }
        let list = transactions.list();
        if real_time == RealTime::Respected {
            if let Some(earlier) = last_invoked
                && list[at as usize].returned != NEVER
                && transactions.precedes(at, earlier)
            {
                return Err(ReplayError::Disorder { earlier, later: at });
            }
            let is_last = |last: u32| list[last as usize].invoked < list[at as usize].invoked;
            if last_invoked.is_none_or(is_last) {
                last_invoked = Some(at);
            }
        }
        for access in transactions.accesses(at as usize) {
            let key = access.key as usize;
            let fits = match access.action {
                Action::Read => current[key] == access.version,
                Action::Write if access.version == UNPLACED => true,
                Action::Write => greatest[key] < access.version,
            };
            if !fits {
                return Err(ReplayError::Contradiction { transaction: at, key: access.key });
            }
            if access.action == Action::Write {
                current[key] = access.version;
                if access.version != UNPLACED {
                    greatest[key] = access.version;
                }
            }
        }
    }
    if order.len() == all { Ok(()) } else { Err(not_all) }
}
