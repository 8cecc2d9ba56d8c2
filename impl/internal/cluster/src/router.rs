//! The request router: it finds the group that owns a key, sends it a command or a read, and retries.
//!
//! All of the router's state is a cache that it can rebuild. It sends a request to the table's home
//! group until a redirect points it to a partition, so it needs neither a local replica nor the
//! control plane. The routing rules are in [`ringleader_protocols::routing`].
//!
//! | module | holds |
//! |---|---|
//! | `home` | the home group of a table |
//! | `map` | the cached owners of each partitioned table |
//! | `directory` | filling that cache from the control plane |
//! | `target` | the token by which a request is routed |
//! | `link` | the connection to one group, and its client sessions |
//! | `encoding`, `size` | the encoding of commands and reads, and estimates of their size |
//! | `retry` | waiting between attempts |
//! | `write`, `read` | sending requests, and updating the cache from the answers |
//! | `get` | a strong read of one item that needs no task |
//! | `monotonic` | eventually consistent reads that do not go back in time |
//! | `tracking` | reads under a session token |
//! | `schema` | fetching a table's schema when the cached one may be too stale |
//! | `walk` | visiting every partition of a table |
//! | `routed` | the interface for transactions and index feeds |

pub mod directory;
pub mod encoding;
mod get;
mod home;
mod link;
mod map;
mod monotonic;
mod read;
mod retry;
mod routed;
mod schema;
pub mod size;
mod target;
#[cfg(test)]
mod tests;
mod tracking;
mod walk;
mod write;

pub use get::SentGet;
pub(crate) use home::place;
pub use read::Consistency;
pub use retry::Retries;
pub use target::{Key, Target};
pub use tracking::{NamedItem, Tracker};
pub use write::{Sent, Settled};

use encoding::Encoder;
use link::Link;
use ringleader_group_state::NodeState;
use ringleader_item::{TableId, TableName};
use ringleader_metrics::Page;
use ringleader_node::Node;
use ringleader_protocols::history::Era;
use ringleader_protocols::host::{GroupId, NodeId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Routes the requests of one process. Clones share their state. A clone may also carry the session
/// tracker of one request.
#[derive(Clone)]
pub struct Router(Rc<State>, Option<Rc<Tracker>>);

struct State {
    node: Node<NodeState>,
    /// The artificial lag of global indexes, from the setting `index_lag_ms`.
    index_lag: Duration,
    era: Cell<Era>,
    homes: Vec<Rc<Link>>,
    maps: RefCell<map::Maps>,
    directory: RefCell<Option<Box<dyn directory::Directory>>>,
    /// The tables for which a lookup in the control plane is running or has just ended.
    looking_up: RefCell<BTreeSet<TableId>>,
    /// The highest sequence number that any of this router's sessions has used.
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
    /// If `home_groups` is 0.
    pub fn new(node: Node<NodeState>, home_groups: u32, index_lag: Duration) -> Self {
        assert!(home_groups > 0, "a cluster has a home group");
        let home = |group| Rc::new(Link::new(&node, GroupId(group), &[]));
        let state = State {
            homes: (0..u64::from(home_groups)).map(home).collect(),
            node,
            index_lag,
            era: Cell::default(),
            maps: RefCell::default(),
            directory: RefCell::default(),
            looking_up: RefCell::default(),
            sequence: Cell::new(0),
            counters: Counters::default(),
        };
        Self(Rc::new(state), None)
    }

    pub fn node(&self) -> &Node<NodeState> {
        &self.0.node
    }

    pub fn encoder(&self) -> Encoder {
        Encoder::new(self.0.era.get(), self.0.index_lag)
    }

    /// Raises the era that is recorded in the tables that this process creates. The era never
    /// decreases.
    pub(crate) fn enter_era(&self, era: Era) {
        self.0.era.update(|it| it.max(era));
    }

    /// Returns all home groups.
    pub fn homes(&self) -> impl Iterator<Item = GroupId> {
        self.0.homes.iter().map(|link| link.group)
    }

    /// Returns the home group of a table, which stores the table's definition.
    pub fn home(&self, table: &TableName) -> GroupId {
        self.0.homes[place(table, self.0.homes.len())].group
    }

    /// Returns the nodes that were last reported to hold a group's replicas.
    pub fn hints(&self, group: GroupId) -> Vec<NodeId> {
        self.link(group).hints.borrow().clone()
    }

    /// Counts a request that the local replica has answered directly.
    pub(crate) fn count_hit(&self) {
        increment(&self.0.counters.hits);
    }

    /// The router's counters, in the text format of Prometheus.
    pub fn write_metrics(&self, page: &mut Page) {
        let Counters { hits, misses, resends, look_ups } = &self.0.counters;
        let all = [
            ("map_hits", "Commands and reads that reached the owner of their keys.", hits),
            ("map_misses", "Commands and reads that were redirected.", misses),
            ("resends", "Commands that were sent again after an unknown outcome.", resends),
            ("look_ups", "Requests to the control plane for the map of a table.", look_ups),
        ];
        for (name, help, counter) in all {
            page.counter(&format!("ringleader_router_{name}_total"), help).value(counter.get());
        }
    }
}
