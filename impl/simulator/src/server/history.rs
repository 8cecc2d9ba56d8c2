//! What the clients have written and read, and the checks of that.
//!
//! Every write has a value of its own, and a refused write is not recorded. So a read of its value is a violation.

mod freshness;
mod prefix;

pub(super) use freshness::{FRESHNESS_EVENTS, Origin, Stretch};
pub(super) use prefix::Snapshot;

use super::exemptions::Exemption;
use super::serializable;
use crate::violation::Violation;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// An item. Each table of a name has keys of its own, so that nothing of an earlier one can pass for its data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// Numbers the tables of a run in the order of their creation.
    pub(super) table: usize,
    pub(super) partition: u64,
    pub(super) sort: u64,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.table, self.partition, self.sort)
    }
}

/// What an operation did with an item. `None` is an absent item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Read(Option<u64>),
    Write(Option<u64>),
}

/// How much an operation promises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// It is linearizable.
    Strict,
    /// The same, for a write that may lock its items.
    Transaction,
    /// A consistent query or scan. It does not wait for locks, so it may see a part of a transaction that has not
    /// returned.
    Committed,
    /// It returns something that was written.
    Eventual,
}

#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) level: Level,
    pub(super) invoked: u64,
    /// `None` if the outcome is unknown.
    pub(super) returned: Option<u64>,
    pub(super) accesses: Vec<(Key, Access)>,
}

/// One write of one item.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub(super) value: Option<u64>,
    pub(super) invoked: u64,
    /// `u64::MAX` if the outcome is unknown.
    pub(super) returned: u64,
    is_transaction: bool,
}

impl Write {
    /// A write that has its place in the order of its item between two moments.
    pub(super) fn between(value: Option<u64>, invoked: u64, returned: u64) -> Self {
        Self { value, invoked, returned, is_transaction: false }
    }
}

/// Is told of each exemption that a check uses.
pub(super) type Excuse<'e> = &'e dyn Fn(Exemption);

/// A violation, and the moment at which the operation that shows it returned, if there is one.
pub(super) type Finding = (Violation, Option<u64>);

#[derive(Clone, Default)]
pub(super) struct History {
    operations: Vec<Operation>,
    /// For some tables, the moment from which reads promise nothing, because they may have reached the next table of
    /// that name.
    ends: BTreeMap<usize, u64>,
    /// The moment at which each deleted table was found to be gone. No later table of its name existed before.
    gone: BTreeMap<usize, u64>,
    /// The values whose time to live may have ended, each with a moment at which it had not.
    short_lived: BTreeMap<(Key, u64), u64>,
    /// The other values with a time to live, by its last second.
    deadlines: BTreeSet<(u64, Key, u64)>,
    /// The second that no node had reached when a client last looked, and that moment.
    present: (u64, u64),
    /// The tables whose time to live a client has begun to enable.
    with_expiry: BTreeSet<usize>,
    /// By the moment at which a request returned.
    origins: BTreeMap<u64, Origin>,
}

impl History {
    pub(super) fn record(&mut self, operation: Operation) {
        self.operations.push(operation);
    }

    /// Notes the second at which a value's time to live ends.
    pub(super) fn expires_at(&mut self, key: Key, value: u64, second: u64) {
        if second <= self.present.0 {
            self.short_lived.entry((key, value)).or_insert(0);
        } else {
            self.deadlines.insert((second, key, value));
        }
    }

    /// Notes that no node has gone beyond a second at a moment.
    pub(super) fn pass_time(&mut self, second: u64, moment: u64) {
        while let Some(&(_, key, value)) = self.deadlines.first().filter(|it| it.0 <= second) {
            self.deadlines.pop_first();
            self.short_lived.insert((key, value), self.present.1);
        }
        self.present = (second, moment);
    }

    pub(super) fn enable_expiry(&mut self, table: usize) {
        self.with_expiry.insert(table);
    }

    /// The values with which an item may vanish.
    fn expiring(&self) -> BTreeSet<(Key, u64)> {
        let expires = |it: &&(Key, u64)| self.with_expiry.contains(&it.0.table);
        self.short_lived.keys().filter(expires).copied().collect()
    }

    pub(super) fn end(&mut self, table: usize, moment: u64) {
        self.ends.entry(table).and_modify(|it| *it = moment.min(*it)).or_insert(moment);
    }

    pub(super) fn note_gone(&mut self, table: usize, moment: u64) {
        self.gone.insert(table, moment);
    }

    pub(super) fn writes(&self) -> BTreeMap<Key, Vec<Write>> {
        let (mut writes, expiring) = (BTreeMap::<_, Vec<_>>::new(), self.expiring());
        for Operation { level, invoked, returned, accesses, .. } in &self.operations {
            for &(key, access) in accesses {
                let Access::Write(value) = access else { continue };
                let (returned, is_transaction) =
                    (returned.unwrap_or(u64::MAX), *level == Level::Transaction);
                let write = Write { value, invoked: *invoked, returned, is_transaction };
                let expiry = value.filter(|&it| expiring.contains(&(key, it))).map(|it| Write {
                    value: None,
                    invoked: self.short_lived[&(key, it)].max(*invoked),
                    returned: u64::MAX,
                    is_transaction: false,
                });
                writes.entry(key).or_default().extend([write].into_iter().chain(expiry));
            }
        }
        writes
    }

    /// Whether an item's value is older than another: every write of the first had returned before any write of the
    /// second began.
    pub(super) fn is_older(writes: &[Write], first: Option<u64>, second: Option<u64>) -> bool {
        let of = |value| writes.iter().filter(move |it| it.value == value);
        let latest = of(first).map(|it| it.returned).max().unwrap_or(0);
        // An item is absent before its first write.
        second.is_some() && of(second).all(|it| latest < it.invoked)
    }

    pub(super) fn check(&self, excuse: Excuse<'_>) -> Result<(), Finding> {
        self.with_observed_writes().check_reads(excuse)
    }

    /// Returns the history in which a write of unknown outcome has returned with the first read that shows its value.
    /// Even an eventual read proves that the write has taken effect. A transaction is left as it is, because it may
    /// still hold locks, or be repeated.
    fn with_observed_writes(&self) -> Self {
        let mut observed = BTreeMap::<_, u64>::new();
        for (operation, at) in self.operations.iter().filter_map(|it| Some((it, it.returned?))) {
            for &(key, access) in &operation.accesses {
                if let Access::Read(Some(value)) = access {
                    observed.entry((key, value)).and_modify(|it| *it = at.min(*it)).or_insert(at);
                }
            }
        }
        let mut history = self.clone();
        for write in history.operations.iter_mut().filter(|it| it.returned.is_none()) {
            if let Some(&(key, Access::Write(Some(value)))) = write.accesses.last()
                && write.level == Level::Strict
                && !write.name.contains("Transact")
            {
                write.returned =
                    observed.get(&(key, value)).copied().filter(|&at| at > write.invoked);
            }
        }
        history
    }

    fn check_reads(&self, excuse: Excuse<'_>) -> Result<(), Finding> {
        let writes = self.writes();
        let writes_of = |key: &Key| writes.get(key).map_or(&[][..], Vec::as_slice);
        let mut strict = Vec::new();
        for operation in &self.operations {
            let returned = operation.returned.unwrap_or(u64::MAX);
            let is_binding =
                |key: &Key| self.ends.get(&key.table).is_none_or(|&end| returned < end);
            for (key, access) in operation.accesses.iter().filter(|_| operation.returned.is_some())
            {
                if let Access::Read(value) = *access {
                    let is_fresh = operation.level != Level::Eventual && is_binding(key);
                    check_read(operation, (*key, value), writes_of(key), is_fresh)
                        .map_err(|it| (it, operation.returned))?;
                    if operation.level != Level::Eventual && !is_fresh {
                        excuse(Exemption::ChangingTable);
                    }
                }
            }
            let meets_lock = |it: &Write| {
                it.is_transaction && it.invoked < returned && operation.invoked < it.returned
            };
            let mut kept = operation.clone();
            kept.accesses.retain(|(key, access)| match (access, operation.level) {
                (Access::Write(_), _) => true,
                (_, Level::Strict | Level::Transaction) => is_binding(key),
                (_, Level::Committed) => {
                    let is_locked = writes_of(key).iter().any(meets_lock);
                    if is_locked {
                        excuse(Exemption::PartOfTransaction);
                    }
                    is_binding(key) && !is_locked
                }
                (_, Level::Eventual) => false,
            });
            strict.extend((!kept.accesses.is_empty()).then_some(kept));
        }
        serializable::check(&strict, &self.expiring())
    }
}

/// A read returns what some write has written. If it is fresh, no later write had ended before it began.
fn check_read(
    read: &Operation,
    (key, value): (Key, Option<u64>),
    writes: &[Write],
    is_fresh: bool,
) -> Result<(), Violation> {
    let initial = Write { value: None, invoked: 0, returned: 0, is_transaction: false };
    let is_source = |it: &&Write| it.value == value && Some(it.invoked) < read.returned;
    let sources: Vec<_> = writes.iter().chain([&initial]).filter(is_source).collect();
    let name = read.name;
    if sources.is_empty() {
        let detail = format!(
            "{name} finds {value:?} in item {key:?}, but that write was refused or never sent"
        );
        return Err(Violation::new("EFFECT", detail));
    }
    let successor = |source: &Write| {
        writes.iter().find(|it| source.returned < it.invoked && it.returned < read.invoked)
    };
    match sources.into_iter().map(successor).collect::<Option<Vec<_>>>() {
        Some(newer) if is_fresh => {
            let detail = format!(
                "{name} finds {value:?} in item {key:?} after the write of {:?}",
                newer[0].value
            );
            Err(Violation::new("STALE", detail))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::Access::{Read, Write};
    use super::*;

    type Recorded<'a> = (Level, u64, Option<u64>, &'a [(u64, Access)]);

    fn verdict(operations: &[Recorded<'_>]) -> Option<String> {
        let mut history = History::default();
        for &(level, invoked, returned, accesses) in operations {
            let accesses =
                accesses.iter().map(|&(partition, it)| (Key { table: 0, partition, sort: 0 }, it));
            history.record(Operation {
                name: "",
                level,
                invoked,
                returned,
                accesses: accesses.collect(),
            });
        }
        history.check(&drop).err().map(|it| it.0.check)
    }

    #[test]
    fn a_value_that_nobody_wrote_is_a_violation_at_every_level() {
        assert_eq!(
            verdict(&[(Level::Eventual, 1, Some(2), &[(0, Read(Some(7)))])]).unwrap(),
            "EFFECT"
        );
    }

    #[test]
    fn a_transaction_of_unknown_outcome_is_whole_or_absent() {
        let both = [(0, Write(Some(1))), (1, Write(Some(2)))];
        let after = |second| {
            let [first, second] = [[(0, Read(Some(1)))], [(1, Read(second))]];
            verdict(&[
                (Level::Transaction, 1, None, &both),
                (Level::Strict, 2, Some(3), &first),
                (Level::Strict, 4, Some(5), &second),
            ])
        };
        assert_eq!([after(Some(2)), after(None)], [None, Some("LINEARIZABLE".to_owned())]);
    }

    #[test]
    fn a_read_of_two_items_finds_them_at_one_moment() {
        let both = [(0, Write(Some(1))), (1, Write(Some(2)))];
        let read = (Level::Strict, 2, Some(7), &[(0, Read(None)), (1, Read(Some(2)))][..]);
        let violated = Some("LINEARIZABLE".to_owned());
        assert_eq!(verdict(&[(Level::Transaction, 1, None, &both), read]), violated);
        let one_by_one = |first, second| {
            verdict(&[
                (Level::Strict, 3, first, &both[..1]),
                (Level::Strict, 5, second, &both[1..]),
                read,
            ])
        };
        assert_eq!([one_by_one(Some(4), Some(6)), one_by_one(None, None)], [violated, None]);
    }

    #[test]
    fn an_item_expires_only_from_a_table_with_a_time_to_live() {
        let (mut history, key) = (History::default(), Key { table: 0, partition: 0, sort: 0 });
        for (invoked, access) in [(1, Write(Some(7))), (3, Read(None))] {
            let (returned, accesses) = (Some(invoked + 1), vec![(key, access)]);
            history.record(Operation {
                name: "",
                level: Level::Strict,
                invoked,
                returned,
                accesses,
            });
        }
        history.expires_at(key, 7, 100);
        history.pass_time(100, 2);
        assert_eq!(
            history.check(&drop).map_err(|it| (it.0.check, it.1)),
            Err(("STALE".to_owned(), Some(4)))
        );
        history.enable_expiry(0);
        assert_eq!(history.check(&drop), Ok(()));
    }

    #[test]
    fn an_item_does_not_expire_before_its_time() {
        let (mut history, key) = (History::default(), Key { table: 0, partition: 0, sort: 0 });
        history.enable_expiry(0);
        history.expires_at(key, 7, 100);
        for (invoked, access) in [(1, Write(Some(7))), (3, Read(None))] {
            let (level, returned, accesses) =
                (Level::Strict, Some(invoked + 1), vec![(key, access)]);
            history.record(Operation { name: "", level, invoked, returned, accesses });
        }
        history.pass_time(99, 5);
        history.pass_time(100, 6);
        assert_eq!(history.check(&drop).unwrap_err().0.check, "STALE");
    }

    #[test]
    fn a_query_may_miss_a_transaction_only_until_it_has_returned() {
        let both = [(0, Write(Some(1))), (1, Write(Some(2)))];
        let half = [(0, Read(Some(1))), (1, Read(None))];
        let until = |end| {
            verdict(&[
                (Level::Transaction, 1, Some(end), &both),
                (Level::Committed, 3, Some(4), &half),
            ])
        };
        assert_eq!([until(5), until(2)], [None, Some("STALE".to_owned())]);
    }
}
