//! Checks that a restore or an export shows a prefix of a serial order of the writes.
//!
//! Writes to different items get their timestamps from different clocks. The serial order therefore
//! need not match real time, and the snapshot is not a linearizable read.
//!
//! The check collects the operations that the prefix must contain: those that were acknowledged in
//! time, those whose values the snapshot shows, and all that precede any of these on some item.
//! None of these operations may have replaced a value that the snapshot shows.

use super::{Access, History, Key, Level};
use std::collections::{BTreeMap, BTreeSet};

/// The items of some tables, as restored or exported from the archive.
pub(in crate::server) struct Snapshot {
    pub(in crate::server) tables: Vec<usize>,
    pub(in crate::server) values: BTreeMap<Key, u64>,
    /// Two moments that bound the snapshot. It contains every write that returned before the first,
    /// and no write that was invoked after the second.
    pub(in crate::server) span: (u64, u64),
}

/// A writing operation's access to one item.
struct Touch {
    /// The operation's position in the history.
    operation: usize,
    access: Access,
    /// A moment by which the operation had taken effect, or `u64::MAX` if it may never have.
    done_by: u64,
    /// A moment at which no other write had yet followed this one.
    last_until: u64,
    /// The operations that have read this write's value, provided that no other write has the same
    /// value.
    readers: Vec<usize>,
}

impl Touch {
    fn writes(&self) -> bool {
        matches!(self.access, Access::Write(_))
    }

    /// Returns whether this access came before `other`, assuming that `other` has taken effect.
    fn precedes(&self, other: &Self, history: &History) -> bool {
        let is_earlier = match (self.writes(), other.writes()) {
            (true, _) => self.done_by < other.last_until || self.readers.contains(&other.operation),
            (false, true) => self.done_by < history.operations[other.operation].invoked,
            (false, false) => false,
        };
        is_earlier && self.operation != other.operation
    }
}

impl History {
    /// Checks a snapshot, and describes what is wrong with it, if anything. If `is_undated` is true
    /// for the moment at which a write began or ended, that write may have any timestamp.
    pub(in crate::server) fn check_prefix(
        &self,
        snapshot: &Snapshot,
        is_undated: &dyn Fn(u64) -> bool,
    ) -> Result<(), String> {
        let is_dated = |touch: &Touch| {
            let operation = &self.operations[touch.operation];
            !is_undated(operation.invoked) && !operation.returned.is_some_and(is_undated)
        };
        let (tables, expiring) = (&snapshot.tables, self.expiring());
        let mut items: BTreeMap<_, _> = tables.iter().flat_map(|&it| self.touches(it)).collect();
        for key in snapshot.values.keys().filter(|it| tables.contains(&it.table)) {
            items.entry(*key).or_default();
        }
        let mut held = BTreeSet::new();
        for (key, touches) in &items {
            let is_due = |it: &&Touch| {
                self.acknowledged(it.operation, key.table) < snapshot.span.0 && is_dated(it)
            };
            held.extend(touches.iter().filter(is_due).map(|it| it.operation));
        }
        loop {
            let count = held.len();
            for (&key, touches) in &items {
                let shown = snapshot.values.get(&key).copied();
                let inside: Vec<_> =
                    touches.iter().filter(|it| held.contains(&it.operation)).collect();
                let earlier = touches.iter().filter(|a| inside.iter().any(|b| a.precedes(b, self)));
                held.extend(earlier.map(|it| it.operation));

                let differs = |it: &&Touch| it.writes() && it.access != Access::Write(shown);
                let others: Vec<_> = inside.into_iter().filter(differs).collect();
                let explains = |it: &&Touch| {
                    let Access::Write(value) = it.access else { return false };
                    let expires = value.is_some_and(|value| expiring.contains(&(key, value)));
                    (value == shown || shown.is_none() && expires)
                        && (self.operations[it.operation].invoked <= snapshot.span.1
                            || !is_dated(it))
                        && !others.iter().any(|other| it.precedes(other, self))
                };
                match touches.iter().filter(explains).collect::<Vec<_>>()[..] {
                    _ if shown.is_none() && others.is_empty() => {}
                    [] => {
                        let last = others.last().map(|it| &self.operations[it.operation]);
                        return Err(format!(
                            "has {shown:?} in item {key:?}, which is too old or too new. The last \
                             other write that it must hold is {:?}",
                            last.map(|it| (it.name, &it.accesses))
                        ));
                    }
                    [only] => _ = held.insert(only.operation),
                    _ => {}
                }
            }
            if held.len() == count {
                return Ok(());
            }
        }
    }

    /// Returns the moment at which an operation returned, or `u64::MAX` if the operation is not
    /// known to have reached this table.
    fn acknowledged(&self, operation: usize, table: usize) -> u64 {
        let end = self.gone.get(&table).or(self.ends.get(&table)).copied().unwrap_or(u64::MAX);
        self.operations[operation].returned.filter(|&it| it < end).unwrap_or(u64::MAX)
    }

    fn touches(&self, table: usize) -> BTreeMap<Key, Vec<Touch>> {
        let (mut items, mut reads) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for (operation, it) in self.operations.iter().enumerate() {
            let writes = it.accesses.iter().any(|it| matches!(it.1, Access::Write(_)));
            let (done_by, last_until) = (self.acknowledged(operation, table), it.invoked);
            for &(key, access) in it.accesses.iter().filter(|it| it.0.table == table) {
                let touch =
                    || Touch { operation, access, done_by, last_until, readers: Vec::new() };
                items.entry(key).or_default().extend(writes.then(touch));
                if let Access::Read(Some(value)) = access
                    && matches!(it.level, Level::Strict | Level::Transaction)
                    && done_by < u64::MAX
                {
                    reads.push((key, Access::Write(Some(value)), touch()));
                }
            }
        }
        // Use the reads to order overlapping writes and writes of unknown outcome.
        for (key, write, read) in reads {
            let mut sources =
                items.entry(key).or_default().iter_mut().filter(|it| it.access == write);
            if let (Some(source), None) = (sources.next(), sources.next()) {
                source.done_by = source.done_by.min(read.done_by);
                source.last_until = source.last_until.max(read.last_until);
                source.readers.push(read.operation);
            }
        }
        items
    }
}

#[cfg(test)]
mod tests {
    use super::super::Operation;
    use super::*;

    /// The states of two items that pass. Each operation writes its number, from 1, and takes the moments from ten
    /// times that to the next one. 0 is an absent item.
    fn allowed(operations: &[&[u64]], span: (u64, u64)) -> Vec<[u64; 2]> {
        let (mut history, key) = (History::default(), |sort| Key { table: 0, partition: 0, sort });
        for (number, items) in (1..).zip(operations) {
            history.record(Operation {
                name: "",
                level: Level::Transaction,
                invoked: 10 * number,
                returned: Some(10 * number + 1),
                accesses: items.iter().map(|&it| (key(it), Access::Write(Some(number)))).collect(),
            });
        }
        let passes = |state: &[u64; 2]| {
            let values = (0..).map(key).zip(*state).filter(|it| it.1 > 0).collect();
            history.check_prefix(&Snapshot { tables: vec![0], values, span }, &|_| false).is_ok()
        };
        (0..16).map(|it| [it / 4, it % 4]).filter(passes).collect()
    }

    #[test]
    fn a_transaction_is_whole_even_if_one_of_its_items_was_written_again() {
        assert_eq!(allowed(&[&[0, 1], &[0]], (0, 99)), [[0, 0], [1, 1], [2, 1]]);
    }

    #[test]
    fn only_the_span_orders_the_writes_of_different_items() {
        assert_eq!(allowed(&[&[0], &[1]], (0, 99)), [[0, 0], [0, 2], [1, 0], [1, 2]]);
        assert_eq!(allowed(&[&[0], &[1]], (15, 15)), [[1, 0]]);
    }
}
