//! The integration tests of the API's requests and answers.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::wildcard_enum_match_arm, reason = "a test panics at what it does not expect")]

mod allocation;
mod dialogue;
mod golden;
mod hostile;
mod model;
mod operations;
mod properties;
mod rules;
mod tables;
