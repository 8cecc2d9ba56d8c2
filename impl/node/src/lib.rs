//! A node: threads, sockets and timers around its replicas, one of each group that the node takes part in.
//!
//! ```text
//!  HTTP connections ──▶ Handle ─┐                        ┌─▶ log thread ──▶ write-ahead log
//!                               ├─▶ inputs ─▶ driver ─┤        │ (group commit)
//!  peers ──▶ inbound listener ──┘             (Replica)  ├─▶ link ─┼─▶ peer
//!                                                ▲       └─▶ link ─┼─▶ peer
//!                                                └─────────────────┘ durable
//! ```
//!
//! Each replica has a driver of its own; log, links and listener serve all of them. A frame that names a
//! group goes before the first one of that group, and records of the log have their group's number.
//!
//! Everything but the log thread lives on one single-threaded runtime: a request meets the replica
//! without a thread hop. Whatever is ready is one batch at every hop: the driver drains its
//! inputs, steps the replica for each, then hands each peer one buffer and the log one group of
//! records. What arrives while a write is in flight is the next group.
//!
//! **A write is never repeated once a leader may have seen it.** A node that does not lead hands a
//! request to the leader over its link. As long as nothing was sent, or the leader's node said that
//! it does not lead, the request may be sent again or refused for good; after that its outcome is
//! what the leader's node answers, or *unknown*.
//!
//! A read that the replica can answer alone need not reach the driver: see [`Reader`].
//!
//! Modules: [`limits`], [`Handle`], [`Pipe`] and [`Reader`] (what a server holds), `driver` (the driver), `requests` (what
//! is open), [`Cluster`], `handshake`, `link`, `inbound` and `transport` (peers), `log_thread`, `log_tasks`, `clock`, `crash_dump`.
//! [`repair`] carries a copy of the state to a damaged node.
//! [`machine`] runs any other machine on the same links, listener, log thread and clock.

#![forbid(unsafe_code)]

mod clock;
mod cluster;
mod crash_dump;
mod driver;
mod handle;
mod handshake;
mod inbound;
pub mod limits;
mod link;
mod log_tasks;
mod log_thread;
pub mod machine;
mod pipe;
mod reader;
pub mod repair;
mod requests;
mod start;
mod transport;

pub use clock::Skew;
pub use cluster::Cluster;
pub use handle::{ChangeOutcome, Handle, Outcome, RefusedBecause};
pub use pipe::Pipe;
pub use reader::Reader;
pub use start::{Hosted, NodeError, Options, Running, Started, start, start_in_cluster};
pub use transport::PeerTls;
