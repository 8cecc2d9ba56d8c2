//! The replies that this crate builds for the operator routes, and that the commands read.
//!
//! The replies about clocks, settings, health, regions and backups are in the `reply` modules of
//! the crates that build them. `ringleader_cluster::reply` has the parts that all replies share.

pub mod partitions;
pub mod recover;
pub mod status;
