//! Holds effects back until their write is durable: rule 2 of [`ringleader_core::machine`], for both
//! interpreters.

use ringleader_core::ids::IoNumber;
use std::collections::BTreeMap;

/// Holds effects back until the I/O that they name is durable.
#[derive(Debug)]
pub(crate) struct Barrier<T> {
    /// Every I/O up to this one is durable.
    durable: IoNumber,
    /// By the I/O they wait for, then in the order in which they came.
    held: BTreeMap<IoNumber, Vec<T>>,
}

impl<T> Barrier<T> {
    pub(crate) fn new() -> Self {
        Self { durable: IoNumber::NONE, held: BTreeMap::new() }
    }

    /// The last write that is durable.
    pub(crate) fn durable(&self) -> IoNumber {
        self.durable
    }

    /// Returns the effect if it need not wait, and keeps it otherwise.
    pub(crate) fn pass(&mut self, after: IoNumber, effect: T) -> Option<T> {
        if after <= self.durable {
            return Some(effect);
        }
        self.held.entry(after).or_default().push(effect);
        None
    }

    /// Every I/O up to this one is durable.
    pub(crate) fn advance(&mut self, io: IoNumber) {
        self.durable = self.durable.max(io);
    }

    /// Takes the effects of the earliest I/O, if that is durable.
    pub(crate) fn take_released(&mut self) -> Option<Vec<T>> {
        let first = self.held.first_entry().filter(|it| *it.key() <= self.durable)?;
        Some(first.remove())
    }

    /// How many effects wait.
    pub(crate) fn count(&self) -> usize {
        self.held.values().map(Vec::len).sum()
    }

    /// Drops all that waits.
    pub(crate) fn clear(&mut self) {
        self.held.clear();
    }
}
