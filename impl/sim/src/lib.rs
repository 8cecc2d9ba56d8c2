//! A deterministic simulator. It runs production code on a simulated network, disks and clocks, all
//! driven by one seed.
//!
//! [`embed`] runs an application's state machine in a cluster under faults:
//!
//! ```
//! use ringleader_replica::embed::{BoxError, StateMachine}; // also in `ringleader_node::embed`
//! use ringleader_sim::embed::simulate;
//!
//! #[derive(Default)]
//! struct Last(Vec<u8>);
//!
//! impl StateMachine for Last {
//!     fn apply(&mut self, command: &[u8]) -> Vec<u8> {
//!         std::mem::replace(&mut self.0, command.to_vec())
//!     }
//!     fn query(&self, _query: &[u8]) -> Vec<u8> {
//!         self.0.clone()
//!     }
//!     fn snapshot(&self) -> Vec<u8> {
//!         self.0.clone()
//!     }
//!     fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
//!         self.0 = snapshot.to_vec();
//!         Ok(())
//!     }
//! }
//!
//! let coverage = simulate(0..1, Last::default, |random| random.below(10).to_string(), |_| "")?;
//! assert!(coverage.commands > 0);
//! # Ok::<(), BoxError>(())
//! ```
//!
//! [`machine`] does the same for a protocol of your own. Neither needs the default feature `server`, which builds the
//! whole database for the program `simulate`.

// The module `server` simulates whole nodes and routers. The rest of this comment is about the simulation
// of one Raft group, whose parts also serve `machine` and `embed`.
//
// The real parts are the machine (`ringleader-core`), the effect interpreter with its timers and group
// commit (`ringleader-replica`), the write-ahead log and the tree (`ringleader-storage`), the server's
// state machine adapter (`ringleader-state`), the tables (`ringleader-table`), and the encoding of
// commands, records and some of the messages (`ringleader-wire`). Delays, message loss, network
// partitions, pauses, crashes, power loss, disks, clocks and clients are simulated. Sockets, threads
// and request forwarding are not covered.
//
// | Modules, in reading order | Contents |
// |---|---|
// | `plan`, `fault` | the operations and faults of a run; the kinds of faults |
// | `queue`, `clock`, `network` | virtual time and message delivery |
// | `node`, `durable_log`, `turn` | a replica with its storage, and its event loop |
// | `inject`, `operator` | fault injection; repairs and membership changes |
// | `client`, `workload` | the clients and their commands |
// | `world` | the three phases of a run |
// | `oracle`, `check` | the checks during and after a run |
// | `run`, `report`, `trace` | running and shrinking, counters, diagrams |
// | `machine` | the same environment for any other machine |
// | `embed` | an application's own state machine under faults |
// | `admission` | a hot partition under each generation of admission control |
//
// Architecture invariant: nothing here reads a real clock or draws a number that does not come from
// the seed, and a run uses one thread.

#![forbid(unsafe_code)]

pub mod random;

#[doc(hidden)]
pub mod plan;

#[doc(hidden)]
pub mod fault;

mod clock;
mod digest;
mod network;
mod queue;

mod durable_log;
mod node;
mod turn;

mod inject;
mod operator;

mod client;
mod workload;

mod world;

mod check;
mod oracle;

#[doc(hidden)]
pub mod run;

#[doc(hidden)]
pub mod report;
mod trace;

#[cfg(feature = "server")]
#[doc(hidden)]
pub mod hosts;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod server;

pub mod machine;

pub mod embed;

#[doc(hidden)]
pub mod admission;
#[doc(hidden)]
pub mod dynamo;

#[doc(hidden)]
pub use fault::{FaultCounts, FaultKind};
pub use oracle::Violation;
#[doc(hidden)]
pub use plan::{Plan, Size};
#[doc(hidden)]
pub use report::{Report, Sum};
#[doc(hidden)]
pub use run::{is_violated, run, run_and_tell, run_seed, shrink};
