//! The router's cache of partitions. Its rules are implemented by
//! [`ringleader_protocols::routing::Maps`].

use super::link::Link;
use super::{Router, Target, increment, monotonic};
use ringleader_item::{IndexName, TableName};
use ringleader_protocols::control::Route;
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::Descriptor;
use ringleader_protocols::keyspace::range::KeyRange;
use ringleader_protocols::routing::{self, Report};
use ringleader_table::partition::{Placement, Redirect, Schema};
use std::rc::Rc;

pub(super) type Maps = routing::Maps<TableName, IndexName, Rc<Schema>, Rc<Link>>;

fn report(from: GroupId, redirect: Redirect) -> Report<TableName, IndexName, Rc<Schema>> {
    let Redirect { schema, placement: Placement { source, owned, children, .. }, .. } = redirect;
    let (table, id) = (schema.description.definition.name.clone(), schema.description.id.0);
    let children = children.into_iter().map(|it| Route::new(it.descriptor, it.group, it.nodes));
    let (index, children) = (source.index, children.collect());
    Report { from, table, id, schema: Rc::new(schema), index, owned, children }
}

impl Router {
    /// Returns the group that owns a target, according to the cache. A local index is stored in its
    /// table's partitions.
    pub fn group_of(&self, target: &Target<'_>) -> GroupId {
        let cached = self.0.maps.borrow().table(target.table).and_then(|map| {
            let global = &map.schema.description.definition.global_indexes;
            let index = target.index.filter(|name| global.iter().any(|it| it.name == **name));
            Some(map.owners(index)?.at(target.token(&map.schema)).1)
        });
        cached.unwrap_or_else(|| self.home(target.table))
    }

    /// Returns the cached schema of a table, if the cache knows that the table is partitioned. The
    /// schema may be stale.
    pub fn cached_schema(&self, table: &TableName) -> Option<Rc<Schema>> {
        self.0.maps.borrow().table(table).map(|map| Rc::clone(&map.schema))
    }

    /// Returns the key ranges of a table or a global index, and the group that owns each, according
    /// to the cache.
    pub fn cached_partitions(
        &self,
        table: &TableName,
        index: Option<&IndexName>,
    ) -> Vec<(KeyRange, GroupId)> {
        match self.0.maps.borrow().table(table).and_then(|map| map.owners(index)) {
            Some(owners) => owners.ranges().collect(),
            None => vec![(Descriptor::WHOLE.range, self.home(table))],
        }
    }

    /// Returns the key ranges of a table or a global index, according to the cache.
    pub(crate) fn cached_ranges(
        &self,
        table: &TableName,
        index: Option<&IndexName>,
    ) -> Vec<KeyRange> {
        self.cached_partitions(table, index).into_iter().map(|it| it.0).collect()
    }

    pub(super) fn link(&self, group: GroupId) -> Rc<Link> {
        let home = usize::try_from(group.0).ok().and_then(|number| self.0.homes.get(number));
        let maps = self.0.maps.borrow();
        let known = home.or_else(|| maps.partition(group).map(|it| it.1));
        debug_assert!(
            known.is_none_or(|it| it.group == group),
            "a cached link leads to another group"
        );
        known.map_or_else(|| Rc::new(Link::new(self.node(), group, &[])), Rc::clone)
    }

    pub(super) fn connect(&self, route: &Route) -> Rc<Link> {
        Rc::new(Link::new(self.node(), route.group, &route.nodes))
    }

    /// Runs `change` on the cache, and logs if the change may let eventually consistent reads go
    /// back in time.
    pub(super) fn with_maps<T>(&self, change: impl FnOnce(&mut Maps) -> T) -> T {
        let mut maps = self.0.maps.borrow_mut();
        let result = change(&mut maps);
        if maps.take_lapse() {
            monotonic::log_lapse("a map is outdated");
        }
        result
    }

    /// Adds what the group `from` has reported about a table to the cache.
    pub(super) fn learn(&self, from: GroupId, redirect: Redirect) {
        self.with_maps(|maps| maps.learn(report(from, redirect), |it| self.connect(it)));
    }

    /// Updates the cache from a redirect, and counts a miss.
    pub(super) fn redirected(&self, from: GroupId, redirect: Redirect) {
        increment(&self.0.counters.misses);
        let report = report(from, redirect);
        // Look up the whole map only after a redirect from a home group, which means that the cache
        // is cold. A partition's redirect already describes everything that has changed.
        let cold = from.is_home().then(|| report.table.clone());
        self.with_maps(|maps| maps.redirected(report, |it| self.connect(it)));
        cold.inspect(|table| self.look_up(table));
    }

    /// Handles a "table not found" answer from the group `from`. Returns `true` if the table really
    /// does not exist, and `false` if the cache was stale and the request must be routed again.
    pub(super) fn believes_missing(&self, from: GroupId, table: &TableName) -> bool {
        let is_missing = self.with_maps(|maps| maps.believes_missing(from, table));
        self.0.counters.misses.update(|it| it + u64::from(!is_missing));
        is_missing
    }

    /// Forgets a table, so that its next request goes to its home group.
    pub fn forget(&self, table: &TableName) {
        self.with_maps(|maps| maps.forget(table));
    }

    /// Forgets every table.
    pub(crate) fn forget_all(&self) {
        self.with_maps(Maps::forget_all);
    }
}
