//! The integration tests of the crate, in one binary.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod catching_up;
mod cluster;
mod conformance;
mod list;
mod model_traces;
mod simulation;
mod sleeping;
mod stories;
mod world;
