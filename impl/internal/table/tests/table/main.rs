//! The integration tests of the tables.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::wildcard_enum_match_arm, reason = "a test panics at what it does not expect")]

mod changes;
mod cold;
mod features;
mod partitions;
mod shop;
mod stories;
mod twin;
mod versioned;
