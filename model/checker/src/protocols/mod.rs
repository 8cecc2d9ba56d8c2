//! Ringleader's protocols. Each folder holds the adapter that places a state machine in a world,
//! the properties that it must satisfy, and a catalog of models with their bounds.
//!
//! | Module | Protocol |
//! |---|---|
//! | [`group`] | Raft: leader election, log replication, membership, snapshots and leases. |
//! | [`quorum`] | A leaderless quorum register. |
//! | [`keyspace`] | Request routing while partitions split and move. |
//! | [`split`] | The split of a partition that a Raft group replicates. |

mod entry;
pub mod group;
pub mod keyspace;
pub mod quorum;
pub mod split;
mod wording;

pub use entry::Entry;
