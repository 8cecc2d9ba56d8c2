//! A deterministic simulator. It runs production code on a simulated network, disks and clocks, all driven by one seed.
//!
//! [`embed`] runs an application's state machine in a cluster under faults, and [`machine`] does the same for a protocol
//! of your own. Neither needs the default feature `server`, which builds the whole database for the program `simulate`.
//!
//! This package re-exports `ringleader-simulator`, and adds the retired simulation of one Raft group.

#![forbid(unsafe_code)]

mod legacy;

#[doc(hidden)]
pub use legacy::{
    plan::{self, Plan, Size},
    report::{self, Report, Sum},
    run::{self, is_violated, run, run_and_tell, run_seed, shrink},
};
pub use simulator::*;
