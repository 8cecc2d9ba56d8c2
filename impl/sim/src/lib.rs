//! A deterministic simulator. It runs production code on a simulated network, disks and clocks, all
//! driven by one seed.
//!
//! **The module `server` simulates whole nodes and routers.** The rest of this page is about the simulation
//! of one Raft group, whose parts also serve [`machine`] and [`embed`].
//!
//! The real parts are the machine (`ringleader-core`), the effect interpreter with its timers and group
//! commit (`ringleader-replica`), the write-ahead log and the tree (`ringleader-storage`), the server's
//! state machine adapter (`ringleader-state`), the tables (`ringleader-table`), and the encoding of
//! commands, records and some of the messages (`ringleader-wire`). Delays, message loss, network
//! partitions, pauses, crashes, power loss, disks, clocks and clients are simulated. Sockets, threads
//! and request forwarding are not covered.
//!
//! ```
//! use ringleader_sim::{Size, run_seed};
//!
//! let size = Size { operations: 40, faults: 3 };
//! let report = run_seed(7, size);
//! assert_eq!(report.violation, None);
//! assert_eq!(report, run_seed(7, size)); // the same seed, the same run
//! ```
//!
//! | Modules, in reading order | Contents |
//! |---|---|
//! | [`plan`], [`fault`] | the operations and faults of a run; the kinds of faults |
//! | `queue`, `clock`, `network` | virtual time and message delivery |
//! | `node`, `durable_log`, `turn` | a replica with its storage, and its event loop |
//! | `inject`, `operator` | fault injection; repairs and membership changes |
//! | `client`, `workload` | the clients and their commands |
//! | `world` | the three phases of a run |
//! | `oracle`, `check` | the checks during and after a run |
//! | [`mod@run`], [`report`], `trace` | running and shrinking, counters, diagrams |
//! | [`machine`] | the same environment for any other machine |
//! | [`embed`] | an application's own state machine under faults |
//! | [`admission`] | a hot partition under each generation of admission control |
//!
//! Architecture invariant: nothing here reads a real clock or draws a number that does not come from
//! the seed, and a run uses one thread.

#![forbid(unsafe_code)]

pub mod random;

pub mod plan;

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

pub mod run;

pub mod report;
mod trace;

#[cfg(feature = "server")]
#[doc(hidden)]
pub mod hosts;
#[cfg(feature = "server")]
pub mod server;

pub mod machine;

pub mod embed;

pub mod admission;
pub mod dynamo;

pub use fault::{FaultCounts, FaultKind};
pub use oracle::Violation;
pub use plan::{Plan, Size};
pub use report::{Report, Sum};
pub use run::{is_violated, run, run_and_tell, run_seed, shrink};
