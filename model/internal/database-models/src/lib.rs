//! Hand-written stateright models over the state machines of [`ringleader_core`].
//!
//! Each module holds the models of one protocol and lists them as [`Spec`]s. The checker adds
//! [`all`] to its catalog, so `cargo model` lists, checks, replays and mutates them like its own.
//! This crate depends only on the engine, so a change to a model here does not wait for the checker to compile.
#![forbid(unsafe_code)]

// Public only for the tests that replay these models on the server. Not part of the stable
// interface.
#[doc(hidden)]
pub mod admission;
mod backup;
mod cache;
mod changes;
mod clock;
mod cluster;
mod control;
// Public only for the check that the peers refine their proved protocols. Not part of the stable
// interface.
#[doc(hidden)]
pub mod dynamo;
mod forgetting;
mod founding;
mod global;
mod history;
mod member_changes;
mod member_table;
mod replica_health;
// Public only for the check that splits refine their proved protocol. Not part of the stable
// interface.
#[doc(hidden)]
pub mod partition;
// Public only for the checker's catalog. Not part of the stable interface.
#[doc(hidden)]
pub mod pins;
// Public only for the check that Raft refines its proved protocol. Not part of the stable
// interface.
#[doc(hidden)]
pub mod production;
mod rebuild;
mod recovery;
mod recovery_plan;
// Public only for the check that the rules of resending refine their proved protocol. Not part of
// the stable interface.
#[doc(hidden)]
pub mod resend;
mod routing;
mod session_token;
mod sleep;
// Public only for the check that the coordinator refines its proved protocol. Not part of the
// stable interface.
#[doc(hidden)]
pub mod transaction;

pub use ringleader_engine::{Spec, Tier, generate, spec};

// Public only for the tests that replay this model on real tables. Not part of the stable
// interface.
#[doc(hidden)]
pub use changes::stream;

/// Returns every model of this crate, in all tiers.
#[must_use]
pub fn all() -> Vec<Spec> {
    let modules: &[fn() -> Vec<Spec>] = &[
        // One line per module.
        production::specs,
        control::specs,
        changes::specs,
        resend::specs,
        routing::specs,
        recovery::specs,
        recovery_plan::specs,
        rebuild::specs,
        founding::specs,
        forgetting::specs,
        history::specs,
        clock::specs,
        replica_health::specs,
        backup::specs,
        global::specs,
        partition::specs,
        member_table::specs,
        member_changes::specs,
        sleep::specs,
        transaction::specs,
        admission::specs,
        dynamo::specs,
        cache::specs,
        session_token::specs,
    ];
    modules.iter().flat_map(|specs| specs()).map(pins::pinned).collect()
}
