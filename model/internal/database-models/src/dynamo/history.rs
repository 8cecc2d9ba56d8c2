//! The client history of a Dynamo scenario, and the guarantees as predicates on that history. The
//! history does not depend on any of the protocol's own clocks. Each put writes the number of its
//! call as its value.

use super::scenario::{CLIENTS, Call, Kind};
use ringleader_protocols::dynamo::Conflicts;

/// A set of calls, as a bit mask.
pub(super) type Calls = u16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Entry {
    /// The calls for the same key that had succeeded when this one began.
    after: Calls,
    /// The writes that the call's context covers.
    knew: Calls,
    /// For a write, the writes that it must replace. For a read, the writes whose values it
    /// returned.
    values: Calls,
    /// The writes that may replace this one.
    rivals: Calls,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct History {
    conflicts: Conflicts,
    entries: [Entry; Calls::BITS as usize],
    puts: Calls,
    deletes: Calls,
    pub(super) begun: Calls,
    pub(super) ended: Calls,
    pub(super) succeeded: Calls,
    /// The writes that failed with an error which says that they had no effect.
    pub(super) refused: Calls,
    /// The reads that promise only eventual consistency.
    eventual: Calls,
    /// For each client, the writes that its latest context covers.
    known: [Calls; CLIENTS],
}

pub(super) fn members(set: Calls) -> impl Iterator<Item = usize> {
    let rests = std::iter::successors(Some(set), |it| Some(it & it.wrapping_sub(1)));
    rests.take_while(|it| *it != 0).map(|it| it.trailing_zeros() as usize)
}

pub(super) fn those(calls: &[Call], are: impl Fn(&Call) -> bool) -> Calls {
    calls.iter().enumerate().filter(|it| are(it.1)).map(|it| 1 << it.0).sum()
}

impl History {
    pub(super) fn new(calls: &[Call], conflicts: Conflicts) -> Self {
        Self {
            conflicts,
            entries: Default::default(),
            puts: those(calls, |it| it.kind == Kind::Put),
            deletes: those(calls, |it| it.kind == Kind::Delete),
            begun: 0,
            ended: 0,
            succeeded: 0,
            refused: 0,
            eventual: 0,
            known: Default::default(),
        }
    }

    /// Records the beginning of a call. `overlaps` says whether its reads are certain to meet the
    /// writes that have succeeded.
    pub(super) fn begin(&mut self, calls: &[Call], number: usize, call: Call, overlaps: bool) {
        let (own, same_key) = (1 << number, those(calls, |it| it.key() == call.key()));
        let knew = if call.with_context { self.known[call.client] } else { 0 };
        let after = self.succeeded & same_key;
        let writes = self.begun & same_key & (self.puts | self.deletes);
        let mut entry = Entry { after, knew, ..Entry::default() };
        self.begun |= own;
        if call.kind == Kind::Get {
            self.eventual |= if overlaps { 0 } else { own };
            self.entries[number] = entry;
            return;
        }
        let is_by_attribute = self.conflicts == Conflicts::LastWriteWinsPerAttribute;
        let clashing = if is_by_attribute && call.kind == Kind::Put {
            writes & (self.deletes | those(calls, |it| it.attribute() == call.attribute()))
        } else {
            writes
        };
        let (must, may);
        if self.conflicts == Conflicts::Siblings {
            // A delete without a context removes whatever its read finds.
            let is_blind = |it: &Call| it.kind == Kind::Delete && !it.with_context;
            let open = members(self.deletes & writes & !self.ended);
            entry.rivals = open.filter(|it| self.entries[*it].knew == 0).map(|it| 1 << it).sum();
            (must, may) = match (is_blind(&call), overlaps) {
                (true, true) => (after, writes),
                (true, false) => (0, writes),
                (false, _) => (knew, knew),
            };
        } else {
            must = if self.conflicts == Conflicts::Strong { after } else { knew };
            (may, entry.rivals) = (clashing, clashing & !must);
        }
        entry.values = must & clashing;
        members(may).for_each(|it| self.entries[it].rivals |= own);
        self.entries[number] = entry;
    }

    /// Records that a call does not continue the session of its context.
    pub(super) fn begin_session(&mut self, number: usize) {
        self.entries[number].knew = 0;
    }

    /// Records the end of a call. `found` holds the values that it returned, or is `None` if the
    /// call failed.
    pub(super) fn end(&mut self, number: usize, call: Call, found: Option<Calls>) {
        self.ended |= 1 << number;
        let Some(found) = found else { return };
        self.succeeded |= 1 << number;
        let learned = if call.kind == Kind::Get { found } else { 1 << number };
        self.entries[number].values |= found;
        let known = self.entries[number].knew | learned;
        self.known[call.client] =
            members(learned).fold(known, |set, it| set | self.entries[it].values);
    }

    /// Returns whether `found` contains every put in `writes`, except those that another write may
    /// have replaced.
    pub(super) fn keeps(&self, writes: Calls, found: Calls) -> bool {
        // Without siblings, the put that has won must be there in place of the loser.
        let visible =
            if self.conflicts == Conflicts::Siblings { Calls::MAX } else { found | self.deletes };
        let mut missing = members(writes & self.puts & !found);
        missing.all(|it| self.entries[it].rivals & visible & !self.refused != 0)
    }

    /// Returns whether `found` contains every put that has succeeded, except those that the context
    /// of another write covered.
    pub(super) fn loses_nothing(&self, found: Calls) -> bool {
        self.succeeded & self.puts & !self.replaced(self.begun) & !found == 0
    }

    /// Returns the values that `writes` must have replaced.
    fn replaced(&self, writes: Calls) -> Calls {
        let writes = members(writes & (self.puts | self.deletes));
        writes.fold(0, |set, it| set | self.entries[it].values) & self.puts
    }

    /// Returns whether `found` contains no value that one of `writes` replaced.
    pub(super) fn drops(&self, writes: Calls, found: Calls) -> bool {
        self.replaced(writes) & found == 0
    }

    /// Returns whether a read reflects the writes that succeeded before it began.
    pub(super) fn is_causal(&self, read: usize) -> bool {
        let Entry { after, values, .. } = self.entries[read];
        self.keeps(after, values) && self.drops(after, values)
    }

    /// Returns whether a read reflects the writes that its context covers.
    pub(super) fn keeps_session(&self, read: usize) -> bool {
        let Entry { knew, values, .. } = self.entries[read];
        self.keeps(knew, values) && self.drops(knew, values)
    }

    /// Returns whether some order of the calls in `key` respects real time and explains every read.
    /// A write that has not succeeded may be left out.
    pub(super) fn is_linearizable(&self, key: Calls) -> bool {
        self.extends(!key | self.eventual | self.refused, 0)
    }

    fn extends(&self, done: Calls, value: Calls) -> bool {
        let candidates = (self.succeeded | self.begun & (self.puts | self.deletes)) & !done;
        self.succeeded & !done == 0
            || members(candidates).filter(|it| self.entries[*it].after & !done == 0).any(|next| {
                let own = 1 << next;
                if (self.puts | self.deletes) & own == 0 {
                    self.entries[next].values == value && self.extends(done | own, value)
                } else {
                    self.extends(done | own, self.puts & own)
                }
            })
    }
}
