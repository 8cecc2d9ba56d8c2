//! The retired simulation of one Raft group. It is kept for the programs that use it, and gets no
//! new features.
//!
//! The real parts are the machine (`ringleader-core`), the effect interpreter with its timers and group commit
//! (`ringleader-replica`), the write-ahead log and the tree (`ringleader-storage`), the server's state machine adapter
//! (`ringleader-state`), the tables (`ringleader-table`), and the encoding of commands, records and some of the
//! messages (`ringleader-wire`). Sockets, threads and request forwarding are not covered.
//!
//! | Modules, in reading order | Contents |
//! |---|---|
//! | `plan`, `events` | the operations and faults of a run, and the events that follow from them |
//! | `node`, `durable_log`, `turn` | a replica with its storage, and its event loop |
//! | `inject`, `operator` | fault injection; repairs and membership changes |
//! | `client`, `workload` | the clients and their commands |
//! | `world` | the three phases of a run |
//! | `oracle`, `check` | the checks during and after a run |
//! | `run`, `report`, `trace` | running and shrinking, counters, diagrams |

mod check;
mod client;
mod durable_log;
mod events;
mod inject;
mod node;
mod operator;
mod oracle;
pub mod plan;
pub mod report;
pub mod run;
mod trace;
mod turn;
mod workload;
mod world;
