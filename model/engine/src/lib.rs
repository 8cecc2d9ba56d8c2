//! A model checker for any [`stateright::Model`]. It explores every execution within stated bounds, and decides
//! invariants, deadlock, properties of steps, refinement, and liveness under weak and strong fairness.
//!
//! Describe what must hold with a [`Spec`], and hand it to [`main!`]. The program then lists, checks, replays and
//! explores your models.
//!
//! ```no_run
//! use ringleader_engine::{Model, Spec};
//!
//! struct Clock;
//!
//! impl Model for Clock {
//!     type State = u8;
//!     type Action = ();
//!     fn init_states(&self) -> Vec<u8> { vec![1] }
//!     fn actions(&self, _: &u8, actions: &mut Vec<()>) { actions.push(()) }
//!     fn next_state(&self, hour: &u8, (): ()) -> Option<u8> { Some(hour % 12 + 1) }
//! }
//!
//! fn clock() -> Spec {
//!     Spec::new("clock", "whether the hours come round", Clock)
//!         .always("ON-THE-DIAL", |_, hour| (1..=12).contains(hour))
//!         .always_eventually("NOON", |_, hour| *hour == 12)
//!         .build()
//! }
//!
//! let code = ringleader_engine::cli::Catalog::new().with(clock()).run();
//! ```
//!
//! Each module imports only those above it in this table.
//!
//! | Module | Contents |
//! |---|---|
//! | [`search`] | The parallel breadth-first search: visited set, frontier, limits and checkpoints. |
//! | [`changes`] | What differs between two states, in words. |
//! | [`generate`] | Tests of an implementation that take every edge of a model. |
//! | [`spec`] | The properties of a model, and their check. |
//! | [`check`] | Options and reports, and the trait by which the command line knows a model. |
//! | [`cli`] | The command line. |
//!
//! This crate contains no protocol. The crate `ringleader-world` adds an environment of nodes, disks, clocks and a
//! network for state machines that also run in production.
#![forbid(unsafe_code)]

pub mod changes;
pub mod check;
pub mod cli;
pub mod generate;
pub mod search;
pub mod spec;

pub use check::{Adjustable, Assumption, Family};
pub use spec::{Fairness, Parameters, Spec, Tier};
pub use stateright::{self, Model, Property};

/// Defines the function `main` of a program that offers the [command line](cli) for these models.
///
/// ```text
/// ringleader_engine::main!(two_phase_commit(), paxos());
/// ```
#[macro_export]
macro_rules! main {
    ($($model:expr),+ $(,)?) => {
        fn main() -> ::std::process::ExitCode {
            $crate::cli::Catalog::new()$(.with($model))+.run()
        }
    };
}
