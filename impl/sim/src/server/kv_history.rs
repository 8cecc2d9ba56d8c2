//! Records the clients' writes and reads on the Dynamo mode tables that are not strongly
//! consistent, and checks that history.

use super::exemptions::Exemption;
use super::history::{Excuse, Finding, Key};
use crate::violation::Violation;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct KvHistory {
    pub(super) writes: Vec<Write>,
    pub(super) reads: Vec<Read>,
}

/// A put or a delete that was not refused.
pub(super) struct Write {
    pub(super) key: Key,
    pub(super) value: Option<u64>,
    /// The values of the read whose context the write carried. This is `None` for a delete without
    /// a context, which replaces whatever it finds.
    pub(super) seen: Option<BTreeSet<u64>>,
    pub(super) invoked: u64,
    /// The moment at which the write was acknowledged, or `None` if it never was.
    pub(super) returned: Option<u64>,
    pub(super) is_strict: bool,
    /// Whether one node's acknowledgement was enough.
    pub(super) is_single: bool,
    /// The earliest and the latest timestamp that a node with a correct clock may have given the
    /// write, in milliseconds.
    pub(super) clocks: (u64, u64),
    /// Whether the write may have a wrong timestamp.
    pub(super) is_misdated: bool,
}

pub(super) struct Read {
    pub(super) key: Key,
    pub(super) values: BTreeSet<u64>,
    pub(super) invoked: u64,
    pub(super) returned: u64,
    pub(super) promise: Promise,
}

/// Which previously acknowledged writes a read must reflect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Promise {
    /// The read must reflect the writes that had a strict quorum.
    Strict,
    /// The read must reflect its session's write, which was invoked at the given moment.
    Session(u64),
    /// The read must reflect all writes, because the cluster has settled.
    Final,
    /// The read must reflect all writes, as for `Final`, but in a table where the last write wins.
    Latest,
}

impl Write {
    fn is_older_by_every_clock(&self, other: &Self) -> bool {
        self.returned.is_some() && self.clocks.1 < other.clocks.0
    }

    fn may_replace(&self, other: &Self, value: u64) -> bool {
        match &self.seen {
            Some(seen) => seen.contains(&value),
            None => self.returned.is_none_or(|at| at > other.invoked),
        }
    }
}

impl KvHistory {
    /// Checks all reads. `losses` lists the moments at which a node lost its data.
    pub(super) fn check(&self, losses: &[u64], excuse: Excuse<'_>) -> Result<(), Finding> {
        for read in &self.reads {
            let writes = self.writes_before(read);
            let is_binding = |it: &&&Write| {
                it.returned.is_some_and(|at| at < read.invoked)
                    && match read.promise {
                        Promise::Strict => it.is_strict,
                        Promise::Session(invoked) => it.invoked == invoked,
                        Promise::Final | Promise::Latest => true,
                    }
            };
            for write in writes.iter().filter(is_binding) {
                let Some(fault) = fault_of(read, write, &writes, excuse) else { continue };
                let is_between = |&at: &u64| write.invoked < at && at < read.returned;
                if write.is_single && losses.iter().any(is_between) {
                    excuse(Exemption::OnlyCopyLost);
                    continue;
                }
                let detail = format!("key {:?} has {:?}: {fault}", read.key, read.values);
                return Err((Violation::new("KV-1", detail), Some(read.returned)));
            }
        }
        Ok(())
    }

    /// Checks that a read after a disaster reflects the values `held` by a surviving replica.
    /// Returns a description of what is missing, if anything.
    pub(super) fn check_remains(
        &self,
        read: &Read,
        held: &BTreeSet<u64>,
        excuse: Excuse<'_>,
    ) -> Option<String> {
        let writes = self.writes_before(read);
        let mut kept = writes.iter().filter(|it| it.value.is_some_and(|it| held.contains(&it)));
        kept.find_map(|write| fault_of(read, write, &writes, excuse))
    }

    fn writes_before(&self, read: &Read) -> Vec<&Write> {
        self.writes.iter().filter(|it| it.key == read.key && it.invoked < read.returned).collect()
    }
}

/// Checks that a read reflects `write`, which is one of the `writes` to its key. If not, returns a
/// description of the problem.
fn fault_of(read: &Read, write: &Write, writes: &[&Write], excuse: Excuse<'_>) -> Option<String> {
    if read.promise != Promise::Latest {
        return lost_or_revived(read, write, writes);
    }
    overtaken(read, write, writes, |a, b| a.returned.is_some_and(|at| at < b.invoked))?;
    let fault = overtaken(read, write, writes, Write::is_older_by_every_clock);
    if fault.is_none() {
        excuse(Exemption::ClockSkew);
    } else if writes.iter().any(|it| it.is_misdated) {
        excuse(Exemption::WrongStamp);
        return None;
    }
    fault
}

/// Checks a read of siblings against one write, and describes any problem. The read must return the
/// write's value unless another write has replaced it, and must return no value that the write has
/// replaced.
fn lost_or_revived(read: &Read, write: &Write, writes: &[&Write]) -> Option<String> {
    let is_lost = |value: &u64| {
        !read.values.contains(value) && !writes.iter().any(|it| it.may_replace(write, *value))
    };
    let revived = write.seen.iter().flatten().find(|it| read.values.contains(it));
    let lost = write.value.filter(is_lost).map(|it| format!("{it} is lost"));
    lost.or_else(|| revived.map(|it| format!("{it} is back")))
}

/// Checks a read against one put in a table where the last write wins, and describes any problem.
/// If the put is later than every delete, the read must return a value, and that value must not be
/// older than the put.
fn overtaken(
    read: &Read,
    write: &Write,
    writes: &[&Write],
    is_older: fn(&Write, &Write) -> bool,
) -> Option<String> {
    let may_win =
        |it: &&Write| !is_older(it, write) && it.value.is_none_or(|it| read.values.contains(&it));
    let value = write.value?;
    (!writes.iter().any(may_win)).then(|| format!("{value} is later"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Key = Key { table: 0, partition: 0, sort: 0 };

    /// Returns whether a read may return `values` after the given writes, which are sequential and
    /// have no context.
    fn allows(promise: Promise, writes: &[Option<u64>], values: &[u64]) -> bool {
        let write = |(at, &value): (u64, &Option<u64>)| Write {
            key: KEY,
            value,
            seen: value.map(|_| BTreeSet::new()),
            invoked: 2 * at,
            returned: Some(2 * at + 1),
            is_strict: true,
            is_single: false,
            clocks: (2 * at, 2 * at + 1),
            is_misdated: false,
        };
        let values = values.iter().copied().collect();
        let reads = vec![Read { key: KEY, values, invoked: 98, returned: 99, promise }];
        let writes = (0..).zip(writes).map(write).collect();
        // Include the loss of a node's data. It must not excuse the loss of a write that has a
        // second copy.
        KvHistory { writes, reads }.check(&[50], &drop).is_ok()
    }

    #[test]
    fn a_delete_without_a_context_replaces_only_earlier_writes() {
        assert!(allows(Promise::Strict, &[Some(1), None], &[]));
        assert!(!allows(Promise::Strict, &[None, Some(1)], &[]));
    }

    #[test]
    fn a_session_read_shows_its_own_write() {
        assert!(allows(Promise::Session(2), &[Some(1), Some(2)], &[2]));
        assert!(!allows(Promise::Session(2), &[Some(1), Some(2)], &[1]));
    }

    #[test]
    fn the_last_write_wins() {
        let writes = [None, Some(1), Some(2)];
        let allowed = [&[2][..], &[1], &[]].map(|values| allows(Promise::Latest, &writes, values));
        assert_eq!(allowed, [true, false, false]);
        assert!(allows(Promise::Latest, &[Some(1), None], &[]));
    }
}
