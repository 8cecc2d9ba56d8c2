//! Ringleader's protocols. Each folder holds the adapter that places a state machine in a world,
//! the properties that it must satisfy, and a catalog of models with their bounds.
//!
//! | Module | Protocol |
//! |---|---|
//! | [`group`] | Raft: leader election, log replication, membership, snapshots and leases. |
//! | [`quorum`] | A leaderless quorum register. |
//!
//! The models of splits and moves are in [`ringleader_specs`].

pub(crate) mod entry;
pub mod group;
pub mod quorum;
pub(crate) mod wording;

pub use entry::Entry;

#[doc(hidden)]
pub use crate::compat::{keyspace, split};
