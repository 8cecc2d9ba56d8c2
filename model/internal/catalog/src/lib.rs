//! The models of Ringleader's protocols. The checker explores every execution of the state machines of
//! [`ringleader_core`] within stated bounds. Every model is a stateright `Model`.
//!
//! ```
//! let models = ringleader_catalog::models::all();
//! assert!(models.iter().any(|model| model.name() == "member-table"));
//! ```
//!
//! To check a protocol of your own, depend on [`ringleader_engine`] or [`ringleader_world`] instead. They contain no
//! model.
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`protocols`] | An adapter and a catalog of models for each of Ringleader's protocols. |
//! | [`models`] | All models in one list, by tier. |
//! | `source` | The source of the protocols, line by line. |
//! | [`mutation`] | Mutation testing: builds the workspace with one rule broken. |
//! | `coverage` | Finds the code of the protocols that no model runs. |
#![forbid(unsafe_code)]
#![cfg_attr(
    test,
    expect(dead_code, reason = "unit tests leave out the list of all models and the command line")
)]

mod coverage;
pub mod mutation;
pub mod protocols;
mod source;

// This module instantiates both engines for every protocol, which takes minutes to compile.
// Unit tests do not need it.
#[cfg(not(test))]
pub mod models;

#[cfg(not(test))]
pub mod command;
