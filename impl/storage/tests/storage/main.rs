//! The integration tests of this crate, in one binary so that they are linked once.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod both_layers;
mod crash_matrix;
mod directory;
mod encryption;
mod log_damage;
mod new_segments;
mod store_damage;
mod store_deleted;
mod store_import;
mod store_jobs;
mod store_keys;
mod store_model;
mod store_space;
mod stores;
mod trimming;
