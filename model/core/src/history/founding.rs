//! When an initiator may order a waiting node to found a cluster (`FOUND-1`).
//!
//! A waiting node grants one lock at a time. A lock ends when it times out or its node restarts, and the initiator
//! does not hear of that. So the initiator first locks every node, and then confirms every lock. It has then held
//! all locks at one moment, and no other initiator can pass that point until the chosen node's lock has ended.

use alloc::vec::Vec;

/// One attempt of an initiator. `P` tells the processes of the waiting nodes apart.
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
    /// Order this process to found the cluster, which it does if it still grants the lock.
    Order(P),
}

impl<P: Copy + Ord> Attempt<P> {
    /// An attempt that has locked these processes, which are all that there are.
    #[must_use]
    pub fn new(mut locked: Vec<P>) -> Self {
        locked.sort_unstable();
        Self { locked, confirmed: 0 }
    }

    /// The next step, unless there is no process.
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
