//! The integration tests of items, and of the expressions that read and change them.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod conditions;
mod properties;
mod reads;
mod updates;
mod wire;
