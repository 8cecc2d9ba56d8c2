//! The rule for when an initiator may order a waiting node to found a cluster (`FOUND-1`).
//!
//! A waiting node grants a lock to one initiator at a time. A lock ends when it times out or its
//! node restarts, and the initiator is not notified. So the initiator first locks every node, and
//! then confirms every lock. If all are confirmed, it held all locks at the same moment, and no
//! other initiator can get that far until the lock on the chosen node has ended.

use alloc::vec::Vec;

/// One attempt of an initiator to found a cluster. `P` identifies the process of a waiting node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Attempt<P> {
    locked: Vec<P>,
    confirmed: usize,
}

/// What an initiator that has locked every node does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Next<P> {
    /// Ask this process whether it still grants the lock. If it does not, the attempt has failed.
    Confirm(P),
    /// Order this process to found the cluster. It obeys only if it still grants the lock.
    Order(P),
}

impl<P: Copy + Ord> Attempt<P> {
    /// Creates an attempt that has locked these processes, which must be those of all waiting
    /// nodes.
    #[must_use]
    pub fn new(mut locked: Vec<P>) -> Self {
        locked.sort_unstable();
        Self { locked, confirmed: 0 }
    }

    /// Returns the next step, or `None` if there are no processes.
    #[must_use]
    pub fn next(&self) -> Option<Next<P>> {
        let unconfirmed = self.locked.get(self.confirmed).copied().map(Next::Confirm);
        unconfirmed.or_else(|| self.locked.first().copied().map(Next::Order))
    }

    /// Notes that the process of [`Next::Confirm`] still grants its lock.
    pub fn confirm(&mut self) {
        self.confirmed += 1;
    }
}
