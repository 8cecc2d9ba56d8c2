//! The integration tests of the simulator, in one binary.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod admission;
mod command;
mod embed;
mod machine;
mod server;
mod service;
mod tickets;
