//! Holds effects back until the write that they depend on is durable. Both interpreters use this
//! module to implement rule 2 of [`ringleader_core::machine`].

use ringleader_core::ids::IoNumber;
use std::collections::BTreeMap;

/// Holds effects back until the I/O that they depend on is durable.
#[derive(Debug)]
pub(crate) struct Barrier<T> {
    /// The I/O number up to which every I/O is durable.
    durable: IoNumber,
    /// The held effects, keyed by the I/O that they wait for, each list in order of arrival.
    held: BTreeMap<IoNumber, Vec<T>>,
}

impl<T> Barrier<T> {
    pub(crate) fn new() -> Self {
        Self { durable: IoNumber::NONE, held: BTreeMap::new() }
    }

    /// Returns the number of the last durable write.
    pub(crate) fn durable(&self) -> IoNumber {
        self.durable
    }

    /// Returns the effect if the I/O `after` is already durable. Otherwise holds the effect back.
    pub(crate) fn pass(&mut self, after: IoNumber, effect: T) -> Option<T> {
        if after <= self.durable {
            return Some(effect);
        }
        self.held.entry(after).or_default().push(effect);
        None
    }

    /// Records that every I/O up to `io` is durable.
    pub(crate) fn advance(&mut self, io: IoNumber) {
        self.durable = self.durable.max(io);
    }

    /// Takes the effects that wait for the earliest I/O, if that I/O is durable.
    pub(crate) fn take_released(&mut self) -> Option<Vec<T>> {
        let first = self.held.first_entry().filter(|it| *it.key() <= self.durable)?;
        Some(first.remove())
    }

    /// Returns the number of held effects.
    pub(crate) fn count(&self) -> usize {
        self.held.values().map(Vec::len).sum()
    }

    /// Drops all held effects.
    pub(crate) fn clear(&mut self) {
        self.held.clear();
    }
}
