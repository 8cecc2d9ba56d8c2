//! Simulates a cluster of hosts: many groups on each node, over one log and one store that is far smaller than
//! the table. The table splits, and the control plane moves and replaces replicas, while faults are injected.
//!
//! The real parts are the host with its replicas, the store, the log, the tables, the control plane's planner
//! and agents, and the server's code for transactions, their recovery and index feeds. Every fetch, flush and
//! log write is an event with a delay of its own. Clients learn owners from redirects, and retry writes in
//! sessions.
//!
//! | Module | Contents |
//! |---|---|
//! | `setup` | the settings that a seed chooses |
//! | `node` | one node's disks and process |
//! | `world` | the event loop and the network |
//! | `control` | the agents and the planner |
//! | `tasks` | futures in virtual time |
//! | `router` | routing, resending, and crashes of coordinators |
//! | `table` | the table and its items |
//! | `client` | the clients' operations |
//! | `leader` | recovery of transactions, and index feeds |
//! | `faults` | fault injection |
//! | `check` | the checks during and after a run |
//! | `history`, `audit` | the checks of the history, the stream and the index |

mod audit;
mod check;
mod client;
mod control;
mod faults;
mod history;
mod leader;
mod node;
mod router;
mod setup;
mod table;
mod tasks;
mod world;

use crate::oracle::Violation;
use ringleader_storage::engine::caught;
use std::collections::BTreeMap;

/// The result of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The check that failed, if any.
    pub violation: Option<Violation>,
    /// How often each kind of event occurred: operations, faults, fetches, forks and so on.
    pub counts: BTreeMap<&'static str, u64>,
}

/// Runs one seed, in which clients perform so many operations. With `log`, it is called with a line for each
/// fault, each step of the control plane and each change of a leader.
#[must_use]
pub fn run_seed(seed: u64, operations: u32, log: Option<fn(&str)>) -> Report {
    let mut world = world::World::new(setup::Setup::of_seed(seed, operations), log);
    let violation = match caught(|| world.run()) {
        Ok(ended) => ended.err(),
        Err(said) => Some(Violation::new("PANIC", said)),
    };
    world.nodes.iter_mut().for_each(node::Node::crash);
    Report { violation, counts: std::mem::take(&mut world.counts) }
}
