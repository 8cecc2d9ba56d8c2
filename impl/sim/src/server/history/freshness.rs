//! Checks the guarantees of eventually consistent reads at one process, in a session, and through a
//! router's cache.
//!
//! * `MONOTONIC` a read of an item is not older than an earlier read at the same process;
//! * `TOKEN-1` a read in a session is not older than what the session has written or read;
//! * `CACHE-1` a read through the cache is not older than a write that the same router has
//!   acknowledged;
//! * `CACHE-3` a read through the cache is not older than any write that was acknowledged at least
//!   a TTL earlier.
//!
//! One value counts as older than another if every write of it had returned before any write of the other began.

use super::{Access, Excuse, Finding, History, Key, Level, Operation, Write};
use crate::server::exemptions::Exemption;
use crate::violation::Violation;
use std::collections::BTreeMap;

pub(in crate::server) const FRESHNESS_EVENTS: [&str; 4] = [
    "check: a read after its session's write",
    "check: a read after a write through the cache",
    "cache: an outdated hit",
    "check: two eventual reads at one process",
];

/// How a request was sent.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::server) struct Origin {
    pub(in crate::server) session: Option<usize>,
    /// Whether a router with a cache has answered it.
    pub(in crate::server) is_cached: bool,
    /// Whether the request read a global index, which may lag behind its table.
    pub(in crate::server) is_of_global_index: bool,
    /// The process that served the read, if an item was read without a session and without a cache.
    pub(in crate::server) stretch: Option<Stretch>,
    /// How many lapses of its read floor the machine had logged when the request was sent, and when
    /// it returned.
    pub(in crate::server) lapses: (u64, u64),
    pub(in crate::server) sent_ms: u64,
    /// The time until which a lapse could be caused by the faults and table changes that preceded
    /// the response.
    pub(in crate::server) calm_ms: u64,
}

/// Identifies one process of a machine, by the number of exits that preceded it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server) struct Stretch {
    pub(in crate::server) machine: usize,
    pub(in crate::server) exits: u32,
}

/// An answered operation on one item.
struct Seen<'a> {
    operation: &'a Operation,
    returned: u64,
    access: Access,
    origin: Origin,
    /// The moments at which the earliest write of this value began, and at which the latest such
    /// write returned.
    written: (u64, u64),
}

fn span_of(writes: &[Write], operation: &Operation, access: Access) -> (u64, u64) {
    let returned = operation.returned.unwrap_or(u64::MAX);
    let Access::Read(value) = access else { return (operation.invoked, returned) };
    let sources = writes.iter().filter(|it| it.value == value && it.invoked < returned);
    let initial = if value.is_none() { (0, 0) } else { (u64::MAX, 0) };
    sources.fold(initial, |(first, last), it| (first.min(it.invoked), last.max(it.returned)))
}

impl History {
    pub(in crate::server) fn note_origin(&mut self, returned: u64, origin: Origin) {
        self.origins.insert(returned, origin);
    }

    /// Checks the properties listed in the module's documentation. `has_expired` returns whether a
    /// TTL has certainly passed between two moments. `count` is called with the
    /// [`FRESHNESS_EVENTS`] that occur.
    pub(in crate::server) fn check_freshness(
        &self,
        has_expired: impl Fn(u64, u64) -> bool,
        count: impl Fn(&'static str),
        excuse: Excuse<'_>,
    ) -> Result<(), Finding> {
        for (key, all) in self.seen_by_key() {
            let is_bound = |it: &&Seen<'_>| {
                it.operation.level == Level::Eventual
                    && self.ends.get(&key.table).is_none_or(|&end| it.returned < end)
            };
            for read in all.iter().filter(is_bound) {
                for earlier in all.iter().filter(|it| it.returned < read.operation.invoked) {
                    let is_write = matches!(earlier.access, Access::Write(_));
                    let is_missed = read.written.1 < earlier.written.0;
                    if read.origin.is_of_global_index {
                        if is_missed {
                            excuse(Exemption::IndexLag);
                        }
                        continue;
                    }
                    let may_lapse = read.origin.lapses.1 > earlier.origin.lapses.0
                        && read.origin.calm_ms >= earlier.origin.sent_ms;
                    let is_own = read.origin.session.is_some()
                        && read.origin.session == earlier.origin.session;
                    let meets_cache = read.origin.is_cached && is_write;
                    let has_passed_cache = meets_cache && earlier.origin.is_cached;
                    let is_repeated = read.origin.stretch.is_some()
                        && read.origin.stretch == earlier.origin.stretch
                        && earlier.operation.level == Level::Eventual;
                    let events = [
                        is_own && is_write,
                        has_passed_cache,
                        meets_cache && is_missed,
                        is_repeated,
                    ];
                    FRESHNESS_EVENTS
                        .into_iter()
                        .zip(events)
                        .filter(|it| it.1)
                        .for_each(|it| count(it.0));
                    let check = match () {
                        () if !is_missed => continue,
                        () if is_repeated && may_lapse => {
                            excuse(Exemption::LapsedFloor);
                            continue;
                        }
                        () if is_repeated => "MONOTONIC",
                        () if is_own => "TOKEN-1",
                        () if has_passed_cache => "CACHE-1",
                        () if meets_cache
                            && has_expired(earlier.returned, read.operation.invoked) =>
                        {
                            "CACHE-3"
                        }
                        () => continue,
                    };
                    let detail = format!(
                        "{} has {:?} of item {key:?}, after {} had {:?}",
                        read.operation.name, read.access, earlier.operation.name, earlier.access
                    );
                    return Err((Violation::new(check, detail), Some(read.returned)));
                }
            }
        }
        Ok(())
    }

    fn seen_by_key(&self) -> BTreeMap<Key, Vec<Seen<'_>>> {
        let (writes, mut all) = (self.writes(), BTreeMap::<_, Vec<_>>::new());
        for operation in &self.operations {
            let Some(returned) = operation.returned else { continue };
            let origin = self.origins.get(&returned).copied().unwrap_or_default();
            for &(key, access) in &operation.accesses {
                let written =
                    span_of(writes.get(&key).map_or(&[], Vec::as_slice), operation, access);
                all.entry(key).or_default().push(Seen {
                    operation,
                    returned,
                    access,
                    origin,
                    written,
                });
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the property that is violated, if any, when versions 1 and 2 are written in turn and
    /// a read then finds version 1.
    fn verdict(write: Origin, read: Origin, ttl: u64) -> Option<String> {
        let (mut history, key) = (History::default(), Key { table: 0, partition: 0, sort: 0 });
        for (invoked, level, access, origin) in [
            (1, Level::Strict, Access::Write(Some(1)), Origin::default()),
            (3, Level::Strict, Access::Write(Some(2)), write),
            (9, Level::Eventual, Access::Read(Some(1)), read),
        ] {
            let (returned, accesses) = (Some(invoked + 1), vec![(key, access)]);
            history.record(Operation { name: "", level, invoked, returned, accesses });
            history.note_origin(invoked + 1, origin);
        }
        history
            .check_freshness(|from, to| to - from >= ttl, |_| {}, &drop)
            .err()
            .map(|it| it.0.check)
    }

    #[test]
    fn an_old_value_is_a_violation_only_where_something_newer_was_promised() {
        let plain = Origin::default();
        let [first, second] = [1, 2].map(|it| Origin { session: Some(it), ..plain });
        let cached = Origin { is_cached: true, ..plain };
        assert_eq!(verdict(first, first, 9).unwrap(), "TOKEN-1");
        assert_eq!(verdict(cached, cached, 9).unwrap(), "CACHE-1");
        assert_eq!(verdict(plain, cached, 5).unwrap(), "CACHE-3");
        let of_index = Origin { is_of_global_index: true, ..cached };
        for (write, read) in [(first, second), (plain, plain), (plain, cached), (cached, of_index)]
        {
            assert_eq!(verdict(write, read, 6), None);
        }
    }
}
