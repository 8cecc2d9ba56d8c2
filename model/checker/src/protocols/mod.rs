//! Ringleader's protocols. Each folder holds the adapter that places a state machine in a world,
//! the properties that it must satisfy, and a catalog of models with their bounds.
//!
//! | Module | Protocol |
//! |---|---|
//! | [`group`] | Raft: leader election, log replication, membership, snapshots and leases. |
//! | [`quorum`] | A leaderless quorum register. |
//!
//! The models of splits and moves are in [`ringleader_specs`]. The two deprecated modules check an earlier
//! design, and are not in the catalog.

mod entry;
pub mod group;
#[deprecated(note = "`ringleader_specs` checks the splits that the server runs")]
#[allow(deprecated, reason = "it checks a deprecated machine")]
pub mod keyspace;
pub mod quorum;
#[deprecated(note = "`ringleader_specs` checks the splits that the server runs")]
#[allow(deprecated, reason = "it checks a deprecated machine")]
pub mod split;
mod wording;

pub use entry::Entry;
