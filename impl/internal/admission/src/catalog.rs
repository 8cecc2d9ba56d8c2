//! The tables as admission control sees them: capacity, partitions and this router's leases.
//!
//! A [`Table`] is an immutable snapshot. It is reloaded every second while it is in use, and at once when a
//! node announces a change.

use super::leases::Slot;
use super::usage::Usage;
use super::{Access, Admission, BudgetId, encode};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_cluster::clock::unix_ms;
use ringleader_cluster::peer_service::PeerService;
use ringleader_config::admission::PARTITIONS_MAX;
use ringleader_item::{
    Capacity, IndexName, TableDescription, TableDetails, TableName, TableOptions, Throughput,
};
use ringleader_protocols::admission::budget::{Plan, covers, divide};
use ringleader_protocols::admission::fleet::position_of;
use ringleader_protocols::admission::server::Account;
use ringleader_protocols::admission::{Mode, SECOND, UNIT, billing};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use ringleader_system::paced_timeout;
use ringleader_table::partition;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// The age at which a request reloads a cached table. The background task normally reloads it
/// sooner.
const AGE_MAX: Duration = Duration::from_secs(3);
/// How long a load waits for a table's definition before it falls back to an older version.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// A partition of a table or a global index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Partition {
    pub(super) range: KeyRange,
    pub(super) group: GroupId,
    /// The nodes known to hold replicas of the partition.
    pub(super) nodes: Vec<NodeId>,
}

/// A cached table, together with its global indexes, which have capacity of their own.
pub(super) struct Table {
    pub(super) description: TableDescription,
    pub(super) options: TableOptions,
    /// The table itself, then its global indexes.
    pub(super) sources: Vec<Rc<Source>>,
    /// When the load began; `None` once the table is known to have changed.
    pub(super) loaded: Cell<Option<Instant>>,
    pub(super) used: Cell<Instant>,
}

/// A table or a global index.
pub(super) struct Source {
    pub table: TableName,
    pub(super) index: Option<IndexName>,
    /// The provisioned throughput, or `None` in on-demand mode.
    pub(super) provisioned: Option<Throughput>,
    pub(super) capacity: Capacity,
    pub(super) partitions: Vec<Partition>,
    /// Whether a router has named a partition that is missing from `partitions`.
    pub(super) is_map_stale: Cell<bool>,
    pub(super) meters: [Meter; 2],
    pub(super) usage: Rc<RefCell<Usage>>,
}

/// The read or write capacity of a [`Source`].
pub(super) struct Meter {
    pub(super) id: BudgetId,
    pub(super) plan: Plan,
    /// This router's lease for each of the plan's ranges.
    pub(super) slots: Vec<Rc<Slot>>,
}

impl Table {
    /// Returns the given global index, or the table itself if `index` is `None`.
    pub(super) fn source(&self, index: Option<&IndexName>) -> Option<&Rc<Source>> {
        self.sources.iter().find(|source| source.index.as_ref() == index)
    }

    pub(super) fn account<'m>(&self, meter: &'m Meter) -> Account<'m, BudgetId> {
        let age = unix_ms().saturating_sub(self.description.created_unix_ms).saturating_mul(1_000);
        Account::new(meter.id.clone(), position_of(self.description.id.0), age, &meter.plan)
    }
}

impl Source {
    pub(super) fn meter(&self, access: Access) -> &Meter {
        &self.meters[access as usize]
    }

    pub(super) fn group_at(&self, token: Token) -> Option<GroupId> {
        let at = self.partitions.partition_point(|it| it.range.last() < token);
        self.partitions.get(at).map(|it| it.group)
    }

    pub(super) fn slot(&self, access: Access, token: Token) -> &Rc<Slot> {
        let Meter { plan, slots, .. } = self.meter(access);
        &slots[plan.ranges.partition_point(|range| range.last() < token)]
    }
}

/// Returns the units per second that an on-demand table or index may use right away, which is twice
/// its previous peak.
pub(super) fn warm_units(capacity: &Capacity, access: Access) -> u64 {
    let warm = capacity.warm_throughput(None);
    access.pick(warm.read, warm.write).and_then(|it| it.try_into().ok()).unwrap_or(0)
}

/// Cuts `range` into pieces that are each about `1 / wanted` of the whole key space.
pub(super) fn pieces_of(range: KeyRange, wanted: u32) -> Vec<KeyRange> {
    let (span, width) = (range.last().0 - range.first().0, u128::MAX / u128::from(wanted.max(1)));
    let pieces = span / width + u128::from(span % width > width / 2);
    divide(range, u32::try_from(pieces).unwrap_or(wanted))
}

/// Returns the key ranges among which capacity is divided. These are the partitions, cut into
/// smaller pieces if the throughput needs more partitions than exist. A table therefore gets its
/// full capacity before its splits have finished.
fn ranges_of(partitions: &[Partition], wanted: u32) -> Vec<KeyRange> {
    let ranges: Vec<_> = partitions.iter().flat_map(|it| pieces_of(it.range, wanted)).collect();
    if covers(&ranges) { ranges } else { divide(KeyRange::EVERYTHING, wanted) }
}

impl Admission {
    pub(super) fn cached(&self, name: &TableName) -> Option<Rc<Table>> {
        self.tables.borrow().get(name).cloned()
    }

    /// Returns the cached table if it is recent enough for a request, and marks it as in use.
    pub(super) fn fresh(&self, name: &TableName) -> Option<Rc<Table>> {
        let (table, now) = (self.cached(name)?, Instant::now());
        table.used.set(now);
        table.loaded.get().is_some_and(|at| now - at < AGE_MAX).then_some(table)
    }

    /// Returns the table for a request, and loads it first if the cache has no recent version.
    pub(super) async fn table(&self, name: &TableName) -> Result<Rc<Table>, ApiError> {
        match self.fresh(name) {
            Some(table) => Ok(table),
            None => Box::pin(self.load(name)).await,
        }
    }

    /// Marks a cached table as outdated, so that the next request reloads it.
    pub(super) fn invalidate(&self, name: &TableName) {
        if let Some(table) = self.cached(name) {
            table.loaded.set(None);
        }
    }

    /// Tells all nodes that a table was created, changed or deleted.
    pub fn announce_change(&self, name: &TableName) {
        self.invalidate(name);
        for node in self.node.peers().into_iter().chain([self.node.id()]) {
            self.node.send(node, PeerService::TableChanged.into(), encode(name));
        }
    }

    /// Reads a table into the cache. While its group is unavailable, the cached version stays in use.
    pub(super) async fn load(&self, name: &TableName) -> Result<Rc<Table>, ApiError> {
        let begun = Instant::now();
        let needs_latest = self.cached(name).is_none_or(|it| it.loaded.get().is_none());
        let mut details = None;
        if needs_latest {
            let latest = paced_timeout(WAIT_MAX, self.definition(name, true)).await;
            details = latest.ok().filter(|it| !it.as_ref().is_err_and(|it| it.status() >= 500));
        }
        let details = match details {
            Some(details) => details,
            None if self.cached(name).is_none() => self.definition(name, false).await,
            None => {
                paced_timeout(WAIT_MAX, self.definition(name, false)).await.unwrap_or_else(|_| {
                    Err(ApiError::new(ErrorKind::ServiceUnavailable, "The table cannot be read"))
                })
            }
        };
        let TableDetails { report, options, .. } = match details {
            Ok(details) => details,
            Err(error) if error.kind() == ErrorKind::ResourceNotFound => {
                self.tables.borrow_mut().remove(name);
                return Err(error);
            }
            Err(error) => {
                let cached = self.cached(name).ok_or(error)?;
                cached.loaded.set(Some(Instant::now()));
                return Ok(cached);
            }
        };
        let description = report.description;
        let definition = &description.definition;
        let own = (None, definition.billing.throughput(), options.capacity);
        let indexes = definition.global_indexes.iter().map(|index| {
            (Some(index.name.clone()), index.throughput, options.capacity_of(&index.name))
        });
        let cached = self.cached(name);
        // Keep the cached version if a load that began later has finished first, or if the table
        // changed during this routine reload.
        let is_outdated = |it: &Rc<Table>| it.loaded.get().map_or(!needs_latest, |at| at > begun);
        if let Some(cached) = cached.clone().filter(is_outdated) {
            return Ok(cached);
        }
        let old = cached.filter(|it| it.description.id == description.id);
        let sources = [own].into_iter().chain(indexes).map(|(index, provisioned, capacity)| {
            let partitions = self.known_partitions(name, index.as_ref());
            let old = old.as_ref().and_then(|it| it.source(index.as_ref()));
            self.source(&description, index, (provisioned, capacity), partitions, old)
        });
        let table = Rc::new(Table {
            sources: sources.collect(),
            description,
            options,
            loaded: Cell::new(Some(begun)),
            used: Cell::new(old.map_or(begun, |it| it.used.get())),
        });
        self.tables.borrow_mut().insert(name.clone(), Rc::clone(&table));
        Ok(table)
    }

    /// Builds a source, carrying over the usage and the leases of its `old` version.
    fn source(
        &self,
        table: &TableDescription,
        index: Option<IndexName>,
        (provisioned, capacity): (Option<Throughput>, Capacity),
        partitions: Vec<Partition>,
        old: Option<&Rc<Source>>,
    ) -> Rc<Source> {
        let is_same = |it: &&Rc<Source>| {
            (it.provisioned, it.capacity) == (provisioned, capacity) && it.partitions == partitions
        };
        if let Some(old) = old.filter(is_same) {
            return Rc::clone(old);
        }
        let settings = &self.settings;
        let [reads, writes] = Access::BOTH.map(|access| match provisioned {
            Some(it) => access.pick(it.read_units, it.write_units),
            None => warm_units(&capacity, access).min(settings.table_units),
        });
        let limits = (settings.partition_read_units, settings.partition_write_units);
        let least =
            if provisioned.is_some() && index.is_none() { settings.initial_partitions } else { 1 };
        let wanted = billing::partitions_for((reads, writes), limits).clamp(least, PARTITIONS_MAX);
        let ranges = ranges_of(&partitions, wanted);
        let key = partition::Source::new(table.id, index.clone());
        // Only provisioned tables are split in advance. An on-demand table splits when its load
        // requires it.
        if provisioned.is_some() && wanted > 1 {
            self.wanted_partitions.borrow_mut().insert(key, wanted);
        } else {
            self.wanted_partitions.borrow_mut().remove(&key);
        }
        let meters = Access::BOTH.map(|access| {
            let id = BudgetId { table: table.id, index: index.clone(), access };
            let plan = self.plan(access, provisioned, &capacity, ranges.clone());
            let slot = |range: &KeyRange| {
                let at = partitions.partition_point(|it| it.range.last() < range.first());
                let kept =
                    old.map(|it| it.slot(access, range.first())).filter(|it| it.range == *range);
                let new = || Rc::new(Slot::new(table.definition.name.clone(), id.clone(), *range));
                let slot = kept.map_or_else(new, Rc::clone);
                slot.update(plan.lease_limit(), partitions.get(at));
                slot
            };
            Meter { slots: ranges.iter().map(slot).collect(), id, plan }
        });
        Rc::new(Source {
            table: table.definition.name.clone(),
            index,
            provisioned,
            capacity,
            partitions,
            is_map_stale: Cell::new(false),
            meters,
            usage: old.map_or_else(Rc::default, |it| Rc::clone(&it.usage)),
        })
    }

    fn plan(
        &self,
        access: Access,
        provisioned: Option<Throughput>,
        capacity: &Capacity,
        ranges: Vec<KeyRange>,
    ) -> Plan {
        let settings = &self.settings;
        let tokens = |units: u64| units.saturating_mul(UNIT);
        let limit =
            tokens(access.pick(settings.partition_read_units, settings.partition_write_units));
        let mut plan;
        if let Some(units) = provisioned.map(|it| access.pick(it.read_units, it.write_units)) {
            plan = Plan::new(self.mode, tokens(units), limit, ranges);
            plan.burst_seconds = settings.burst_seconds;
        } else {
            let warm = warm_units(capacity, access);
            let maximum = access.pick(capacity.on_demand.read, capacity.on_demand.write);
            let maximum = maximum.and_then(|it| it.try_into().ok());
            let (units, cause) = billing::on_demand_rate(warm, maximum, settings.table_units);
            // On-demand capacity is never allocated to partitions, and its previous peak is reserved.
            plan = Plan::new(Mode::Global, tokens(units), limit, ranges);
            (plan.cause, plan.burst_seconds) = (cause, 1);
            plan.reserved = plan.rate.min(tokens(warm) / 2);
        }
        plan.period = settings.adaptive_period_seconds * SECOND;
        if self.mode < Mode::Split {
            plan.hot_periods = u32::MAX;
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_cut_only_while_there_are_too_few() {
        let count = |ranges: Vec<KeyRange>, wanted| {
            let partition = |range| Partition { range, group: GroupId(0), nodes: Vec::new() };
            ranges_of(&ranges.into_iter().map(partition).collect::<Vec<_>>(), wanted).len()
        };
        let even = |count| divide(KeyRange::EVERYTHING, count);
        assert_eq!([1, 2, 10, 16].map(|real| count(even(real), 10)), [10, 10, 10, 16]);
        assert_eq!([1, 3].map(|real| count(even(real), 1)), [1, 3]);
        assert_eq!(count(even(4)[1..].to_vec(), 2), 2, "an incomplete map is ignored");
    }
}
