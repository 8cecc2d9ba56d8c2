//! The adapters and models of `ringleader_core::compat`, an earlier design of partitions.
//!
//! They are not in the catalog: `ringleader_specs` checks the splits that the server runs. They remain for
//! programs that use them, and are re-exported at their earlier paths.

pub mod keyspace;
pub mod split;
