//! The models of Ringleader's protocols. The checker explores every execution of the state machines of
//! [`ringleader_core`] within stated bounds. Every model is a stateright `Model`.
//!
//! ```
//! let models = ringleader_checker::models::all();
//! assert!(models.iter().any(|model| model.name() == "member-table"));
//! ```
//!
//! To check a protocol of your own, depend on [`ringleader_engine`] or [`ringleader_world`] instead. They contain no
//! model, and this crate re-exports them under its released paths.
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
#![forbid(unsafe_code)]

pub mod check;
mod compat;
pub mod mutation;
pub mod protocols;
pub mod world;

pub use ringleader_engine::search as engine;
pub use ringleader_world::report;

// This module instantiates both engines for every protocol, which takes minutes to compile.
// Unit tests do not need it.
#[cfg(not(test))]
pub mod models;

#[cfg(not(test))]
#[doc(hidden)]
pub mod command;

// The module paths of version 0.1.0, which programs may rely on.
pub use check::{liveness as trap, safety as search, walk};
pub use engine::packed;
pub use mutation as mutant;
pub use protocols::group::{self, catalog, catalog::ladder};
pub use protocols::quorum::{self, catalog as quorum_catalog, table as quorum_table};
pub use report::{counterexample as narrate, explorer};
pub use world::{clock, either as several, guarantees as quorum_history, history, node, protocol};
