//! A model checker for the state machines of [`ringleader_core`]: it explores every execution
//! within stated bounds. Every model is a stateright `Model`.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`engine`] | Parallel breadth-first search: visited set, frontier, checkpoints, random walks. |
//! | [`world`] | The environment of a protocol: nodes, disks, network, clocks, client histories. |
//! | [`report`] | Counterexamples as traces, and the browser explorer. |
//! | [`check`] | Safety and liveness checks of one world. |
//! | [`protocols`] | An adapter and a catalog of models for each of Ringleader's protocols. |
//! | [`models`] | All models in one list, by tier. |
//! | [`mutation`] | Mutation testing: builds the workspace with one rule broken. |
//!
//! To check a protocol of your own, implement [`world::protocol::Protocol`] and call
//! [`check::safety::check`].
#![forbid(unsafe_code)]

pub mod check;
#[doc(hidden)]
pub mod compat;
pub mod engine;
pub mod mutation;
pub mod protocols;
pub mod report;
pub mod world;

// This module instantiates both engines for every protocol, which takes minutes to compile.
// Unit tests do not need it.
#[cfg(not(test))]
pub mod models;

// The module paths of version 0.1.0, which programs may rely on.
pub use check::{liveness as trap, safety as search, walk};
#[doc(hidden)]
pub use compat::keyspace::{self, catalog as keyspace_catalog};
#[doc(hidden)]
pub use compat::split::{self as store, catalog as store_catalog};
pub use engine::packed;
pub use mutation as mutant;
pub use protocols::group::{self, catalog, catalog::ladder};
pub use protocols::quorum::{self, catalog as quorum_catalog, table as quorum_table};
pub use report::{counterexample as narrate, explorer};
pub use world::{clock, either as several, guarantees as quorum_history, history, node, protocol};
