//! The client history of a Dynamo scenario, and the guarantees as predicates on that history. The
//! history does not depend on any of the protocol's own clocks. A set of calls is represented as a
//! bit mask, and each put writes the number of its call as its value.

use super::scenario::{Call, Kind};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Entry {
    /// The calls that had succeeded when this one began.
    after: u8,
    /// The writes that the call's client knew of when the call began.
    knew: u8,
    /// For a write, the writes that it replaces. For a read, the writes whose values it returned.
    values: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct History {
    entries: [Entry; 8],
    pub(super) begun: u8,
    pub(super) ended: u8,
    pub(super) succeeded: u8,
    /// For each client, the writes that its latest context covers.
    known: [u8; 3],
}

fn members(set: u8) -> impl Iterator<Item = usize> {
    (0..8).filter(move |call| set >> call & 1 == 1)
}

fn of_kind(calls: &[Call], kind: Kind) -> u8 {
    calls.iter().enumerate().filter(|it| it.1.kind == kind).map(|it| 1 << it.0).sum()
}

impl History {
    pub(super) fn begin(&mut self, number: usize, call: Call) {
        let knew = self.known[call.client];
        let values = match call.kind {
            Kind::Put | Kind::Delete if call.with_context => knew,
            Kind::Get | Kind::Put | Kind::Delete => 0,
        };
        self.entries[number] = Entry { after: self.succeeded, knew, values };
        self.begun |= 1 << number;
    }

    /// Records the end of a call. `found` holds the values that it returned, or is `None` if the
    /// call failed.
    pub(super) fn end(&mut self, number: usize, call: Call, found: Option<u8>) {
        self.ended |= 1 << number;
        let Some(found) = found else { return };
        self.succeeded |= 1 << number;
        let learned = if call.kind == Kind::Get { found } else { 1 << number };
        let entry = &mut self.entries[number];
        entry.values |= found;
        let kept = if call.with_context { entry.knew } else { 0 };
        self.known[call.client] =
            members(learned).fold(kept | learned, |set, it| set | self.entries[it].values);
    }

    /// Returns the writes that were replaced by any of the calls in `by`.
    fn replaced(&self, calls: &[Call], by: u8) -> u8 {
        members(by & !of_kind(calls, Kind::Get)).fold(0, |set, it| set | self.entries[it].values)
    }

    /// Returns whether `found` contains every put in `writes`, except those that a later write may
    /// have replaced.
    pub(super) fn keeps(&self, calls: &[Call], writes: u8, found: u8) -> bool {
        writes & of_kind(calls, Kind::Put) & !self.replaced(calls, self.begun) & !found == 0
    }

    /// Returns whether `found` contains no value that one of `writes` replaced.
    pub(super) fn drops(&self, calls: &[Call], writes: u8, found: u8) -> bool {
        self.replaced(calls, writes) & found == 0
    }

    /// Returns whether a read reflects the writes that succeeded before it began.
    pub(super) fn is_causal(&self, calls: &[Call], read: usize) -> bool {
        let Entry { after, values, .. } = self.entries[read];
        self.keeps(calls, after, values) && self.drops(calls, after, values)
    }

    /// Returns whether a read reflects its client's earlier writes and reads.
    pub(super) fn keeps_session(&self, calls: &[Call], read: usize) -> bool {
        let Entry { knew, values, .. } = self.entries[read];
        self.keeps(calls, knew, values) && self.drops(calls, knew, values)
    }

    /// Returns whether some order of the calls respects real time and explains every read. A write
    /// that has not succeeded may be left out.
    pub(super) fn is_linearizable(&self, calls: &[Call]) -> bool {
        self.extends(calls, 0, 0)
    }

    fn extends(&self, calls: &[Call], done: u8, value: u8) -> bool {
        let candidates = (self.succeeded | self.begun & !of_kind(calls, Kind::Get)) & !done;
        self.succeeded & !done == 0
            || members(candidates).filter(|it| self.entries[*it].after & !done == 0).any(|next| {
                let done = done | 1 << next;
                match calls[next].kind {
                    Kind::Get => {
                        self.entries[next].values == value && self.extends(calls, done, value)
                    }
                    Kind::Put => self.extends(calls, done, 1 << next),
                    Kind::Delete => self.extends(calls, done, 0),
                }
            })
    }
}
