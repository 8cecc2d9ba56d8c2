//! The `ringleader` binary: configuration, storage, the HTTP listener, and their wiring.
//!
//! Exit codes: 0 asked to stop; 2 configuration or arguments; 3 no answer (`status`, `members`, `repair`); 4 storage
//! failed; 101 a bug of ours.

#![forbid(unsafe_code)]

mod admission;
mod auth;
mod cli;
mod clock;
mod cluster;
mod config;
mod control;
mod exit;
mod faults;
mod frontend;
mod kv;
mod limits;
mod metrics;
mod node;
mod process;
mod random;
mod service;
mod store;
mod workers;

use std::process::ExitCode;

/// With the system's allocator, allocating takes an eighth of a put's processor time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match cli::run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("ringleader: {failure}");
            failure.code()
        }
    }
}
