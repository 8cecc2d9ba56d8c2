//! The request router: it finds the group that owns a key, sends it a command or a read, and retries.
//!
//! The router keeps nothing that it could not learn again. It sends a request to the table's home group
//! until a redirect teaches it better, so it needs neither a local replica nor the control plane.
//!
//! | module | holds |
//! |---|---|
//! | `home` | the home group of a table |
//! | `map` | the cached owners of each partitioned table |
//! | `directory` | filling that cache from the control plane |
//! | `target` | which token a request is for |
//! | `link` | the way to one group, and its client sessions |
//! | `encoding`, `size` | commands and reads as bytes, and their lengths |
//! | `retry` | how long and how often to try again |
//! | `write`, `read`, `eventual` | sending, and learning from the answer |
//! | `monotonic` | eventual reads that do not go back in time |
//! | `tracking` | reads under a session token |
//! | `schema` | a table's schema, when the cached one must not decide |
//! | `walk` | visiting every partition of a table |
//! | `routed` | the interface for transactions and index feeds |

pub(crate) mod directory;
pub(crate) mod encoding;
mod eventual;
mod home;
mod link;
mod map;
mod monotonic;
mod read;
mod retry;
mod routed;
mod schema;
pub(crate) mod size;
mod target;
#[cfg(test)]
mod tests;
mod tracking;
mod walk;
mod write;

pub(crate) use home::place;
pub(crate) use read::Consistency;
pub(crate) use retry::Retries;
pub(crate) use target::{Key, Target};
pub(crate) use tracking::{NamedItem, Tracker};
pub(crate) use write::{Sent, Settled};

use encoding::Encoder;
use link::Link;
use map::TableMap;
use ringleader_core::history::Era;
use ringleader_core::host::{GroupId, NodeId};
use ringleader_core::keyspace::Descriptor;
use ringleader_core::keyspace::range::KeyRange;
use ringleader_item::{IndexName, TableId, TableName};
use ringleader_node::Node;
use ringleader_state::NodeState;
use ringleader_table::partition::{Redirect, Schema};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;

/// Routes the requests of one process. Clones are the same router. One may carry the tracker of a request.
#[derive(Clone)]
pub(crate) struct Router(Rc<State>, Option<Rc<Tracker>>);

struct State {
    node: Node<NodeState>,
    /// How long global indexes lag on purpose.
    index_lag: Duration,
    era: Cell<Era>,
    homes: Vec<Rc<Link>>,
    partitions: RefCell<BTreeMap<GroupId, Rc<Link>>>,
    tables: RefCell<BTreeMap<TableName, TableMap>>,
    directory: RefCell<Option<Box<dyn directory::Directory>>>,
    /// The tables whose look-up is running or has just ended.
    looking_up: RefCell<BTreeSet<TableId>>,
    /// Counts changes of `tables`.
    generation: Cell<u64>,
    /// The last sequence number of any session.
    sequence: Cell<u64>,
    counters: Counters,
}

#[derive(Default)]
struct Counters {
    hits: Cell<u64>,
    misses: Cell<u64>,
    resends: Cell<u64>,
    look_ups: Cell<u64>,
}

fn increment(counter: &Cell<u64>) {
    counter.set(counter.get() + 1);
}

impl Router {
    /// # Panics
    /// Without a home group.
    pub(crate) fn new(node: Node<NodeState>, home_groups: u32, index_lag: Duration) -> Self {
        assert!(home_groups > 0, "a cluster has a home group");
        let home = |group| Rc::new(Link::new(&node, GroupId(group), None, &[]));
        let state = State {
            homes: (0..u64::from(home_groups)).map(home).collect(),
            node,
            index_lag,
            era: Cell::default(),
            partitions: RefCell::default(),
            tables: RefCell::default(),
            directory: RefCell::default(),
            looking_up: RefCell::default(),
            generation: Cell::new(0),
            sequence: Cell::new(0),
            counters: Counters::default(),
        };
        Self(Rc::new(state), None)
    }

    pub(crate) fn node(&self) -> &Node<NodeState> {
        &self.0.node
    }

    pub(crate) fn encoder(&self) -> Encoder {
        Encoder::new(self.0.node.cluster(), self.0.era.get(), self.0.index_lag)
    }

    /// Has the tables that this process creates from now on belong to an era, or to a later one.
    pub(crate) fn enter_era(&self, era: Era) {
        self.0.era.update(|it| it.max(era));
    }

    /// All home groups.
    pub(crate) fn homes(&self) -> impl Iterator<Item = GroupId> {
        self.0.homes.iter().map(|link| link.group)
    }

    /// The group that keeps a table's definition.
    pub(crate) fn home(&self, table: &TableName) -> GroupId {
        self.0.homes[place(table, self.0.homes.len())].group
    }

    /// The group that owns a target, as far as the cache knows.
    pub(crate) fn group_of(&self, target: &Target<'_>) -> GroupId {
        let cached = self.0.tables.borrow().get(target.table).and_then(|map| map.owner(target));
        cached.unwrap_or_else(|| self.home(target.table))
    }

    /// The schema of a table that the cache knows to be partitioned. It may be stale.
    pub(crate) fn cached_schema(&self, table: &TableName) -> Option<Rc<Schema>> {
        self.0.tables.borrow().get(table).map(|map| Rc::clone(&map.schema))
    }

    /// The nodes that were last said to hold a group's replicas.
    pub(crate) fn hints(&self, group: GroupId) -> Vec<NodeId> {
        self.link(group).hints.borrow().clone()
    }

    /// The ranges of a table or a global index and their groups, as far as the cache knows.
    pub(crate) fn cached_partitions(
        &self,
        table: &TableName,
        index: Option<&IndexName>,
    ) -> Vec<(KeyRange, GroupId)> {
        let cached = self.0.tables.borrow().get(table).and_then(|map| map.ranges(index));
        cached.unwrap_or_else(|| vec![(Descriptor::WHOLE.range, self.home(table))])
    }

    /// The ranges of the partitions of a table or a global index, as far as the cache knows.
    pub(crate) fn cached_ranges(
        &self,
        table: &TableName,
        index: Option<&IndexName>,
    ) -> Vec<KeyRange> {
        let cached = self.0.tables.borrow().get(table).and_then(|map| map.ranges(index));
        cached.map_or_else(
            || vec![KeyRange::EVERYTHING],
            |all| all.into_iter().map(|it| it.0).collect(),
        )
    }

    /// Counts a request that the local replica has answered directly.
    pub(crate) fn count_hit(&self) {
        increment(&self.0.counters.hits);
    }

    /// The router's counters, in the text format of Prometheus.
    pub(crate) fn metrics(&self) -> String {
        let Counters { hits, misses, resends, look_ups } = &self.0.counters;
        let all = [
            ("map_hits", "Commands and reads that reached the owner of their keys.", hits),
            ("map_misses", "Commands and reads that were redirected.", misses),
            ("resends", "Commands that were sent again after an unknown outcome.", resends),
            ("look_ups", "Requests to the control plane for the map of a table.", look_ups),
        ];
        all.iter().fold(crate::clock::metrics(), |mut text, (name, help, counter)| {
            let (name, count) = (format!("ringleader_router_{name}_total"), counter.get());
            writeln!(text, "# HELP {name} {help}\n# TYPE {name} counter\n{name} {count}\n")
                .expect("a String takes every text");
            text
        })
    }

    fn link(&self, group: GroupId) -> Rc<Link> {
        let home = usize::try_from(group.0).ok().and_then(|number| self.0.homes.get(number));
        let known = home.cloned().or_else(|| self.0.partitions.borrow().get(&group).cloned());
        known.unwrap_or_else(|| Rc::new(Link::new(&self.0.node, group, None, &[])))
    }

    /// Remembers where a partition's replicas were, unless it is known already.
    fn introduce(&self, table: &TableName, group: GroupId, nodes: &[NodeId]) {
        let link = || Rc::new(Link::new(&self.0.node, group, Some(table.clone()), nodes));
        self.0.partitions.borrow_mut().entry(group).or_insert_with(link);
    }

    /// Takes what `from` knows of a table into the cache.
    fn learn(&self, from: GroupId, redirect: Redirect) {
        let Redirect { schema, placement, .. } = redirect;
        let name = schema.description.definition.name.clone();
        let cached = self.cached_schema(&name).map(|it| it.description.id);
        if cached != Some(schema.description.id) {
            // Only the home group knows which table has the name now.
            if !from.is_home() || placement.children.is_empty() {
                return;
            }
            self.forget(&name);
        }
        for child in &placement.children {
            self.introduce(&name, child.group, &child.nodes);
        }
        let (mut tables, schema) = (self.0.tables.borrow_mut(), Rc::new(schema));
        let map = tables.entry(name).or_insert_with(|| TableMap::new(Rc::clone(&schema)));
        if map.learn(from, schema, &placement) {
            increment(&self.0.generation);
        }
    }

    /// Forgets a table, so that its next request goes to its home group.
    pub(crate) fn forget(&self, table: &TableName) {
        if self.0.tables.borrow_mut().remove(table).is_some() {
            monotonic::log_lapse("the map of a table is outdated");
            self.0.partitions.borrow_mut().retain(|_, link| link.table.as_ref() != Some(table));
            increment(&self.0.generation);
        }
    }

    /// Forgets every table.
    pub(crate) fn forget_all(&self) {
        monotonic::log_lapse("all maps are outdated");
        self.0.tables.borrow_mut().clear();
        self.0.partitions.borrow_mut().clear();
        increment(&self.0.generation);
    }

    /// Learns from a redirect.
    fn redirected(&self, from: GroupId, redirect: Redirect) {
        increment(&self.0.counters.misses);
        let table = redirect.schema.description.definition.name.clone();
        self.learn(from, redirect);
        // The redirect of a partition says all that has changed. Only a cold cache needs the whole map.
        if from.is_home() {
            self.look_up(&table);
        }
    }

    /// Forgets a table that its partition `from` no longer has, unless the cache has moved on.
    fn table_gone(&self, from: GroupId, table: &TableName) {
        increment(&self.0.counters.misses);
        if self.0.partitions.borrow().contains_key(&from) {
            self.forget(table);
        }
    }
}
