//! Ringleader's protocols. Each folder holds the adapter that places a state machine in a world,
//! the properties that it must satisfy, and a catalog of models with their bounds.
//!
//! | Module | Protocol |
//! |---|---|
//! | [`group`] | Raft: leader election, log replication, membership, snapshots and leases. |
//! | [`quorum`] | A leaderless quorum register. |
//! | `served_split` | The split, on an unrestricted network. |
//!
//! The other models of splits and moves are in [`ringleader_database_models`].

pub(crate) mod entry;
pub mod group;
pub mod history;
pub mod quorum;
pub(crate) mod served_split;
mod variants;
mod wording;

pub use entry::Entry;
