//! Tests that drive whole Raft groups.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod allocations;
mod cluster;
