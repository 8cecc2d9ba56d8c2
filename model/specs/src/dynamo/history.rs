//! What the clients did and saw, and the guarantees as predicates on it. It uses no clock of the
//! protocol. A set of calls is a bit mask, and a put writes the number of its call.

use super::scenario::{Call, Kind};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Entry {
    /// The calls that had succeeded when this one began.
    after: u8,
    /// The writes that its client knew of when it began.
    knew: u8,
    /// For a write, those that it replaces. For a read, those that it returned.
    values: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct History {
    entries: [Entry; 8],
    pub(super) begun: u8,
    pub(super) ended: u8,
    pub(super) succeeded: u8,
    /// For each client, the writes that its last context stands for.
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

    /// Ends a call, with the values that it returned if it succeeded.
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

    /// The writes that one of `by` replaced.
    fn replaced(&self, calls: &[Call], by: u8) -> u8 {
        members(by & !of_kind(calls, Kind::Get)).fold(0, |set, it| set | self.entries[it].values)
    }

    /// Whether `found` holds every put of `writes` that nothing may have replaced.
    pub(super) fn keeps(&self, calls: &[Call], writes: u8, found: u8) -> bool {
        writes & of_kind(calls, Kind::Put) & !self.replaced(calls, self.begun) & !found == 0
    }

    /// Whether `found` holds nothing that one of `writes` replaced.
    pub(super) fn drops(&self, calls: &[Call], writes: u8, found: u8) -> bool {
        self.replaced(calls, writes) & found == 0
    }

    /// Whether a read reflects the writes that succeeded before it.
    pub(super) fn is_causal(&self, calls: &[Call], read: usize) -> bool {
        let Entry { after, values, .. } = self.entries[read];
        self.keeps(calls, after, values) && self.drops(calls, after, values)
    }

    /// Whether a read reflects its client's earlier writes and reads.
    pub(super) fn keeps_session(&self, calls: &[Call], read: usize) -> bool {
        let Entry { knew, values, .. } = self.entries[read];
        self.keeps(calls, knew, values) && self.drops(calls, knew, values)
    }

    /// Whether some order of the calls respects real time and explains every read. A write that has
    /// not succeeded may be left out.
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
