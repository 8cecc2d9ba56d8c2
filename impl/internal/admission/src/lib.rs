//! Admission control: throttles requests that exceed the capacity of their tables.
//!
//! The rules are implemented by the state machines of [`ringleader_protocols::admission`]. Every node
//! has three roles. As a router, it leases tokens and spends them on requests. As the admission
//! server of some tables, it grants those leases. As the leader of partitions, it limits the burst
//! capacity that they use. With `admission = "off"`, none of this runs.
//!
//! | Module | Contents |
//! |---|---|
//! | `catalog` | cached tables, with their plans and leases |
//! | `claims`, `gate` | estimating a request's cost; admitting the request and settling the cost |
//! | `leases`, `server` | the two ends of the lease protocol |
//! | `tables`, `rules`, `switches`, `scaling` | changes of capacity by users and by the server |
//! | `splits` | the node's load, and the splits that it requests from the control plane |
//! | `usage`, [`report`], `insights` | statistics, and the interfaces that show them |

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    rustdoc::private_intra_doc_links,
    reason = "only the other crates of the server call this crate"
)]

mod catalog;
mod claims;
mod gate;
mod insights;
mod leases;
pub mod report;
mod rules;
mod scaling;
mod server;
mod splits;
mod switches;
mod tables;
#[cfg(test)]
mod tests;
mod usage;

pub use gate::execute;

use bytes::Bytes;
use catalog::Table;
use ringleader_cluster::service::Service;
use ringleader_config::Config;
use ringleader_config::admission::Settings;
use ringleader_core::ids::Tick;
use ringleader_group_state::NodeState;
use ringleader_item::{IndexName, TableId, TableName};
use ringleader_node::Node;
use ringleader_protocols::admission::fleet::ServerSet;
use ringleader_protocols::admission::node::NodeBudget;
use ringleader_protocols::admission::server::Server;
use ringleader_protocols::admission::{Mode, UNIT};
use ringleader_protocols::host::GroupId;
use ringleader_system::Random;
use ringleader_table::partition;
use ringleader_wire::codec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

const MESSAGE_LENGTH_MAX: usize = 4 << 20;

/// How long a partition counts as hot after a grant has marked it as hot.
const HEAT_LIFETIME: Duration = Duration::from_secs(3);

/// The kind of access. Reads and writes have separate capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Access {
    Read,
    Write,
}

impl Access {
    const BOTH: [Self; 2] = [Self::Read, Self::Write];

    fn name(self) -> &'static str {
        self.pick("read", "write")
    }

    fn pick<T>(self, read: T, write: T) -> T {
        if self == Self::Read { read } else { write }
    }
}

/// Identifies a budget: the read or write capacity of one table or global index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct BudgetId {
    table: TableId,
    /// The global index, or `None` for the table itself. Local indexes use their table's capacity.
    index: Option<IndexName>,
    access: Access,
}

/// The admission control of one node or router.
pub struct Admission {
    mode: Mode,
    settings: Settings,
    service: Rc<Service>,
    node: Node<NodeState>,
    started: Instant,
    tables: RefCell<BTreeMap<TableName, Rc<Table>>>,
    server: RefCell<Server<BudgetId>>,
    node_budget: RefCell<NodeBudget>,
    /// When each partition that this node leads was last reported hot.
    heat: RefCell<BTreeMap<(GroupId, partition::Source), Instant>>,
    /// The number of partitions that provisioned throughput requires, for each table and index that
    /// needs more than one.
    wanted_partitions: RefCell<BTreeMap<partition::Source, u32>>,
    /// Wakes the sender of heartbeats early.
    has_new_peer: Notify,
}

impl Admission {
    /// Starts the peer services and the tasks of admission control. Returns `None` if admission
    /// control is off.
    pub fn start(config: &Config, service: &Rc<Service>) -> Option<Rc<Self>> {
        let (mode, now) = (config.admission.generation()?, Tick(0));
        let (settings, node) = (&config.admission_settings, &service.node);
        let timeout = settings.failover_ms * 1_000;
        let servers =
            ServerSet::new(now, node.id(), &node.peers(), Random::seeded().next(), timeout);
        let admission = Rc::new(Self {
            service: Rc::clone(service),
            mode,
            settings: settings.clone(),
            node: node.clone(),
            started: Instant::now(),
            tables: RefCell::default(),
            server: RefCell::new(Server::new(servers)),
            node_budget: RefCell::new(NodeBudget::new(now, settings.node_units * UNIT)),
            heat: RefCell::default(),
            wanted_partitions: RefCell::default(),
            has_new_peer: Notify::new(),
        });
        admission.spawn_tasks();
        Some(admission)
    }

    fn now(&self) -> Tick {
        #[cfg(test)]
        if let Some(now) = tests::now() {
            return now;
        }
        Tick(u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX))
    }
}

/// Encodes a message for another node. A message that is too long is replaced by an empty one,
/// which no receiver can decode.
fn encode(message: &impl Serialize) -> Bytes {
    codec::encode(message, MESSAGE_LENGTH_MAX).unwrap_or_default().into()
}

fn decode<T: DeserializeOwned>(message: &[u8]) -> Option<T> {
    codec::decode(message, MESSAGE_LENGTH_MAX).ok()
}
