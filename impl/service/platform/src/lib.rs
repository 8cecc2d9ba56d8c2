//! What every part of the server needs: settings, clocks, credentials, metrics and the operating system.
//!
//! A module imports only from the rows below its own, and a test enforces that.
//!
//! | Modules | Job |
//! |---|---|
//! | `clock`, `config` | Provide the checked time of day and the settings. |
//! | `metrics` | Counts requests, and renders all metrics for Prometheus. |
//! | `auth`, `faults`, `workers` | Verify signatures, inject faults, and bound the work on other threads. |
//! | `system` | Reaches the operating system: clocks, randomness, sockets, files, tasks and process limits. |
//! | `exit`, `limits`, `peer_service`, `reply` | Name the exit codes, the bounds, the services between nodes, and the common parts of replies to operators. |
//!
//! This crate is a layer of the server, and has no stable interface.

#![doc(hidden)]
#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    reason = "only the other crates of the server call this crate"
)]

pub mod auth;
pub mod clock;
pub mod config;
pub mod exit;
pub mod faults;
pub mod limits;
pub mod metrics;
pub mod peer_service;
pub mod reply;
pub mod system;
pub mod workers;
